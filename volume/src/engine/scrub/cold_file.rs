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
    use std::{ops::Range, sync::atomic::AtomicUsize};

    use super::*;
    use crate::disk::{RealFile, count_io, read_exact_at, write_all_at};

    /// A file of zeros, in the page cache or not, that counts how often some of it is dropped.
    #[derive(Debug)]
    struct Counting {
        is_cached: bool,
        dropped: AtomicUsize,
    }

    impl VolumeFile for Counting {
        fn read_at(&self, buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
            buffer.fill(0);
            Ok(buffer.len())
        }

        fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
            if self.is_cached { self.read_at(buffer, offset).map(Some) } else { Ok(None) }
        }

        fn forget_cached(&self, _range: Range<u64>) -> io::Result<()> {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }

        fn len(&self) -> io::Result<u64> {
            Ok(3 * BLOCK_BYTES)
        }
    }

    #[test]
    fn what_was_not_in_the_cache_before_is_not_left_there() {
        for (is_cached, expected) in [(false, 2), (true, 1)] {
            let file = Counting { is_cached, dropped: AtomicUsize::new(0) };
            let cold = ColdFile::new(&file, 3 * BLOCK_BYTES, &|_| true);
            for block in 1..=3 {
                read_exact_at(&cold, &mut [1; 100], (block - 1) * BLOCK_BYTES).unwrap();
                let dropped = file.dropped.load(Ordering::Relaxed) as u64;
                assert_eq!(dropped, expected * block, "cached: {is_cached}");
            }
        }
    }

    #[test]
    fn every_byte_is_read_from_the_disk_once_whether_it_is_cached_or_not() {
        const LEN: u64 = 8 * BLOCK_BYTES;
        let mut bytes = vec![0; LEN as usize];
        rand::fill(&mut bytes[..]);
        let file = RealFile::from(tempfile::tempfile().unwrap());
        write_all_at(&file, &mut [io::IoSlice::new(&bytes)], 0).unwrap();
        file.sync_data().unwrap();
        file.forget_cached(0..LEN).unwrap();
        for is_cached in [false, true] {
            if is_cached {
                read_exact_at(&file, &mut bytes, 0).unwrap();
            }
            let cold = ColdFile::new(&file, LEN, &|_| true);
            let read = count_io("read_bytes", || read_exact_at(&cold, &mut bytes, 0).unwrap());
            if (read == 0 && !is_cached) || cfg!(feature = "portable-io") {
                return eprintln!("skipped: reads from this disk are not counted, or not hinted");
            }
            assert!(
                (LEN..LEN + LEN / 20).contains(&read),
                "{read} bytes were read for {LEN}; cached: {is_cached}"
            );
        }
    }
}
