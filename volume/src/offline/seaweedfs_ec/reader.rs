//! Reads the original volume file from its shards, and verifies its records.
//!
//! Where a stripe is disputed, a record is read once for each shard that may be the corrupt one. It is
//! accepted only if all readings that verify are identical.

use std::{collections::HashSet, ops::Range};

use dulse_shared::id::NeedleKey;

use super::{layout::Layout, shards::Shards, verify::Stripe};
use crate::format::{
    DecodeError, HEAD_LEN, Head, IndexRow, Offset, RowSize, SUPERBLOCK_LEN, Superblock, Version,
    append_crc, record_len,
};

/// The maximum number of keys that [`Unindexed`] collects, which bounds its memory.
const MAX_UNINDEXED: usize = 1 << 20;

/// Why bytes cannot be read or do not verify.
type Reason = String;

/// Collects the live needles whose key exceeds all keys of the index. They are the only sign that a
/// sorted index was truncated.
#[derive(Debug)]
pub(super) struct Unindexed {
    last_key: Option<NeedleKey>,
    keys: HashSet<NeedleKey>,
}

impl Unindexed {
    pub(super) fn above(last_key: Option<NeedleKey>) -> Self {
        Self { last_key, keys: HashSet::new() }
    }

    pub(super) fn count(&self) -> usize {
        self.keys.len()
    }
}

#[derive(Debug)]
pub(super) struct Reader<'a> {
    shards: &'a Shards,
    stripes: &'a [Stripe],
    layout: Layout,
    /// The shard that is assumed to be corrupt in disputed stripes.
    suspect: Option<usize>,
    /// The offset beyond which nothing is read ahead.
    end: u64,
    window: Vec<u8>,
    window_start: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(shards: &'a Shards, stripes: &'a [Stripe], layout: Layout) -> Self {
        let suspect = None;
        let end = u64::MAX;
        Self { shards, stripes, layout, suspect, end, window: Vec::new(), window_start: 0 }
    }

    pub(super) fn superblock(&mut self) -> Result<Superblock, Reason> {
        let parse = |reader: &mut Self| {
            let mut bytes = [0; SUPERBLOCK_LEN];
            reader.fill(0, &mut bytes)?;
            Superblock::parse(&bytes).map_err(|error| error.to_string())
        };
        match self.resolve(0..SUPERBLOCK_LEN as u64, parse)? {
            Some(mut reader) => parse(&mut reader),
            None => parse(self),
        }
    }

    /// Passes the record of `row` to `sink` in pieces. After an error, the caller must discard
    /// those pieces.
    pub(super) fn copy_record(
        &mut self,
        row: &IndexRow,
        version: Version,
        sink: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Reason> {
        let start = row.offset.as_bytes();
        let range = start..start + record_len(row.size.body_len(), version);
        let mut resolved = self.resolve(range, |it| it.read_record(row, version, &mut |_| {}))?;
        resolved.as_mut().unwrap_or(self).read_record(row, version, sink).map(drop)
    }

    /// Searches `gap`, a range between live records, for needles that the index lacks. Gaps must be
    /// passed in file order.
    pub(super) fn search_gap(&mut self, gap: Range<u64>, version: Version, found: &mut Unindexed) {
        let mut position = gap.start;
        // The zeros after the last record do not parse as a header, which ends the loop.
        while position < gap.end
            && let Ok(head) = self.head(position, version)
        {
            let key = head.header().key;
            let size = RowSize::of_log(head.header().size);
            let row =
                IndexRow { key, offset: Offset::from_bytes(position).unwrap_or_default(), size };
            if size == RowSize::Tombstone {
                found.keys.remove(&key);
            } else if Some(key) > found.last_key
                && found.keys.len() < MAX_UNINDEXED
                && self.copy_record(&row, version, &mut |_| {}).is_ok()
            {
                found.keys.insert(key);
            }
            position += head.record_len();
        }
    }

    /// If `range` touches a disputed stripe, returns a reader that omits a shard so that `verify`
    /// succeeds. `None` if nothing is disputed. `verify` returns a digest of what it read, on which
    /// all successful readers must agree.
    fn resolve<T: PartialEq>(
        &self,
        range: Range<u64>,
        verify: impl Fn(&mut Self) -> Result<T, Reason>,
    ) -> Result<Option<Self>, Reason> {
        let stripe_bytes = self.shards.stripe_bytes;
        let blocks = range.start / stripe_bytes..range.end.div_ceil(stripe_bytes);
        let mut stripes = blocks.map_while(|block| self.locate(block * stripe_bytes).ok());
        if !stripes.any(|(stripe, ..)| stripe.is_disputed) {
            return Ok(None);
        }
        let mut accepted: Option<(T, Self)> = None;
        for file in &self.shards.files {
            let fresh = Self::new(self.shards, self.stripes, self.layout);
            let mut reader = Self { suspect: Some(file.number), end: range.end, ..fresh };
            let Ok(digest) = verify(&mut reader) else { continue };
            if accepted.as_ref().is_some_and(|(earlier, _)| *earlier != digest) {
                return Err("the shards disagree on bytes that no checksum covers".to_owned());
            }
            accepted = Some((digest, reader));
        }
        let (_, reader) = accepted.ok_or("too many shards are corrupt")?;
        Ok(Some(reader))
    }

    /// Reads and verifies the record of `row`, passing it to `sink`. Returns a checksum of the
    /// whole record.
    fn read_record(
        &mut self,
        row: &IndexRow,
        version: Version,
        sink: &mut dyn FnMut(&[u8]),
    ) -> Result<u32, Reason> {
        let start = row.offset.as_bytes();
        let head = self.head(start, version)?;
        if (head.header().key, head.header().size) != (row.key, row.size.body_len()) {
            return Err("the record's header does not match the index".to_owned());
        }
        sink(&head.as_bytes()[..head.data_start() as usize]);
        let mut data_crc = 0;
        self.stream(start + head.data_start()..start + head.tail_start(), &mut |piece| {
            data_crc = append_crc(data_crc, piece);
            sink(piece);
        })?;
        let mut tail = vec![0; head.tail_len() as usize];
        self.fill(start + head.tail_start(), &mut tail)?;
        sink(&tail);
        let digest = append_crc(append_crc(data_crc, head.as_bytes()), &tail);
        let tail = head.parse_tail(tail.into(), false).map_err(|error| error.to_string())?;
        if tail.checksum_matches(data_crc) {
            Ok(digest)
        } else {
            Err(DecodeError::CHECKSUM.to_string())
        }
    }

    fn head(&mut self, offset: u64, version: Version) -> Result<Head, Reason> {
        let mut bytes = [0; HEAD_LEN];
        self.fill(offset, &mut bytes)?;
        Head::parse(&bytes, version).map_err(|error| error.to_string())
    }

    fn fill(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Reason> {
        let mut filled = 0;
        self.stream(offset..offset + buffer.len() as u64, &mut |piece| {
            buffer[filled..][..piece.len()].copy_from_slice(piece);
            filled += piece.len();
        })
    }

    fn stream(&mut self, range: Range<u64>, sink: &mut dyn FnMut(&[u8])) -> Result<(), Reason> {
        let mut offset = range.start;
        while offset < range.end {
            if !self.window_range().contains(&offset) {
                self.load(offset, range.end)?;
            }
            let end = range.end.min(self.window_range().end);
            sink(&self.window[(offset - self.window_start) as usize..][..(end - offset) as usize]);
            offset = end;
        }
        Ok(())
    }

    fn window_range(&self) -> Range<u64> {
        self.window_start..self.window_start + self.window.len() as u64
    }

    /// Fills the window from `offset`, at most to the end of its stripe.
    fn load(&mut self, offset: u64, wanted_end: u64) -> Result<(), Reason> {
        let (Stripe { mut files, is_disputed }, shard, shard_offset) = self.locate(offset)?;
        for (position, file) in self.shards.members(files) {
            if is_disputed && self.suspect == Some(file.number) {
                files.remove(position);
            }
        }
        let block_end = (offset + 1).next_multiple_of(self.shards.stripe_bytes);
        self.window.resize((block_end.min(self.end.max(wanted_end)) - offset) as usize, 0);
        self.window_start = offset;
        self.shards.read(files, shard, shard_offset, &mut self.window).map_err(|error| {
            self.window.clear();
            error.to_string()
        })
    }

    /// The stripe and the data shard of a byte, and its offset in that shard.
    fn locate(&self, offset: u64) -> Result<(Stripe, usize, u64), Reason> {
        let (shard, offset) = self.layout.locate(offset);
        let stripe = self.stripes.get((offset / self.shards.stripe_bytes) as usize);
        Ok((*stripe.ok_or("the record extends past the end of the shards")?, shard, offset))
    }
}
