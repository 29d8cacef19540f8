//! The inputs of convergence that are not replicated: this master's flags, and the assignments that
//! it has seen.

use std::{
    collections::HashMap,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use dulse_master_raft::cluster_state::desired::DefaultReplication;
use dulse_shared::{
    clock::BootTime,
    id::{ReplicaPlacement, VolumeId},
};
use parking_lot::Mutex;

use crate::volume_layout::LayoutKey;

#[derive(Clone, Copy, Debug, Default)]
pub struct ConvergenceSettings {
    pub default_replication: DefaultReplication,
    pub s3_only: bool,
}

#[derive(Debug, Default)]
pub struct ConvergenceBoard {
    settings: OnceLock<ConvergenceSettings>,
    /// The default replication that is recorded in the Raft state, as of the last applied entry.
    pub(in crate::cluster) recorded: Mutex<Option<DefaultReplication>>,
    /// When an assignment was last requested in each layout. Layouts without volumes are left out,
    /// so that arbitrary requests neither fill the map nor affect the health verdict.
    pub(crate) requested_at: Mutex<HashMap<LayoutKey, BootTime>>,
    refused_assigns: AtomicU64,
    /// The voting masters whose default replication differs from this master's.
    pub(crate) dissenters: Mutex<Vec<String>>,
    /// The last volume whose move an operator has cancelled since a balance was started. That
    /// balance must end, because its next round would plan the same move.
    pub cancelled_move: Mutex<Option<VolumeId>>,
}

impl ConvergenceBoard {
    pub(crate) fn configure(&self, settings: ConvergenceSettings) {
        self.settings.get_or_init(|| settings);
    }

    pub fn settings(&self) -> ConvergenceSettings {
        self.settings.get().copied().unwrap_or_default()
    }

    /// The replication for assignments that specify none: the cluster's recorded default, unless
    /// this master's `--default-replication` asks for more replicas.
    pub fn default_replication(&self) -> ReplicaPlacement {
        let own = self.settings().default_replication;
        let prevails = |recorded: &DefaultReplication| {
            own.is_implicit || own.placement.copies() <= recorded.placement.copies()
        };
        self.recorded.lock().filter(prevails).unwrap_or(own).placement
    }

    /// The default replication as a follower reports it. Its own flag does not count, because the
    /// leader makes every assignment.
    pub(crate) fn recorded_replication(&self) -> ReplicaPlacement {
        self.recorded.lock().unwrap_or(self.settings().default_replication).placement
    }

    /// Records that an assignment was requested in a layout. Call it only for layouts that have
    /// volumes.
    pub(crate) fn note_request(&self, key: &LayoutKey, now: BootTime) {
        let mut requested_at = self.requested_at.lock();
        match requested_at.get_mut(key) {
            Some(at) => *at = now,
            None => drop(requested_at.insert(key.clone(), now)),
        }
    }

    pub(crate) fn note_refusal(&self) {
        self.refused_assigns.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of assignments that this master has refused for lack of a writable volume or a
    /// leader.
    pub(crate) fn refused_assigns(&self) -> u64 {
        self.refused_assigns.load(Ordering::Relaxed)
    }
}
