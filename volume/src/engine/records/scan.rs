//! Scans a volume file record by record, and verifies each.
//!
//! A scan checks exactly what a read would: the structure, the data checksum and, in dulse's own
//! records, the checksums in the padding. A record on a bad sector counts as corrupt. Memory is
//! bounded whatever sizes the file claims.

use std::{io, ops::Range};

use bytes::Bytes;
use dulse_shared::id::{Cookie, NeedleKey, Ts};

use crate::{
    disk::{
        CACHED_AS_ONE_BYTES, VolumeFile, end_of_bad_sector, is_bad_sector, read_exact_at,
        read_until_error,
    },
    format::{DecodeError, HEAD_LEN, Head, IndexRow, NeedleHeader, Tail, Version, append_crc},
};

/// The size of a scan's reads. With the read-ahead, it is enough for a disk to stream.
const WINDOW_BYTES: usize = 2 << 20;

/// How far a scan reads ahead, in multiples of its read size.
const WINDOWS_AHEAD: u64 = 4;

/// The read size of a background scan, which occupies the disk for a fraction of a millisecond.
const SMALL_WINDOW_BYTES: usize = 256 << 10;

/// The alignment of records in a volume file.
const ALIGNMENT_BYTES: u64 = 8;

/// A record that a scan has read and verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Scanned {
    pub offset: u64,
    /// The length of the whole record in bytes.
    pub len: u64,
    pub key: NeedleKey,
    pub cookie: Cookie,
    /// The length of the record's body. 0 means a tombstone, or another program's empty needle.
    pub size: u32,
    pub ts: Ts,
    /// When the needle expires, in seconds since 1970. `None` without a TTL.
    pub expires_at_secs: Option<u64>,
    /// A checksum of the whole record: the CRC-32C of its head, its tail and its data's CRC-32C.
    /// Records with the same one count as identical.
    pub sum: u32,
}

impl Scanned {
    /// Whether a compaction has placed this tombstone, in a file whose log begins at `log_start`. It may
    /// then be older than the records before it.
    pub fn is_kept_tombstone(&self, log_start: u64) -> bool {
        self.size == 0 && self.offset < log_start
    }

    /// Describes a verified record. `tail_bytes` are the bytes that `tail` was parsed from.
    pub(super) fn new(
        offset: u64,
        head: &Head,
        tail_bytes: &[u8],
        tail: &Tail,
        data_crc: u32,
    ) -> Self {
        let NeedleHeader { key, cookie, size } = *head.header();
        let ends = crc32c::crc32c_append(crc32c::crc32c(head.as_bytes()), tail_bytes);
        Self {
            offset,
            len: head.record_len(),
            key,
            cookie,
            size,
            ts: tail.ts,
            expires_at_secs: tail.meta.expires_at_secs(tail.ts),
            sum: crc32c::crc32c_append(ends, &data_crc.to_be_bytes()),
        }
    }
}

const PAST_END: DecodeError = DecodeError("the record extends past the end of the volume file");

pub(in crate::engine) const ON_BAD_SECTOR: DecodeError =
    DecodeError("the record lies on a bad sector of the disk");

/// Converts the error of a bad sector to the result for a corrupt record.
fn corrupt_if_bad_sector<T>(error: io::Error) -> io::Result<Result<T, DecodeError>> {
    if is_bad_sector(&error) { Ok(Err(ON_BAD_SECTOR)) } else { Err(error) }
}

/// The order in which a record's data and tail are read.
#[derive(Clone, Copy)]
enum Order {
    /// For a head that may be random bytes, and so claim gigabytes of data. The tail is small, and
    /// random bytes hardly ever parse as one.
    TailFirst,
    DataFirst,
}

/// Reads and verifies the records of a volume file in order.
#[derive(Debug)]
pub struct Scanner<'a> {
    file: &'a dyn VolumeFile,
    version: Version,
    own_from: u64,
    position: u64,
    end: u64,
    window: Vec<u8>,
    window_start: u64,
    window_bytes: usize,
    /// The offset up to which the page cache has been evicted; `None` if the scan does not evict.
    cached_from: Option<u64>,
    /// The end offset of the last window whose read failed without a known bad sector. Before this
    /// offset only the requested bytes are read, to isolate the error.
    alone_to: u64,
}

impl<'a> Scanner<'a> {
    /// A scan of `file` from `position` to `end`. Records from `own_from` on were written by dulse.
    pub fn new(
        file: &'a dyn VolumeFile,
        version: Version,
        own_from: u64,
        position: u64,
        end: u64,
    ) -> Self {
        Self {
            file,
            version,
            own_from,
            position,
            end,
            window: Vec::new(),
            window_start: 0,
            window_bytes: WINDOW_BYTES,
            cached_from: None,
            alone_to: 0,
        }
    }

    /// Uses smaller reads, for a background scan that must not delay clients.
    pub fn in_small_steps(self) -> Self {
        Self { window_bytes: SMALL_WINDOW_BYTES, ..self }
    }

    /// Evicts scanned data from the page cache, for a scan of a whole file that is not served yet.
    /// Tens of gigabytes would displace everything else, and in a virtual machine new pages from
    /// the host cost more than reused ones.
    pub fn forgetting(self) -> Self {
        Self { cached_from: Some(self.position), ..self }
    }

    /// The offset of the next record.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Moves the scan to the record at offset `position`.
    pub fn seek(&mut self, position: u64) {
        self.position = position;
    }

    /// The next record; `None` at the end. After an error the position is that of the bad record.
    pub fn advance(&mut self) -> io::Result<Option<Result<Scanned, DecodeError>>> {
        if self.position >= self.end {
            return Ok(None);
        }
        let found = self.record_at(self.position)?;
        if let Ok(record) = &found {
            self.position += record.len;
        }
        Ok(Some(found))
    }

    /// Reads and verifies the record at `offset`.
    pub fn record_at(&mut self, offset: u64) -> io::Result<Result<Scanned, DecodeError>> {
        match self.head_at(offset)? {
            Ok(head) => self.record_of(offset, &head, Order::TailFirst),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Like [`Self::record_at`], for a record whose body has `size` bytes according to the index. If
    /// its head agrees, the record is read strictly in order, so that no block is needed twice.
    pub(crate) fn indexed_record_at(
        &mut self,
        offset: u64,
        size: u32,
    ) -> io::Result<Result<Scanned, DecodeError>> {
        let head = match self.head_at(offset)? {
            Ok(head) => head,
            Err(error) => return Ok(Err(error)),
        };
        let order = if head.header().size == size { Order::DataFirst } else { Order::TailFirst };
        self.record_of(offset, &head, order)
    }

    /// Whether `row` names an intact record.
    pub(crate) fn has_record_of(&mut self, row: &IndexRow) -> io::Result<bool> {
        let size = row.size.body_len();
        let record = self.indexed_record_at(row.offset.as_bytes(), size)?;
        Ok(record.is_ok_and(|record| (record.key, record.size) == (row.key, size)))
    }

    /// Parses the bytes at `offset` as the head of a record.
    pub fn head_at(&mut self, offset: u64) -> io::Result<Result<Head, DecodeError>> {
        // A record without a body has no data length, but is still longer than a head.
        if self.end.saturating_sub(offset) < HEAD_LEN as u64 {
            return Ok(Err(PAST_END));
        }
        let mut head = [0; HEAD_LEN];
        match self.bytes(offset, HEAD_LEN) {
            Ok(bytes) => head.copy_from_slice(bytes),
            Err(error) => return corrupt_if_bad_sector(error),
        }
        Ok(Head::parse(&head, self.version))
    }

    /// Searches for the first valid record at or after the aligned `offset`. The result may be part
    /// of a damaged needle's data, because a needle can contain a volume file.
    pub(crate) fn search_from(&mut self, offset: u64) -> io::Result<Option<Scanned>> {
        self.search_in(offset..self.end)
    }

    /// Like [`Self::search_from`], for a record that begins in `range`.
    pub(crate) fn search_in(&mut self, range: Range<u64>) -> io::Result<Option<Scanned>> {
        let mut offset = range.start;
        while offset < range.end.min(self.end) {
            // Each offset in a bad sector would clear a whole window for a read that fails.
            if let Err(error) = self.bytes(offset, 1) {
                let end = end_of_bad_sector(self.file, error, offset)?;
                offset += (end - offset).max(1).next_multiple_of(ALIGNMENT_BYTES);
                continue;
            }
            // Without a checksum in its padding, almost any header passes for a tombstone.
            if let Ok(record) = self.record_at(offset)?
                && (record.size > 0 || offset >= self.own_from)
            {
                return Ok(Some(record));
            }
            offset += ALIGNMENT_BYTES;
        }
        Ok(None)
    }

    fn record_of(
        &mut self,
        offset: u64,
        head: &Head,
        order: Order,
    ) -> io::Result<Result<Scanned, DecodeError>> {
        if head.record_len() > self.end.saturating_sub(offset) {
            return Ok(Err(PAST_END));
        }
        self.hold_whole(offset, head.record_len())
            .and_then(|()| self.verify(offset, head, order))
            .or_else(corrupt_if_bad_sector)
    }

    /// Loads a record that fits in a window but crosses the end of the current one. Otherwise its
    /// tail would be read twice when it is verified first.
    fn hold_whole(&mut self, offset: u64, len: u64) -> io::Result<()> {
        match usize::try_from(len) {
            Ok(len) if len <= self.window_bytes => self.bytes(offset, len).map(drop),
            _ => Ok(()),
        }
    }

    fn verify(
        &mut self,
        offset: u64,
        head: &Head,
        order: Order,
    ) -> io::Result<Result<Scanned, DecodeError>> {
        let data_start = offset + head.data_start();
        let data_len = u64::from(head.data_len());
        let computed = match order {
            Order::DataFirst => Some(self.data_crc(data_start, data_len)?),
            Order::TailFirst => None,
        };
        let tail_len = usize::try_from(head.tail_len()).map_err(io::Error::other)?;
        let bytes = self.tail_bytes(offset + head.tail_start(), tail_len)?;
        let tail = match head.parse_tail(bytes.clone(), offset >= self.own_from) {
            Ok(tail) => tail,
            Err(error) => return Ok(Err(error)),
        };
        let computed = computed.map_or_else(|| self.data_crc(data_start, data_len), Ok)?;
        if !tail.checksum_matches(computed) {
            return Ok(Err(DecodeError::CHECKSUM));
        }
        Ok(Ok(Scanned::new(offset, head, &bytes, &tail, computed)))
    }

    /// Reads a distant tail without moving the window, because the next read is the record's data,
    /// or the next offset if this is no record.
    fn tail_bytes(&mut self, offset: u64, len: usize) -> io::Result<Bytes> {
        if self.holds(offset, len) {
            return Ok(Bytes::copy_from_slice(self.bytes(offset, len)?));
        }
        let mut bytes = vec![0; len];
        read_exact_at(self.file, &mut bytes, offset)?;
        Ok(bytes.into())
    }

    fn holds(&self, offset: u64, len: usize) -> bool {
        let window_end = self.window_start + self.window.len() as u64;
        offset >= self.window_start && offset + len as u64 <= window_end
    }

    fn data_crc(&mut self, start: u64, len: u64) -> io::Result<u32> {
        let mut crc = 0;
        let mut done = 0;
        while done < len {
            let piece =
                usize::try_from(len - done).unwrap_or(usize::MAX).min(self.window_bytes / 2);
            let range = start + done..start + done + piece as u64;
            crc = match self.file.shared_bytes(range).filter(|bytes| bytes.len() == piece) {
                Some(in_memory) => append_crc(crc, &in_memory),
                None => append_crc(crc, self.bytes(start + done, piece)?),
            };
            done += piece as u64;
        }
        Ok(crc)
    }

    fn forget_up_to(&mut self, offset: u64) -> io::Result<()> {
        let whole = offset / CACHED_AS_ONE_BYTES * CACHED_AS_ONE_BYTES;
        match self.cached_from.filter(|from| *from < whole) {
            Some(from) => {
                self.cached_from = Some(whole);
                self.file.forget_cached(from..whole)
            }
            None => Ok(()),
        }
    }

    /// Returns `len` bytes at `offset`, loading a new window if needed. They must fit in a window,
    /// and precede the scan's end.
    fn bytes(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        if !self.holds(offset, len) {
            self.load(offset, len)?;
        }
        let from = usize::try_from(offset - self.window_start).map_err(io::Error::other)?;
        Ok(&self.window[from..from + len])
    }

    /// Reads the window at `offset`, or after an error only the `len` requested bytes, so that the
    /// error affects as few records as possible.
    fn load(&mut self, offset: u64, len: usize) -> io::Result<()> {
        if offset < self.alone_to {
            return self.fill(offset, len);
        }
        let left = usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX);
        let whole = left.min(self.window_bytes).max(len);
        match self.fill(offset, whole) {
            Err(_) if self.window.len() >= len => return Ok(()),
            Err(error) if whole > len && !is_bad_sector(&error) => {
                self.alone_to = offset + whole as u64;
                return self.fill(offset, len);
            }
            filled => filled?,
        }
        self.forget_up_to(offset)?;
        let next = offset + whole as u64;
        let ahead = WINDOWS_AHEAD * self.window_bytes as u64;
        self.file.begin_reading(next..self.end.min(next + ahead));
        Ok(())
    }

    /// Reads `len` bytes into the window. After an error it has only those that precede the error.
    fn fill(&mut self, offset: u64, len: usize) -> io::Result<()> {
        self.window_start = offset;
        self.window.resize(len, 0);
        let (filled, result) = read_until_error(self.file, &mut self.window, offset);
        self.window.truncate(filled);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{OpenMode, RealFile, write_all_at};

    /// A header that says: two gigabytes of body, none of them data.
    #[test]
    fn no_record_makes_the_window_longer_than_a_tail_can_be() {
        let temp = tempfile::tempdir().unwrap();
        let file = RealFile::open(&temp.path().join("f"), OpenMode::CreateNew).unwrap();
        let mut head = [0; HEAD_LEN];
        head[11] = 1;
        head[12..16].copy_from_slice(&[0x7f, 0xff, 0xff, 0xff]);
        write_all_at(&file, &mut [io::IoSlice::new(&head)], 0).unwrap();
        file.truncate(3 << 30).unwrap();
        let mut scanner = Scanner::new(&file, Version::V3, 0, 0, 3 << 30);
        let found = scanner.record_at(0).unwrap();
        assert!(found.is_err(), "{found:?}");
        assert!(scanner.window.capacity() <= WINDOW_BYTES);
    }
}
