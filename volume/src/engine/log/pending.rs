//! Records that are appended but not committed, and the clients that wait for them.
//!
//! With one replica they are pending for one sync. With several they wait for every member's
//! acknowledgement, or, if a member fails, for the masters to begin a new epoch.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::{Cookie, LogIndex, Ts},
};

use super::{
    batching::AppendWindow,
    buffered::BufferedRecords,
    queue::{Client, Outcome},
    write::LARGE_ABOVE_BYTES,
};
use crate::format::{IndexRow, Offset};

#[derive(Debug, Default)]
pub(in crate::engine) struct Pending {
    /// The appended but uncommitted records, in log order.
    records: VecDeque<NewRecord>,
    load: UncommittedLoad,
    /// The last seen value of the volume's progress counter, and when that value was first seen
    /// while records were waiting.
    since: Option<(u64, BootTime)>,
    waiters: VecDeque<Waiter>,
    buffers: Vec<KeptBuffers>,
}

/// The amount of uncommitted data, with large and small records counted separately.
#[derive(Clone, Copy, Debug, Default)]
struct UncommittedLoad {
    large_records: usize,
    small_bytes: u64,
}

impl UncommittedLoad {
    fn add(&mut self, record: &NewRecord) {
        match u64::from(record.row.size.body_len()) {
            bytes if bytes > LARGE_ABOVE_BYTES => self.large_records += 1,
            bytes => self.small_bytes += bytes,
        }
    }

    fn remove(&mut self, record: &NewRecord) {
        match u64::from(record.row.size.body_len()) {
            bytes if bytes > LARGE_ABOVE_BYTES => self.large_records -= 1,
            bytes => self.small_bytes -= bytes,
        }
    }
}

/// Keeps a batch's upload buffers alive, so that the batch can be sent to other members from
/// memory.
#[derive(Debug)]
struct KeptBuffers {
    /// The log index after the batch.
    until: LogIndex,
    since: BootTime,
    _records: Arc<BufferedRecords>,
}

/// A record that is appended but not yet committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewRecord {
    pub(super) row: IndexRow,
    pub(super) cookie: Cookie,
    pub(super) ts: Ts,
}

#[derive(Debug)]
struct Waiter {
    /// The client gets its outcome once every record before this index is committed.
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
        self.records.extend(records.into_iter().inspect(|record| self.load.add(record)));
    }

    /// Which kinds of writes may be appended now, given how much is uncommitted.
    pub(super) fn window(&self) -> AppendWindow {
        AppendWindow::after(self.load.large_records, self.load.small_bytes)
    }

    /// How long uncommitted records have waited without a change of the counter `progress`,
    /// measured from the first call that saw its value.
    pub(super) fn stalled_for(&mut self, progress: u64, now: BootTime) -> Duration {
        if self.records.is_empty() {
            self.since = None;
            return Duration::ZERO;
        }
        self.since.take_if(|(seen, _)| *seen != progress);
        now.since(self.since.get_or_insert((progress, now)).1)
    }

    /// Holds back a client's outcome until the records before `until` are committed.
    pub(super) fn wait(&mut self, until: LogIndex, client: Client, outcome: Outcome) {
        self.waiters.push_back(Waiter { until, client, outcome });
    }

    /// Keeps a batch's buffers until the records before `until` are committed or given up.
    pub(super) fn keep_buffers(
        &mut self,
        until: LogIndex,
        now: BootTime,
        records: Arc<BufferedRecords>,
    ) {
        self.buffers.push(KeptBuffers { until, since: now, _records: records });
    }

    /// Frees the upload buffers that have been kept for `limit` or longer. Their records are then
    /// sent from the file.
    pub(super) fn expire_buffers(&mut self, now: BootTime, limit: Duration) {
        self.buffers.retain(|kept| now.since(kept.since) < limit);
    }

    /// Removes the oldest `count` records, which are now committed.
    pub(super) fn take(&mut self, count: usize) -> impl Iterator<Item = NewRecord> + '_ {
        self.records.iter().take(count).for_each(|record| self.load.remove(record));
        self.records.drain(..count.min(self.records.len()))
    }

    /// Adjusts the offsets after a compaction moved the pending records from `from` to `to`.
    pub(in crate::engine) fn moved(&mut self, from: u64, to: u64) {
        for record in &mut self.records {
            let offset = record.row.offset.as_bytes() - from + to;
            // The new offset is lower, so it is representable.
            record.row.offset = Offset::from_bytes(offset).unwrap_or_default();
        }
    }

    /// Keeps only the oldest `count` records.
    pub(super) fn truncate(&mut self, count: usize) {
        self.records.iter().skip(count).for_each(|record| self.load.remove(record));
        self.records.truncate(count);
    }

    /// Removes the clients that wait only for records before `end`, and returns their outcomes.
    pub(super) fn take_committed_waiters(
        &mut self,
        end: LogIndex,
    ) -> impl Iterator<Item = (Client, Outcome)> + '_ {
        self.buffers.retain(|kept| kept.until > end);
        let count = self.waiters.partition_point(|waiter| waiter.until <= end);
        self.waiters.drain(..count).map(|waiter| (waiter.client, waiter.outcome))
    }

    /// Removes the clients that wait for a record at or after `end`.
    pub(super) fn take_waiters_after(
        &mut self,
        end: LogIndex,
    ) -> impl Iterator<Item = Client> + '_ {
        self.buffers.retain(|kept| kept.until <= end);
        let kept = self.waiters.partition_point(|waiter| waiter.until <= end);
        self.waiters.drain(kept..).map(|waiter| waiter.client)
    }
}
