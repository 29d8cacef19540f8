//! Tracks which volumes one master has yet to hear about, and collects them for the next heartbeat.

use std::{collections::BTreeSet, sync::Arc};

use dulse_shared::{id::VolumeId, wire::VolumeReport};

use crate::store::{ChangedReports, ReportTable, Store, max_key_in};

/// The volumes in one heartbeat.
#[derive(Debug)]
pub(super) struct Delta {
    /// The number of the report that this one builds on. 0 if it lists all volumes.
    pub(super) since: u64,
    pub(super) volumes: Vec<VolumeReport>,
    pub(super) gone: Vec<VolumeId>,
    /// The highest needle key below the master's bound, in any volume.
    pub(super) max_key: u64,
}

#[derive(Debug)]
pub(super) struct DeltaTracker {
    store: Store,
    /// The number of the last acknowledged report. `None` if the master needs a full one.
    base: Option<u64>,
    changed: Arc<ChangedReports>,
    /// The volumes that changed after the base, and were sent without an acknowledgement.
    unacknowledged: BTreeSet<VolumeId>,
    /// The bound of the last heartbeat, and the highest key below it.
    max_key: (u64, u64),
}

impl DeltaTracker {
    pub(super) fn new(store: Store) -> Self {
        let changed = ReportTable::of(&store).subscribe();
        Self { store, base: None, changed, unacknowledged: BTreeSet::new(), max_key: (0, 0) }
    }

    pub(super) fn has_base(&self) -> bool {
        self.base.is_some()
    }

    /// Builds the next deltas on report `seq`, which must be the last one collected.
    pub(super) fn acknowledge(&mut self, seq: u64) {
        self.base = Some(seq);
        self.unacknowledged.clear();
    }

    /// Makes the next report a full one.
    pub(super) fn reset(&mut self) {
        self.base = None;
        self.unacknowledged.clear();
    }

    pub(super) fn collect(&mut self, keys_below: u64) -> Delta {
        let table = ReportTable::of(&self.store);
        let changed = std::mem::take(&mut *self.changed.lock());
        let volumes: Vec<_> = if self.has_base() {
            self.unacknowledged.extend(changed);
            self.unacknowledged.iter().filter_map(|id| table.report(*id)).cloned().collect()
        } else {
            table.reports().cloned().collect()
        };
        let gone = self.unacknowledged.iter().filter(|id| table.report(**id).is_none());
        let gone = gone.copied().collect();
        drop(table);
        let max_key = self.max_key_below(keys_below, &volumes);
        Delta { since: self.base.unwrap_or(0), volumes, gone, max_key }
    }

    /// While the bound stays the same, only the `changed` volumes can have a higher key.
    fn max_key_below(&mut self, bound: u64, changed: &[VolumeReport]) -> u64 {
        let (last_bound, last_key) = self.max_key;
        let key = if bound == last_bound {
            let volumes = changed.iter().filter_map(|report| self.store.volume(report.id));
            volumes.map(|volume| max_key_in(&volume, bound)).fold(last_key, u64::max)
        } else {
            self.store.max_key_below(bound)
        };
        self.max_key = (bound, key);
        key
    }
}

#[cfg(test)]
mod tests;
