//! Writes the bytes of a batch's records to the volume file.
//!
//! Small records in memory share one vectored write. Spooled data is copied in pieces and
//! checksummed again, so corruption of the spool file, in the page cache or on disk, is detected.
//! Writeback of large data starts while it is written, which keeps the final sync short. The caller
//! rolls back a failed write.

use std::io::{self, IoSlice};

use super::fill::push_zeros;
use crate::{
    disk::{VolumeFile, write_all_at},
    engine::needle_data::{NeedleData, Spool},
    format::{DataLen, Record, TOMBSTONE_LEN, append_crc},
};

/// The copy buffer for spooled data. It is small enough to stay in the CPU cache between read and
/// write.
const PIECE_BYTES: usize = 256 << 10;
/// Writeback of spooled data starts after every so many bytes: a few milliseconds of disk time.
const WRITEBACK_BYTES: u64 = 8 << 20;
/// The writeback interval for data in memory, whose needles are smaller.
const MEMORY_WRITEBACK_BYTES: usize = 2 << 20;

/// The encoded bytes of one or more records.
#[derive(Debug)]
pub enum RecordBytes {
    Put {
        record: Record<NeedleData>,
        checksum: u32,
    },
    Tombstone([u8; TOMBSTONE_LEN]),
    /// Consecutive records, exactly as another replica stores them.
    Copied {
        data: NeedleData,
        checksum: u32,
    },
}

/// Why an append failed.
pub(super) enum AppendError {
    /// The write to the volume file failed.
    Volume(io::Error),
    /// The spool file is unreadable or corrupt.
    Spool(io::Error),
}

impl RecordBytes {
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Put { record, .. } => record.len(),
            Self::Tombstone(bytes) => bytes.len() as u64,
            Self::Copied { data, .. } => data.data_len(),
        }
    }
}

/// Writes `records` at `start`, followed by `zeros` bytes of preallocation. If the disk is full,
/// retries without them. Returns the number of zeros written.
pub(super) fn append_records(
    dat: &dyn VolumeFile,
    records: &[&RecordBytes],
    zeros: u64,
    start: u64,
) -> Result<u64, AppendError> {
    match try_append(dat, records, zeros, start) {
        Ok(()) => Ok(zeros),
        Err(AppendError::Volume(error)) if zeros > 0 && is_out_of_space(&error) => {
            // Partly written zeros would occupy space that other writes need.
            dat.truncate(start).map_err(AppendError::Volume)?;
            try_append(dat, records, 0, start).map(|()| 0)
        }
        Err(error) => Err(error),
    }
}

fn try_append(
    dat: &dyn VolumeFile,
    records: &[&RecordBytes],
    zeros: u64,
    start: u64,
) -> Result<(), AppendError> {
    let mut end = Cursor { dat, position: start };
    let mut slices = Vec::with_capacity(records.len() * 3);
    for record in records {
        match record {
            RecordBytes::Tombstone(bytes) => slices.push(IoSlice::new(bytes)),
            RecordBytes::Put { record: Record { head, data, tail }, checksum } => {
                slices.push(IoSlice::new(head));
                end.put(data, *checksum, &mut slices)?;
                slices.push(IoSlice::new(tail));
            }
            RecordBytes::Copied { data, checksum } => end.put(data, *checksum, &mut slices)?,
        }
    }
    push_zeros(&mut slices, zeros);
    end.write(&mut slices)
}

/// The write position in the volume file.
struct Cursor<'a> {
    dat: &'a dyn VolumeFile,
    position: u64,
}

impl Cursor<'_> {
    /// Writes and clears `slices`.
    fn write(&mut self, slices: &mut Vec<IoSlice<'_>>) -> Result<(), AppendError> {
        let len: usize = slices.iter().map(|slice| slice.len()).sum();
        write_all_at(self.dat, slices, self.position).map_err(AppendError::Volume)?;
        slices.clear();
        self.position += len as u64;
        Ok(())
    }

    /// Adds small data to `slices`. Large or spooled data is written at once, after the slices
    /// before it.
    fn put<'a>(
        &mut self,
        data: &'a NeedleData,
        checksum: u32,
        slices: &mut Vec<IoSlice<'a>>,
    ) -> Result<(), AppendError> {
        match data {
            NeedleData::Memory(bytes) if bytes.len() >= MEMORY_WRITEBACK_BYTES => {
                for chunk in bytes.chunks(MEMORY_WRITEBACK_BYTES) {
                    let start = self.position;
                    slices.push(IoSlice::new(chunk));
                    self.write(slices)?;
                    self.dat.begin_writeback(start..self.position);
                }
            }
            NeedleData::Memory(bytes) => slices.push(IoSlice::new(bytes)),
            NeedleData::Spooled(spool) => {
                self.write(slices)?;
                self.copy(spool, checksum)?;
            }
        }
        Ok(())
    }

    /// Copies a spool file, and fails if its checksum has changed.
    fn copy(&mut self, spool: &Spool, checksum: u32) -> Result<(), AppendError> {
        let mut buffer = vec![0; PIECE_BYTES];
        let (mut copied, mut computed, mut begun_to) = (0, 0, self.position);
        while copied < spool.len() {
            let left = usize::try_from(spool.len() - copied).unwrap_or(usize::MAX);
            let piece = &mut buffer[..left.min(PIECE_BYTES)];
            spool.read_exact_at(piece, copied).map_err(AppendError::Spool)?;
            computed = append_crc(computed, piece);
            copied += piece.len() as u64;
            self.write(&mut vec![IoSlice::new(piece)])?;
            if self.position - begun_to >= WRITEBACK_BYTES {
                self.dat.begin_writeback(begun_to..self.position);
                begun_to = self.position;
            }
        }
        self.dat.begin_writeback(begun_to..self.position);
        if computed == checksum {
            return Ok(());
        }
        let reason = format!(
            "checksum mismatch in the upload's temporary file: expected {checksum:08x}, computed \
             {computed:08x}"
        );
        Err(AppendError::Spool(io::Error::new(io::ErrorKind::InvalidData, reason)))
    }
}

pub(super) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
