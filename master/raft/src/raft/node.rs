//! One master's Raft node: its parts, its start and its shutdown.

use std::{
    ops::Deref,
    path::PathBuf,
    sync::{Arc, Once, atomic::Ordering},
    time::Duration,
};

use axum::Router;
use dulse_protocol::disk_progress::DiskProgress;
use dulse_shared::{
    clock::Clock,
    disk::parent,
    net::{address::ServerAddress, peer::PeerClient, tasks::Tasks},
};
use openraft::{LinearizerOption, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::{
    bootstrap,
    discovery::Discovery,
    error::{ProposeError, RaftStartError},
    joining::Joining,
    log_store::LogStore,
    maintenance,
    membership::Members,
    metrics::Counters,
    monitor::{self, Observations},
    naming::Naming,
    peers::Peers,
    proposals::Proposals,
    resync::{self, Resync},
    retention::Retention,
    routes,
    runtime::RaftRuntime,
    sole_voter::SoleVoterGuard,
    state_machine::Applied,
    status::Status,
    storage_thread::Storage,
    stray::Strays,
    ticker,
    timing::LEASE,
    type_config::Core,
};
use crate::{
    catalog::Catalog,
    config::{MasterOptions, VolumesBeside},
    storage::presence,
};

/// How often an unnamed cluster is checked for whether it may be named.
const NAMING_PAUSE: Duration = Duration::from_millis(200);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Where a master keeps its state and who the masters are.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// The database's directory. It is created if it is missing.
    pub dir: PathBuf,
    /// This master, as the others reach it.
    pub address: ServerAddress,
    /// All masters, including this one. Empty for a single master.
    pub peers: Vec<ServerAddress>,
    pub client: PeerClient,
    /// The volumes in the same process.
    pub beside: Option<VolumesBeside>,
    pub options: MasterOptions,
}

/// This master's part in Raft. Cheap to clone; all clones are the same node.
#[derive(Clone)]
pub struct Raft(pub(super) Arc<Node>);

pub struct Node {
    /// Who leads, and who the masters are.
    pub status: Arc<Status>,
    /// The applied state.
    pub applied: Applied,
    /// The applied rows of the catalog.
    pub catalog: Catalog,
    pub proposals: Proposals,
    pub members: Members,
    /// Decides when a new cluster gets its id.
    pub naming: Naming,
    pub(super) joining: Joining,
    pub(super) strays: Strays,
    pub(super) sole_voter: SoleVoterGuard,
    pub(super) peers: Arc<Peers>,
    pub(super) core: Core,
    pub(super) log: LogStore,
    /// Completes when it has diverged from its leader. It then accepts no more entries.
    pub(super) divergence: Once,
    pub(super) path: PathBuf,
    /// Differs for every copy of the file at `path`.
    pub(super) file_identity: Option<u64>,
    pub(super) storage: Storage,
    pub(super) runtime: RaftRuntime,
    pub(super) retention: Retention,
    pub(super) resync: Resync,
    pub(super) observations: Mutex<Observations>,
    pub(super) counters: Counters,
    /// What prevents the founding of a cluster, or this master's admission.
    pub(super) obstacle: Mutex<Option<String>>,
    /// The volume servers that a survivor's recovery waits for.
    pub(super) recovery_obstacle: Mutex<Option<String>>,
    /// [`Raft::stop`] was called, so the node's end is no failure.
    pub(super) stopping: CancellationToken,
}

impl Deref for Raft {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl Raft {
    /// Opens or creates the database, and starts the node. A single master leads before this
    /// returns, within milliseconds. One with peers must find them first. A later failure of the
    /// node stops `tasks`. A full disk is no failure: the node waits for space.
    pub async fn start(config: RaftConfig, tasks: &Tasks) -> Result<Self, RaftStartError> {
        let is_lone = config.peers.is_empty();
        let scrub_interval = config.options.scrub_interval;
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
        raft.spawn_maintenance(scrub_interval, tasks);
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
        let heard_lately = LinearizerOption::new(Some(LEASE), true);
        Box::pin(self.core.ensure_linearizable(heard_lately)).await?;
        Ok(())
    }

    /// Every member and listed master, and whether it responds now.
    pub async fn reachable_masters(&self) -> Vec<(String, bool)> {
        self.peers.probe_all().await
    }

    pub fn sole_database(&self) -> Option<u64> {
        self.file_identity.filter(|_| self.status.is_sole_voter())
    }

    pub fn disk_progress(&self) -> &DiskProgress {
        self.storage.full_disk.progress()
    }

    /// Names this master's disk, if that has stalled.
    pub fn disk_stall(&self) -> Option<String> {
        self.disk_progress().describe(parent(&self.path))
    }

    /// Raft's threads, which should also serve the cluster port.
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

    /// Drives the timers, ends the process when the node fails, and names the cluster if this node comes
    /// to lead one that has no name yet.
    pub(super) fn spawn_watch(&self, tasks: &Tasks) {
        let raft = self.clone();
        // It fails only with the node, which the watch reports.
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

    /// Finds the other masters, if there are any, for as long as the node runs.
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

    fn spawn_maintenance(&self, scrub_interval: Duration, tasks: &Tasks) {
        let raft = self.clone();
        self.spawn("catalog maintenance", tasks, async move {
            tokio::join!(
                maintenance::flush_and_snapshot(&raft),
                maintenance::scrub_and_migrate(&raft, scrub_interval),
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

    /// Returns why the node has failed, once it has.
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
            // A lone master needs no timer wake-ups.
            self.core.runtime_config().tick(!self.status.leads_nobody());
            if self.status.is_elected()
                && let Err(error) = bootstrap::name_cluster(self).await
            {
                tracing::warn!("cannot assign the cluster ID, will retry: {error}");
            }
            let is_named = self.applied.is_named();
            let pause =
                if is_named { Clock::System.until_tick(WATCH_INTERVAL) } else { NAMING_PAUSE };
            has_ended = tokio::select! {
                changed = role.changed() => changed.is_err(),
                changed = metrics.changed(), if !is_named => changed.is_err(),
                () = tokio::time::sleep(pause) => false,
            };
        }
    }

    pub(super) fn note_obstacle(&self, obstacle: Option<String>) {
        *self.obstacle.lock() = obstacle;
    }

    pub fn note_recovery_obstacle(&self, obstacle: Option<String>) {
        *self.recovery_obstacle.lock() = obstacle;
    }

    /// What prevents this master from taking part, or the masters from founding their cluster, if
    /// this one knows.
    pub fn obstacle(&self) -> Option<String> {
        if self.status.stray.get().is_some() {
            return Some("this master is a stray: `dulse status` prints the remedy".to_owned());
        }
        if self.status.leader().is_none()
            && let Some(full) = monitor::full_disks(self)
        {
            return Some(full);
        }
        if self.applied.is_recovering() {
            let brief =
                || "this master is recovering from the volume servers; try again".to_owned();
            return Some(self.recovery_obstacle.lock().clone().unwrap_or_else(brief));
        }
        if self.applied.is_named() {
            return self.sole_voter.obstacle();
        }
        let noted = self.obstacle.lock().clone();
        noted.or_else(|| self.naming.obstacle())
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
