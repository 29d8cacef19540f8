//! Reads a volume file from the disk instead of the page cache, in throttled blocks.
//!
//! A block is evicted before it is read, so its bytes come from the disk. If it was not cached
//! before, it is evicted again afterwards, so a scrub neither displaces hot data for long nor fills
//! the cache with cold data. Blocks are aligned to the largest unit that a file system caches,
//! because a partly covered unit is not evicted. A page that is being written stays cached, and is
//! left to the next scrub. The kernel is kept from reading ahead into the next block, whose eviction
//! would waste that read.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

use crate::disk::{CACHED_AS_ONE_BYTES, VolumeFile, begin_reading_only};

/// The size of the blocks that a scrub evicts and reads: one unit of the page cache.
const BLOCK_BYTES: u64 = CACHED_AS_ONE_BYTES;

/// A throttle that is called with the number of bytes about to be read. It may sleep, or return
/// `false` to stop the scrub.
pub type Pace<'a> = dyn Fn(u64) -> bool + Sync + 'a;

/// A throttled view of the start of a file, whose reads come from the disk and not the page cache.
pub(super) struct ColdFile<'a> {
    file: &'a dyn VolumeFile,
    end: u64,
    pace: &'a Pace<'a>,
    held: Mutex<RecentBlocks>,
    is_halted: AtomicBool,
}

impl std::fmt::Debug for ColdFile<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ColdFile").field("end", &self.end).finish_non_exhaustive()
    }
}

/// The last two blocks that were read. Both are kept, because a record that spans them is not read
/// sequentially.
#[derive(Default)]
struct RecentBlocks {
    block: Block,
    other: Block,
}

#[derive(Default)]
struct Block {
    start: u64,
    bytes: Vec<u8>,
    /// Whether a read error cut the block short after `bytes`.
    is_cut: bool,
}

impl Block {
    fn is_at(&self, start: u64) -> bool {
        self.start == start && (self.is_cut || !self.bytes.is_empty())
    }
}

impl<'a> ColdFile<'a> {
    /// Wraps the first `end` bytes of `file`, with `pace` as the throttle.
    pub(super) fn new(file: &'a dyn VolumeFile, end: u64, pace: &'a Pace<'a>) -> Self {
        let held = Mutex::default();
        let is_halted = AtomicBool::new(false);
        Self { file, end, pace, held, is_halted }
    }

    /// Whether the throttle has stopped the scan, so that read errors are not the disk's fault.
    pub(super) fn is_halted(&self) -> bool {
        self.is_halted.load(Ordering::Relaxed)
    }

    fn load(&self, block: &mut Block, start: u64) -> io::Result<()> {
        let range = start..self.end.min(start + BLOCK_BYTES);
        let len = range.end - range.start;
        (block.is_cut, block.start) = (false, start);
        block.bytes.clear();
        if self.is_halted() || !(self.pace)(len) {
            self.is_halted.store(true, Ordering::Relaxed);
            return Err(io::Error::other("stopped"));
        }
        let was_cached = self.is_cached(start);
        // Evict the whole block: the kernel would keep the page in which a shorter range ends.
        let whole = start..start + BLOCK_BYTES;
        self.file.forget_cached(whole.clone())?;
        begin_reading_only(self.file, range);
        block.bytes.resize(usize::try_from(len).map_err(io::Error::other)?, 0);
        self.fill(block);
        if was_cached { Ok(()) } else { self.file.forget_cached(whole) }
    }

    /// Whether a block is cached, judged by one byte. A miss makes the kernel read that page, so
    /// more probes would cost a hard disk seeks. The byte is in the middle, beyond the read-ahead
    /// of earlier reads.
    fn is_cached(&self, start: u64) -> bool {
        let middle = start + (self.end.saturating_sub(start)).min(BLOCK_BYTES) / 2;
        middle < self.end && matches!(self.file.read_cached_at(&mut [0], middle), Ok(Some(1)))
    }

    fn fill(&self, block: &mut Block) {
        let mut filled = 0;
        while filled < block.bytes.len() {
            match self.file.read_at(&mut block.bytes[filled..], block.start + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => {
                    block.is_cut = true;
                    break;
                }
            }
        }
        block.bytes.truncate(filled);
    }
}

impl VolumeFile for ColdFile<'_> {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset >= self.end {
            return Ok(0);
        }
        let mut held = self.held.lock();
        let start = offset / BLOCK_BYTES * BLOCK_BYTES;
        if !held.block.is_at(start) {
            let RecentBlocks { block, other, .. } = &mut *held;
            std::mem::swap(block, other);
        }
        if !held.block.is_at(start) {
            self.load(&mut held.block, start)?;
        }
        let block = &held.block;
        let from = usize::try_from(offset - start).map_err(io::Error::other)?;
        if let Some(held) = block.bytes.get(from..).filter(|held| !held.is_empty()) {
            let len = held.len().min(buffer.len());
            buffer[..len].copy_from_slice(&held[..len]);
            return Ok(len);
        }
        if !block.is_cut {
            return Ok(0);
        }
        // Reads only the requested range, so that a bad sector does not affect neighbouring
        // records.
        let left = self.end.min(start + BLOCK_BYTES) - offset;
        let len = usize::try_from(left).unwrap_or(usize::MAX).min(buffer.len());
        self.file.read_at(&mut buffer[..len], offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.end)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::disk::read_exact_at;

    const LEN: u64 = 3 * BLOCK_BYTES;
    const PAGE_BYTES: u64 = 4 << 10;
    /// Linux's default read-ahead, at which it also cuts off a hint.
    const READ_AHEAD_BYTES: u64 = 128 << 10;

    #[derive(Clone, Debug)]
    struct Page {
        is_cached: bool,
        disk_reads: u32,
    }

    /// A file of zeros behind a model of Linux's page cache. The real one keeps and drops pages as
    /// the machine's other work demands.
    #[derive(Debug)]
    struct CachedFile(Mutex<Vec<Page>>);

    impl CachedFile {
        /// Returns the pages after a scrub of a file that was wholly in the cache, or not at all.
        fn scrubbed(is_cached: bool) -> Vec<Page> {
            let page = Page { is_cached, disk_reads: 0 };
            let file = Self(Mutex::new(vec![page; (LEN / PAGE_BYTES) as usize]));
            let cold = ColdFile::new(&file, LEN, &|_| true);
            read_exact_at(&cold, &mut vec![1; LEN as usize], 0).unwrap();
            file.0.into_inner()
        }

        /// Brings `range` into the cache, and returns whether it was there already.
        fn load(&self, range: Range<u64>) -> bool {
            let mut was_cached = true;
            for page in self.0.lock()[pages_of(range)].iter_mut().filter(|page| !page.is_cached) {
                page.is_cached = true;
                page.disk_reads += 1;
                was_cached = false;
            }
            was_cached
        }
    }

    fn pages_of(range: Range<u64>) -> Range<usize> {
        (range.start / PAGE_BYTES) as usize..range.end.min(LEN).div_ceil(PAGE_BYTES) as usize
    }

    impl VolumeFile for CachedFile {
        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            let end = offset + buffer.len() as u64;
            if !self.load(offset..end) {
                self.load(end..end + READ_AHEAD_BYTES);
            }
            buffer.fill(0);
            Ok(buffer.len())
        }

        fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
            buffer.fill(0);
            Ok(self.load(offset..offset + buffer.len() as u64).then_some(buffer.len()))
        }

        fn begin_reading(&self, range: Range<u64>) {
            self.load(range.start..range.end.min(range.start + READ_AHEAD_BYTES));
        }

        fn forget_cached(&self, range: Range<u64>) -> io::Result<()> {
            self.0.lock()[pages_of(range)].iter_mut().for_each(|page| page.is_cached = false);
            Ok(())
        }

        fn len(&self) -> io::Result<u64> {
            Ok(LEN)
        }
    }

    #[test]
    fn a_scrub_leaves_in_the_cache_only_what_was_there_before() {
        for is_cached in [false, true] {
            let pages = CachedFile::scrubbed(is_cached);
            assert!(pages.iter().all(|page| page.is_cached == is_cached), "cached: {is_cached}");
        }
    }

    #[test]
    fn every_byte_is_read_from_the_disk_once_whether_it_is_cached_or_not() {
        // Finding that a block is not cached reads one of its pages.
        for (is_cached, probes) in [(false, LEN / BLOCK_BYTES), (true, 0)] {
            let pages = CachedFile::scrubbed(is_cached);
            assert!(pages.iter().all(|page| page.disk_reads > 0), "cached: {is_cached}");
            let reads: u64 = pages.iter().map(|page| u64::from(page.disk_reads)).sum();
            assert_eq!(reads, LEN / PAGE_BYTES + probes, "cached: {is_cached}");
        }
    }
}
