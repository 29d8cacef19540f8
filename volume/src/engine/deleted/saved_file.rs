//! Writes and reads a saved file. It is a volume file in which a tombstone follows each record, with the
//! stamp of that version's delete or overwrite. The superblock's extra bytes are the offset from which
//! the records are dulse's own.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use dulse_shared::id::{Cookie, Ts};

use super::ended::EndedVersion;
use crate::{
    disk::{DirSpace, VolumeFile, read_exact_at, write_all_at},
    engine::records::RecordReader,
    format::{
        CURRENT_VERSION, SUPERBLOCK_LEN, Superblock, TOMBSTONE_LEN, encode_tombstone, record_len,
    },
};

const EXTRA_BYTES: u16 = 8;
const FIRST_OFFSET: u64 = SUPERBLOCK_LEN as u64 + EXTRA_BYTES as u64;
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
}

impl<'a> SavedWriter<'a> {
    pub(super) fn new(file: Arc<dyn VolumeFile>, space: &'a DirSpace) -> Self {
        Self {
            file,
            space,
            written_bytes: FIRST_OFFSET,
            buffer: Vec::new(),
            own_from: FIRST_OFFSET,
        }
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
        self.buffer.extend(encode_tombstone(version.key, cookie, ended));
        if version.offset < source.own_from {
            self.own_from = self.len();
        }
        Ok(Ok(()))
    }

    /// Completes the file, and syncs it.
    pub(super) fn finish(mut self, superblock: Superblock) -> io::Result<()> {
        self.flush()?;
        let superblock = Superblock { extra_len: EXTRA_BYTES, ..superblock }.encode();
        let own_from = self.own_from.to_be_bytes();
        write_all_at(&*self.file, &mut [IoSlice::new(&superblock), IoSlice::new(&own_from)], 0)?;
        self.file.truncate(self.written_bytes)?;
        self.file.sync_data()?;
        self.file.forget_cached(0..self.written_bytes)
    }

    fn len(&self) -> u64 {
        self.written_bytes + self.buffer.len() as u64
    }

    fn flush(&mut self) -> io::Result<()> {
        let range = self.written_bytes..self.len();
        let bytes = self.buffer.len() as u64;
        if bytes > self.space.spare_bytes() {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "the disk has no space to spare",
            ));
        }
        self.space.take(bytes);
        write_all_at(&*self.file, &mut [IoSlice::new(&self.buffer)], range.start)?;
        self.written_bytes = range.end;
        self.buffer.clear();
        self.file.begin_writeback(range);
        Ok(())
    }
}

/// The versions in a saved file.
pub(crate) struct SavedVersions {
    pub(crate) records: RecordReader,
    position: u64,
    end: u64,
}

impl SavedVersions {
    pub(crate) fn open(file: Arc<dyn VolumeFile>) -> io::Result<Self> {
        let mut own_from = [0; EXTRA_BYTES as usize];
        read_exact_at(&*file, &mut own_from, SUPERBLOCK_LEN as u64)?;
        let end = file.len()?;
        let records = RecordReader::new(file, CURRENT_VERSION, u64::from_be_bytes(own_from));
        Ok(Self { records: records.reading_ahead(READ_BYTES, end), position: FIRST_OFFSET, end })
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
        let (_, tail) = self.records.indexed_frame(tombstone, key, 0)?;
        self.position = tombstone + TOMBSTONE_LEN as u64;
        Ok(Some(EndedVersion { key, offset, size, ended: Some(tail.ts) }))
    }
}
