//! One master's catalog between two log entries, and how an entry's commits are decided.
//!
//! Invariant: `view` overlaid with `changed` is the catalog after entry `applied`. While it is damaged
//! nothing is decided: later entries wait in the backlog for a catalog that can be trusted.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    ops::Bound::{Included, Unbounded},
    sync::Arc,
};

use dulse_catalog::{
    changes::log::{self, SEGMENT_KEY},
    counter,
};
use dulse_shared::wire::{Commit, Row};

use super::{corruption::corrupt, file::Format, merge::UnflushedRows, view::View};

/// The bytes that an unflushed row takes in memory besides its key and value.
const ROW_OVERHEAD_BYTES: usize = 128;

pub(super) type Changes = BTreeMap<Arc<str>, Change>;

/// An unflushed change of one row: a write, or a deletion if `value` is `None`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Change {
    /// The index of the log entry that made the change.
    pub(super) revision: u64,
    pub(super) value: Option<Arc<str>>,
}

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) view: View,
    pub(super) changed: Changes,
    pub(super) changed_bytes: usize,
    /// The index of the last log entry that changed rows.
    pub(super) applied: u64,
    /// The format that the cluster's feature level calls for.
    pub(super) format: Format,
    /// Whether the cluster's feature level allows stored page checksums.
    pub(super) may_store_checksums: bool,
    /// The file generation: how many times the file has been replaced. Corruption found in an
    /// earlier file is ignored.
    pub(super) generation: u64,
    /// Why the rows cannot be trusted, or `None` if the catalog is healthy.
    pub(super) damage: Option<String>,
    /// The log entries that arrived while the catalog was damaged, each as its index and commits.
    pub(super) backlog: VecDeque<(u64, Vec<Commit>)>,
    /// The index of the latest salvage entry. No catalog from before that entry is valid.
    pub(super) salvage_entry: u64,
}

impl Change {
    pub(super) fn row(&self) -> Option<Row> {
        Some(Row { revision: self.revision, value: self.value.clone()? })
    }
}

impl State {
    pub(super) fn require_health(&self) -> io::Result<()> {
        self.damage.as_ref().map_or(Ok(()), |reason| Err(corrupt(reason)))
    }

    /// The log index that a replacement catalog must have reached, so that the backlog can continue
    /// from it.
    pub(super) fn required(&self) -> u64 {
        self.applied.max(self.salvage_entry)
    }

    /// Evaluates a log entry's commits without applying them. Returns whether each commit's
    /// conditions hold, and the resulting changes. Each commit sees the changes of those before it.
    pub(super) fn decide(
        &self,
        entry: u64,
        commits: &[Commit],
    ) -> io::Result<(Vec<bool>, Changes)> {
        let mut held = Vec::with_capacity(commits.len());
        let mut pending = Changes::new();
        for commit in commits {
            let holds = self.holds(commit, &pending)?;
            if holds {
                for (key, change) in changes_of(commit, entry) {
                    let change = self.summed(&key, change, &pending)?;
                    pending.insert(key, change);
                }
            }
            held.push(holds);
        }
        if let Some(segment) = self.row(SEGMENT_KEY, &pending)? {
            let records =
                log::records(&segment.value, entry, &mut pending.keys().map(|key| &**key));
            pending.extend(changes_of(&Commit { rows: records, ..Commit::default() }, entry));
        }
        Ok((held, pending))
    }

    /// Makes the changes of a decided entry visible to readers.
    pub(super) fn publish(&mut self, entry: u64, held: &[bool], changes: Changes) {
        self.changed_bytes += changes.iter().map(memory_bytes).sum::<usize>();
        self.changed.extend(changes);
        if held.contains(&true) {
            self.applied = entry;
        }
    }

    /// Switches to a newer view of the file, drops the unflushed changes that it includes, and
    /// returns the old view.
    pub(super) fn advance(&mut self, view: View) -> View {
        self.changed.retain(|_, change| change.revision > view.header.applied);
        self.changed_bytes = self.changed.iter().map(memory_bytes).sum();
        self.applied = self.applied.max(view.header.applied);
        std::mem::replace(&mut self.view, view)
    }

    pub(super) fn all_changed(&self) -> UnflushedRows {
        self.changed.iter().map(|(key, change)| (key.clone(), change.row())).collect()
    }

    fn holds(&self, commit: &Commit, pending: &Changes) -> io::Result<bool> {
        for (key, revision) in &commit.expect {
            if self.revision(key, pending)? != *revision {
                return Ok(false);
            }
        }
        for (from, to) in &commit.expect_none {
            if self.has_rows(from, to, pending)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn revision(&self, key: &str, pending: &Changes) -> io::Result<u64> {
        Ok(self.row(key, pending)?.map_or(0, |row| row.revision))
    }

    fn row(&self, key: &str, pending: &Changes) -> io::Result<Option<Row>> {
        match pending.get(key).or_else(|| self.changed.get(key)) {
            Some(change) => Ok(change.row()),
            None => self.view.row(key),
        }
    }

    /// Returns `change` as it is to be stored: a write to a counter is added to the counter's
    /// current value, and any other change stays as it is.
    pub(super) fn summed(
        &self,
        key: &str,
        change: Change,
        pending: &Changes,
    ) -> io::Result<Change> {
        let Some(added) = change.value.as_ref().filter(|_| counter::is_counter(key)) else {
            return Ok(change);
        };
        let stored = self.row(key, pending)?;
        let value = Some(counter::add(stored.as_ref().map(|row| &*row.value), added));
        Ok(Change { value, ..change })
    }

    pub(super) fn has_rows(&self, from: &str, to: &str, pending: &Changes) -> io::Result<bool> {
        let latest = |key: &str| pending.get(key).or_else(|| self.changed.get(key));
        let is_live = |key: &str| latest(key).is_none_or(|change| change.value.is_some());
        let mut in_memory = between(pending, from, to).chain(between(&self.changed, from, to));
        if in_memory.any(|(key, _)| is_live(key)) {
            return Ok(true);
        }
        let mut stored = self.view.cursor(from)?;
        while let Some((key, _)) = stored.next()?.filter(|(key, _)| &**key < to) {
            if is_live(&key) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) fn changes_of(
    commit: &Commit,
    revision: u64,
) -> impl Iterator<Item = (Arc<str>, Change)> {
    let rows = commit.rows.iter();
    rows.map(move |(key, value)| (key.as_str().into(), Change { revision, value: value.clone() }))
}

/// Iterates over the changes with keys from `from` up to, but excluding, `to`.
pub(super) fn between<'a>(
    changes: &'a Changes,
    from: &str,
    to: &'a str,
) -> impl Iterator<Item = (&'a Arc<str>, &'a Change)> {
    changes.range::<str, _>((Included(from), Unbounded)).take_while(move |(key, _)| &***key < to)
}

fn memory_bytes((key, change): (&Arc<str>, &Change)) -> usize {
    ROW_OVERHEAD_BYTES + key.len() + change.value.as_ref().map_or(0, |value| value.len())
}
