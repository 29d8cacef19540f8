//! The Raft log store: an in-memory mirror in front of the storage thread.
//!
//! The mirror holds every entry that is not purged. Reads therefore never
//! touch the disk, and an entry is readable as soon as it is appended. The mirror is ahead of the
//! disk only by entries that have not been reported as durable. Votes and truncations enter it
//! after they are durable.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::RwLock;

use super::{database::Contents, storage_thread::Storage};
use crate::{
    catalog::text_bytes,
    cluster_state::{Command, desired::Proposal},
    raft::{
        election::vote_hold::VoteHold,
        type_config::{Entry, LogId, TypeConfig, Vote},
    },
};

/// The target size of one append request, which ends with the entry that reaches it, so that no
/// heartbeat is delayed for long.
const APPEND_BYTES: usize = 256 << 10;
/// The approximate JSON overhead of one log entry or catalog commit.
const FRAMING_BYTES: usize = 100;

/// The approximate size of an entry as JSON.
pub(in crate::raft) fn entry_bytes(entry: &Entry) -> usize {
    let payload = match &entry.payload {
        EntryPayload::Normal(Proposal::Cluster(Command::ChangeCatalog { commits })) => {
            commits.iter().map(|commit| FRAMING_BYTES + text_bytes(commit)).sum()
        }
        EntryPayload::Normal(command) => serde_json::to_vec(command).map_or(0, |json| json.len()),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    FRAMING_BYTES + payload
}

fn total_bytes<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> usize {
    entries.into_iter().map(entry_bytes).sum()
}

/// A handle to the Raft log, in memory and on disk. Clones share the log.
#[derive(Clone)]
pub(in crate::raft) struct LogStore {
    mirror: Arc<RwLock<Contents>>,
    /// The size of the mirror's entries as JSON.
    bytes: Arc<AtomicUsize>,
    storage: Storage,
    pub(in crate::raft) vote_hold: VoteHold,
}

impl LogStore {
    /// Creates the store from the `contents` that the database held when it was opened, and the
    /// storage thread that now owns the database.
    pub(in crate::raft) fn new(contents: Contents, storage: Storage) -> Self {
        let bytes = Arc::new(total_bytes(contents.log.values()).into());
        let mirror = Arc::new(RwLock::new(contents));
        Self { mirror, bytes, storage, vote_hold: VoteHold::default() }
    }

    /// The last entry to purge so that the log has at most `kept_bytes`, but none from `first_kept`
    /// on. `None` if there is nothing to purge.
    pub(super) fn last_to_purge(&self, kept_bytes: usize, first_kept: u64) -> Option<u64> {
        let mirror = self.mirror.read();
        let mut excess = self.bytes.load(Ordering::Relaxed).saturating_sub(kept_bytes);
        let mut last = None;
        for (index, entry) in mirror.log.range(..first_kept) {
            if excess == 0 {
                break;
            }
            excess = excess.saturating_sub(entry_bytes(entry));
            last = Some(*index);
        }
        last
    }

    fn note_removed(&self, entries: &BTreeMap<u64, Entry>) {
        self.bytes.fetch_sub(total_bytes(entries.values()), Ordering::Relaxed);
    }

    /// The last vote, and the last entry that is known to be committed.
    pub(in crate::raft) fn vote_and_committed(&self) -> (Option<Vote>, Option<LogId>) {
        let mirror = self.mirror.read();
        (mirror.vote, mirror.committed.max(mirror.purged))
    }
}

impl Contents {
    pub(in crate::raft) fn last(&self) -> Option<LogId> {
        let last = self.log.last_key_value();
        last.map(|(_, entry)| entry.log_id).or(self.purged)
    }

    /// Returns the log entries in `range`, or an error if they are not consecutive.
    fn entries(&self, range: impl RangeBounds<u64>) -> io::Result<Vec<Entry>> {
        if is_empty(&range) {
            return Ok(Vec::new());
        }
        let entries: Vec<Entry> = self.log.range(range).map(|(_, entry)| entry.clone()).collect();
        let has_hole = entries.windows(2).any(
            |pair| matches!(pair, [a, b] if a.log_id.index.checked_add(1) != Some(b.log_id.index)),
        );
        if has_hole {
            return Err(io::Error::other(
                "the Raft log is corrupt: its entries are not consecutive",
            ));
        }
        Ok(entries)
    }
}

/// Whether `range` contains no index. Check this first, because `BTreeMap::range` panics on a range
/// that runs backwards.
fn is_empty(range: &impl RangeBounds<u64>) -> bool {
    match (range.start_bound(), range.end_bound()) {
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (Bound::Included(start), Bound::Excluded(end))
        | (Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) => start >= end,
        _ => false,
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.mirror.read().entries(range)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mirror = self.mirror.read();
        let mut bytes = 0;
        let mut entries = mirror.log.range(start..end.max(start));
        let last = entries.find(|(_, entry)| {
            bytes += entry_bytes(entry);
            bytes >= APPEND_BYTES
        });
        mirror.entries(start..last.map_or(end, |(index, _)| index + 1))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.mirror.read().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let mirror = self.mirror.read();
        Ok(LogState { last_purged_log_id: mirror.purged, last_log_id: mirror.last() })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let pending = self.vote_hold.begin(vote.leader_id);
        self.storage.save_vote(*vote).await?;
        pending.finish();
        self.mirror.write().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.mirror.write().committed = committed;
        self.storage.note_committed(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.mirror.read().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mirrored = entries.iter().map(|entry| (entry.log_id.index, entry.clone()));
        self.bytes.fetch_add(total_bytes(&entries), Ordering::Relaxed);
        self.mirror.write().log.extend(mirrored);
        self.storage.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let last = last_log_id.map(|log_id| log_id.index);
        self.storage.truncate(last).await?;
        if let Some(first_removed) = last.map_or(Some(0), |last| last.checked_add(1)) {
            let removed = self.mirror.write().log.split_off(&first_removed);
            self.note_removed(&removed);
        }
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let removed = {
            let mut mirror = self.mirror.write();
            let kept = match log_id.index.checked_add(1) {
                Some(first_kept) => mirror.log.split_off(&first_kept),
                None => BTreeMap::new(),
            };
            mirror.purged = Some(log_id);
            std::mem::replace(&mut mirror.log, kept)
        };
        self.note_removed(&removed);
        self.storage.purge(log_id).await
    }
}
