//! One master's Raft node: its parts, its start and its shutdown.

use std::{
    ops::Deref,
    path::PathBuf,
    sync::{Arc, Once, atomic::Ordering},
    time::Duration,
};

use axum::Router;
use dulse_shared::{
    clock::Clock,
    disk::{parent, progress::DiskProgress},
    net::{address::ServerAddress, peer::PeerClient, tasks::Tasks},
    runtime::dedicated::DedicatedRuntime,
    wire::{MasterReport, MasterRole},
};
use openraft::{LinearizerOption, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::{
    bootstrap,
    election::{ticker, timing::LEASE},
    error::{ProposeError, RaftStartError},
    members::{
        discovery::Discovery, joining::JoinState, membership::Members, naming::ClusterIdGuard,
        peers::Peers,
    },
    metrics::Counters,
    monitor::{self, Observations},
    persistence::{
        log_store::LogStore,
        maintenance,
        resync::{self, Resync},
        retention::LogRetention,
        scrubbing,
        state_machine::AppliedState,
        storage_thread::Storage,
    },
    proposals::Proposals,
    recovery::{sole_voter::SoleVoterGuard, stray::StrayDetector},
    status::Status,
    transport::routes,
    type_config::Core,
};
use crate::{
    catalog::Catalog,
    config::{RaftOptions, VolumesBeside},
    storage::presence,
};

/// The interval at which a cluster without an id is checked for whether it may get one.
const NAMING_PAUSE: Duration = Duration::from_millis(200);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// The configuration of a Raft node: where it keeps its state, and who the masters are.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// The database's directory. It is created if it is missing.
    pub dir: PathBuf,
    /// The address at which the other masters reach this one.
    pub address: ServerAddress,
    /// All masters, including this one. Empty for a single master.
    pub peers: Vec<ServerAddress>,
    pub client: PeerClient,
    /// The volume servers in the same process, if they already belong to a cluster.
    pub beside: Option<VolumesBeside>,
    pub options: RaftOptions,
}

/// A handle to this master's Raft node. Clones are cheap, and refer to the same node.
#[derive(Clone)]
pub struct Raft(pub(super) Arc<Node>);

pub struct Node {
    /// This node's view of the leadership and the membership.
    pub status: Arc<Status>,
    /// The replicated state, as of the last applied log entry.
    pub applied: AppliedState,
    /// This master's copy of the embedded catalog.
    pub catalog: Catalog,
    pub proposals: Proposals,
    pub members: Members,
    /// Decides when a new cluster gets its id.
    pub naming: ClusterIdGuard,
    pub(super) joining: JoinState,
    pub(super) strays: StrayDetector,
    pub(super) sole_voter: SoleVoterGuard,
    pub(super) peers: Arc<Peers>,
    pub(super) core: Core,
    pub(super) log: LogStore,
    /// Completed once this node has diverged from its leader, after which it accepts no more
    /// entries.
    pub(super) divergence: Once,
    pub(super) path: PathBuf,
    /// A number that distinguishes the database file at `path` from every copy of it.
    pub(super) file_identity: Option<u64>,
    pub(super) storage: Storage,
    pub(super) runtime: DedicatedRuntime,
    pub(super) retention: LogRetention,
    pub(super) resync: Resync,
    pub(super) observations: Mutex<Observations>,
    /// The subdirectory with the files that this master gave up because they were damaged.
    pub(super) damaged_files: Mutex<Option<PathBuf>>,
    pub(super) counters: Counters,
    /// A message that says what prevents the founding of a cluster, or this master's admission to
    /// one.
    pub(super) obstacle: Mutex<Option<String>>,
    /// A message that names the volume servers for which this master's recovery is waiting.
    pub(super) recovery_obstacle: Mutex<Option<String>>,
    /// A message that names the servers for which the raise of the feature level is waiting.
    pub(super) raise_obstacle: Mutex<Option<String>>,
    /// Cancelled when [`Raft::stop`] is called, so that the node's end does not count as a failure.
    pub(super) stopping: CancellationToken,
}

impl Deref for Raft {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl Raft {
    /// Opens or creates the database, and starts the node. A single master becomes the leader
    /// before this returns, within milliseconds. A master with peers must find them first. If the
    /// node fails later, it stops `tasks`. If its disk is full or takes no writes, it waits instead.
    pub async fn start(config: RaftConfig, tasks: &Tasks) -> Result<Self, RaftStartError> {
        let is_lone = config.peers.is_empty();
        let options = config.options;
        let raft = bootstrap::open(config).await?;
        if is_lone && let Err(error) = bootstrap::lead_alone(&raft).await {
            raft.stop().await;
            return Err(error);
        }
        raft.storage.full_disk.allow_waiting();
        let watched = raft.clone();
        raft.spawn("disk progress", tasks, async move { monitor::watch_own_disk(&watched).await });
        raft.spawn_watch(tasks);
        raft.spawn_discovery(tasks);
        raft.spawn_maintenance(options, tasks);
        Ok(raft)
    }

    /// The routes by which the other masters reach this node, for the cluster port.
    pub fn routes(&self, tasks: &Tasks) -> Router {
        routes::routes(self.clone(), tasks.clone())
    }

    /// Confirms that this master still leads and has applied every acknowledged entry, for a
    /// linearizable read.
    pub async fn confirm_leadership(&self) -> Result<(), ProposeError> {
        // The followers are contacted only if no quorum has responded within the lease.
        let lease = self.status.suspends.limit(LEASE);
        // A relaxed read is safe beside masters of earlier releases too: their followers may apply
        // entries before the leader does, but no follower serves a linearizable read.
        let option = LinearizerOption::new(Some(lease), true).with_relaxed(true);
        let linearizer = self.core.get_local_read_linearizer(option).await?;
        linearizer.await_ready(&self.core).await.map_err(|_| ProposeError::Stopped)?;
        Ok(())
    }

    /// Probes every member and every master in `--peers`, and returns each address with whether it
    /// responded.
    pub async fn reachable_masters(&self) -> Vec<(String, bool)> {
        self.peers.probe_all().await
    }

    pub fn sole_database(&self) -> Option<u64> {
        self.file_identity.filter(|_| self.status.is_sole_voter())
    }

    pub fn disk_progress(&self) -> &DiskProgress {
        self.storage.full_disk.progress()
    }

    /// A message that names this master's disk if the disk has stalled, and `None` otherwise.
    pub fn disk_stall(&self) -> Option<String> {
        self.disk_progress().describe(parent(&self.path))
    }

    /// Why this master's disk has failed, if it has.
    pub fn disk_failure(&self) -> Option<String> {
        self.storage.full_disk.failure()
    }

    /// The Tokio runtime of Raft's own threads, which should also serve the cluster port.
    pub fn runtime(&self) -> &Handle {
        self.runtime.handle()
    }

    /// Transfers leadership, if this master leads and has a successor. Call it before stopping,
    /// while the others can still reach this master.
    pub async fn leave(&self) {
        self.status.is_leaving.store(true, Ordering::Relaxed);
        if self.members.hand_over(None).await {
            self.proposals.await_outcomes().await;
        }
    }

    /// Transfers leadership, shuts the node down and closes the database. Later calls fail.
    pub async fn stop(&self) {
        self.stopping.cancel();
        self.leave().await;
        self.storage.full_disk.stop_waiting();
        if let Err(error) = self.core.shutdown().await {
            tracing::warn!("the Raft node did not shut down cleanly: {error}");
        }
        self.storage.close().await;
    }

    /// Spawns the tasks that drive the Raft timers, end the process if the node fails, and give the
    /// cluster an id if this node comes to lead one without.
    pub(super) fn spawn_watch(&self, tasks: &Tasks) {
        let raft = self.clone();
        // The ticker fails only when the node does, which the watch task reports.
        self.spawn("raft ticker", tasks, async move { ticker::run(&raft).await });
        let raft = self.clone();
        let inner = tasks.clone();
        tasks.spawn("raft watch", async move {
            tokio::select! {
                biased;
                () = inner.stopped() => {}
                () = raft.stopping.cancelled() => {}
                reason = raft.watch() => inner.fail(reason),
                reason = presence::await_loss(&raft.path) => inner.fail(reason),
            }
        });
    }

    /// Spawns the task that discovers the other masters for as long as the node runs.
    fn spawn_discovery(&self, tasks: &Tasks) {
        let raft = self.clone();
        let inner = tasks.clone();
        tasks.on(self.runtime().clone()).spawn("master discovery", async move {
            tokio::select! {
                () = inner.stopped() => {}
                () = raft.stopping.cancelled() => {}
                reason = raft.sole_voter.outdated() => inner.fail(reason),
                reason = Discovery::new(raft.clone()).run() => inner.fail(reason),
            }
        });
    }

    fn spawn_maintenance(&self, options: RaftOptions, tasks: &Tasks) {
        let raft = self.clone();
        self.spawn("catalog maintenance", tasks, async move {
            tokio::join!(
                maintenance::flush_and_snapshot(&raft),
                maintenance::purge_log(&raft, &options),
                maintenance::update_files(&raft),
                scrubbing::run(&raft, &options),
                monitor::run(&raft),
            );
        });
        let raft = self.clone();
        self.spawn("catalog resync", tasks, async move { resync::run(&raft).await });
    }

    /// Runs `work` on Raft's threads until it ends or the node stops.
    fn spawn(&self, name: &'static str, tasks: &Tasks, work: impl Future + Send + 'static) {
        let stopping = self.stopping.clone();
        let inner = tasks.clone();
        tasks.on(self.runtime().clone()).spawn(name, async move {
            tokio::select! {
                () = inner.stopped() => {}
                () = stopping.cancelled() => {}
                _ = work => {}
            }
        });
    }

    /// Watches the node until it fails, and returns the reason. Meanwhile gives the cluster its id,
    /// if this node leads one without.
    async fn watch(&self) -> String {
        let path = self.path.display();
        // Unlike the other metrics, these change only with the role, the vote and the membership.
        let mut metrics = self.status.metrics.clone();
        let mut role = self.core.server_metrics();
        let mut has_ended = false;
        loop {
            let running = metrics.borrow_watched().running_state.clone();
            if let Err(fatal) = running {
                return format!("{path}: the Raft node has failed: {fatal}");
            }
            if has_ended {
                return format!(
                    "{path}: the Raft node stopped unexpectedly; see the preceding log messages"
                );
            }
            if self.status.is_elected()
                && let Err(error) = bootstrap::assign_cluster_id(self).await
            {
                tracing::warn!("cannot assign the cluster ID, will retry: {error}");
            }
            let has_cluster_id = self.applied.has_cluster_id();
            let pause = if has_cluster_id {
                Clock::System.until_tick(WATCH_INTERVAL)
            } else {
                NAMING_PAUSE
            };
            has_ended = tokio::select! {
                changed = role.changed() => changed.is_err(),
                changed = metrics.changed(), if !has_cluster_id => changed.is_err(),
                () = tokio::time::sleep(pause) => false,
            };
        }
    }

    pub(super) fn note_obstacle(&self, obstacle: Option<String>) {
        *self.obstacle.lock() = obstacle;
    }

    pub fn note_raise_obstacle(&self, obstacle: String) {
        *self.raise_obstacle.lock() = Some(obstacle);
    }

    pub fn note_recovery_obstacle(&self, obstacle: Option<String>) {
        *self.recovery_obstacle.lock() = obstacle;
    }

    /// A message that says what prevents this master from taking part, or the masters from founding
    /// their cluster. `None` if no such cause is known.
    pub fn obstacle(&self) -> Option<String> {
        if self.status.stray.get().is_some() {
            return Some("this master is a stray: `dulse status` prints the remedy".to_owned());
        }
        if self.status.leader().is_none()
            && let Some(disks) = monitor::unwritable_disks(self)
        {
            return Some(disks);
        }
        let has_leader = self.status.is_elected() || self.status.leader().is_some();
        if self.applied.awaits_raise() && has_leader {
            let brief = || "the cluster's feature level is being raised; try again".to_owned();
            return Some(self.raise_obstacle.lock().clone().unwrap_or_else(brief));
        }
        if self.applied.is_recovering() {
            let brief =
                || "this master is recovering from the volume servers; try again".to_owned();
            return Some(self.recovery_obstacle.lock().clone().unwrap_or_else(brief));
        }
        if self.applied.has_cluster_id() {
            return self.sole_voter.obstacle();
        }
        let noted = self.obstacle.lock().clone();
        // A master that has no vote yet is about to get the id from the cluster that it joins.
        let votes =
            |master: &MasterReport| master.is_this_one && master.role != MasterRole::Learner;
        let is_voter = self.status.masters().iter().any(votes);
        noted.or_else(|| if is_voter { self.naming.obstacle() } else { None })
    }

    pub(super) fn failed(&self, reason: impl ToString) -> RaftStartError {
        RaftStartError::Failed { path: self.path.clone(), reason: reason.to_string() }
    }
}

impl std::fmt::Debug for Raft {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Raft({} at {})", self.status.id, self.status.address)
    }
}
