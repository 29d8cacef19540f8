//! The latest report of every volume, and the totals and lists that periodic work needs.
//!
//! Each use first updates the table, at a cost that follows what has changed. It builds the reports
//! of these volumes again:
//! 1. those that are dirty, because they were changed, opened or removed;
//! 2. all of a directory whose [`Surroundings`] have changed;
//! 3. all volumes once a minute. That bounds the harm of a change that made no volume dirty, and
//!    finds the volumes that have stayed unused for a day.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, Weak},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    wire::{Condition, VolumeReport},
};
use parking_lot::{Mutex, MutexGuard};

use super::Store;
use crate::{
    disk::DataDir,
    engine::{
        base::takes_slot,
        expiry::expires_at_secs,
        volume::{Surroundings, Volume, report_in},
    },
};

const FULL_PASS_INTERVAL: Duration = Duration::from_secs(60);

/// The volumes whose reports have changed or were removed, since a subscriber last emptied the set.
pub(crate) type ChangedReports = Mutex<BTreeSet<VolumeId>>;

#[derive(Debug, Default)]
pub(crate) struct ReportTable {
    rows: BTreeMap<VolumeId, Row>,
    /// What the rows of each directory were built in.
    surroundings: Vec<Surroundings>,
    usage: Vec<DirUsage>,
    size_bytes: u64,
    log_digest: u64,
    troubled: BTreeSet<VolumeId>,
    corrupt: BTreeSet<VolumeId>,
    /// The volumes that will expire unless they are written, by that time in seconds since 1970.
    expiring: BTreeSet<(u64, VolumeId)>,
    subscribers: Vec<Weak<ChangedReports>>,
    next_full_pass: BootTime,
}

/// What a directory's volumes take of its `--max-volumes`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DirUsage {
    pub(crate) slots: usize,
    /// The size of the served volumes in those slots. None counts for more than the size limit.
    pub(crate) slot_bytes: u64,
}

#[derive(Debug)]
struct Row {
    /// The index of the volume's directory.
    dir: usize,
    usage: DirUsage,
    /// `None` for a foreign volume.
    report: Option<VolumeReport>,
    expires_at_secs: Option<u64>,
}

impl Row {
    fn of(volume: &Volume, dir: usize, surroundings: Surroundings) -> Self {
        let report = (!volume.is_foreign()).then(|| report_in(volume, surroundings));
        let size_bytes = report.as_ref().map_or(0, |report| report.size_bytes);
        let usage = if takes_slot(volume) {
            DirUsage { slots: 1, slot_bytes: size_bytes.min(surroundings.size_limit_bytes) }
        } else {
            DirUsage::default()
        };
        Self { dir, usage, report, expires_at_secs: expires_at_secs(volume) }
    }
}

impl ReportTable {
    /// Updates the store's table, and returns it locked. It does not wait for a disk.
    pub(crate) fn of(store: &Store) -> MutexGuard<'_, Self> {
        let mut table = store.0.report_table.lock();
        table.update(store);
        table
    }

    /// The served volumes that have no disk space for uploads, or take no writes at all. They
    /// include those that are stale or have displaced files.
    pub(crate) fn troubled_volumes(store: &Store) -> Vec<Arc<Volume>> {
        Self::of(store).troubled.iter().filter_map(|id| store.volume(*id)).collect()
    }

    /// The served volumes that have corrupt needles.
    pub(crate) fn corrupt_volumes(store: &Store) -> Vec<Arc<Volume>> {
        Self::of(store).corrupt.iter().filter_map(|id| store.volume(*id)).collect()
    }

    pub(crate) fn usage(store: &Store, dir: &DataDir) -> DirUsage {
        index_of(store, dir).map(|index| Self::of(store).usage[index]).unwrap_or_default()
    }

    /// Returns a set to which later changes are added, until it is dropped.
    pub(crate) fn subscribe(&mut self) -> Arc<ChangedReports> {
        let changed = Arc::default();
        self.subscribers.retain(|subscriber| subscriber.strong_count() > 0);
        self.subscribers.push(Arc::downgrade(&changed));
        changed
    }

    /// The report of a volume. `None` unless it is served.
    pub(crate) fn report(&self, id: VolumeId) -> Option<&VolumeReport> {
        self.rows.get(&id)?.report.as_ref()
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &VolumeReport> {
        self.rows.values().filter_map(|row| row.report.as_ref())
    }

    /// The size of all served volumes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// A hash of the served volumes' log ends, which changes with every write.
    pub(crate) fn log_digest(&self) -> u64 {
        self.log_digest
    }

    pub(super) fn usage_by_dir(&self) -> Vec<DirUsage> {
        self.usage.clone()
    }

    /// The volumes that have expired at `now_secs`, and have not been marked so.
    pub(super) fn expiring_by(&self, now_secs: u64) -> Vec<VolumeId> {
        let due = self.expiring.iter().take_while(|(at_secs, _)| *at_secs <= now_secs);
        due.map(|(_, id)| *id).collect()
    }

    /// Whether the TTL of a volume has passed at `now_secs`. Unused volumes do not count.
    pub(crate) fn has_expired_by(&self, now_secs: u64) -> bool {
        self.expiring.iter().find(|(at_secs, _)| *at_secs > 0).is_some_and(|it| it.0 <= now_secs)
    }

    fn update(&mut self, store: &Store) {
        let dirs = store.data_dirs();
        let mut outdated: BTreeSet<_> = dirs.iter().flat_map(|dir| dir.dirty().take()).collect();
        let surroundings = dirs.iter().map(|dir| Surroundings::of(dir, store.shared())).collect();
        let before = std::mem::replace(&mut self.surroundings, surroundings);
        self.usage.resize(dirs.len(), DirUsage::default());
        let now = store.shared().clock.boot();
        if now >= self.next_full_pass {
            self.next_full_pass = now.plus(FULL_PASS_INTERVAL);
            outdated.extend(self.rows.keys());
            outdated.extend(store.0.volumes.read().keys());
        } else if before != self.surroundings {
            let is_affected = |row: &Row| before.get(row.dir) != self.surroundings.get(row.dir);
            outdated.extend(self.rows.iter().filter(|(_, row)| is_affected(row)).map(|(id, _)| id));
        }
        for id in outdated {
            let row = store.open_volume(id).and_then(|volume| {
                let dir = index_of(store, volume.dir())?;
                Some(Row::of(&volume, dir, self.surroundings[dir]))
            });
            self.replace(id, row);
        }
    }

    fn replace(&mut self, id: VolumeId, row: Option<Row>) {
        if self.report(id) != row.as_ref().and_then(|row| row.report.as_ref()) {
            for changed in self.subscribers.iter().filter_map(Weak::upgrade) {
                changed.lock().insert(id);
            }
        }
        if let Some(old) = self.rows.remove(&id) {
            self.subtract(id, &old);
        }
        if let Some(row) = row {
            self.add(id, &row);
            self.rows.insert(id, row);
        }
    }

    fn add(&mut self, id: VolumeId, row: &Row) {
        self.usage[row.dir].slots += row.usage.slots;
        self.usage[row.dir].slot_bytes += row.usage.slot_bytes;
        self.expiring.extend(row.expires_at_secs.map(|at_secs| (at_secs, id)));
        let Some(report) = &row.report else { return };
        self.size_bytes += report.size_bytes;
        self.log_digest = self.log_digest.wrapping_add(hash_log_end(report));
        if report.condition == Condition::NoRoom || !report.condition.takes_deletes() {
            self.troubled.insert(id);
        }
        if report.has_bad_needles {
            self.corrupt.insert(id);
        }
    }

    fn subtract(&mut self, id: VolumeId, row: &Row) {
        self.usage[row.dir].slots -= row.usage.slots;
        self.usage[row.dir].slot_bytes -= row.usage.slot_bytes;
        if let Some(at_secs) = row.expires_at_secs {
            self.expiring.remove(&(at_secs, id));
        }
        let Some(report) = &row.report else { return };
        self.size_bytes -= report.size_bytes;
        self.log_digest = self.log_digest.wrapping_sub(hash_log_end(report));
        self.troubled.remove(&id);
        self.corrupt.remove(&id);
    }
}

fn index_of(store: &Store, dir: &DataDir) -> Option<usize> {
    store.data_dirs().iter().position(|known| known.path() == dir.path())
}

fn hash_log_end(report: &VolumeReport) -> u64 {
    let mut hasher = DefaultHasher::new();
    (report.id, report.log_end).hash(&mut hasher);
    hasher.finish()
}
