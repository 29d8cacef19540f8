//! Makes a stopped master the only voter of its cluster, on a new timeline.
//!
//! Its log is applied and replaced by one snapshot, under a new node id. Masters that were wrongly given up
//! therefore cannot address it, and those that join receive the timeline together with the cluster's id. One
//! commit of `raft.redb` makes the change, so an interruption leaves a member of the old quorum.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use dulse_shared::{
    clock::Clock,
    disk::{create_dir, fsync_dir},
    id::ClusterId,
    net::address::ServerAddress,
    wire::{FeatureLevel, Timeline},
};
use openraft::EntryPayload;
use tokio_util::sync::CancellationToken;

use crate::{
    catalog::{CATALOG_FILE, Scrub},
    cluster_state::{
        continuation::{Continuation, changes_volumes},
        desired::ReplicatedState,
    },
    raft::{
        bootstrap::{open_catalog, open_database},
        error::RaftStartError,
        persistence::{
            database::{Change, Contents, DATABASE_FILE, Database},
            format::SnapshotJson,
            retention::LogRetention,
            state_machine::{AppliedState, StateMachine, flush},
            storage_thread::Storage,
        },
        type_config::{
            Entry, LogId, Membership, NodeId, Peer, SnapshotMeta, StoredMembership, Vote,
        },
    },
};

/// Why a surviving master's directory cannot be recovered to run alone. The message includes the
/// remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SurvivorError(String);

impl From<RaftStartError> for SurvivorError {
    fn from(error: RaftStartError) -> Self {
        Self(error.to_string())
    }
}

/// The opened directory of a stopped master, from which a cluster that lost its quorum can be
/// recovered. No master can start on the directory while this value exists.
pub struct Survivor {
    dir: PathBuf,
    database: Database,
    contents: Contents,
    /// The replicated state that results from replaying the master's log.
    state: ReplicatedState,
    cluster: ClusterId,
    here: Peer,
    others: Vec<ServerAddress>,
}

impl Survivor {
    /// Opens the master in `dir`, or in its subdirectory `master`. Blocks on the disk.
    pub fn open(dir: &Path) -> Result<Self, SurvivorError> {
        let refuse = |why: &str| SurvivorError(format!("{}: {why}", dir.display()));
        let mut candidates = [dir.to_owned(), dir.join("master")].into_iter();
        let dir = candidates
            .find(|dir| dir.join(DATABASE_FILE).exists())
            .ok_or_else(|| refuse("this is not a master's directory: it has no raft.redb"))?;
        let (database, mut contents) = open_database(&dir)?;
        drop_uncommitted_volume_changes(&mut contents);
        let (membership, state) = replay(&contents);
        let no_member = || refuse("this master is not a member of a cluster: choose another");
        let here = membership.get_node(&database.node()).cloned().ok_or_else(no_member)?;
        let cluster = state.cluster.cluster.ok_or_else(no_member)?;
        let others = membership.nodes().filter(|(node, _)| **node != database.node());
        let others = others.map(|(_, peer)| peer.address.clone()).collect();
        Ok(Self { dir, database, contents, state, cluster, here, others })
    }

    /// The id of the cluster that the master belongs to.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The addresses of the other masters in this master's membership.
    pub fn others(&self) -> &[ServerAddress] {
        &self.others
    }

    /// The term and index of the master's last log entry. Of several survivors, the one with the
    /// highest pair has the most recent state.
    pub fn last_entry(&self) -> (u64, u64) {
        let snapshot = self.contents.snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id);
        self.contents.last().max(snapshot).map_or((0, 0), |last| (*last.leader_id, last.index))
    }

    /// Whether continuing from this master raises the feature level, after which releases before
    /// the previous one are refused.
    pub fn raises_feature_level(&self) -> bool {
        self.state.cluster.feature_level < FeatureLevel::LOWEST
    }

    /// Makes this master the only voter of its cluster. Returns the directory that holds a copy of
    /// its files from before the change.
    pub async fn continue_alone(self) -> Result<PathBuf, SurvivorError> {
        let (last_term, last_index) = self.last_entry();
        let term = self.contents.vote.map_or(0, |vote| vote.leader_id.term).max(last_term) + 1;
        let log_id = LogId::new_term_index(term, last_index + 1);
        let Self { dir, database, contents, mut state, cluster, here, .. } = self;
        let failed = |error: io::Error| {
            SurvivorError(format!("cannot recover the master in {}: {error}", dir.display()))
        };
        let unix_secs = u32::try_from(Clock::default().wall_ns() / 1_000_000_000).unwrap_or(0);
        let timeline = state.desired.timeline.successor(unix_secs, rand::random());
        let copy = keep_copy(&dir, timeline).map_err(failed)?;
        let catalog = open_catalog(&dir, &contents)?;
        let storage = Storage::spawn(database).map_err(failed)?;
        let flushed = async {
            // The other masters' catalogs are given up next, and opening this one reads little.
            catalog
                .blocking(|catalog| Scrub::verify_all(catalog, &CancellationToken::new()))
                .await?;
            let applied = AppliedState::new(contents.snapshot.clone());
            let machine = StateMachine::new(
                applied,
                catalog.clone(),
                storage.clone(),
                LogRetention::default(),
            );
            for entry in unapplied(&contents) {
                machine.apply_one(entry.clone()).await?;
            }
            flush(&catalog, &storage).await
        };
        let flushed = flushed.await;
        storage.close().await;
        state.cluster.catalog = flushed.map_err(failed)?.ok_or_else(|| {
            SurvivorError(format!(
                "the S3 catalog in {} is damaged: choose another survivor, or recover from the \
                 volume servers with --from (see docs/reference/recovery.md)",
                dir.display()
            ))
        })?;
        Continuation::begin(&mut state, cluster, timeline, log_id.index);
        let node = NodeId::random();
        let changes = new_history(log_id, node, here, state).map_err(failed)?;
        Database::open(&dir)?
            .commit_as(node, &changes)
            .map_err(|error| failed(io::Error::other(error)))?;
        Ok(copy)
    }
}

/// Blanks the uncommitted log entries that change volumes, because the lost masters may have
/// replaced such an entry with another for the same epoch. If the entry was in fact committed, the
/// volume servers have its result.
fn drop_uncommitted_volume_changes(contents: &mut Contents) {
    let first = contents.committed.map_or(0, |log_id| log_id.index + 1);
    for (_, entry) in contents.log.range_mut(first..) {
        if matches!(&entry.payload, EntryPayload::Normal(proposal) if changes_volumes(proposal)) {
            entry.payload = EntryPayload::Blank;
        }
    }
}

pub(super) fn unapplied(contents: &Contents) -> impl Iterator<Item = &Entry> {
    let applied = contents.snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id);
    contents.log.range(applied.map_or(0, |log_id| log_id.index + 1)..).map(|(_, entry)| entry)
}

pub(in crate::raft) fn replay(contents: &Contents) -> (Membership, ReplicatedState) {
    let (meta, mut state) = contents.snapshot.clone().unwrap_or_default();
    let mut membership = meta.last_membership.membership().clone();
    for entry in unapplied(contents) {
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(proposal) => drop(state.apply(proposal)),
            EntryPayload::Membership(changed) => membership = changed.clone(),
        }
    }
    (membership, state)
}

fn keep_copy(dir: &Path, timeline: Timeline) -> io::Result<PathBuf> {
    let copy = dir.join(format!("before-recovery-{timeline}"));
    create_dir(&copy)?;
    let names = [DATABASE_FILE, CATALOG_FILE].into_iter().filter(|name| dir.join(name).exists());
    let copy_files = || {
        for name in names {
            fs::copy(dir.join(name), copy.join(name))?;
            fs::File::open(copy.join(name))?.sync_all()?;
        }
        fsync_dir(&copy)
    };
    // A partial copy would only fill the disk.
    copy_files().inspect_err(|_| drop(fs::remove_dir_all(&copy)))?;
    Ok(copy)
}

/// Returns the database changes that replace the whole history with one snapshot of `state`, in
/// which the new `node` is the only voter.
fn new_history(
    log_id: LogId,
    node: NodeId,
    here: Peer,
    state: ReplicatedState,
) -> io::Result<Vec<Change>> {
    let membership = Membership::new(vec![BTreeSet::from([node])], BTreeMap::from([(node, here)]));
    let meta = SnapshotMeta {
        last_log_id: Some(log_id),
        last_membership: StoredMembership::new(Some(log_id), membership.map_err(io::Error::other)?),
    };
    Ok(vec![
        Change::Vote(Vote::new(*log_id.leader_id, node)),
        Change::Snapshot(Box::new(SnapshotJson::new(&meta, state))),
        Change::Purge(log_id),
        Change::Committed(Some(log_id)),
    ])
}
