//! Writes the bytes of a batch's records to the volume file.
//!
//! The records of a small batch share one vectored write. A large batch bypasses the page cache.
//! Spooled data is checksummed again, so corruption of the spool file, in the page cache or on
//! disk, is detected. The caller rolls back a failed write.

use std::io::{self, IoSlice};

use dulse_shared::disk::DiskFailure;

use super::fill::push_zeros;
use crate::{
    disk::{DirectWriter, VolumeFile, write_all_at},
    engine::needle_data::{NeedleData, Spool},
    format::{DataLen, Record, TOMBSTONE_LEN, append_crc},
};

/// The batch length from which a write bypasses the page cache. Filling the cache would then cost
/// more CPU time than all the rest of the write.
const DIRECT_FROM_BYTES: u64 = 1 << 20;
/// The size of each read from a spool file: small enough that the data is still in the CPU cache
/// when it is checksummed.
const PIECE_BYTES: usize = 256 << 10;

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
    /// Assembles a replicated record from `ends`, which is its head followed by its tail, and from
    /// `data` that the primary streamed earlier. `None` if `ends` is too short. Like any replicated
    /// record, it is verified by the checksums in its tail before it is appended.
    pub fn around(ends: &[u8], data: NeedleData, checksum: u32) -> Option<Self> {
        let (head, tail) = ends.split_first_chunk()?;
        Some(Self::Put { record: Record { head: *head, data, tail: tail.to_vec() }, checksum })
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Put { record, .. } => record.len(),
            Self::Tombstone(bytes) => bytes.len() as u64,
            Self::Copied { data, .. } => data.data_len(),
        }
    }

    fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        let parts = match self {
            Self::Put { record: Record { head, data, tail }, checksum } => {
                [Part::Memory(head), Part::of(data, *checksum), Part::Memory(tail)].map(Some)
            }
            Self::Tombstone(bytes) => [Some(Part::Memory(bytes)), None, None],
            Self::Copied { data, checksum } => [Some(Part::of(data, *checksum)), None, None],
        };
        parts.into_iter().flatten()
    }
}

/// Whether a batch is written with direct I/O: it is large, or has a spooled record.
pub(super) fn is_direct<'a>(mut records: impl Iterator<Item = &'a RecordBytes> + Clone) -> bool {
    records.clone().map(RecordBytes::len).sum::<u64>() >= DIRECT_FROM_BYTES
        || records.any(|record| record.parts().any(|part| matches!(part, Part::Spooled { .. })))
}

/// A contiguous part of a record, in memory or in a spool file.
enum Part<'a> {
    Memory(&'a [u8]),
    Spooled { spool: &'a Spool, checksum: u32 },
}

impl<'a> Part<'a> {
    fn of(data: &'a NeedleData, checksum: u32) -> Self {
        match data {
            NeedleData::Memory(bytes) => Self::Memory(bytes),
            NeedleData::Spooled(spool) => Self::Spooled { spool, checksum },
        }
    }
}

/// Writes `records` at `start`, followed by `zeros` bytes of preallocation. If the disk is full,
/// retries without the zeros. Returns the number of zeros written.
pub(super) fn append_records(
    dat: &dyn VolumeFile,
    records: &[&RecordBytes],
    zeros: u64,
    start: u64,
) -> Result<u64, AppendError> {
    match try_append(dat, records, zeros, start) {
        Ok(()) => Ok(zeros),
        Err(AppendError::Volume(error)) if zeros > 0 && DiskFailure::Full.caused(&error) => {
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
    let parts = records.iter().flat_map(|record| record.parts());
    let mut slices = Vec::with_capacity(records.len() * 3);
    let mut position = start;
    if is_direct(records.iter().copied()) {
        position = write_direct(dat, parts, start)?;
    } else {
        // No part is spooled here, because spooled records always take the direct path.
        slices.extend(parts.filter_map(|part| match part {
            Part::Memory(bytes) => Some(IoSlice::new(bytes)),
            Part::Spooled { .. } => None,
        }));
    }
    push_zeros(&mut slices, zeros);
    write_all_at(dat, &mut slices, position).map_err(AppendError::Volume)
}

/// Writes `parts` at `start` with direct I/O, and returns the offset after the last part.
fn write_direct<'a>(
    dat: &dyn VolumeFile,
    parts: impl Iterator<Item = Part<'a>>,
    start: u64,
) -> Result<u64, AppendError> {
    let mut writer = DirectWriter::new(dat, start).map_err(AppendError::Volume)?;
    for part in parts {
        match part {
            Part::Memory(bytes) => writer.write(bytes).map_err(AppendError::Volume)?,
            Part::Spooled { spool, checksum } => copy_spool(&mut writer, spool, checksum)?,
        }
    }
    writer.finish().map_err(AppendError::Volume)
}

/// Copies a spool file, and fails if its checksum has changed.
fn copy_spool(
    writer: &mut DirectWriter<'_>,
    spool: &Spool,
    checksum: u32,
) -> Result<(), AppendError> {
    let mut copied = 0;
    let mut computed = 0;
    while copied < spool.len() {
        let left = usize::try_from(spool.len() - copied).unwrap_or(usize::MAX);
        let piece = writer.next_bytes(left.min(PIECE_BYTES)).map_err(AppendError::Volume)?;
        spool.read_exact_at(piece, copied).map_err(AppendError::Spool)?;
        computed = append_crc(computed, piece);
        copied += piece.len() as u64;
    }
    if computed == checksum {
        return Ok(());
    }
    let reason = format!(
        "checksum mismatch in the upload's temporary file: expected {checksum:08x}, computed \
         {computed:08x}"
    );
    Err(AppendError::Spool(io::Error::new(io::ErrorKind::InvalidData, reason)))
}
