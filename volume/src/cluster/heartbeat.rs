//! Heartbeats: twice a second, a volume server reports its changes to every master. The response
//! carries the cluster id, the size limit, the read lease, newer configurations, and the volumes to
//! delete.
//!
//! Reports are numbered deltas against the last one that the master acknowledged. A master that has
//! lost track acknowledges 0, and gets a full report. Within a run, report numbers are unique
//! across all masters. So a master with two addresses, which gets two streams of reports until the
//! `masters` module notices, only causes extra full reports.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use dulse_shared::{
    net::{
        address::ServerAddress,
        heartbeat::{HeartbeatRequest, HeartbeatResponse, Orders, Refusal},
        public_url::{HOST_PLACEHOLDER, host_of},
    },
    wire::{FeatureLevel, Heartbeat, HeartbeatAnswer, Watch},
};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub use super::report_context::Introduction;
use super::{
    deltas::{Delta, DeltaTracker},
    disk_work::DiskWork,
    heartbeat_error::{ReporterError, log_failure},
    heartbeat_request,
    masters::Outcome,
    orders::{self, PendingMarks},
    periods::begin_periods,
    report_context::ReportContext,
    warnings::warnings,
    watch::Watcher,
};
use crate::{
    config::check_volume_size_limit,
    replication::remove_surplus,
    store::{Store, StoreError, StoredCatalogPosition},
};

/// The interval between heartbeats. A change triggers the next one early.
const INTERVAL: Duration = Duration::from_millis(500);
/// The retry interval while a master is unreachable.
const RETRY: Duration = Duration::from_millis(100);
/// The retry interval while a master refuses this server.
const REFUSED_RETRY: Duration = Duration::from_secs(1);
/// The retry interval for a master of another cluster.
const OTHER_CLUSTER_RETRY: Duration = Duration::from_secs(5);

/// Reports to every master until the process stops.
pub(crate) async fn report_to_all(reports: ReportContext) {
    let tasks = reports.tasks.clone();
    reports.tokens.start().await;
    tasks.spawn_loop("run tokens", reports.tokens.clone().run());
    let mut changes = reports.masters.subscribe();
    let mut running: HashMap<ServerAddress, CancellationToken> = HashMap::new();
    while !tasks.is_stopping() {
        let wanted = changes.borrow_and_update().clone();
        running.retain(|at, dropped| {
            let is_wanted = wanted.contains(at);
            if !is_wanted {
                dropped.cancel();
            }
            is_wanted
        });
        for master in wanted {
            running.entry(master).or_insert_with_key(|master| {
                let dropped = CancellationToken::new();
                let reporter = Reporter::new(reports.clone(), master.clone(), dropped.clone());
                tasks.spawn("watch", reporter.watcher().run());
                tasks.spawn("heartbeat", reporter.run());
                dropped
            });
        }
        tokio::select! {
            _ = changes.changed() => {}
            () = tasks.stopped() => {}
        }
    }
}

/// Sends heartbeats to one master.
#[derive(Debug)]
pub(crate) struct Reporter {
    context: ReportContext,
    master: ServerAddress,
    /// Signalled by the watcher when the master has changes.
    news: Arc<Notify>,
    /// Cancelled when this server should no longer report to this master.
    dropped: CancellationToken,
    /// Cancelled after the last report.
    ended: CancellationToken,
    deltas: DeltaTracker,
    /// The limit below which the master tracks needle keys. Heartbeats report the highest key under
    /// it.
    keys_below: u64,
    /// The feature level in the master's last response.
    level: FeatureLevel,
    /// Runs the disk work that stores and applies the master's responses.
    storing: DiskWork,
    marks: PendingMarks,
}

impl Reporter {
    /// Creates a reporter to `master`, which runs until `dropped` is cancelled.
    pub(crate) fn new(
        context: ReportContext,
        master: ServerAddress,
        dropped: CancellationToken,
    ) -> Self {
        let news = Arc::default();
        let ended = CancellationToken::new();
        let (storing, marks) = Default::default();
        let deltas = DeltaTracker::new(context.store.clone());
        Self {
            context,
            master,
            news,
            dropped,
            ended,
            deltas,
            keys_below: u64::MAX,
            level: FeatureLevel::HIGHEST,
            storing,
            marks,
        }
    }

    /// Creates the long poll to this reporter's master, which wakes the reporter when the master
    /// has changes.
    pub(crate) fn watcher(&self) -> Watcher {
        let server = self.context.store.server();
        let incarnation = self.context.introduction.incarnation;
        Watcher {
            watch: Watch { server, incarnation, since: None },
            master: self.master.cluster(),
            peers: self.context.peers.clone(),
            ended: self.ended.clone(),
            news: self.news.clone(),
        }
    }

    /// Reports until the master is dropped or the process stops. In the latter case, the last
    /// report announces the stop.
    pub(crate) async fn run(mut self) {
        let mut changes = self.context.store.subscribe();
        let mut requests = self.context.numbers.requests();
        let mut is_periodic = false;
        while !self.context.tasks.is_stopping() && !self.dropped.is_cancelled() {
            self.context.upkeep.run(&self.context.store, is_periodic).await;
            let pause = self.turn().await;
            // Changes do not matter to a master of another cluster.
            let may_hurry = pause < OTHER_CLUSTER_RETRY;
            is_periodic = tokio::select! {
                () = tokio::time::sleep(pause) => true,
                _ = changes.changed(), if may_hurry => false,
                _ = requests.changed(), if may_hurry => false,
                () = self.news.notified(), if may_hurry => false,
                () = self.dropped.cancelled() => false,
                () = self.context.tasks.stopped() => false,
            };
        }
        if self.dropped.is_cancelled() {
            self.context.store.shared().clock_trust.forget(&self.master.to_string());
            self.context.store.shared().retention.forget(&self.master.to_string());
            self.context.masters.access.forget(&self.master.to_string());
        } else if self.deltas.has_base() {
            self.context.tokens.draw_now().await;
            self.context.upkeep.run(&self.context.store, false).await;
            // Best effort: otherwise the masters detect the stop themselves.
            drop(self.beat(true).await);
        }
        // End the long poll only now, because the master would take an earlier end for a crash.
        self.ended.cancel();
    }

    /// Reports once and handles a failure. Returns the delay before the next report.
    async fn turn(&mut self) -> Duration {
        let (outcome, pause) = match self.beat(false).await {
            Ok(pause) => return pause,
            Err(ReporterError::Stopping) => return Duration::ZERO,
            Err(error @ (ReporterError::OtherCluster(_) | ReporterError::EmptyMaster(_))) => {
                tracing::error!(
                    "ignoring master {}, which belongs to a different cluster: {error}; if the \
                     master lost its data directory, restore it from a backup",
                    self.master
                );
                match error {
                    ReporterError::OtherCluster(message) => {
                        (Outcome::OtherCluster(message), OTHER_CLUSTER_RETRY)
                    }
                    _ => (Outcome::Failed, OTHER_CLUSTER_RETRY),
                }
            }
            Err(error @ ReporterError::Superseded) => {
                tracing::error!("ignoring master {}: {error}", self.master);
                (Outcome::Failed, OTHER_CLUSTER_RETRY)
            }
            Err(ReporterError::Refused(reason)) => {
                tracing::error!("master {} refuses this server: {reason}", self.master);
                // The master keeps nothing of a refused server, so it needs full reports.
                self.deltas.reset();
                let ReportContext { redundancy, replicator, .. } = &self.context;
                redundancy.clone().compare(replicator, self.master.cluster());
                self.context.masters.learn_from(&self.master, &self.context.peers).await;
                (Outcome::Refused(reason), REFUSED_RETRY)
            }
            Err(ReporterError::Master(error)) => {
                log_failure(&self.master, &error);
                (Outcome::Failed, RETRY)
            }
        };
        let now = self.context.store.shared().clock.boot();
        if let Some(reason) = self.context.masters.failed(&self.master, outcome, now) {
            self.context.tasks.fail(reason);
        }
        pause
    }

    /// Sends a heartbeat and applies the response. Returns the delay before the next one.
    async fn beat(&mut self, stopping: bool) -> Result<Duration, ReporterError> {
        let seq = self.context.numbers.next();
        let delta = self.deltas.collect(self.keys_below);
        let report = self.compose(seq, delta, stopping);
        let facts = heartbeat_request::facts(&self.context, &report);
        let request = HeartbeatRequest { report, facts };
        let cluster_port = self.master.cluster();
        let sent = self.context.store.shared().clock.boot();
        let reply = heartbeat_request::send(&self.context, &cluster_port, &request).await;
        let HeartbeatResponse { answer: response, mut orders } =
            reply.map_err(ReporterError::Master)?.map_err(|refusal| self.refused(refusal))?;
        if orders.timeline < self.context.store.level().timeline() {
            return Err(ReporterError::Superseded);
        }
        if response.acknowledged > self.context.numbers.last() {
            return Err(self.restart_after_revert());
        }
        let clock_trust = &self.context.store.shared().clock_trust;
        clock_trust.heard_since(sent, &self.master.to_string(), response.wall_ns);
        if response.has_lease {
            self.context.store.shared().lease.extend(sent);
        }
        self.keys_below = response.keys_below.unwrap_or(u64::MAX);
        // A master that has just reached a higher feature level needs a full report to apply that
        // level's rules.
        let is_upgraded = std::mem::replace(&mut self.level, orders.feature_level) < self.level;
        let is_acknowledged = response.acknowledged == seq && !is_upgraded;
        let pause = match response.acknowledged {
            // The master lacks the base of this delta, usually after its restart. It cannot use
            // this server until it has a full report.
            0 if request.report.since != 0 => Duration::ZERO,
            _ => self.context.store.shared().clock.until_tick(INTERVAL),
        };
        if is_acknowledged {
            self.deltas.acknowledge(seq);
        } else {
            self.deltas.reset();
        }
        self.join(&response)?;
        self.adopt_policies(&response, &orders);
        self.marks.add(std::mem::take(&mut orders.marks));
        // Store the feature level before volumes are admitted, because they may hold S3 needles
        // that it protects.
        if !self.adopt_settings(&orders).await? {
            return Ok(pause);
        }
        self.context.masters.acknowledged_by(&self.master, &response);
        if let Some(token) = orders.run_token {
            self.context.tokens.confirm(token);
        }
        remove_surplus(&self.context.replicator, &orders);
        let is_ready = response.is_leader && orders.unreachable.is_none();
        if response.is_leader {
            self.context.redundancy.clear();
            self.context.numbers.note_received(response.acknowledged);
            *self.context.masters.applied_index.lock() = orders.applied_index;
            self.context.masters.note_reachability(orders.unreachable);
            self.context.follow_verifications(orders.verify, orders.is_draining);
        }
        self.apply_volume_orders(response, is_ready).await;
        if let Some(position) = orders.catalog_position {
            let record = move |store: &Store| StoredCatalogPosition::of(store).record(position);
            self.storing.run(&self.context.store, record).await;
        }
        Ok(pause)
    }

    /// Adopts the settings of a response that are kept only in memory.
    fn adopt_policies(&self, response: &HeartbeatAnswer, orders: &Orders) {
        let shared = self.context.store.shared();
        let period = Duration::from_secs(orders.keep_deleted_secs);
        shared.retention.heard(self.master.to_string(), period);
        shared.tombstones.follow_level(orders.feature_level);
        if response.is_leader {
            shared.tombstones.note_keys_below(self.keys_below);
        }
        self.context.masters.access.heard(self.master.to_string(), orders);
    }

    /// Applies the response's orders for single volumes. If `is_ready`, the server becomes ready
    /// once they are applied, however long that takes.
    async fn apply_volume_orders(&self, response: HeartbeatAnswer, is_ready: bool) {
        let marks = self.marks.clone();
        let acknowledged = self.context.acknowledged.clone();
        let becomes_ready = is_ready && !*acknowledged.borrow();
        if !becomes_ready && !orders::has_work(&response, &marks) {
            return;
        }
        let apply = move |store: &Store| {
            orders::apply(store, response, &marks);
            if becomes_ready {
                acknowledged.send_replace(true);
            }
        };
        self.storing.run(&self.context.store, apply).await;
    }

    fn refused(&self, refusal: Refusal) -> ReporterError {
        match refusal {
            Refusal::OtherCluster(message) => {
                let dir = self.first_dir();
                ReporterError::OtherCluster(format!("cannot use data directory {dir}: {message}"))
            }
            Refusal::EmptyMaster(message) => ReporterError::EmptyMaster(message),
            Refusal::MustNotServe(message) => ReporterError::Refused(message),
        }
    }

    fn compose(&self, seq: u64, delta: Delta, stopping: bool) -> Heartbeat {
        let store = &self.context.store;
        let introduction = self.context.introduction.clone();
        let Delta { since, volumes, gone, max_key } = delta;
        let of_process = self.context.masters.process_warnings.lock().clone();
        let of_access = Vec::from_iter(self.context.masters.access.warning());
        Heartbeat {
            server: store.server(),
            incarnation: introduction.incarnation,
            cluster: store.cluster(),
            version: dulse_shared::version::current().to_owned(),
            // An older master would hand the placeholder to clients.
            public_url: introduction
                .public_url
                .replace(HOST_PLACEHOLDER, host_of(&introduction.url)),
            url: introduction.url,
            cluster_url: introduction.cluster_url,
            access: introduction.access,
            data_center: introduction.data_center,
            rack: introduction.rack,
            seq,
            since,
            dirs: store.dirs(),
            volumes,
            gone,
            foreign: store.foreign().all().into_iter().map(|foreign| foreign.volume).collect(),
            unserved: store.unserved(),
            warnings: [of_process, of_access, warnings(store)].concat(),
            max_key,
            stopping,
            traffic: self.context.traffic.total(),
        }
    }

    /// Joins the master's cluster, and adopts its volume size limit.
    fn join(&self, response: &HeartbeatAnswer) -> Result<(), ReporterError> {
        let store = &self.context.store;
        if let Some(ours) = store.cluster().filter(|ours| *ours != response.cluster) {
            let dir = self.first_dir();
            return Err(ReporterError::OtherCluster(format!(
                "data directory {dir} belongs to cluster {ours}, but master {} belongs to cluster \
                 {}: pass a different --dir, or set --master to a master of the directory's \
                 cluster",
                self.master, response.cluster
            )));
        }
        let limit = response.volume_size_limit_bytes;
        let Introduction { max_needle_bytes, large_volumes, .. } = self.context.introduction;
        let checked = check_volume_size_limit(limit, max_needle_bytes, large_volumes);
        checked.map_err(|error| {
            self.fail(format!("cannot use the settings of master {}: {error}", self.master))
        })?;
        store.join(response.cluster).map_err(|error| match error {
            // A master of another cluster responded a moment earlier.
            StoreError::OtherCluster { .. } => ReporterError::OtherCluster(error.to_string()),
            error => self.fail(error.to_string()),
        })?;
        store.shared().volume_size_limit_bytes.store(limit, Ordering::Relaxed);
        Ok(())
    }

    /// Stores the feature level, the coding default, the timeline and the required protections. Returns
    /// whether they are in effect.
    async fn adopt_settings(&self, orders: &Orders) -> Result<bool, ReporterError> {
        let Orders { feature_level: level, codes_by_default, timeline, .. } = *orders;
        let supported = level.admit("this volume server", FeatureLevel::HIGHEST);
        supported.map_err(|problem| self.fail(problem.message))?;
        let known = self.context.store.level();
        let level = (level > known.active()).then_some(level);
        let coding = codes_by_default.filter(|_| codes_by_default > known.codes_by_default());
        let timeline = (timeline > known.timeline()).then_some(timeline);
        let required = self.context.masters.access.required();
        let is_storable = orders.feature_level >= FeatureLevel::STORED_PROTECTIONS;
        let protections = (is_storable && required != known.protections()).then_some(required);
        let save = move |store: &Store| {
            let stored = store.level();
            level.into_iter().for_each(|level| begin_periods(store, level));
            for error in level.into_iter().flat_map(|level| stored.raise(level)) {
                tracing::error!(
                    "cannot save the cluster's upgraded feature level to disk, although it is \
                     already in effect: {error}"
                );
            }
            for error in coding.into_iter().flat_map(|coding| stored.store_coding_default(coding)) {
                tracing::error!(
                    "cannot save the cluster's erasure coding default to disk: {error}"
                );
            }
            for error in timeline.into_iter().flat_map(|timeline| stored.store_timeline(timeline)) {
                tracing::error!(
                    "cannot save the timeline of the recovered masters to disk: {error}"
                );
            }
            for error in protections.into_iter().flat_map(|it| stored.store_protections(it)) {
                tracing::error!("cannot save the masters' access settings to disk: {error}");
            }
        };
        let has_news =
            level.is_some() || coding.is_some() || timeline.is_some() || protections.is_some();
        Ok(!has_news || self.storing.run(&self.context.store, save).await)
    }

    fn fail(&self, reason: String) -> ReporterError {
        self.context.tasks.fail(reason);
        ReporterError::Stopping
    }

    /// Ends this run after a master has acknowledged a report that this process never sent, which
    /// shows that its memory was reverted. It may have acted in ways that it has forgotten, so it
    /// sends no last report.
    fn restart_after_revert(&mut self) -> ReporterError {
        self.deltas.reset();
        let reason = "this server was reverted to a snapshot with its memory, and must start again";
        self.context.tasks.fail_for_restart(reason.to_owned());
        ReporterError::Stopping
    }

    /// The directory to name in an error about the server's identity, which all directories share.
    fn first_dir(&self) -> String {
        self.context.store.dirs().into_iter().next().map_or_else(String::new, |dir| dir.dir)
    }
}
