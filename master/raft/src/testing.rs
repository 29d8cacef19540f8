//! Fixtures for the master's tests: ids, and the replicated state in memory.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    wire::{ChangeMasters, Code, FeatureLevel, Problem},
};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;

use crate::{
    cluster_log::ClusterLog,
    cluster_state::{
        ClusterState, Command, Outcome,
        desired::{DesiredChange, DesiredState, Proposal, ReplicatedState},
    },
    raft::{Leadership, ProposeError},
};

/// An in-memory `ClusterLog` for tests, which applies each proposal at once, without Raft.
pub struct InMemoryLog {
    state: Mutex<ReplicatedState>,
    applied: AtomicU64,
    is_leader: bool,
    term: AtomicU64,
    /// The time since a quorum last confirmed this master.
    quorum_silence: Mutex<Duration>,
    /// The number of entries that the log has beyond the applied ones.
    unapplied: AtomicU64,
}

impl InMemoryLog {
    /// Creates the log of a founded cluster without volumes.
    pub fn founded(is_leader: bool) -> Self {
        Self::founded_at(FeatureLevel::HIGHEST, is_leader)
    }

    /// Like [`Self::founded`], for a cluster whose volumes a later raise treats as inherited.
    pub fn founded_at(level: FeatureLevel, is_leader: bool) -> Self {
        let mut state = ClusterState::default();
        state.apply(&Command::RaiseFeatureLevel { level });
        state.apply(&Command::FoundCluster { cluster: cluster() });
        let applied = AtomicU64::new(1);
        let term = AtomicU64::new(1);
        Self {
            state: Mutex::new(state.into()),
            applied,
            is_leader,
            term,
            quorum_silence: Mutex::default(),
            unapplied: AtomicU64::new(0),
        }
    }

    /// Applies a command that this or another master committed.
    pub fn apply(&self, command: &Command) -> Outcome {
        self.apply_proposal(&command.clone().into())
    }

    fn commit(&self, proposal: Proposal) -> BoxFuture<'_, Result<Outcome, ProposeError>> {
        async move {
            if !self.is_leader {
                return Err(ProposeError::NotLeader { leader: None });
            }
            Ok(self.apply_proposal(&proposal))
        }
        .boxed()
    }

    pub fn apply_proposal(&self, proposal: &Proposal) -> Outcome {
        let mut state = self.state.lock();
        let outcome = state.apply(proposal);
        self.applied.fetch_add(1, Ordering::SeqCst);
        outcome
    }

    /// Simulates this master being elected again in a later term.
    pub fn elect_again(&self) {
        self.term.fetch_add(2, Ordering::SeqCst);
    }

    /// Simulates a log that has this many entries beyond the applied ones.
    pub fn set_unapplied(&self, entries: u64) {
        self.unapplied.store(entries, Ordering::SeqCst);
    }

    /// Simulates a leader that a quorum last confirmed this long ago.
    pub fn set_quorum_silence(&self, silence: Duration) {
        *self.quorum_silence.lock() = silence;
    }
}

impl ClusterLog for InMemoryLog {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Outcome, ProposeError>> {
        self.commit(command.into())
    }

    fn propose_desired(
        &self,
        change: DesiredChange,
    ) -> BoxFuture<'_, Result<Outcome, ProposeError>> {
        self.commit(change.into())
    }

    fn desired(&self) -> Arc<DesiredState> {
        self.state.lock().desired.clone()
    }

    fn visit(&self, visitor: &mut dyn FnMut(&ReplicatedState)) {
        visitor(&self.state.lock());
    }

    fn applied(&self) -> u64 {
        self.applied.load(Ordering::SeqCst)
    }

    fn change_masters(&self, _: ChangeMasters) -> BoxFuture<'_, Result<(), Problem>> {
        async { Err(Problem::new(Code::Overloaded, "one at a time")) }.boxed()
    }

    fn last_index(&self) -> u64 {
        self.applied() + self.unapplied.load(Ordering::SeqCst)
    }

    fn has_applied(&self, index: u64) -> bool {
        self.applied() >= index.min(self.last_index())
    }

    fn was_confirmed_within(&self, span: Duration) -> bool {
        self.is_leader && *self.quorum_silence.lock() <= span
    }

    fn leadership(&self) -> Leadership {
        Leadership {
            is_leader: self.is_leader,
            term: self.term.load(Ordering::SeqCst),
            leader: self.is_leader.then(|| "127.0.0.1:9333".parse().unwrap()),
        }
    }
}

/// The cluster id that all tests use.
pub fn cluster() -> ClusterId {
    ClusterId::from(0xc1)
}

/// Builds a server id from a small number.
pub fn server(n: u128) -> ServerId {
    ServerId::from(n)
}

pub fn volume(n: u32) -> VolumeId {
    VolumeId::new(n).unwrap()
}
