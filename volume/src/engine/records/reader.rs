//! Reads the metadata of single records, without their data.

use std::{io, sync::Arc};

use bytes::Bytes;
use dulse_shared::id::{Cookie, NeedleKey, Ts};

use crate::{
    disk::{VolumeFile, read_exact_at},
    engine::volume::{Located, Volume},
    format::{HEAD_LEN, Head, Needle, NeedleMeta, Tail, Version},
};

/// What a read costs the disk besides its bytes, as a number of bytes.
const SEEK_BYTES: u64 = 16 << 10;

#[derive(Debug)]
pub(crate) struct Described {
    pub(crate) key: NeedleKey,
    pub(crate) cookie: Cookie,
    pub(crate) ts: Ts,
    /// The length of the record's body.
    pub(crate) size: u32,
    /// The length and the checksum of the stored data.
    pub(crate) data_len: u64,
    pub(crate) checksum: u32,
    pub(crate) meta: NeedleMeta,
    /// The verified data of a chunk manifest. It is empty for any other needle.
    pub(crate) manifest: Bytes,
}

pub(crate) struct RecordReader {
    pub(crate) dat: Arc<dyn VolumeFile>,
    version: Version,
    /// The offset from which records were written by dulse.
    pub(crate) own_from: u64,
    /// The size to which small reads are extended, and the offset that they then stay below.
    ahead: (u64, u64),
    /// The bytes that were read ahead, and their offset.
    window: (u64, Bytes),
    cost_bytes: u64,
}

impl RecordReader {
    pub(in crate::engine) fn new(
        dat: Arc<dyn VolumeFile>,
        version: Version,
        own_from: u64,
    ) -> Self {
        Self { dat, version, own_from, ahead: (0, 0), window: Default::default(), cost_bytes: 0 }
    }

    /// A reader of the file in which a record was located.
    pub(crate) fn of(volume: &Volume, located: &Located) -> Self {
        Self::new(located.dat.clone(), volume.version(), if located.is_own { 0 } else { u64::MAX })
    }

    /// Extends small reads to `bytes`, but not past the offset `end`.
    pub(in crate::engine) fn reading_ahead(self, bytes: u64, end: u64) -> Self {
        Self { ahead: (bytes, end), ..self }
    }

    /// What the reads since the last call have cost the disk, as a number of bytes.
    pub(crate) fn take_cost(&mut self) -> u64 {
        std::mem::take(&mut self.cost_bytes)
    }

    /// Reads a range for later use. After an error, each record is read alone, so that only the bad one
    /// is lost.
    pub(super) fn load(&mut self, offset: u64, len: u64) {
        self.window = (offset, self.read_from_disk(offset, len).unwrap_or_default());
    }

    pub(in crate::engine) fn head(&mut self, offset: u64) -> io::Result<Head> {
        let head = self.read(offset, HEAD_LEN as u64)?;
        let head = <[u8; HEAD_LEN]>::try_from(&head[..]).map_err(io::Error::other)?;
        Head::parse(&head, self.version).map_err(io::Error::other)
    }

    /// The verified head and tail of a record that must have this key and this length of its body.
    pub(in crate::engine) fn indexed_frame(
        &mut self,
        offset: u64,
        key: NeedleKey,
        size: u32,
    ) -> io::Result<(Head, Tail)> {
        let head = self.head(offset)?;
        if (head.header().key, head.header().size) != (key, size) {
            return Err(io::Error::other("the record differs from the index"));
        }
        let tail = self.read(offset + head.tail_start(), head.tail_len())?;
        let tail = head.parse_tail(tail, offset >= self.own_from).map_err(io::Error::other)?;
        Ok((head, tail))
    }

    pub(crate) fn describe(
        &mut self,
        offset: u64,
        key: NeedleKey,
        size: u32,
        max_manifest_bytes: u64,
    ) -> io::Result<Described> {
        let (head, Tail { meta, stored_checksum: checksum, ts, .. }) =
            self.indexed_frame(offset, key, size)?;
        let data_len = u64::from(head.data_len());
        let mut manifest = Bytes::new();
        if meta.is_chunk_manifest {
            if data_len > max_manifest_bytes {
                return Err(io::Error::other("the chunk manifest is too long"));
            }
            let record = self.read(offset, head.record_len())?;
            let needle = Needle::decode(record, self.version, offset >= self.own_from);
            manifest = needle.map_err(io::Error::other)?.data;
        }
        let cookie = head.header().cookie;
        Ok(Described { key, cookie, ts, size, data_len, checksum, meta, manifest })
    }

    pub(in crate::engine) fn read(&mut self, offset: u64, len: u64) -> io::Result<Bytes> {
        let (ahead_bytes, end) = self.ahead;
        let extended = ahead_bytes.min(end.saturating_sub(offset));
        if self.in_window(offset, len).is_none() && extended > len {
            self.load(offset, extended);
        }
        self.in_window(offset, len).map_or_else(|| self.read_from_disk(offset, len), Ok)
    }

    fn in_window(&self, offset: u64, len: u64) -> Option<Bytes> {
        let (window_offset, bytes) = &self.window;
        let start = offset.checked_sub(*window_offset)?;
        (start + len <= bytes.len() as u64)
            .then(|| bytes.slice(start as usize..(start + len) as usize))
    }

    fn read_from_disk(&mut self, offset: u64, len: u64) -> io::Result<Bytes> {
        self.cost_bytes += len + SEEK_BYTES;
        let mut bytes = vec![0; len as usize];
        read_exact_at(&*self.dat, &mut bytes, offset)?;
        Ok(bytes.into())
    }
}
