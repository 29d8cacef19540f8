//! Schedules a gateway's background workers. Every worker has its own task, so that a slow one
//! delays no other.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use dulse_s3_store::{
    audit,
    data::storage::Storage,
    error::{Error, Result},
    metadata::{
        access::{access_keys, root_keys},
        background::{
            lease::{self, renewal},
            range_leases::{self, Work},
        },
        dialect,
        endpoints::recorded,
        recovery::{outdated, restore},
    },
};
use dulse_shared::{
    clock::BootTime,
    net::{metrics::Metrics, tasks::Tasks},
};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    bucket_metrics::{BucketMetrics, count_totals},
    collector::{self, Collector},
    events::{metrics::EventMetrics, supervisor::Supervisor},
    master_keys::{self, KeyWatcher},
    metrics::WorkerMetrics,
    recount, sealing, secret_keys,
    sharing::SharedWork,
    status,
};

/// The maximum length of a tick, the unit of all workers' intervals. Below that, a tick is an
/// eighth of the GC grace period.
const MAX_TICK: Duration = Duration::from_secs(5);
/// The pause between attempts to start the workers while the catalog is unavailable.
const START_PAUSE: Duration = Duration::from_millis(200);
/// The number of ticks that garbage collection waits after an outage or a leap of trusted time, so
/// that gateways can renew their holds.
const SETTLING_TICKS: u32 = 3;
/// The interval at which a long pass logs its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// The name of the worker that follows the key file.
const MASTER_KEYS: &str = "master_keys";
/// The name of the worker that delivers events.
const EVENTS: &str = "events";
/// The timeout for deregistering at shutdown. The gateway stops anyway after it.
const DEREGISTER_LIMIT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Worker {
    Lease,
    Downloads,
    Batches,
    Sealing,
    Status,
    Recount,
    SecretKeys,
    RootKey,
    Endpoints,
    BucketMetrics,
}

/// Each worker, its name, and the ticks between two of its passes.
const WORKERS: [(Worker, &str, u32); 10] = [
    (Worker::Lease, "lease", 1),
    (Worker::Downloads, "downloads", 1),
    (Worker::Batches, "batches", 1),
    (Worker::Sealing, "sealing", 6),
    (Worker::Status, "status", 3),
    (Worker::Recount, "recount", 12),
    (Worker::SecretKeys, "secret_keys", 6),
    (Worker::RootKey, "root_key", 6),
    (Worker::Endpoints, "endpoints", 6),
    (Worker::BucketMetrics, "bucket_metrics", 2),
];

/// Each kind of work that all gateways share, its name, and the ticks between two of its passes.
/// Gateways look for free ranges at every tick.
const SHARED_WORKERS: [(Work, &str, u32); 2] =
    [(Work::Garbage, "collector", 1), (Work::Lifecycle, "lifecycle", 720)];

struct Scheduler {
    storage: Arc<Storage>,
    /// The root access key from the gateway's own configuration.
    root_key: Option<String>,
    collector: Collector,
    metrics: WorkerMetrics,
    event_metrics: EventMetrics,
    bucket_metrics: Option<BucketMetrics>,
    /// When this gateway registered in the catalog, and so became visible to other gateways.
    registered_at: OnceLock<BootTime>,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Default)]
struct State {
    has_lease: bool,
    is_restoring: bool,
    last_tick_ms: u64,
    steady_ticks: u32,
}

/// Starts all workers, which end when `tasks` stop. `has_started` is set once the master keys and
/// access keys are ready for requests.
pub(crate) fn spawn(
    storage: Arc<Storage>,
    root_key: Option<String>,
    has_unique_name: bool,
    bucket_metrics: Option<BucketMetrics>,
    has_started: watch::Sender<bool>,
    registry: &Metrics,
    tasks: &Tasks,
) {
    let collector = Collector::default();
    let metrics = WorkerMetrics::register(
        registry,
        collector.deleted_needles.clone(),
        storage.store.progress.lifecycle_rows.clone(),
    );
    WORKERS.iter().for_each(|(_, name, _)| drop(metrics.errors_of(name)));
    SHARED_WORKERS.iter().for_each(|(_, name, _)| drop(metrics.errors_of(name)));
    drop(metrics.errors_of(MASTER_KEYS));
    let scheduler = Arc::new(Scheduler {
        storage,
        root_key,
        collector,
        event_metrics: EventMetrics::register(registry, metrics.errors_of(EVENTS)),
        metrics,
        bucket_metrics,
        registered_at: OnceLock::new(),
        state: Mutex::default(),
    });
    let inner = tasks.clone();
    spawn_until_stopped(tasks, async move {
        let mut keys = KeyWatcher::new(scheduler.storage.clone(), has_unique_name);
        while let Err(error) = scheduler.start(has_unique_name, &mut keys).await {
            tracing::debug!("S3: waiting for the catalog: {error}");
            tokio::time::sleep(START_PAUSE).await;
        }
        has_started.send_replace(true);
        inner.spawn(
            "s3 worker",
            audit::inherited(scheduler.clone().watch_keys(keys, inner.clone())),
        );
        spawn_until_stopped(
            &inner,
            scheduler.clone().deliver_events(has_unique_name, inner.clone()),
        );
        for (worker, name, ticks) in WORKERS {
            spawn_until_stopped(&inner, scheduler.clone().repeat(worker, name, ticks));
        }
        for (work, name, ticks) in SHARED_WORKERS {
            spawn_until_stopped(&inner, scheduler.clone().share(work, name, ticks));
        }
        std::future::pending().await
    });
}

fn spawn_until_stopped(tasks: &Tasks, work: impl Future<Output = ()> + Send + 'static) {
    let inner = tasks.clone();
    let work = audit::inherited(work);
    tasks.spawn("s3 worker", async move {
        tokio::select! {
            () = inner.stopped() => {}
            () = work => {}
        }
    });
}

/// Runs a pass. If it takes long, periodically logs how much `counter` has grown.
async fn log_progress(
    pass: impl Future<Output = Result<()>>,
    counter: &Counter,
    what: &str,
) -> Result<()> {
    let mut pass = std::pin::pin!(pass);
    let before = counter.get();
    let mut is_long = false;
    loop {
        let finished = timeout(PROGRESS_INTERVAL, &mut pass).await.ok();
        is_long |= finished.is_none();
        if is_long {
            let state = if finished.is_some() { "has ended" } else { "goes on" };
            tracing::info!("S3: {} {what} in this pass, which {state}", counter.get() - before);
        }
        if let Some(result) = finished {
            return result;
        }
    }
}

impl Scheduler {
    async fn start(&self, has_unique_name: bool, keys: &mut KeyWatcher) -> Result<()> {
        dialect::record_if_new(&self.storage.store).await?;
        recorded::create_if_new(&self.storage.store).await?;
        self.acquire_lease().await?;
        keys.synchronize().await?;
        self.registered_at.get_or_init(|| self.storage.store.clock.boot());
        access_keys::ensure_first(self.storage.store.catalog(), &self.storage.store.keyring)
            .await?;
        if has_unique_name {
            sealing::seal_earlier_runs(&self.storage).await?;
        }
        Ok(())
    }

    fn duration_of(&self, ticks: u32) -> Duration {
        let grace = self.storage.store.gc_grace;
        (MAX_TICK.min(grace / 8) * ticks).min(grace * 4)
    }

    async fn repeat(self: Arc<Self>, worker: Worker, name: &'static str, ticks: u32) {
        let mut last_error = None;
        loop {
            while !self.may_run(worker) {
                tokio::time::sleep(self.duration_of(1)).await;
            }
            self.report(name, self.run(worker).await.err(), &mut last_error);
            let pause = self.duration_of(ticks);
            let next_pass_at = Instant::now() + pause;
            if worker == Worker::Lease
                && let Err(error) = self.renew_lease_within(pause).await
            {
                self.report(name, Some(error), &mut last_error);
            }
            tokio::time::sleep_until(next_pass_at).await;
        }
    }

    fn until_renewal(&self) -> Duration {
        renewal::until_multiple_of(&self.storage.store.clock, renewal::INTERVAL)
    }

    /// Waits for the next moment for renewals and renews the GC lease, if that moment is within
    /// `limit` and this gateway holds the lease.
    async fn renew_lease_within(&self, limit: Duration) -> Result<()> {
        let pause = self.until_renewal();
        if pause > limit || !self.state.lock().has_lease {
            return Ok(());
        }
        tokio::time::sleep(pause).await;
        lease::renew(&self.storage.store, &self.storage.fids.gateway).await
    }

    async fn share(self: Arc<Self>, work: Work, name: &'static str, ticks: u32) {
        let mut next_pass_at = Instant::now();
        let mut last_error = None;
        loop {
            let state = *self.state.lock();
            if !state.has_lease {
                // A new lease holder cannot know when the last pass ran, so it starts one at once.
                next_pass_at = Instant::now();
            }
            let is_pass_due = state.has_lease && Instant::now() >= next_pass_at;
            // `may_delete` comes last, because it writes an anchor.
            if !state.is_restoring
                && self.has_work(work, is_pass_due).await
                && self.may_delete().await
            {
                let mut is_still_due = is_pass_due;
                let result = self.run_shared(work, &mut is_still_due).await;
                self.report(name, result.err(), &mut last_error);
                if is_pass_due && !is_still_due {
                    next_pass_at = Instant::now() + self.duration_of(ticks);
                }
            }
            tokio::time::sleep(self.duration_of(1)).await;
        }
    }

    async fn has_work(&self, work: Work, is_pass_due: bool) -> bool {
        let store = &self.storage.store;
        if is_pass_due && (work == Work::Lifecycle || collector::is_idle(store).await != Ok(true)) {
            return true;
        }
        // The next pass reports ranges that cannot be read.
        range_leases::has_free(store, work).await == Ok(true)
    }

    async fn may_delete(&self) -> bool {
        let is_current = outdated::is_current(self.storage.store.catalog()).await;
        // An error is expected after an election. The lease worker reports an unavailable catalog.
        is_current.inspect_err(|error| tracing::debug!("S3: deletions are paused: {error}"))
            == Ok(true)
    }

    /// Begins a pass if one is due, and works on the free ranges. Clears `is_pass_due`, unless an
    /// outage has interrupted the beginning of the pass.
    async fn run_shared(&self, work: Work, is_pass_due: &mut bool) -> Result<()> {
        let begins_pass = std::mem::take(is_pass_due);
        let store = &self.storage.store;
        let state = *self.state.lock();
        let (counter, what) = match work {
            Work::Lifecycle => (&store.progress.lifecycle_rows, "rows examined by lifecycle rules"),
            Work::Garbage => {
                let now_ms = store.now().await?.trusted_ms;
                if state.steady_ticks < SETTLING_TICKS || self.is_leap(state, now_ms) {
                    return Ok(());
                }
                (&self.collector.deleted_needles, "needles deleted by garbage collection")
            }
        };
        let shared = SharedWork { work, storage: &self.storage, collector: &self.collector };
        let pass = Box::pin(async {
            let begun = if begins_pass { shared.begin_pass().await } else { Ok(()) };
            *is_pass_due = shared.is_interruption(&begun);
            begun.and(shared.drain().await)
        });
        log_progress(pass, counter, what).await
    }

    async fn watch_keys(self: Arc<Self>, mut keys: KeyWatcher, tasks: Tasks) {
        let mut last_error = None;
        let clock = &self.storage.store.clock;
        let pause = || clock.until_tick(master_keys::POLL_INTERVAL).min(self.until_renewal());
        while tasks.pause(pause()).await {
            let error = tokio::select! {
                () = tasks.stopped() => break,
                result = keys.poll() => result.err(),
            };
            self.report(MASTER_KEYS, error, &mut last_error);
        }
        if timeout(DEREGISTER_LIMIT, keys.deregister()).await != Ok(Ok(())) {
            tracing::info!("S3: cannot deregister this gateway, so its registration will expire");
        }
    }

    async fn deliver_events(self: Arc<Self>, has_unique_name: bool, tasks: Tasks) {
        let mut supervisor = Supervisor::new(&self.storage, has_unique_name);
        let mut last_error = None;
        while tasks.pause(supervisor.until_next_poll()).await {
            let state = *self.state.lock();
            if state.is_restoring {
                supervisor = Supervisor::new(&self.storage, has_unique_name);
                continue;
            }
            if supervisor.is_due(state.has_lease) {
                let result =
                    supervisor.reconcile(state.has_lease, &self.event_metrics, &tasks).await;
                self.report(EVENTS, result.err(), &mut last_error);
            }
        }
    }

    /// Counts a failed pass, and logs its error unless the previous pass failed with the same one.
    fn report(&self, name: &'static str, error: Option<Error>, last_error: &mut Option<Error>) {
        if let Some(error) = &error {
            self.metrics.errors_of(name).inc();
            if last_error.as_ref() != Some(error) {
                tracing::warn!("S3: the {name} worker failed and will retry: {error}");
            }
        }
        *last_error = error;
    }

    fn may_run(&self, worker: Worker) -> bool {
        let state = *self.state.lock();
        match worker {
            Worker::Lease | Worker::Downloads | Worker::Batches | Worker::Status => true,
            Worker::BucketMetrics => true,
            Worker::RootKey | Worker::Endpoints => !state.is_restoring,
            Worker::Sealing | Worker::Recount | Worker::SecretKeys => {
                state.has_lease && !state.is_restoring
            }
        }
    }

    async fn run(&self, worker: Worker) -> Result<()> {
        let storage = &*self.storage;
        let store = &self.storage.store;
        let state = *self.state.lock();
        match worker {
            Worker::Lease => self.acquire_lease().await,
            Worker::RootKey => match &self.root_key {
                Some(access_key) => root_keys::record(store.catalog(), access_key).await,
                None => Ok(()),
            },
            Worker::Endpoints => recorded::synchronize(store).await,
            Worker::Downloads => storage.downloads.renew_hold(store, storage.fids.run).await,
            Worker::Batches => storage.fids.maintain(store).await,
            Worker::Sealing => {
                sealing::seal_abandoned(store).await?;
                sealing::examine_sealed(storage).await
            }
            Worker::Status => {
                // A failure to count must not hold back the findings.
                let mut counted = Ok(());
                if state.has_lease {
                    counted = count_totals(store).await;
                    status::publish(store).await?;
                }
                let published = status::read(store).await?;
                self.metrics.show(&published.status);
                self.event_metrics.show(&published.event_targets);
                counted
            }
            Worker::SecretKeys => secret_keys::seal_all(store).await,
            Worker::Recount => recount::start_metering(store).await,
            Worker::BucketMetrics => match &self.bucket_metrics {
                Some(metrics) => metrics.refresh(store).await,
                None => Ok(()),
            },
        }
    }

    async fn acquire_lease(&self) -> Result<()> {
        let store = &self.storage.store;
        store.synchronize().await?;
        let uptime = self.registered_at.get().map_or(Duration::ZERO, |at| store.clock.since(*at));
        let has_lease = lease::acquire(store, &self.storage.fids.gateway, uptime).await?;
        let is_restoring = restore::is_unfinished(&mut store.begin()).await?;
        let now_ms = store.now().await?.trusted_ms;
        let mut state = self.state.lock();
        let steady_ticks =
            if self.is_leap(*state, now_ms) { 0 } else { state.steady_ticks.saturating_add(1) };
        *state = State { has_lease, is_restoring, last_tick_ms: now_ms, steady_ticks };
        Ok(())
    }

    /// Whether so much time has passed since the last tick that a download in progress may lack its
    /// GC hold.
    fn is_leap(&self, state: State, now_ms: u64) -> bool {
        Duration::from_millis(now_ms.abs_diff(state.last_tick_ms)) > self.storage.store.gc_grace / 2
    }
}
