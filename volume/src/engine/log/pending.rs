//! Records that are in the file and not committed yet, and who waits for them.
//!
//! With one copy that is a matter of one sync. With several the others have to store them first, and
//! when one of those is lost meanwhile, the masters have to begin a new epoch.

use std::{collections::VecDeque, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::{Cookie, LogIndex, Ts},
};

use super::queue::{Client, Outcome};
use crate::format::{IndexRow, Offset};

#[derive(Debug, Default)]
pub(in crate::engine) struct Pending {
    /// In the order of the log.
    records: VecDeque<NewRecord>,
    /// Since when the first of them waits.
    since: Option<BootTime>,
    waiters: VecDeque<Waiter>,
}

/// A record that is in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewRecord {
    pub(super) row: IndexRow,
    pub(super) cookie: Cookie,
    pub(super) ts: Ts,
}

#[derive(Debug)]
struct Waiter {
    /// It is answered once every record before this index is committed.
    until: LogIndex,
    client: Client,
    outcome: Outcome,
}

impl Pending {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &NewRecord> {
        self.records.iter()
    }

    pub(super) fn push(&mut self, records: impl IntoIterator<Item = NewRecord>) {
        self.records.extend(records);
    }

    /// How long the first record has been waiting, as far as was looked.
    pub(super) fn waits_for(&mut self, now: BootTime) -> Duration {
        if self.records.is_empty() {
            self.since = None;
            return Duration::ZERO;
        }
        now.since(*self.since.get_or_insert(now))
    }

    /// Has a client wait for what its outcome rests on.
    pub(super) fn wait(&mut self, until: LogIndex, client: Client, outcome: Outcome) {
        self.waiters.push_back(Waiter { until, client, outcome });
    }

    /// Gives the first records away, which are committed.
    pub(super) fn take(&mut self, count: usize) -> impl Iterator<Item = NewRecord> + '_ {
        if count > 0 {
            self.since = None;
        }
        self.records.drain(..count.min(self.records.len()))
    }

    /// Takes note that the records were moved, from one place on to another.
    pub(in crate::engine) fn moved(&mut self, from: u64, to: u64) {
        for record in &mut self.records {
            let offset = record.row.offset.as_bytes() - from + to;
            // The file became shorter.
            record.row.offset = Offset::from_bytes(offset).unwrap_or_default();
        }
    }

    /// Forgets all but the first records.
    pub(super) fn truncate(&mut self, count: usize) {
        self.records.truncate(count);
    }

    /// Those who wait for nothing from `end` on, and what they are told.
    pub(super) fn take_committed_waiters(
        &mut self,
        end: LogIndex,
    ) -> impl Iterator<Item = (Client, Outcome)> + '_ {
        let count = self.waiters.partition_point(|waiter| waiter.until <= end);
        self.waiters.drain(..count).map(|waiter| (waiter.client, waiter.outcome))
    }

    /// Those who wait for records from `end` on.
    pub(super) fn take_waiters_after(
        &mut self,
        end: LogIndex,
    ) -> impl Iterator<Item = Client> + '_ {
        let kept = self.waiters.partition_point(|waiter| waiter.until <= end);
        self.waiters.drain(kept..).map(|waiter| waiter.client)
    }
}
