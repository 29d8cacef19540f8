//! Applies committed entries to the replicated state, and builds and installs its snapshots.
//!
//! The state is in memory, and is rebuilt at start from the last snapshot and the log after it.
//! Entries are applied one at a time in log order, each before its proposer gets the outcome. The
//! catalog has its own file, and a snapshot records the entry that this file must at least include.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use dulse_shared::wire::FeatureLevel;
use futures_util::{Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, alias,
    storage::{EntryResponder, RaftStateMachine},
};
use parking_lot::RwLock;
use tokio::sync::watch;

use super::{
    format::SnapshotJson,
    log_store::entry_bytes,
    retention::{LogRetention, MAX_HELD_BYTES},
    storage_thread::Storage,
};
use crate::{
    catalog::{Catalog, is_corrupt},
    cluster_state::{
        ClusterState, Command, Outcome,
        desired::{DesiredChange, DesiredState, Proposal, ReplicatedState},
        marks::MarkChange,
    },
    raft::type_config::{Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig},
};

type Snapshot = alias::SnapshotOf<TypeConfig, ReplicatedState>;

/// The replicated state as of the last applied log entry, and that entry's position. Clones share
/// them.
#[derive(Clone)]
pub struct AppliedState {
    inner: Arc<RwLock<Inner>>,
    /// The index of the last applied entry, 0 before the first.
    index: watch::Sender<u64>,
    /// Whether the cluster has an id. It is kept outside the lock because every assignment checks
    /// it.
    has_cluster_id: Arc<AtomicBool>,
    /// Whether this master survived a lost quorum and has yet to catch up from the volume servers.
    /// It is kept outside the lock because every assignment checks it.
    is_recovering: Arc<AtomicBool>,
    /// Whether the cluster's feature level is below the lowest at which this build runs it.
    awaits_raise: Arc<AtomicBool>,
}

#[derive(Default)]
struct Inner {
    state: ReplicatedState,
    last: Option<LogId>,
    membership: StoredMembership,
}

impl AppliedState {
    /// Creates the applied state from `snapshot`, or an empty state if there is none.
    pub(in crate::raft) fn new(snapshot: Option<(SnapshotMeta, ReplicatedState)>) -> Self {
        let inner = snapshot.map_or_else(Inner::default, |(meta, state)| Inner::of(&meta, state));
        let (index, _) = watch::channel(inner.index());
        let has_cluster_id = Arc::new(AtomicBool::new(inner.state.cluster.cluster.is_some()));
        let is_recovering = Arc::new(AtomicBool::new(inner.state.desired.is_recovering()));
        let awaits_raise = Arc::new(AtomicBool::new(inner.awaits_raise()));
        Self {
            inner: Arc::new(RwLock::new(inner)),
            index,
            has_cluster_id,
            is_recovering,
            awaits_raise,
        }
    }

    /// Runs `read` on the state. It must be quick, because nothing is applied meanwhile.
    pub fn read<R>(&self, read: impl FnOnce(&ClusterState) -> R) -> R {
        let inner = self.inner.read();
        read(&inner.state.cluster)
    }

    /// Runs `read` on the cluster state and the desired state of the same moment. It must be quick,
    /// because nothing is applied meanwhile.
    pub fn read_all(&self, read: &mut dyn FnMut(&ReplicatedState)) {
        read(&self.inner.read().state);
    }

    /// Returns the applied desired state. Do not call this inside [`AppliedState::read`], which holds
    /// the same lock.
    pub fn desired(&self) -> Arc<DesiredState> {
        self.inner.read().state.desired.clone()
    }

    pub fn feature_level(&self) -> FeatureLevel {
        self.read(|state| state.feature_level)
    }

    /// The last membership that is committed and applied.
    pub(in crate::raft) fn membership(&self) -> StoredMembership {
        self.inner.read().membership.clone()
    }

    /// Whether the cluster has an id.
    pub(in crate::raft) fn has_cluster_id(&self) -> bool {
        self.has_cluster_id.load(Ordering::Acquire)
    }

    pub fn awaits_raise(&self) -> bool {
        self.awaits_raise.load(Ordering::Acquire)
    }

    pub fn is_recovering(&self) -> bool {
        self.is_recovering.load(Ordering::Acquire)
    }

    /// The index of the last applied entry. It grows with every change of the state.
    pub fn index(&self) -> u64 {
        *self.index.borrow()
    }

    /// Waits until the applied index exceeds `seen`, and returns it. On a stopped node it waits
    /// forever.
    pub async fn after(&self, seen: u64) -> u64 {
        let mut index = self.index.subscribe();
        let grown = index.wait_for(|index| *index > seen).await;
        // The sender lives in `self`, so waiting cannot fail.
        grown.map_or(seen, |index| *index)
    }

    /// Records that a catalog entry was applied. Subscribers are not woken, because such an entry
    /// changes nothing else in the state.
    fn note_catalog(&self, log_id: LogId, changed_last: u64) {
        let mut inner = self.inner.write();
        inner.last = Some(log_id);
        inner.state.cluster.catalog = changed_last;
    }

    fn change<R>(&self, change: impl FnOnce(&mut Inner) -> R) -> R {
        let mut inner = self.inner.write();
        let result = change(&mut inner);
        let index = inner.index();
        self.has_cluster_id.store(inner.state.cluster.cluster.is_some(), Ordering::Release);
        self.is_recovering.store(inner.state.desired.is_recovering(), Ordering::Release);
        self.awaits_raise.store(inner.awaits_raise(), Ordering::Release);
        // Publish the index under the lock, so that a reader of the state gets that state's index.
        self.index.send_replace(index);
        result
    }

    fn snapshot(&self) -> (SnapshotMeta, ReplicatedState) {
        let inner = self.inner.read();
        let meta =
            SnapshotMeta { last_log_id: inner.last, last_membership: inner.membership.clone() };
        (meta, inner.state.clone())
    }
}

impl Inner {
    /// New and recovering masters are at level 1 too, but have no cluster id.
    fn awaits_raise(&self) -> bool {
        let cluster = &self.state.cluster;
        cluster.cluster.is_some() && cluster.feature_level < FeatureLevel::LOWEST
    }

    fn of(meta: &SnapshotMeta, state: ReplicatedState) -> Self {
        Self { state, last: meta.last_log_id, membership: meta.last_membership.clone() }
    }

    fn index(&self) -> u64 {
        self.last.map_or(0, |log_id| log_id.index)
    }

    fn apply(&mut self, entry: Entry) -> Option<Outcome> {
        self.last = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Normal(command) => Some(self.state.apply(&command)),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                None
            }
        }
    }
}

/// The state machine to which Raft applies committed entries. A clone of it builds snapshots
/// concurrently.
#[derive(Clone)]
pub(in crate::raft) struct StateMachine {
    applied: AppliedState,
    catalog: Catalog,
    storage: Storage,
    retention: LogRetention,
}

impl StateMachine {
    /// Creates a state machine that applies entries to `applied` and `catalog`, and saves snapshots
    /// to `storage`.
    pub(in crate::raft) fn new(
        applied: AppliedState,
        catalog: Catalog,
        storage: Storage,
        retention: LogRetention,
    ) -> Self {
        catalog.raise_level(applied.feature_level());
        Self { applied, catalog, storage, retention }
    }

    pub(in crate::raft) async fn apply_one(&self, entry: Entry) -> io::Result<Option<Outcome>> {
        let log_bytes = self.retention.count(entry_bytes(&entry));
        match &entry.payload {
            EntryPayload::Normal(Proposal::Cluster(Command::ChangeCatalog { commits })) => {
                if log_bytes > MAX_HELD_BYTES && self.catalog.damage().is_some() {
                    return Err(io::Error::other(
                        "the Raft log exceeded its size limit before the damaged catalog was \
                         repaired: move the master directory aside, and start this master again",
                    ));
                }
                if self.catalog.must_flush() {
                    flush(&self.catalog, &self.storage).await?;
                }
                let index = entry.log_id.index;
                let made = self.catalog.apply_entry(index, commits).await?;
                self.applied.note_catalog(entry.log_id, self.catalog.applied());
                return Ok(Some(Outcome::Committed { made }));
            }
            EntryPayload::Normal(Proposal::Cluster(Command::SalvageCatalog)) => {
                self.catalog.apply_salvage_entry(entry.log_id.index);
            }
            EntryPayload::Normal(Proposal::Cluster(Command::RaiseFeatureLevel { level })) => {
                level.admit("this master", FeatureLevel::HIGHEST).map_err(io::Error::other)?;
                self.catalog.raise_level(*level);
            }
            // Raising marks wakes no subscriber, so that no layouts are rebuilt.
            EntryPayload::Normal(Proposal::Desired(DesiredChange::ChangeMarks {
                change: MarkChange::Raise(_),
            })) => {
                return Ok(self.applied.inner.write().apply(entry));
            }
            _ => {}
        }
        Ok(self.applied.change(|inner| inner.apply(entry)))
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = ReplicatedState;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let inner = self.applied.inner.read();
        Ok((inner.last, inner.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let outcome = self.apply_one(entry).await?;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self> {
        // Keep the log while the catalog is damaged: after a restart, it is the only record of the
        // backlog.
        if !force && (self.retention.is_held() || self.catalog.damage().is_some()) {
            self.retention.request_snapshot();
            return None;
        }
        Some(self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: ReplicatedState,
    ) -> Result<(), io::Error> {
        // Flush first: the catalog's rows may be only in memory, and their log entries are purged
        // next.
        flush(&self.catalog, &self.storage).await?;
        let stored = SnapshotJson::new(meta, snapshot.clone());
        self.storage.save_snapshot(stored).await?;
        self.applied.change(|inner| *inner = Inner::of(meta, snapshot));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let stored = self.storage.snapshot().await?;
        Ok(stored.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = ReplicatedState;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (meta, mut snapshot) = self.applied.snapshot();
        // Flush first, because the log entries before the snapshot may be purged afterwards.
        let flushed = flush(&self.catalog, &self.storage).await?;
        // A transfer may have begun during the flush.
        let Some(flushed) = flushed.filter(|_| !self.retention.is_held()) else {
            // Return the old snapshot, which is ignored and purges nothing. An error would stop the
            // node.
            self.retention.request_snapshot();
            let (meta, snapshot) = self.storage.snapshot().await?.unwrap_or_default();
            return Ok(Snapshot { meta, snapshot });
        };
        // A repair advances the catalog without passing through the state.
        let index = meta.last_log_id.map_or(0, |log_id| log_id.index);
        snapshot.cluster.catalog = flushed.min(index);
        self.storage.save_snapshot(SnapshotJson::new(&meta, snapshot.clone())).await?;
        self.retention.note_snapshot(index);
        Ok(Snapshot { meta, snapshot })
    }
}

/// Flushes the catalog. Returns the index of the last log entry in its file, or `None` if the
/// catalog is damaged.
pub(in crate::raft) async fn flush(
    catalog: &Catalog,
    storage: &Storage,
) -> io::Result<Option<u64>> {
    let full_disk = storage.full_disk.clone();
    match catalog.blocking(move |catalog| catalog.flush_on(&full_disk)).await {
        Err(error) if is_corrupt(&error) => Ok(None),
        flushed => flushed.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::Commit;

    use super::*;
    use crate::raft::persistence::database::Database;

    #[tokio::test]
    async fn a_transfer_that_begins_while_a_snapshot_is_built_keeps_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::spawn(Database::open(dir.path()).unwrap()).unwrap();
        let catalog = Catalog::open(dir.path(), 0..=0).unwrap();
        let retention = LogRetention::default();
        let mut machine =
            StateMachine::new(AppliedState::new(None), catalog, storage, retention.clone());
        let (mut meta, snapshot) = machine.applied.snapshot();
        meta.last_log_id = Some(LogId::new_term_index(1, 9));
        machine.applied.change(|inner| *inner = Inner::of(&meta, snapshot));
        let mut builder = machine.try_create_snapshot_builder(false).await.unwrap();
        retention.hold();
        assert_eq!(builder.build_snapshot().await.unwrap().meta.last_log_id, None);
        assert!(retention.is_snapshot_due());
    }

    #[tokio::test]
    async fn rows_that_an_installed_snapshot_covers_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::spawn(Database::open(dir.path()).unwrap()).unwrap();
        let catalog = Catalog::open(dir.path(), 0..=0).unwrap();
        let rows = vec![("key".into(), Some("value".into()))];
        catalog.apply(5, &[Commit { rows, ..Commit::default() }]).unwrap();
        let mut machine =
            StateMachine::new(AppliedState::new(None), catalog, storage, LogRetention::default());
        let (mut meta, mut snapshot) = machine.applied.snapshot();
        (meta.last_log_id, snapshot.cluster.catalog) = (Some(LogId::new_term_index(1, 9)), 5);
        machine.install_snapshot(&meta, snapshot).await.unwrap();
        drop(machine);

        let reopened = Catalog::open(dir.path(), 5..=9).unwrap();
        assert!(reopened.rows(&["key".into()]).unwrap()[0].is_some());
    }
}
