//! Tracks the free space of one file system between measurements.
//!
//! Free space is measured twice a second, and a fast disk writes gigabytes in that time. So writes
//! since the last measurement are subtracted from its result, and a write that overlaps a
//! measurement may be counted twice. Directories on one file system share these counts, and with
//! them their claims and their trash.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use dulse_shared::{clock::BootTime, platform::StoragePool};
use parking_lot::{Mutex, MutexGuard};

use super::{
    file::Capacity,
    releases::{Level, PurgeCredit, VacuumWatch, VacuumYield},
    trash::TrashLedger,
};

/// The file systems that have open data directories, by the id of their pool.
#[derive(Debug, Default)]
pub(crate) struct FileSystems(Mutex<BTreeMap<Key, Weak<FileSystemSpace>>>);

/// A pool's id, and the directory if that has a size of its own.
type Key = (u64, Option<PathBuf>);

impl FileSystems {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// The accounting that all directories of a pool share.
    pub(super) fn of_pool(&self, pool: StoragePool) -> Arc<FileSystemSpace> {
        self.get((pool.id, None))
    }

    /// The accounting that the measurements of `dir` belong to.
    pub(super) fn of_dir(&self, pool: StoragePool, dir: &Path) -> Arc<FileSystemSpace> {
        self.get((pool.id, pool.has_sizes_by_directory.then(|| dir.to_owned())))
    }

    fn get(&self, key: Key) -> Arc<FileSystemSpace> {
        let mut known = self.0.lock();
        let space = known.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        known.insert(key, Arc::downgrade(&space));
        space
    }
}

/// The space accounting of one file system.
#[derive(Debug, Default)]
pub(super) struct FileSystemSpace {
    counts: Mutex<SpaceCounters>,
    trashes: Mutex<Vec<Weak<TrashLedger>>>,
    /// Serializes measurements of the free space.
    measuring: Mutex<()>,
    /// Serializes purges of the trash, so that two do not both purge for the same shortfall.
    pub(super) purging: Mutex<()>,
    /// Serializes vacuums, because the reserve has space for only one.
    pub(super) vacuuming: Mutex<()>,
    /// The last vacuum, until it is known to have freed space.
    last_vacuum: Mutex<Option<VacuumWatch>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SpaceCounters {
    pub(super) measured: Capacity,
    /// The bytes written, or about to be written, since the last measurement began.
    pub(super) taken_bytes: u64,
    /// The bytes that running jobs have claimed and not yet written.
    pub(super) claimed_bytes: u64,
    /// The total size of the spool files, whose data has yet to be copied into volumes.
    pub(super) spool_bytes: u64,
    /// The bytes of trash that may be purged on demand.
    pub(super) trash_bytes: u64,
    pub(super) vacuum_yield: VacuumYield,
    credit: PurgeCredit,
    /// The bytes written before the last measurement began, less those purged before it ended.
    net_written_bytes: i128,
}

impl SpaceCounters {
    /// A lower bound on the free bytes.
    pub(super) fn free_bytes(&self) -> u64 {
        self.measured.free_bytes.saturating_sub(self.taken_bytes)
    }

    pub(super) fn level(&self) -> Level {
        Level::from(self.measured.free_bytes) + self.net_written_bytes
    }

    /// Counts the end of a spool file, whose bytes the file system takes back.
    pub(super) fn release_spool(&mut self, written_bytes: u64) {
        self.net_written_bytes -= i128::from(written_bytes);
    }

    /// The measured free bytes, and those of purged trash that the file system has yet to report.
    fn expected_free_bytes(&self) -> u64 {
        self.measured.free_bytes.saturating_add(self.credit.bytes())
    }

    /// Free space plus trash, minus claims.
    pub(super) fn available_bytes(&self) -> u64 {
        let obtainable = self.expected_free_bytes().saturating_add(self.trash_bytes);
        obtainable.saturating_sub(self.taken_bytes).saturating_sub(self.claimed_bytes)
    }

    /// The bytes of trash that must be purged so that `bytes` are free in addition to the claimed
    /// space.
    pub(super) fn trash_to_purge_for(&self, bytes: u64) -> u64 {
        let wanted = bytes.saturating_add(self.taken_bytes).saturating_add(self.claimed_bytes);
        wanted.saturating_sub(self.expected_free_bytes()).min(self.trash_bytes)
    }
}

impl FileSystemSpace {
    /// Locks the space counters. Hold the guard only briefly.
    pub(super) fn counts(&self) -> MutexGuard<'_, SpaceCounters> {
        self.counts.lock()
    }

    /// Measures the capacity with `probe` and returns it. The counters are updated only if the
    /// result is for `device`.
    pub(super) fn measure(
        &self,
        device: u64,
        probe: impl FnOnce() -> io::Result<Capacity>,
    ) -> io::Result<Capacity> {
        let _measuring = self.measuring.lock();
        let before = self.counts().taken_bytes;
        let capacity = probe()?;
        if capacity.device == device {
            let trashes = self.trashes();
            let mut counts = self.counts();
            let level = counts.level();
            let purged_bytes: u64 = trashes.iter().map(|trash| trash.take_purged_bytes()).sum();
            counts.measured = capacity;
            counts.net_written_bytes += i128::from(before) - i128::from(purged_bytes);
            let new_level = counts.level();
            counts.credit.update(level, purged_bytes, new_level);
            counts.taken_bytes = counts.taken_bytes.saturating_sub(before);
            counts.trash_bytes = purgeable_bytes(&trashes);
        }
        Ok(capacity)
    }

    pub(super) fn watch_vacuum(&self, watch: VacuumWatch) {
        let mut last_vacuum = self.last_vacuum.lock();
        *last_vacuum = Some(watch);
        self.counts().vacuum_yield = VacuumYield::Awaited;
    }

    /// Judges the space that removed files should have freed by `now`.
    pub(super) fn tick(&self, now: BootTime) {
        let mut last_vacuum = self.last_vacuum.lock();
        let mut counts = self.counts();
        counts.credit.tick(now);
        if let Some(watch) = &mut *last_vacuum {
            // Spool files are never synced, so the file system may not show them yet.
            let level = counts.level() - Level::from(counts.spool_bytes);
            counts.vacuum_yield = watch.judge(level, counts.net_written_bytes, now);
        }
        last_vacuum.take_if(|_| counts.vacuum_yield == VacuumYield::Freed);
    }

    /// Updates the total of the directories' purgeable trash.
    pub(super) fn recount_trash(&self) {
        let trashes = self.trashes();
        let mut counts = self.counts();
        counts.trash_bytes = purgeable_bytes(&trashes);
    }

    pub(super) fn add_trash(&self, trash: &Arc<TrashLedger>) {
        let mut trashes = self.trashes.lock();
        trashes.retain(|trash| trash.strong_count() > 0);
        trashes.push(Arc::downgrade(trash));
    }

    pub(super) fn trashes(&self) -> Vec<Arc<TrashLedger>> {
        self.trashes.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

fn purgeable_bytes(trashes: &[Arc<TrashLedger>]) -> u64 {
    trashes.iter().map(|trash| trash.purgeable_bytes()).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(free_bytes: u64) -> Capacity {
        Capacity { total_bytes: 1000, free_bytes, ..Capacity::default() }
    }

    #[test]
    fn a_measurement_forgets_only_what_was_written_before_it_began() {
        let capacity = FileSystemSpace::default();
        capacity.counts().taken_bytes += 30;
        let probed = capacity.measure(0, || {
            capacity.counts().taken_bytes += 5;
            Ok(found(70))
        });
        probed.unwrap();
        assert_eq!(capacity.counts().free_bytes(), 65);
        capacity.measure(0, || Err(io::ErrorKind::Other.into())).unwrap_err();
        assert_eq!(capacity.counts().free_bytes(), 65);
    }

    #[test]
    fn the_file_system_beneath_an_unmounted_disk_is_not_counted() {
        let capacity = FileSystemSpace::default();
        capacity.measure(0, || Ok(found(70))).unwrap();
        capacity.measure(0, || Ok(Capacity { device: 1, ..found(900) })).unwrap();
        assert_eq!(capacity.counts().free_bytes(), 70);
    }
}
