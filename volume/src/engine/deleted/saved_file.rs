//! Writes and reads a saved file. It is a volume file in which a tombstone follows each record, with the
//! stamp of that version's delete or overwrite. Its header is in the superblock's extra bytes.
//!
//! Format 2 adds the file's period, and tells overwrites from deletes.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use dulse_shared::{
    id::{Cookie, Ts},
    wire::undelete::Period,
};

use super::ended::EndedVersion;
use crate::{
    disk::{DirSpace, VolumeFile, read_exact_at, write_all_at},
    engine::records::RecordReader,
    format::{
        CURRENT_VERSION, SUPERBLOCK_LEN, Superblock, TOMBSTONE_LEN, encode_tombstone, record_len,
    },
};

/// The header of format 1 has one field: the offset from which the records are dulse's own.
const HEADER_1_BYTES: u16 = 8;
/// The header of format 2 adds the two stamps of the period, the file's length, and a checksum.
const HEADER_2_BYTES: u16 = 40;
/// The size of each write. The disk begins on it at once, so that the final sync is short and does not
/// delay those of clients.
const PIECE_BYTES: u64 = 256 << 10;
const READ_BYTES: u64 = 16 << 10;

/// The bytes that a version takes in a saved file.
pub(super) fn saved_bytes(version: &EndedVersion) -> u64 {
    record_len(version.size, CURRENT_VERSION) + TOMBSTONE_LEN as u64
}

pub(super) struct SavedWriter<'a> {
    file: Arc<dyn VolumeFile>,
    space: &'a DirSpace,
    written_bytes: u64,
    buffer: Vec<u8>,
    own_from: u64,
    has_period: bool,
}

impl<'a> SavedWriter<'a> {
    /// Begins a file of format 2 if it `has_period`, and otherwise of format 1.
    pub(super) fn new(file: Arc<dyn VolumeFile>, space: &'a DirSpace, has_period: bool) -> Self {
        let first = first_offset(if has_period { HEADER_2_BYTES } else { HEADER_1_BYTES });
        Self { file, space, written_bytes: first, buffer: Vec::new(), own_from: first, has_period }
    }

    /// Copies a version. Those of other programs must come first. The inner error is that of a read,
    /// after which the file is as before.
    pub(super) fn append(
        &mut self,
        source: &mut RecordReader,
        version: &EndedVersion,
        cookie: Cookie,
        ended: Ts,
    ) -> io::Result<io::Result<()>> {
        let start = self.len();
        let mut offset = version.offset;
        let end = offset + record_len(version.size, CURRENT_VERSION);
        while offset < end {
            let len = PIECE_BYTES.min(end - offset);
            match source.read(offset, len) {
                Ok(bytes) => self.buffer.extend_from_slice(&bytes),
                Err(error) => {
                    self.written_bytes = self.written_bytes.min(start);
                    self.buffer.truncate((start - self.written_bytes) as usize);
                    return Ok(Err(error));
                }
            }
            offset += len;
            if self.buffer.len() as u64 >= PIECE_BYTES {
                self.flush()?;
            }
        }
        let cookie =
            if self.has_period && version.is_overwritten { inverted(cookie) } else { cookie };
        self.buffer.extend(encode_tombstone(version.key, cookie, ended));
        if version.offset < source.own_from {
            self.own_from = self.len();
        }
        Ok(Ok(()))
    }

    /// Completes the file, and syncs it.
    pub(super) fn finish(
        mut self,
        superblock: Superblock,
        period: Option<Period>,
    ) -> io::Result<()> {
        self.flush()?;
        let header = match period {
            Some(period) => header_2(self.own_from, period, self.written_bytes),
            None => self.own_from.to_be_bytes().to_vec(),
        };
        let superblock = Superblock { extra_len: header.len() as u16, ..superblock }.encode();
        write_all_at(&*self.file, &mut [IoSlice::new(&superblock), IoSlice::new(&header)], 0)?;
        self.file.truncate(self.written_bytes)?;
        self.file.sync_data()?;
        self.file.forget_cached(0..self.written_bytes)
    }

    fn len(&self) -> u64 {
        self.written_bytes + self.buffer.len() as u64
    }

    fn flush(&mut self) -> io::Result<()> {
        write_in_spare_space(&*self.file, self.space, &self.buffer, self.written_bytes)?;
        self.written_bytes = self.len();
        self.buffer.clear();
        Ok(())
    }
}

/// Writes a piece of a saved file, unless that would purge the trash or use the reserve.
pub(crate) fn write_in_spare_space(
    file: &dyn VolumeFile,
    space: &DirSpace,
    piece: &[u8],
    offset: u64,
) -> io::Result<()> {
    let bytes = piece.len() as u64;
    if bytes > space.spare_bytes() {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has no space to spare"));
    }
    space.take(bytes);
    write_all_at(file, &mut [IoSlice::new(piece)], offset)?;
    file.begin_writeback(offset..offset + bytes);
    Ok(())
}

fn first_offset(header_bytes: u16) -> u64 {
    SUPERBLOCK_LEN as u64 + u64::from(header_bytes)
}

fn header_2(own_from: u64, Period { after, until }: Period, file_bytes: u64) -> Vec<u8> {
    let mut header = [own_from, after.0, until.0, file_bytes].map(u64::to_be_bytes).concat();
    header.extend(u64::from(crc32c::crc32c(&header)).to_be_bytes());
    header
}

/// The cookie of the tombstone that stands for an overwrite.
fn inverted(cookie: Cookie) -> Cookie {
    Cookie(!cookie.0)
}

/// The versions in a saved file.
pub(crate) struct SavedVersions {
    pub(crate) records: RecordReader,
    /// `None` in format 1, and if the header is damaged or the file is truncated.
    pub(crate) period: Option<Period>,
    position: u64,
    end: u64,
}

impl SavedVersions {
    pub(crate) fn open(file: Arc<dyn VolumeFile>) -> io::Result<Self> {
        // A file of format 1 has at least one record, which is longer than the rest of this.
        let mut start = [[0; 8]; 1 + HEADER_2_BYTES as usize / 8];
        read_exact_at(&*file, start.as_flattened_mut(), 0)?;
        let [[.., high, low], own_from, after, until, ..] = start;
        let position = first_offset(u16::from_be_bytes([high, low]));
        let [own_from, after, until] = [own_from, after, until].map(u64::from_be_bytes);
        let end = file.len()?;
        let is_intact = |period: &Period| {
            position == first_offset(HEADER_2_BYTES)
                && header_2(own_from, *period, end) == start[1..].as_flattened()
        };
        let period = Some(Period { after: Ts(after), until: Ts(until) }).filter(is_intact);
        let records =
            RecordReader::new(file, CURRENT_VERSION, own_from).reading_ahead(READ_BYTES, end);
        Ok(Self { records, period, position, end })
    }

    /// The next version, or `None` at the end. After an error, the rest of the file cannot be read.
    pub(crate) fn next_version(&mut self) -> io::Result<Option<EndedVersion>> {
        let offset = self.position;
        if offset >= self.end {
            return Ok(None);
        }
        let head = self.records.head(offset)?;
        let key = head.header().key;
        let size = head.header().size;
        let tombstone = offset + head.record_len();
        let (end, tail) = self.records.indexed_frame(tombstone, key, 0)?;
        let is_overwritten = end.header().cookie == inverted(head.header().cookie);
        self.position = tombstone + TOMBSTONE_LEN as u64;
        Ok(Some(EndedVersion { key, offset, size, ended: Some(tail.ts), is_overwritten }))
    }
}
