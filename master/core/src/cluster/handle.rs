//! [`Cluster`]: the replicated state, the topology, and the layouts that are built from both.
//!
//! One mutex guards the topology, and is never held across I/O. Take it before the lock of the
//! replicated state. When either input changes, the layouts are rebuilt and published under that
//! mutex, so an older build never replaces a newer one. Readers take the latest build without that
//! lock. In a large cluster a rebuild is slow, so [`RebuildBudget`] may defer it to a later tick.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_master_raft::{
    cluster_log::ClusterLog,
    cluster_state::{ClusterState, Outcome, desired::DesiredChange, marks::Marks},
    raft::ProposeError,
};
use dulse_shared::{
    clock::{BootTime, Clock},
    id::{ClusterId, Collection, ReplicaPlacement, ServerId, VolumeId},
    wire::{Code, FeatureLevel, Incarnation, Member, Problem, VolumeReport},
};
use parking_lot::Mutex;
use tokio::sync::{RwLock, watch};

use super::{
    boards::{
        AccessBoard, CodingBoard, ColocationBoard, CommitBoard, ConvergenceBoard, DiscrepancyBoard,
        EventBoard, GatewayBoard, MasterBoard, OnsetBoard, ProgressBoard, StopTurn, StopTurns,
    },
    leases::Leases,
    rebuild_budget::RebuildBudget,
    revision::Revision,
    tenure::Tenure,
};
use crate::{
    plan::disk_types::Patience,
    topology::{
        SILENCE_LIMIT, Topology, TopologyChange, VolumeServer, contradiction::is_same_kind,
    },
    volume_layout::{LayoutKey, Layouts},
};

/// After it starts, a master waits this long for a server's first heartbeat before it treats the
/// server as dead. Slightly longer than the heartbeat timeout.
const JOIN_WINDOW: Duration = SILENCE_LIMIT.saturating_add(Duration::from_secs(1));

/// Bounds for the volume size limit, unless `--volume-size-limit` sets it.
const MIN_VOLUME_BYTES: u64 = 32 << 20;
const MAX_VOLUME_BYTES: u64 = 30 << 30;

/// What this master knows about the cluster. Every loop and route shares one.
pub struct Cluster {
    /// The replicated state.
    pub log: Arc<dyn ClusterLog>,
    pub clock: Clock,
    pub events: EventBoard,
    pub gateways: GatewayBoard,
    pub masters: MasterBoard,
    pub access: AccessBoard,
    pub commits: CommitBoard,
    pub leases: Leases,
    pub coding: CodingBoard,
    pub colocations: ColocationBoard,
    pub convergence: ConvergenceBoard,
    pub(crate) discrepancies: DiscrepancyBoard,
    pub(crate) onsets: OnsetBoard,
    pub progress: ProgressBoard,
    /// The servers that the last round of recovery from one surviving master waited for.
    /// `dulse cluster forget` reads it.
    pub awaited_servers: Mutex<BTreeMap<ServerId, Incarnation>>,
    pub stop_turns: Mutex<StopTurns>,
    /// Held shared while volume files that belong to no cluster are imported. A recovery holds it
    /// exclusively, to stop such imports.
    pub admissions: RwLock<()>,
    /// Serializes operator decisions that must not interleave: keeping one replica, restoring a
    /// volume and moving a master.
    pub decisions: tokio::sync::Mutex<()>,
    /// Held from planning new volumes until they are committed, so that no volume slot is promised
    /// twice and the default replication cannot change meanwhile.
    pub planning: tokio::sync::Mutex<()>,
    /// `--volume-size-limit`, if it is set.
    volume_size_limit_bytes: Option<u64>,
    topology: Mutex<Topology>,
    layouts: watch::Sender<Arc<Layouts>>,
    /// The applied Raft index from which the current layouts were built.
    layouts_index: watch::Sender<u64>,
    /// Whether the layouts are out of date, because the topology has changed or a rebuild was
    /// deferred.
    is_stale: AtomicBool,
    /// Since when free space has drifted from what the layouts say.
    drifting_since: Mutex<Option<BootTime>>,
    /// The number of topology changes and rebuilds, for the [`Revision`].
    changes: AtomicU64,
    budget: Mutex<RebuildBudget>,
    pub started: BootTime,
    /// This master's latest term as leader.
    pub(super) tenure: Mutex<Option<Tenure>>,
    /// Whether this master has, since it started, skipped volume ids that a lost history may have
    /// used.
    pub(super) has_skipped_ids: AtomicBool,
}

impl Cluster {
    pub fn new(
        log: Arc<dyn ClusterLog>,
        volume_size_limit_bytes: Option<u64>,
        clock: Clock,
    ) -> Self {
        let cluster = Self {
            log,
            volume_size_limit_bytes,
            started: clock.boot(),
            events: EventBoard::starting_until(
                clock.wall_ns() / 1_000_000 + JOIN_WINDOW.as_secs() * 1_000,
            ),
            gateways: GatewayBoard::default(),
            masters: MasterBoard::default(),
            access: AccessBoard::default(),
            commits: CommitBoard::default(),
            leases: Leases::default(),
            coding: CodingBoard::default(),
            colocations: ColocationBoard::default(),
            convergence: ConvergenceBoard::default(),
            discrepancies: DiscrepancyBoard::default(),
            onsets: OnsetBoard::default(),
            progress: ProgressBoard::default(),
            awaited_servers: Mutex::default(),
            stop_turns: Mutex::default(),
            clock,
            admissions: RwLock::default(),
            decisions: tokio::sync::Mutex::default(),
            planning: tokio::sync::Mutex::default(),
            topology: Mutex::default(),
            layouts: watch::Sender::new(Arc::default()),
            layouts_index: watch::Sender::new(0),
            is_stale: AtomicBool::new(false),
            drifting_since: Mutex::default(),
            changes: AtomicU64::new(0),
            budget: Mutex::default(),
            tenure: Mutex::default(),
            has_skipped_ids: AtomicBool::new(false),
        };
        cluster.follow_desired(&mut cluster.topology.lock());
        cluster.rebuild(&cluster.topology.lock());
        cluster.observe_leader();
        cluster.events.follow_replay(&*cluster.log, true);
        cluster
    }

    pub fn layouts(&self) -> Arc<Layouts> {
        self.layouts.borrow().clone()
    }

    /// The current revision. Read it before the inputs that it identifies, so that a change in
    /// between is not missed.
    pub(crate) fn revision(&self) -> Revision {
        Revision {
            applied: self.log.applied(),
            confirmed_term: self.log.confirmed_term(),
            is_starting: self.clock.since(self.started) < JOIN_WINDOW,
            changes: self.changes.load(Ordering::Acquire),
            volumes: self.layouts().volumes.len(),
        }
    }

    /// The replicas of `server` that a heartbeat response may have to act on. Call it inside
    /// [`Cluster::read`], where the applied index is that of `state`.
    pub(crate) fn unsettled<'a>(
        &self,
        state: &ClusterState,
        server: &'a VolumeServer,
    ) -> Vec<&'a VolumeReport> {
        server.unsettled(state, self.log.applied())
    }

    /// Subscribes to the layouts.
    pub(crate) fn watch_layouts(&self) -> watch::Receiver<Arc<Layouts>> {
        self.layouts.subscribe()
    }

    /// Returns the cluster's id. Fails until the masters have initialized the cluster.
    pub fn cluster_id(&self) -> Result<ClusterId, Problem> {
        let id = self.log.read(|state| state.cluster);
        id.ok_or_else(|| {
            let message = self.log.obstacle().unwrap_or_else(|| {
                "the masters have not initialized the cluster yet: try again shortly".to_owned()
            });
            Problem::new(Code::NotReady, message)
        })
    }

    /// The default replication that is in force, as far as this master knows.
    pub(crate) fn default_replication(&self) -> ReplicaPlacement {
        if self.log.is_elected() {
            self.convergence.default_replication()
        } else {
            self.convergence.recorded_replication()
        }
    }

    /// The replica placement of a collection's new volumes, unless a request names one.
    pub fn placement_of(&self, collection: &Collection) -> ReplicaPlacement {
        let placement = self.layouts.borrow().placements.get(collection).copied();
        placement.unwrap_or_else(|| self.convergence.default_replication())
    }

    /// Commits a change that may set the default replication. Volumes that were planned under the
    /// previous default are committed first, because the change determines which volumes are raised
    /// to the new one.
    pub async fn change_default(&self, change: DesiredChange) -> Result<Outcome, ProposeError> {
        let _planning = self.planning.lock().await;
        let outcome = self.log.propose_desired(change).await;
        self.refresh();
        outcome
    }

    /// How long an absent server is awaited before its volumes take another disk type.
    pub fn patience(&self) -> Patience {
        let delay = self.coding.settings().shard_repair_delay;
        Patience { delay, now: self.clock.boot(), now_secs: self.clock.wall_secs() }
    }

    pub fn feature_level(&self) -> FeatureLevel {
        self.log.read(|state| state.feature_level)
    }

    /// Returns the current permission to stop, after discarding it if it has expired or its server
    /// has restarted.
    pub(crate) fn open_turn<'a>(&self, turns: &'a mut StopTurns) -> Option<&'a StopTurn> {
        let has_ended = |turn: &mut StopTurn| {
            let now = self.clock.boot();
            !self.read(|_, topology| turn.is_open(topology, now))
        };
        turns.current.take_if(has_ended);
        turns.current.as_ref()
    }

    /// Runs `read` on a consistent view of the replicated state and the topology. It holds both
    /// locks, so it must not block.
    pub fn read<R>(&self, read: impl FnOnce(&ClusterState, &Topology) -> R) -> R {
        let topology = self.topology.lock();
        self.log.read(|state| read(state, &topology))
    }

    /// Runs `read` on a consistent view of the replicated state, the topology and the volumes'
    /// marks. `read` runs under locks, so it must not block.
    pub fn read_marks<R>(&self, read: impl FnOnce(&ClusterState, &Topology, &Marks) -> R) -> R {
        let topology = self.topology.lock();
        self.log.read_marks(|state, marks| read(state, &topology, marks))
    }

    /// Changes the topology. A change of sizes only marks the layouts as stale, and a drift does so
    /// after a while. Any other change rebuilds them, if the budget allows.
    pub fn update_topology<R>(
        &self,
        update: impl FnOnce(&mut Topology, BootTime) -> (R, TopologyChange),
    ) -> R {
        let mut topology = self.topology.lock();
        let (result, change) = update(&mut topology, self.clock.boot());
        if change > TopologyChange::Drift {
            self.changes.fetch_add(1, Ordering::Release);
        }
        match change {
            TopologyChange::None => {}
            TopologyChange::Drift => {
                _ = self.drifting_since.lock().get_or_insert(self.clock.boot())
            }
            TopologyChange::Sizes => self.is_stale.store(true, Ordering::Relaxed),
            TopologyChange::Layout => self.rebuild_within_budget(&topology),
        }
        result
    }

    /// Records a server's response to a creation, so that the volume is writable before the next
    /// heartbeat.
    pub(crate) fn record_creation(&self, member: Member, report: VolumeReport) {
        self.update_topology(|topology, now| ((), topology.record_creation(member, report, now)));
    }

    /// Rebuilds stale layouts now, whatever the budget, for a caller that needs the latest change.
    pub fn rebuild_if_stale(&self) {
        // Another thread may be rebuilding under this lock. The flag is reliable only once we hold
        // it.
        let topology = self.topology.lock();
        if self.is_stale.load(Ordering::Relaxed) || self.drifting_since.lock().is_some() {
            self.rebuild(&topology);
        }
    }

    /// Does the periodic work: declares silent servers dead, and runs deferred rebuilds of the
    /// layouts. A death rebuilds them whatever the budget.
    pub fn tick(&self) {
        self.observe_leader();
        self.observe_peers();
        let mut topology = self.topology.lock();
        self.follow_desired(&mut topology);
        let dead = topology.expire(self.clock.boot());
        let drifted_for = self.drifting_since.lock().map(|since| self.clock.since(since));
        let is_stale = self.is_stale.load(Ordering::Relaxed)
            || drifted_for.is_some_and(|length| length >= self.revision().lifetime());
        if !dead.is_empty() {
            self.rebuild(&topology);
        } else if is_stale || !self.are_layouts_current() {
            self.rebuild_within_budget(&topology);
        }
        if self.are_layouts_current() {
            self.events.follow_replay(&*self.log, self.has_just_started());
        }
    }

    /// Rebuilds the layouts after a change of the replicated state. If the budget is spent, a later
    /// tick does.
    pub fn refresh(&self) {
        let mut topology = self.topology.lock();
        self.follow_desired(&mut topology);
        if !self.are_layouts_current() {
            self.rebuild_within_budget(&topology);
        }
    }

    /// Copies the roster and the default replication out of the desired state, which cannot be
    /// accessed inside [`Cluster::read`].
    fn follow_desired(&self, topology: &mut Topology) {
        let desired = self.log.desired();
        topology.follow_roster(&desired.roster, self.clock.boot());
        *self.convergence.recorded.lock() = desired.default_replication;
    }

    /// Subscribes to the applied Raft index from which the layouts were built.
    pub(crate) fn watch_layouts_index(&self) -> watch::Receiver<u64> {
        self.layouts_index.subscribe()
    }

    fn are_layouts_current(&self) -> bool {
        *self.layouts_index.borrow() == self.log.applied()
    }

    fn observe_leader(&self) {
        let happened = self.events.observe_leader(&self.log.leadership());
        self.events.record(happened, self.wall_ms());
    }

    /// Records which peers this master waits for.
    pub(crate) fn observe_peers(&self) {
        let unreported = self.read(|_, topology| {
            let servers = topology.servers().map(|server| server.id);
            servers.filter(|id| !topology.has_reported(*id)).collect()
        });
        self.onsets.observe_peers(&*self.log, unreported, self.clock.boot());
    }

    fn observe_volumes(&self, topology: &Topology, new: &Layouts) {
        let old = self.layouts();
        let mut observer = self.events.volume_observer.lock();
        for event in self.log.read(|state| observer.observe(state, &topology.staged, &old, new)) {
            self.events.record_volumes(event, self.wall_ms());
        }
    }

    pub fn wall_ms(&self) -> u64 {
        self.clock.wall_ns() / 1_000_000
    }

    /// Whether this master has started too recently to conclude that the layout has no server or no
    /// writable volume.
    pub(crate) fn awaits_servers(&self, layouts: &Layouts, key: &LayoutKey) -> bool {
        if self.clock.since(self.started) >= JOIN_WINDOW {
            return false;
        }
        let has_unreported = layouts.layouts.get(key).is_some_and(|l| l.unreported > 0);
        has_unreported || self.topology.lock().alive().next().is_none()
    }

    /// Whether a lookup should wait before it concludes that the volume has no replica, or does not
    /// exist.
    pub(crate) fn awaits_holder(&self, id: VolumeId) -> bool {
        let is_new = self.clock.since(self.started) < JOIN_WINDOW;
        let is_follower = !self.log.leads();
        self.read(|state, topology| match state.volumes.get(&id) {
            Some(config) => {
                let mut members = config.members.iter();
                let is_about_to_report = |member: &Member| match topology.server(member.server) {
                    Some(server) if !server.is_alive => is_follower && server.seq == 0,
                    Some(server) if server.is_stale(config) => false,
                    // The server has the replica, but the rebuild that lists it is deferred, or
                    // newer than the caller's layouts.
                    Some(server)
                        if server.volumes.get(&id).is_some_and(|it| is_same_kind(config, it)) =>
                    {
                        true
                    }
                    // A member serves an admitted replica before its next heartbeat reports that.
                    Some(server) if server.foreign.iter().any(|file| file.id == id) => true,
                    // A follower may hear of a new volume before its server has reported it here.
                    Some(server) => {
                        is_follower && server.incarnation == member.run && !server.ever_had(id)
                    }
                    None => is_follower,
                };
                (is_follower && state.unmade.contains(&id))
                    || config.members.iter().any(is_about_to_report)
                    || (is_new && members.any(|member| !topology.has_reported(member.server)))
            }
            // The leader may have assigned a fid in a volume that this master has yet to apply.
            None => is_new || (is_follower && !state.deleted.contains(id)),
        })
    }

    /// Whether this master has just started and some member has not reported yet. That member must
    /// not be treated as lost.
    pub fn awaits_members(&self, state: &ClusterState, topology: &Topology) -> bool {
        let mut members = state.volumes.values().flat_map(|config| &config.members);
        self.has_just_started() && members.any(|member| !topology.has_reported(member.server))
    }

    /// Whether running servers may have yet to send their first report to this master.
    pub fn has_just_started(&self) -> bool {
        self.clock.since(self.started) < JOIN_WINDOW
    }

    fn rebuild_within_budget(&self, topology: &Topology) {
        let now = self.clock.boot();
        let may_rebuild = self.budget.lock().is_left(now);
        if may_rebuild {
            self.rebuild(topology);
        } else {
            self.is_stale.store(true, Ordering::Relaxed);
        }
    }

    fn rebuild(&self, topology: &Topology) {
        let began = self.clock.boot();
        self.is_stale.store(false, Ordering::Relaxed);
        *self.drifting_since.lock() = None;
        // Read the index before the state: an entry that is applied in between only causes one more
        // rebuild.
        let applied = self.log.applied();
        let limit_bytes =
            self.volume_size_limit_bytes.unwrap_or_else(|| volume_size_limit(topology));
        let layouts = self.log.read(|state| Layouts::build(state, topology, limit_bytes));
        self.events.record(self.events.observe_servers(topology), self.wall_ms());
        self.observe_volumes(topology, &layouts);
        self.log.read(|state| self.onsets.observe_pauses(state, &layouts, began));
        self.discrepancies.observe(&layouts, &*self.log, &self.clock);
        self.layouts.send_if_modified(|present| {
            let is_new = **present != layouts;
            if is_new {
                *present = Arc::new(layouts);
            }
            is_new
        });
        self.layouts_index
            .send_if_modified(|layouts_index| std::mem::replace(layouts_index, applied) != applied);
        self.changes.fetch_add(1, Ordering::Release);
        let took = self.clock.since(began);
        self.budget.lock().spend(took);
    }
}

/// The automatic volume size limit: a hundredth of the smallest disk, so that the disk holds many
/// volumes and each can be vacuumed within the reserve.
fn volume_size_limit(topology: &Topology) -> u64 {
    let dirs = topology.servers().flat_map(|server| &server.dirs);
    let smallest = dirs.map(|dir| dir.total_bytes).filter(|bytes| *bytes > 0).min();
    smallest.map_or(MAX_VOLUME_BYTES, |disk| (disk / 100).clamp(MIN_VOLUME_BYTES, MAX_VOLUME_BYTES))
}
