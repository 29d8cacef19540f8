//! Fixtures for the master's tests: the replicated state in memory, and heartbeat reports.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use dulse_shared::{
    id::{ClusterId, Collection, LogIndex, ReplicaPlacement, ServerId, Ttl, VolumeId},
    traffic::Traffic,
    wire::{
        ChangeMasters, Code, Condition, DirReport, DiskType, Epoch, ForeignVolume, Heartbeat,
        Incarnation, Problem, VolumeConfig, VolumeReport,
    },
};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;

use crate::{
    cluster::ClusterLog,
    cluster_state::{
        ClusterState, Command, Outcome,
        desired::{DesiredChange, DesiredState, Proposal, ReplicatedState},
    },
    raft::{Leadership, ProposeError},
    volume_layout::{LayoutKey, ServerLocation},
};

/// The limit that tests run with.
pub(crate) const LIMIT: u64 = 1_000_000;

/// A master by itself: what is proposed is applied at once.
pub(crate) struct LoneLog {
    state: Mutex<ReplicatedState>,
    applied: AtomicU64,
    is_leader: bool,
    term: AtomicU64,
}

impl LoneLog {
    /// A founded cluster without volumes.
    pub(crate) fn founded(is_leader: bool) -> Self {
        let mut state = ClusterState::default();
        state.apply(&Command::FoundCluster { cluster: cluster() });
        let (applied, term) = (AtomicU64::new(1), AtomicU64::new(1));
        Self { state: Mutex::new(state.into()), applied, is_leader, term }
    }

    /// Applies a command that this or another master committed.
    pub(crate) fn apply(&self, command: &Command) -> Outcome {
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

    pub(crate) fn apply_proposal(&self, proposal: &Proposal) -> Outcome {
        let outcome = self.state.lock().apply(proposal);
        self.applied.fetch_add(1, Ordering::SeqCst);
        outcome
    }

    /// It leads on, in a term of its own.
    pub(crate) fn elect_again(&self) {
        self.term.fetch_add(2, Ordering::SeqCst);
    }
}

impl ClusterLog for LoneLog {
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

    fn leadership(&self) -> Leadership {
        Leadership {
            is_leader: self.is_leader,
            term: self.term.load(Ordering::SeqCst),
            leader: self.is_leader.then(|| "127.0.0.1:9333".parse().unwrap()),
        }
    }
}

/// The cluster of all tests.
pub(crate) fn cluster() -> ClusterId {
    ClusterId::from(0xc1)
}

/// A server's id from a small number.
pub(crate) fn server(n: u128) -> ServerId {
    ServerId::from(n)
}

pub(crate) fn volume(n: u32) -> VolumeId {
    VolumeId::new(n).unwrap()
}

/// Where server `n` is reached.
pub(crate) fn place(n: u128) -> Arc<ServerLocation> {
    Arc::new(ServerLocation {
        server: server(n),
        url: format!("127.0.0.1:{}", 8080 + n),
        public_url: format!("public-{n}:80"),
        follows_request_host: false,
        data_center: "dc".to_owned(),
        rack: "r".to_owned(),
    })
}

/// The layout of an assign without parameters.
pub(crate) fn plain_layout() -> LayoutKey {
    LayoutKey {
        collection: Collection::default(),
        placement: ReplicaPlacement::default(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
    }
}

/// The report of an empty volume at its first epoch.
pub(crate) fn report(n: u32) -> VolumeReport {
    VolumeReport {
        id: volume(n),
        collection: Collection::default(),
        placement: ReplicaPlacement::default(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
        device: 1,
        epoch: Epoch(1),
        size_bytes: 8,
        live_needles: 0,
        live_bytes: 0,
        garbage_needles: 0,
        garbage_bytes: 0,
        compaction_revision: 0,
        modified_at_secs: 0,
        log_end: LogIndex::default(),
        digest: 0,
        has_bad_needles: false,
        condition: Condition::Writable,
        trouble: None,
    }
}

/// The report of a volume that was just created from its configuration.
pub(crate) fn report_of(config: &VolumeConfig) -> VolumeReport {
    VolumeReport {
        id: config.id,
        collection: config.collection.clone(),
        placement: config.placement,
        ttl: config.ttl,
        disk: config.disk.clone(),
        epoch: config.epoch,
        ..report(1)
    }
}

/// A volume file from outside the cluster.
pub(crate) fn foreign(n: u32, placement: &str) -> ForeignVolume {
    ForeignVolume {
        id: volume(n),
        collection: Collection::default(),
        placement: placement.parse().unwrap(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
        live_needles: 5,
        is_own: false,
    }
}

/// A data directory with this many slots and some free space.
pub(crate) fn dir(max_volumes: u32, volumes: u32) -> DirReport {
    DirReport {
        dir: "/data".to_owned(),
        disk: DiskType::default(),
        max_volumes,
        volumes,
        total_bytes: 100 << 30,
        free_bytes: 50 << 30,
        min_free_bytes: 1 << 30,
        is_low: false,
        trouble: None,
    }
}

/// A full first report of server `n` with 8 slots.
pub(crate) fn heartbeat(n: u128, volumes: Vec<VolumeReport>) -> Heartbeat {
    Heartbeat {
        server: server(n),
        incarnation: Incarnation(1),
        cluster: None,
        version: "0.1.0".to_owned(),
        url: format!("127.0.0.1:{}", 8080 + n),
        public_url: format!("public-{n}:80"),
        cluster_url: format!("127.0.0.1:{}", 18080 + n),
        data_center: String::new(),
        rack: String::new(),
        seq: 1,
        since: 0,
        access: String::new(),
        dirs: vec![dir(8, u32::try_from(volumes.len()).unwrap())],
        volumes,
        gone: Vec::new(),
        foreign: Vec::new(),
        unserved: Vec::new(),
        warnings: Vec::new(),
        max_key: 0,
        stopping: false,
        traffic: Traffic::default(),
    }
}
