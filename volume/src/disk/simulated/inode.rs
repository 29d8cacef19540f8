//! A file of the simulated disk: its page cache, its durable contents, and the pending changes
//! between them.
//!
//! Writeback happens at any time, sector by sector and in any order. So after a crash each sector
//! reflects some prefix of its writes, independently of its neighbours, and the length is one of
//! those that the file has had since its last sync.

use std::{collections::BTreeSet, io, ops::Range};

use super::{
    BAD_SECTOR_BYTES,
    fault::{EIO, failure},
    random::Random,
};

/// The size of a sector, which a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;

/// The contents of a simulated file: cached, durable and pending.
#[derive(Debug, Default)]
pub(super) struct Inode {
    pub(super) cache: Vec<u8>,
    /// The durable contents, which are certain to survive a crash.
    disk: Vec<u8>,
    /// The unsynced changes, which may or may not survive a crash.
    pending: Vec<Change>,
    /// The offsets of the sectors that cannot be read.
    pub(super) bad_sectors: BTreeSet<u64>,
}

#[derive(Debug)]
enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Truncate { len: usize },
}

impl Inode {
    /// Creates a file whose durable contents are `bytes`.
    pub(super) fn durable(bytes: Vec<u8>) -> Self {
        Self { cache: bytes.clone(), disk: bytes, ..Self::default() }
    }

    pub(super) fn write(&mut self, offset: usize, bytes: Vec<u8>) {
        let change = Change::Write { offset, bytes };
        change.apply(&mut self.cache);
        self.pending.push(change);
    }

    pub(super) fn truncate(&mut self, len: usize) {
        let change = Change::Truncate { len };
        change.apply(&mut self.cache);
        self.pending.push(change);
    }

    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.disk);
        }
    }

    /// Evicts the clean bytes of `range` from the cache, so that reads return what the disk holds.
    pub(super) fn forget_cached(&mut self, range: Range<usize>) {
        let mut fresh = self.disk.clone();
        for change in &self.pending {
            change.apply(&mut fresh);
        }
        // Eviction does not change the length, which the kernel keeps in memory.
        fresh.resize(self.cache.len(), 0);
        let range = range.start..range.end.min(fresh.len());
        if let (Some(cache), Some(fresh)) = (self.cache.get_mut(range.clone()), fresh.get(range)) {
            cache.copy_from_slice(fresh);
        }
    }

    /// Simulates a failed sync: only some pending changes reach the disk, but the kernel treats all
    /// as written. Unless `keeps_cache` is set, later reads return what the disk holds.
    pub(super) fn lose_pages(&mut self, keeps_cache: bool, random: &mut Random) {
        self.settle(random);
        if !keeps_cache {
            self.forget_cached(0..usize::MAX);
        }
    }

    pub(super) fn crash(&mut self, random: &mut Random) {
        self.settle(random);
        self.cache.clone_from(&self.disk);
        self.bad_sectors.retain(|sector| *sector < self.disk.len() as u64);
    }

    /// Flips a bit on the disk and in the cache.
    pub(super) fn flip(&mut self, bit: usize) {
        flip_in(&mut self.cache, bit);
        flip_in(&mut self.disk, bit);
    }

    /// Flips a bit on the disk.
    pub(super) fn flip_beneath_cache(&mut self, bit: usize) {
        flip_in(&mut self.disk, bit);
    }

    pub(super) fn add_bad_sector(&mut self, offset: u64) {
        if offset < self.cache.len() as u64 {
            self.bad_sectors.insert(offset - offset % BAD_SECTOR_BYTES);
        }
    }

    /// Heals the bad sectors that a write of `range` covers. Fails if it covers one only partly,
    /// because the kernel would have to read the rest.
    pub(super) fn heal_bad_sectors(&mut self, range: Range<u64>) -> io::Result<()> {
        if !range.is_empty() {
            self.check_is_not_in_bad_sector(range.start)?;
            self.check_is_not_in_bad_sector(range.end)?;
            self.bad_sectors.retain(|sector| !range.contains(sector));
        }
        Ok(())
    }

    /// Frees the bad sectors that a truncation to `len` removes. Fails if it ends inside one, whose
    /// remainder the kernel would have to clear.
    pub(super) fn free_bad_sectors_from(&mut self, len: u64) -> io::Result<()> {
        if len != self.cache.len() as u64 {
            self.check_is_not_in_bad_sector(len)?;
        }
        self.bad_sectors.retain(|sector| *sector < len);
        Ok(())
    }

    pub(super) fn check_is_not_in_bad_sector(&self, boundary: u64) -> io::Result<()> {
        let inside = boundary % BAD_SECTOR_BYTES;
        if inside > 0 && self.bad_sectors.contains(&(boundary - inside)) {
            return Err(failure(EIO));
        }
        Ok(())
    }

    /// Replaces the existing bytes of `range`, on the disk and in the cache.
    pub(super) fn overwrite(&mut self, range: Range<u64>, mut next_byte: impl FnMut() -> u8) {
        for offset in range.start as usize..self.cache.len().min(range.end as usize) {
            self.cache[offset] = next_byte();
            if let Some(stored) = self.disk.get_mut(offset) {
                *stored = self.cache[offset];
            }
        }
    }

    /// Applies a random part of the pending changes to the disk, and discards the rest.
    fn settle(&mut self, random: &mut Random) {
        let pending = std::mem::take(&mut self.pending);
        if pending.is_empty() {
            return;
        }
        let mood = CrashSurvival::draw(random);
        let len = self.some_len(&pending, mood, random);
        let mut torn = self.disk.clone();
        for sector in touched_sectors(&pending, self.disk.len()) {
            let applied = mood.some_of(pending.len(), random);
            let mut bytes = sector_of(&self.disk, sector);
            for change in &pending[..applied] {
                change.apply_to_sector(sector, &mut bytes);
            }
            let start = sector * SECTOR_BYTES;
            torn.resize(torn.len().max(start + SECTOR_BYTES), 0);
            torn[start..start + SECTOR_BYTES].copy_from_slice(&bytes);
        }
        torn.resize(len, 0);
        self.disk = torn;
    }

    /// The file's length after a random prefix of the `pending` changes.
    fn some_len(&self, pending: &[Change], mood: CrashSurvival, random: &mut Random) -> usize {
        let mut len = self.disk.len();
        for change in &pending[..mood.some_of(pending.len(), random)] {
            len = match change {
                Change::Write { offset, bytes } => len.max(offset + bytes.len()),
                Change::Truncate { len } => *len,
            };
        }
        len
    }
}

/// How much of the pending changes survives a crash. `Nothing` and `Everything` together are drawn
/// as often as `Some`.
#[derive(Clone, Copy)]
enum CrashSurvival {
    Nothing,
    Everything,
    Some,
}

impl CrashSurvival {
    fn draw(random: &mut Random) -> Self {
        match random.below(4) {
            0 => Self::Nothing,
            1 => Self::Everything,
            _ => Self::Some,
        }
    }

    fn some_of(self, all: usize, random: &mut Random) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Everything => all,
            Self::Some => random.below(all + 1),
        }
    }
}

impl Change {
    fn apply(&self, file: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes } => {
                let end = offset + bytes.len();
                file.resize(file.len().max(end), 0);
                file[*offset..end].copy_from_slice(bytes);
            }
            Self::Truncate { len } => file.resize(*len, 0),
        }
    }

    fn apply_to_sector(&self, sector: usize, bytes_of_sector: &mut [u8; SECTOR_BYTES]) {
        let start = sector * SECTOR_BYTES;
        match self {
            Self::Write { offset, bytes } => {
                let from = start.max(*offset);
                let to = (start + SECTOR_BYTES).min(offset + bytes.len());
                if from < to {
                    bytes_of_sector[from - start..to - start]
                        .copy_from_slice(&bytes[from - offset..to - offset]);
                }
            }
            Self::Truncate { len } => {
                bytes_of_sector[len.saturating_sub(start).min(SECTOR_BYTES)..].fill(0);
            }
        }
    }
}

fn flip_in(bytes: &mut [u8], bit: usize) {
    if let Some(byte) = bytes.get_mut(bit / 8) {
        *byte ^= 1 << (bit % 8);
    }
}

/// The sectors that the changes affect. A truncation affects all sectors after the new end.
fn touched_sectors(pending: &[Change], disk_len: usize) -> BTreeSet<usize> {
    let mut sectors = BTreeSet::new();
    for change in pending {
        let (from, to) = match change {
            Change::Write { offset, bytes } => (*offset, offset + bytes.len()),
            Change::Truncate { len } => (*len, disk_len.max(*len)),
        };
        sectors.extend(from / SECTOR_BYTES..to.div_ceil(SECTOR_BYTES));
    }
    sectors
}

fn sector_of(file: &[u8], sector: usize) -> [u8; SECTOR_BYTES] {
    let mut bytes = [0; SECTOR_BYTES];
    let start = (sector * SECTOR_BYTES).min(file.len());
    let held = &file[start..file.len().min(start + SECTOR_BYTES)];
    bytes[..held.len()].copy_from_slice(held);
    bytes
}
