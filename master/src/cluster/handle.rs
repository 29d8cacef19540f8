//! The whole picture: what the masters agreed on, what volume servers report, and the layouts
//! that follow from both.
//!
//! The topology is behind one mutex that is held for computing only. The layouts are replaced as
//! a whole whenever either side changed, under that mutex, so that an older picture never covers
//! a newer one; readers take the present one without waiting. Where both locks are needed the
//! topology's comes first. In a large cluster, where making them takes long, they are replaced on a
//! tick instead, and not on each.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::{ClusterId, VolumeId},
    wire::{Code, FeatureLevel, Member, Problem, VolumeReport},
};
use parking_lot::Mutex;
use tokio::sync::{RwLock, watch};

use super::{
    ClusterLog,
    boards::{AwaitedServers, CodingBoard, ColocationBoard, ConvergenceBoard, EventBoard},
    leases::Leases,
    rebuild_budget::RebuildBudget,
    rollback,
};
use crate::{
    cluster_state::ClusterState,
    topology::{Change, SILENCE_LIMIT, Topology},
    volume_layout::{LayoutKey, Layouts},
};

/// After its start a master waits this long for the volume servers that it does not know yet,
/// before it believes that they are gone: a little more than the silence that means death.
const JOIN_WINDOW: Duration = SILENCE_LIMIT.saturating_add(Duration::from_secs(1));

/// Volumes are full at a size between these, unless somebody says at which.
const MIN_VOLUME_BYTES: u64 = 32 << 20;
const MAX_VOLUME_BYTES: u64 = 30 << 30;

/// What this master knows of the cluster.
pub(crate) struct Cluster {
    /// What was agreed on.
    pub(crate) log: Arc<dyn ClusterLog>,
    /// Where time comes from.
    pub(crate) clock: Clock,
    pub(crate) events: EventBoard,
    pub(crate) leases: Leases,
    pub(crate) coding: CodingBoard,
    pub(crate) colocations: ColocationBoard,
    pub(crate) convergence: ConvergenceBoard,
    pub(crate) awaited_servers: AwaitedServers,
    /// Held by whoever admits foreign volumes, and alone by whoever has none admitted.
    pub(crate) admissions: RwLock<()>,
    /// Held by who decides, for an operator, which copy of a volume is the good one.
    pub(crate) decisions: tokio::sync::Mutex<()>,
    /// The size at which a volume is full, in bytes, if somebody said so.
    volume_size_limit_bytes: Option<u64>,
    topology: Mutex<Topology>,
    layouts: watch::Sender<Arc<Layouts>>,
    /// The last applied entry that the layouts show.
    layouts_index: watch::Sender<u64>,
    /// Something changed that the layouts do not show yet.
    is_stale: AtomicBool,
    budget: Mutex<RebuildBudget>,
    pub(super) started: BootTime,
    pub(super) tenure: rollback::LatestTenure,
}

impl Cluster {
    /// A picture without volume servers.
    pub(crate) fn new(
        log: Arc<dyn ClusterLog>,
        volume_size_limit_bytes: Option<u64>,
        clock: Clock,
    ) -> Self {
        let cluster = Self {
            log,
            volume_size_limit_bytes,
            started: clock.boot(),
            events: EventBoard::default(),
            leases: Leases::default(),
            coding: CodingBoard::default(),
            colocations: ColocationBoard::default(),
            convergence: ConvergenceBoard::default(),
            awaited_servers: AwaitedServers::default(),
            clock,
            admissions: RwLock::default(),
            decisions: tokio::sync::Mutex::default(),
            topology: Mutex::default(),
            layouts: watch::Sender::new(Arc::default()),
            layouts_index: watch::Sender::new(0),
            is_stale: AtomicBool::new(false),
            budget: Mutex::default(),
            tenure: rollback::LatestTenure::default(),
        };
        cluster.rebuild(&cluster.topology.lock());
        cluster.observe_leader();
        cluster
    }

    pub(crate) fn layouts(&self) -> Arc<Layouts> {
        self.layouts.borrow().clone()
    }

    /// The present layouts and word of every new ones.
    pub(crate) fn watch_layouts(&self) -> watch::Receiver<Arc<Layouts>> {
        self.layouts.subscribe()
    }

    /// The cluster's id; an error while the masters have not agreed on one.
    pub(crate) fn cluster_id(&self) -> Result<ClusterId, Problem> {
        let id = self.log.read(|state| state.cluster);
        id.ok_or_else(|| {
            let message = self.log.obstacle().unwrap_or_else(|| {
                "the masters have not initialized the cluster yet: try again shortly".to_owned()
            });
            Problem::new(Code::NotReady, message)
        })
    }

    pub(crate) fn feature_level(&self) -> FeatureLevel {
        self.log.read(|state| state.feature_level)
    }

    /// Computes something from state and topology as of the same moment.
    pub(crate) fn read<R>(&self, read: impl FnOnce(&ClusterState, &Topology) -> R) -> R {
        let topology = self.topology.lock();
        self.log.read(|state| read(state, &topology))
    }

    /// Changes the topology, and the layouts if that is called for.
    pub(crate) fn update_topology<R>(
        &self,
        update: impl FnOnce(&mut Topology, BootTime) -> (R, Change),
    ) -> R {
        let mut topology = self.topology.lock();
        let (result, change) = update(&mut topology, self.clock.boot());
        match change {
            Change::None => {}
            Change::Sizes => self.is_stale.store(true, Ordering::Relaxed),
            Change::Layout => self.rebuild_within_budget(&topology),
        }
        result
    }

    /// Takes in the answer to a creation: the volume can be written to at once.
    pub(crate) fn record_creation(&self, member: Member, report: VolumeReport) {
        self.update_topology(|topology, now| ((), topology.record_creation(member, report, now)));
    }

    /// Brings the layouts up to date now, for somebody who waits for what just changed.
    pub(crate) fn rebuild_if_stale(&self) {
        // Another thread may be rebuilding under this lock; then nothing is stale once we hold it.
        let topology = self.topology.lock();
        if self.is_stale.load(Ordering::Relaxed) {
            self.rebuild(&topology);
        }
    }

    /// What is due as time passes: servers that fell silent, changes that came from elsewhere.
    pub(crate) fn tick(&self) {
        self.observe_leader();
        let mut topology = self.topology.lock();
        let dead = topology.expire(self.clock.boot());
        let is_stale = self.is_stale.load(Ordering::Relaxed);
        if !dead.is_empty() {
            self.rebuild(&topology);
        } else if is_stale || !self.are_layouts_current() {
            self.rebuild_within_budget(&topology);
        }
    }

    /// Brings the layouts up to date after a change of the agreed state, at the next tick at last.
    pub(crate) fn refresh(&self) {
        let topology = self.topology.lock();
        if !self.are_layouts_current() {
            self.rebuild_within_budget(&topology);
        }
    }

    /// The last applied entry that the layouts show, and word of every later one.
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

    pub(crate) fn wall_ms(&self) -> u64 {
        self.clock.wall_ns() / 1_000_000
    }

    /// Whether it is too early to say that the layout has no server or no writable volume.
    pub(crate) fn awaits_servers(&self, layouts: &Layouts, key: &LayoutKey) -> bool {
        if self.clock.since(self.started) >= JOIN_WINDOW {
            return false;
        }
        let has_unreported = layouts.layouts.get(key).is_some_and(|l| l.unreported > 0);
        has_unreported || self.topology.lock().alive().next().is_none()
    }

    /// Whether it is too early to say that nobody holds the volume, or that there is none.
    pub(crate) fn awaits_holder(&self, id: VolumeId) -> bool {
        let is_new = self.clock.since(self.started) < JOIN_WINDOW;
        let is_follower = !self.log.leads();
        self.read(|state, topology| match state.volumes.get(&id) {
            Some(config) => {
                let mut members = config.members.iter();
                // A member serves an admitted replica before its next heartbeat reports that.
                let is_admitting = |member: &Member| {
                    let server = topology.server(member.server).filter(|server| server.is_alive);
                    server.is_some_and(|server| server.foreign.iter().any(|file| file.id == id))
                };
                // The layouts may not show it yet, or its server not have reported it here.
                (is_follower && state.unmade.contains(&id))
                    || config.members.iter().any(is_admitting)
                    || (is_new && members.any(|member| !topology.has_reported(member.server)))
            }
            // The leader may have handed out a fid of a volume that this one is about to hear of.
            None => is_new || (is_follower && !state.deleted.contains(id)),
        })
    }

    /// Whether servers that hold something may be there that this master has not heard yet.
    pub(crate) fn awaits_members(&self, state: &ClusterState, topology: &Topology) -> bool {
        let mut members = state.volumes.values().flat_map(|config| &config.members);
        self.clock.since(self.started) < JOIN_WINDOW
            && members.any(|member| !topology.has_reported(member.server))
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
        // Read before the state: an entry applied in between only causes another rebuild.
        let applied = self.log.applied();
        let limit_bytes =
            self.volume_size_limit_bytes.unwrap_or_else(|| volume_size_limit(topology));
        let layouts = self.log.read(|state| Layouts::build(state, topology, limit_bytes));
        self.events.record(self.events.observe_servers(topology), self.wall_ms());
        self.layouts.send_if_modified(|present| {
            let is_new = **present != layouts;
            if is_new {
                *present = Arc::new(layouts);
            }
            is_new
        });
        self.layouts_index
            .send_if_modified(|layouts_index| std::mem::replace(layouts_index, applied) != applied);
        let took = self.clock.since(began);
        self.budget.lock().spend(took);
    }
}

/// A hundredth of the smallest disk: it holds many volumes, and each can be compacted in what is kept free.
fn volume_size_limit(topology: &Topology) -> u64 {
    let dirs = topology.servers().flat_map(|server| &server.dirs);
    let smallest = dirs.map(|dir| dir.total_bytes).filter(|bytes| *bytes > 0).min();
    smallest.map_or(MAX_VOLUME_BYTES, |disk| (disk / 100).clamp(MIN_VOLUME_BYTES, MAX_VOLUME_BYTES))
}
