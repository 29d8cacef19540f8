//! Heartbeats: twice a second a volume server tells every master what changed, and takes from the
//! answer the cluster it belongs to, the size limit, configurations newer than its own, and which of
//! its volumes were deleted.
//!
//! Each master acknowledges a numbered report; the next one says what changed since. A master that
//! lost track asks for a full report by acknowledging 0. No two reports of a run have one number,
//! whoever they are for: of a master with two names, which is reported to twice until `crate::cluster::masters`
//! notices, that costs full reports only.

use std::{
    collections::HashMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    id::VolumeId,
    net::{
        address::ServerAddress,
        peer::{PeerClient, PeerError},
        tasks::Tasks,
    },
    traffic::TrafficCounter,
    wire::{
        CatalogPosition, Code, FeatureLevel, Heartbeat, HeartbeatAnswer, Incarnation, Timeline,
        VolumeReport, Watch, WithLevel, WithPosition, WithSettings,
    },
};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::{
    masters::{Masters, Outcome},
    warnings::warnings,
    watch::Watcher,
};
use crate::{
    config::check_volume_size_limit,
    io::blocking::on_blocking_pool,
    store::{Store, StoreError, Witness},
};

/// Between two heartbeats, unless something changed.
const INTERVAL: Duration = Duration::from_millis(500);
/// A master that takes longer is asked again.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A slow disk delays the next heartbeat by at most this.
const WITNESS_WAIT: Duration = Duration::from_millis(100);
/// Between attempts while a master cannot be reached.
const RETRY: Duration = Duration::from_millis(100);
/// Before a master of another cluster is asked again whether it still is.
const OTHER_CLUSTER_RETRY: Duration = Duration::from_secs(5);

/// What a server says of itself in every heartbeat.
#[derive(Clone, Debug)]
pub struct Introduction {
    /// This run of the server.
    pub incarnation: Incarnation,
    /// `host:port` of the public listener, for the cluster.
    pub url: String,
    /// The same for clients outside.
    pub public_url: String,
    /// `host:port` of the cluster listener.
    pub cluster_url: String,
    /// What clients need there.
    pub access: String,
    /// Where it stands.
    pub data_center: String,
    /// Where in the data center it stands.
    pub rack: String,
    /// Whether new volumes get 5-byte offsets.
    pub large_volumes: bool,
    /// The largest needle, in bytes of data.
    pub max_needle_bytes: u64,
}

/// What the reporters of a server share.
#[derive(Clone, Debug)]
pub(crate) struct ReportContext {
    pub(crate) store: Store,
    pub(crate) introduction: Introduction,
    pub(crate) peers: PeerClient,
    pub(crate) tasks: Tasks,
    /// Set once a leading master has acknowledged a report.
    pub(crate) acknowledged: watch::Sender<bool>,
    /// The number of the last report, to whomever.
    pub(crate) seq: Arc<AtomicU64>,
    /// Counts requests.
    pub(crate) traffic: Arc<TrafficCounter>,
    /// Hears what becomes of reports.
    pub(crate) masters: Arc<Masters>,
}

/// Reports to every master until the process stops.
pub(crate) async fn report_to_all(reports: ReportContext) {
    let tasks = reports.tasks.clone();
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
    /// The master has something to tell.
    news: Arc<Notify>,
    /// Cancelled when this master is not reported to any more.
    dropped: CancellationToken,
    /// Cancelled after the last report.
    ended: CancellationToken,
    /// The last acknowledged report and what it said.
    base: Option<(u64, HashMap<VolumeId, VolumeReport>)>,
    /// Needle keys that the master follows are below this.
    keys_below: u64,
}

impl Reporter {
    /// A reporter to `master` until that is `dropped`.
    pub(crate) fn new(
        context: ReportContext,
        master: ServerAddress,
        dropped: CancellationToken,
    ) -> Self {
        let (news, ended) = (Arc::default(), CancellationToken::new());
        Self { context, master, news, dropped, ended, base: None, keys_below: u64::MAX }
    }

    /// Holds a request open at the same master, and has this one ask as soon as there is news.
    pub(crate) fn watcher(&self) -> Watcher {
        let (server, incarnation) =
            (self.context.store.server(), self.context.introduction.incarnation);
        Watcher {
            watch: Watch { server, incarnation, since: None },
            master: self.master.cluster(),
            peers: self.context.peers.clone(),
            ended: self.ended.clone(),
            news: self.news.clone(),
        }
    }

    /// Reports until the process stops, whose last report says so, or the master is dropped.
    pub(crate) async fn run(mut self) {
        let mut changes = self.context.store.subscribe();
        while !self.context.tasks.is_stopping() && !self.dropped.is_cancelled() {
            let pause = self.turn().await;
            // Changes do not matter to a master of another cluster.
            let may_hurry = pause < OTHER_CLUSTER_RETRY;
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = changes.changed(), if may_hurry => {}
                () = self.news.notified(), if may_hurry => {}
                () = self.dropped.cancelled() => {}
                () = self.context.tasks.stopped() => {}
            }
        }
        if self.dropped.is_cancelled() {
            self.context.store.shared().clock_trust.forget(&self.master.to_string());
        } else if self.base.is_some() {
            // A courtesy: without it the masters notice by themselves.
            drop(self.beat(true).await);
        }
        // Not before: that the held request breaks off would tell the master that this server died.
        self.ended.cancel();
    }

    /// Reports once; how long to wait before the next time.
    async fn turn(&mut self) -> Duration {
        let (outcome, pause) = match self.beat(false).await {
            Ok(pause) => return pause,
            Err(BeatError::Stopping) => return Duration::ZERO,
            Err(error @ BeatError::Unmeasured(_)) => {
                tracing::error!("cannot send a heartbeat to master {}: {error}", self.master);
                return INTERVAL;
            }
            Err(BeatError::OtherCluster(message)) => {
                tracing::error!(
                    "ignoring master {}, which belongs to a different cluster: {message}; if the \
                     master lost its data directory, restore it from a backup",
                    self.master
                );
                (Outcome::OtherCluster(message), OTHER_CLUSTER_RETRY)
            }
            Err(error @ BeatError::Superseded) => {
                tracing::error!("ignoring master {}: {error}", self.master);
                (Outcome::Failed, OTHER_CLUSTER_RETRY)
            }
            Err(BeatError::Master(error)) => {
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

    /// Sends a heartbeat and does what the answer says; how long to wait before the next one.
    async fn beat(&mut self, stopping: bool) -> Result<Duration, BeatError> {
        let store = self.context.store.clone();
        let reports = on_blocking_pool(move || {
            store.measure();
            store.expire_volumes();
            Ok(store.reports().into_iter().map(|report| (report.id, report)).collect())
        });
        let reports: HashMap<_, _> = reports.await.map_err(BeatError::Unmeasured)?;
        let seq = self.context.seq.fetch_add(1, Ordering::Relaxed) + 1;
        let heartbeat = self.compose(seq, &reports, stopping);
        let (cluster_port, sent) =
            (self.master.cluster(), self.context.store.shared().clock.boot());
        let response =
            self.context.peers.post(&cluster_port, &self.path(), &heartbeat, TIMEOUT).await;
        let WithSettings { message, codes_by_default, timeline, .. } =
            response.map_err(|error| self.failure(error))?;
        if timeline < self.context.store.level().timeline() {
            return Err(BeatError::Superseded);
        }
        let WithPosition { message, catalog_position } = message;
        let WithLevel::<HeartbeatAnswer> { message: response, feature_level } = message;
        self.context.store.shared().clock_trust.heard(&self.master.to_string(), response.wall_ns);
        if response.has_lease {
            self.context.store.shared().lease.extend(sent);
        }
        self.keys_below = response.keys_below.unwrap_or(u64::MAX);
        let is_acknowledged = response.acknowledged == seq;
        let pause = match response.acknowledged {
            // What a master says to changes of what it does not know, after its restart above all. It
            // uses nothing of this server until it has heard everything.
            0 if heartbeat.since != 0 => Duration::ZERO,
            _ => INTERVAL,
        };
        self.base = is_acknowledged.then_some((seq, reports));
        self.join(&response)?;
        // Before volumes are admitted: they may hold S3's needles.
        self.adopt_level(feature_level, response.is_leader).await?;
        self.adopt_coding_default(codes_by_default).await?;
        self.adopt_timeline(timeline).await?;
        self.context.masters.acknowledged_by(&self.master, &response);
        self.apply(response).await;
        if let Some(position) = catalog_position {
            self.record_position(position).await;
        }
        Ok(pause)
    }

    /// What `Heartbeat` has no field for goes into the query.
    fn path(&self) -> String {
        let devices = self.context.store.data_dirs().iter().map(|dir| dir.device().to_string());
        let (devices, timeline) =
            (devices.collect::<Vec<_>>().join(","), self.context.store.level().timeline());
        let path = format!("/heartbeat?file_systems={devices}&timeline={timeline}");
        match Witness::of(&self.context.store).latest() {
            Some(CatalogPosition { tenure, index }) => {
                format!("{path}&tenure={tenure}&index={index}")
            }
            None => path,
        }
    }

    async fn record_position(&self, position: CatalogPosition) {
        let store = self.context.store.clone();
        let recorded = on_blocking_pool(move || {
            Witness::of(&store).record(position);
            Ok(())
        });
        // It finishes in the background, and logs its own errors.
        drop(tokio::time::timeout(WITNESS_WAIT, recorded).await);
    }

    fn failure(&self, error: PeerError) -> BeatError {
        match error {
            PeerError::Refused { code: Some(Code::OtherCluster), message, .. } => {
                let dir = self.first_dir();
                BeatError::OtherCluster(format!("cannot use data directory {dir}: {message}"))
            }
            error => BeatError::Master(error),
        }
    }

    fn compose(
        &self,
        seq: u64,
        reports: &HashMap<VolumeId, VolumeReport>,
        stopping: bool,
    ) -> Heartbeat {
        let store = &self.context.store;
        let introduction = self.context.introduction.clone();
        let (since, volumes, gone) = changes(self.base.as_ref(), reports);
        Heartbeat {
            server: store.server(),
            incarnation: introduction.incarnation,
            cluster: store.cluster(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            url: introduction.url,
            public_url: introduction.public_url,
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
            warnings: [self.context.masters.process_warnings.lock().clone(), warnings(store)]
                .concat(),
            max_key: store.max_key_below(self.keys_below),
            stopping,
            traffic: self.context.traffic.total(),
        }
    }

    /// Does what a master's answer asks for.
    async fn apply(&self, response: HeartbeatAnswer) {
        let HeartbeatAnswer { cluster, is_leader, configs, deleted, surplus, refused, .. } =
            response;
        let store = self.context.store.clone();
        let has_work =
            !(configs.is_empty() && deleted.is_empty() && surplus.is_empty() && refused.is_empty());
        let apply = move || {
            for config in configs {
                let id = config.id;
                if let Err(error) = store.accept_config(cluster, config) {
                    tracing::error!("cannot update the configuration of volume {id}: {error}");
                }
            }
            store.discard(cluster, &deleted);
            store.discard_surplus(cluster, &surplus);
            for refused in refused {
                store.foreign().refuse(refused.id, &refused.reason);
            }
            Ok(())
        };
        let is_applied = !has_work || on_blocking_pool(apply).await.is_ok();
        if is_applied && is_leader {
            self.context.acknowledged.send_replace(true);
        }
    }

    /// Joins the master's cluster and takes its size limit.
    fn join(&self, response: &HeartbeatAnswer) -> Result<(), BeatError> {
        let store = &self.context.store;
        if let Some(ours) = store.cluster().filter(|ours| *ours != response.cluster) {
            let dir = self.first_dir();
            return Err(BeatError::OtherCluster(format!(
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
            // Another master answered a moment ago.
            StoreError::OtherCluster { .. } => BeatError::OtherCluster(error.to_string()),
            error => self.fail(error.to_string()),
        })?;
        store.shared().volume_size_limit_bytes.store(limit, Ordering::Relaxed);
        Ok(())
    }

    async fn adopt_level(&self, level: FeatureLevel, is_leader: bool) -> Result<(), BeatError> {
        let supported = level.admit("this volume server", FeatureLevel::HIGHEST);
        supported.map_err(|problem| self.fail(problem.message))?;
        if level > self.context.store.level().active() {
            let store = self.context.store.clone();
            let raised = on_blocking_pool(move || Ok(store.level().raise(level))).await;
            for error in raised.map_err(BeatError::Unmeasured)? {
                tracing::error!(
                    "cannot save the cluster's upgraded feature level {level} to disk, although \
                     it is already in effect: {error}"
                );
            }
        }
        if is_leader {
            self.context.store.level().confirm();
        }
        Ok(())
    }

    async fn adopt_coding_default(&self, reported: Option<bool>) -> Result<(), BeatError> {
        let store = self.context.store.clone();
        let is_news = reported > store.level().codes_by_default();
        let Some(codes_by_default) = reported.filter(|_| is_news) else { return Ok(()) };
        let stored =
            on_blocking_pool(move || Ok(store.level().store_coding_default(codes_by_default)));
        for error in stored.await.map_err(BeatError::Unmeasured)? {
            tracing::error!("cannot save the cluster's erasure coding default to disk: {error}");
        }
        Ok(())
    }

    async fn adopt_timeline(&self, timeline: Timeline) -> Result<(), BeatError> {
        let store = self.context.store.clone();
        if timeline > store.level().timeline() {
            let stored = on_blocking_pool(move || Ok(store.level().store_timeline(timeline)));
            for error in stored.await.map_err(BeatError::Unmeasured)? {
                tracing::error!(
                    "cannot save the timeline of the recovered masters to disk: {error}"
                );
            }
        }
        Ok(())
    }

    fn fail(&self, reason: String) -> BeatError {
        self.context.tasks.fail(reason);
        BeatError::Stopping
    }

    /// The directory that an error about the server's identity names: all share one.
    fn first_dir(&self) -> String {
        self.context.store.dirs().into_iter().next().map_or_else(String::new, |dir| dir.dir)
    }
}

fn log_failure(master: &ServerAddress, error: &PeerError) {
    let advice = match error {
        PeerError::Unreachable { .. } => {
            "; start the master, or specify its cluster port with --master HOST:PORT.CLUSTERPORT \
             (without --cluster-secret-file, that port listens on loopback only)"
        }
        // It says by itself what to do.
        PeerError::Distrust { .. } | PeerError::Refused { code: Some(Code::Forbidden), .. } => "",
        _ => "; see the master's log",
    };
    tracing::warn!("heartbeat to master {master} failed: {error}{advice}");
}

/// Why there was no heartbeat.
#[derive(Debug, thiserror::Error)]
enum BeatError {
    /// What it would have said is not known, which is not the same as no volumes.
    #[error("internal error while collecting volume status ({0}): see the preceding log messages")]
    Unmeasured(#[source] io::Error),
    /// The master did not take it.
    #[error(transparent)]
    Master(PeerError),
    /// The master is of another cluster than this server.
    #[error("{0}")]
    OtherCluster(String),
    #[error("the cluster was recovered without it: restart it with an empty directory")]
    Superseded,
    /// The process has to stop, and was told why.
    #[error("the server is shutting down")]
    Stopping,
}

/// The number of the acknowledged report, and the volumes that changed or went since; 0 and all without
/// one.
fn changes(
    base: Option<&(u64, HashMap<VolumeId, VolumeReport>)>,
    reports: &HashMap<VolumeId, VolumeReport>,
) -> (u64, Vec<VolumeReport>, Vec<VolumeId>) {
    let Some((since, known)) = base else {
        return (0, reports.values().cloned().collect(), Vec::new());
    };
    let differs = |report: &&VolumeReport| known.get(&report.id) != Some(report);
    let changed = reports.values().filter(differs).cloned().collect();
    let gone = known.keys().filter(|id| !reports.contains_key(id)).copied().collect();
    (*since, changed, gone)
}
