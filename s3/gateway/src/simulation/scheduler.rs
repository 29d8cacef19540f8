//! One seeded run: requests and workers interleave on three gateways, which pause, crash and have
//! wrong clocks.
//!
//! Workers ignore the GC lease here, to show that they are safe without it.

use std::{collections::HashSet, pin::pin, rc::Rc, sync::Arc, time::Duration};

use dulse_catalog::Catalog;
use dulse_s3_store::{
    data::storage::{Sizes, Storage},
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        clock::DAY_MS,
        keys::ObjectPath,
        object::object_lock,
        rows::{Bucket, Metering, Versioning},
        store::Store,
    },
};
use dulse_shared::clock::Clock;
use futures_util::{FutureExt, TryStreamExt, future::LocalBoxFuture};
use parking_lot::MutexGuard;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    backends::{Network, yield_now},
    invariants,
    model::{KEYS, Operation, Request, Response},
    requests::{BUCKET, delete_versions, execute, random_request, random_version_ids, refusal},
    world::{Actor, World},
};
use crate::{
    rebuild::{OnConflict, RebuildReport, RebuildRun},
    workers::{
        backup::{GcHold, References},
        check,
        collector::Collector,
        lifecycle,
        quarantine::{self, InProgress},
        recount,
        references::Suspects,
        sealing,
    },
};

pub(super) const DAY: Duration = Duration::from_millis(DAY_MS);
pub(super) const GRACE: Duration = Duration::from_secs(15 * 60);
const GATEWAYS: usize = 3;
const REQUESTS: usize = 60;
/// The number of needles in one page of a volume's listing.
const LISTED_NEEDLES: usize = 20;
/// The maximum number of tasks that are running and not paused.
const MAX_RUNNABLE: usize = 6;

/// One run of a gateway process.
pub(super) struct Process {
    pub(super) storage: Storage,
    pub(super) collector: Collector,
    network: Arc<Network>,
}

struct Task {
    gateway: usize,
    actor: Actor,
    paused_until_step: usize,
    future: LocalBoxFuture<'static, ()>,
}

pub(super) struct Simulation {
    pub(super) network: Arc<Network>,
    pub(super) gateways: Vec<Rc<Process>>,
    tasks: Vec<Task>,
    step: usize,
    has_object_lock: bool,
}

/// Runs a future with nothing interleaved.
pub(super) fn finish<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    (0..10_000_000).find_map(|_| future.as_mut().now_or_never()).expect("violation: no progress")
}

impl Process {
    fn start(network: &Arc<Network>, index: usize, clock: Clock) -> Rc<Self> {
        let name = index.to_string();
        let random = StdRng::seed_from_u64(network.0.lock().random.random());
        let store = Store::new(network.clone(), clock, name.clone(), GRACE, random);
        let sizes =
            Sizes { piece_bytes: 8, small_bytes: 7, min_part_bytes: 1, manifest_needles: 2 };
        let storage = Storage::new(store, network.clone(), name, sizes);
        Rc::new(Self { storage, collector: Collector::default(), network: network.clone() })
    }

    pub(super) async fn rebuild(&self, on_conflict: OnConflict) -> Result<RebuildReport> {
        self.rebuild_with(on_conflict, |_| {}).await
    }

    pub(super) async fn rebuild_with(
        &self,
        on_conflict: OnConflict,
        configure: impl FnOnce(&mut RebuildRun),
    ) -> Result<RebuildReport> {
        let mut run = RebuildRun::begin(&self.storage.store, on_conflict).await?;
        configure(&mut run);
        self.quarantine_orphans(InProgress::Fence).await?;
        run.finish(&self.storage).await
    }

    async fn quarantine_orphans(&self, in_progress: InProgress) -> Result<()> {
        let storage = &self.storage;
        let mut suspects = Suspects::default();
        for page in self.network.list_needles().chunks(LISTED_NEEDLES) {
            quarantine::add_suspects(storage, &mut suspects, page.to_vec(), in_progress).await?;
        }
        while let Some(orphans) = suspects.next_page(storage).await? {
            quarantine::add(&storage.store, orphans).await?;
        }
        Ok(())
    }

    async fn maintain(&self) -> Result<()> {
        let Storage { store, fids, downloads, .. } = &self.storage;
        store.synchronize().await?;
        downloads.renew_hold(store, fids.run).await?;
        fids.maintain(store).await
    }

    async fn seal(&self) -> Result<()> {
        sealing::seal_earlier_runs(&self.storage).await?;
        sealing::seal_abandoned(&self.storage.store).await?;
        sealing::examine_sealed(&self.storage).await
    }

    /// Simulates a backup, and asserts that every needle that its export references survives while
    /// its GC hold is kept.
    async fn back_up(&self) -> Result<()> {
        let hold = GcHold::acquire_as(self.network.clone(), self.storage.store.random()).await?;
        let mut export = self.network.export().await?;
        let mut references = References::default();
        let mut needed = Vec::new();
        while let Some((key, row)) = export.try_next().await? {
            needed.extend(references.add(&key, &row.value)?);
        }
        needed.extend(references.finish());
        for _ in 0..40 {
            yield_now().await;
        }
        hold.renew().await?;
        needed.retain(|fid| !self.network.0.lock().needles.contains_key(fid));
        hold.release().await?;
        assert_eq!(needed, [], "violation: needles were collected under a hold");
        self.network.0.lock().count("backups");
        Ok(())
    }

    async fn serve(&self, index: usize, request: Request) {
        self.respond(index, execute(&self.storage, request).await);
    }

    /// Serves a bulk deletion, whose entries are the calls from index `first` on.
    async fn serve_bulk_delete(&self, first: usize, key: usize, ids: Vec<String>) {
        let path = ObjectPath { bucket: BUCKET, key: KEYS[key] };
        let results = delete_versions(&self.storage.store, path, &ids).await;
        for (index, result) in (first..).zip(results) {
            self.respond(index, result.map(|()| Response::Done).or_else(refusal));
        }
    }

    fn respond(&self, index: usize, result: Result<Response>) {
        let mut world = self.network.0.lock();
        world.calls[index].is_running = false;
        match result {
            Ok(response) => world.check_response(index, &response),
            Err(Error::OutcomeUnknown(_)) => return,
            Err(error) => {
                assert!(
                    !world.calls[index].is_applied,
                    "violation: applied, but failed with {error}"
                );
                if error == Error::BatchSealed {
                    world.count("fenced uploads");
                }
            }
        }
        world.calls[index].is_refused = true;
    }
}

impl Simulation {
    /// Sets up a run. The seed also picks the kind of bucket: unversioned, versioned, or with
    /// object lock.
    pub(super) fn new(seed: u64) -> Self {
        let network = Network::new(seed);
        let now_ns = network.0.lock().now_ns;
        let gateways: Vec<_> = (0..GATEWAYS)
            .map(|index| Process::start(&network, index, Clock::manual(now_ns)))
            .collect();
        let mut bucket = Bucket::default();
        match seed % 3 {
            0 => {}
            1 => bucket.versioning = Some(Versioning::Enabled),
            _ => object_lock::enable(&mut bucket),
        }
        network.0.lock().model.versioning = bucket.versioning.map(|_| true);
        gateways.iter().for_each(|gateway| finish(gateway.maintain()).unwrap());
        finish(buckets::create(&gateways[0].storage.store, BUCKET, &bucket)).unwrap();
        if seed % 4 == 3 {
            // Start without usage metering, as after an upgrade.
            let unmetered = |bucket: &mut Bucket| {
                bucket.metering = Metering::Off;
                Ok(())
            };
            finish(buckets::edit(&gateways[0].storage.store, BUCKET, unmetered)).unwrap();
        }
        let has_object_lock = object_lock::is_enabled(&bucket);
        Self { network, gateways, tasks: Vec::new(), step: 0, has_object_lock }
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.network.0.lock()
    }

    fn below(&self, bound: usize) -> usize {
        self.world().random.random_range(0..bound)
    }

    pub(super) fn advance(&self, time: Duration) {
        self.world().now_ns += time.as_nanos() as u64;
        self.gateways.iter().for_each(|gateway| gateway.storage.store.clock.advance(time));
    }

    /// Executes the run. Panics at the first violation.
    pub(super) fn run(&mut self) {
        let fault_rate = [0, 20, 60, 150][self.below(4)];
        self.world().fault_rate = fault_rate;
        while self.world().calls.len() < REQUESTS || !self.tasks.is_empty() {
            self.step += 1;
            assert!(self.step < 1_000_000, "violation: no progress");
            self.advance(Duration::from_nanos(1_000_000 + self.below(50_000_000) as u64));
            let runnable: Vec<usize> = (0..self.tasks.len())
                .filter(|at| self.tasks[*at].paused_until_step <= self.step)
                .collect();
            let is_active = self.world().calls.len() < REQUESTS;
            match self.below(100) {
                0..3 if is_active => self.inject_fault(),
                3..25 if is_active && runnable.len() < MAX_RUNNABLE => self.spawn(),
                _ if runnable.is_empty() => {}
                _ => self.poll(runnable[self.below(runnable.len())]),
            }
        }
        self.check_at_rest();
    }

    fn poll(&mut self, at: usize) {
        self.world().actor = self.tasks[at].actor;
        if self.tasks[at].future.as_mut().now_or_never().is_some() {
            self.tasks.swap_remove(at);
        }
    }

    /// Spawns a random request or worker. Workers' errors are ignored here because they are
    /// injected; at the end of the run the same workers must succeed.
    fn spawn(&mut self) {
        let gateway = self.below(GATEWAYS);
        let choice = self.below(100);
        let process = self.gateways[gateway].clone();
        let (actor, future) = match choice {
            0..3 => self.begin_bulk_delete(process),
            3..60 => {
                let mut world = self.world();
                let request = random_request(&mut world, self.has_object_lock);
                let index = world.begin_call(request.clone());
                (
                    Actor::Client(index),
                    async move { process.serve(index, request).await }.boxed_local(),
                )
            }
            60..69 => (
                Actor::Lifecycle,
                async move { drop(lifecycle::expire(&process.storage.store).await) }.boxed_local(),
            ),
            69..72 => (
                Actor::Rebuild,
                async move { drop(process.rebuild(OnConflict::Keep).await) }.boxed_local(),
            ),
            _ => {
                let work = async move {
                    match choice {
                        72..78 => process.maintain().await,
                        78..82 => recount::start_metering(&process.storage.store).await,
                        82..90 => process.collector.collect(&process.storage).await,
                        90..94 => process.seal().await,
                        94..98 => quarantine::purge(&process.storage).await.map(drop),
                        98 => process.quarantine_orphans(InProgress::Skip).await,
                        _ => process.back_up().await,
                    }
                };
                (Actor::Housekeeping, work.map(drop).boxed_local())
            }
        };
        self.tasks.push(Task { gateway, actor, paused_until_step: 0, future });
    }

    fn begin_bulk_delete(&self, process: Rc<Process>) -> (Actor, LocalBoxFuture<'static, ()>) {
        let key = self.below(KEYS.len());
        let mut world = self.world();
        let ids = random_version_ids(&mut world, key);
        let first = world.calls.len();
        for id in ids.iter().cloned() {
            let operation = Operation::DeleteVersion { id, bypass: false };
            world.begin_call(Request { key, operation });
        }
        let actor = Actor::BulkDelete { first, count: ids.len() };
        (actor, async move { process.serve_bulk_delete(first, key, ids).await }.boxed_local())
    }

    fn inject_fault(&mut self) {
        let gateway = self.below(GATEWAYS);
        let until = self.step + self.below(1_500);
        let task = self.below(self.tasks.len().max(1));
        let delayed = self.world().delayed.len();
        match self.below(40) {
            0 => self.crash(gateway),
            // Give each machine a different clock error, because two clocks that agree are trusted.
            1 => {
                self.set_clock(gateway, [-1, 0, 1, 1][self.below(4)] * 1_000 * (gateway as i64 + 1))
            }
            2..4 => self.advance(DAY * (1 + self.below(3) as u32)),
            4..10 => self.advance(GRACE),
            10 => self
                .tasks
                .iter_mut()
                .filter(|task| task.gateway == gateway)
                .for_each(|task| task.paused_until_step = until),
            11..18 if !self.tasks.is_empty() => self.tasks[task].paused_until_step = until,
            // A client disconnects, or an operator interrupts a command.
            18 if !self.tasks.is_empty() => drop(self.tasks.swap_remove(task)),
            19..30 if delayed > 0 => {
                let at = self.below(delayed);
                let mut world = self.world();
                let message = world.delayed.swap_remove(at);
                world.deliver(message);
            }
            _ => {}
        }
    }

    pub(super) fn crash(&mut self, gateway: usize) {
        self.tasks.retain(|task| task.gateway != gateway);
        let clock = self.gateways[gateway].storage.store.clock.clone();
        self.gateways[gateway] = Process::start(&self.network, gateway, clock);
    }

    pub(super) fn set_clock(&self, gateway: usize, days_ahead: i64) {
        let clock = &self.gateways[gateway].storage.store.clock;
        let wall_ns = self.world().now_ns.wrapping_add_signed(days_ahead * DAY.as_nanos() as i64);
        clock.jump_ahead(Duration::from_nanos(wall_ns.wrapping_sub(clock.wall_ns())));
    }

    /// Lets time pass while every gateway does its housekeeping.
    pub(super) fn settle(&self, rounds: usize, each: Duration) {
        for _ in 0..rounds {
            self.advance(each);
            self.gateways.iter().for_each(|gateway| finish(gateway.maintain()).unwrap());
            let leader = &self.gateways[0];
            finish(leader.seal()).unwrap();
            finish(leader.collector.collect(&leader.storage)).unwrap();
        }
    }

    fn check_at_rest(&self) {
        let storage = &self.gateways[0].storage;
        {
            let mut world = self.world();
            (world.fault_rate, world.actor) = (0, Actor::Housekeeping);
            std::mem::take(&mut world.delayed)
                .into_iter()
                .for_each(|message| world.deliver(message));
        }
        (0..GATEWAYS).for_each(|gateway| self.set_clock(gateway, 0));
        finish(storage.store.confirm_clock()).unwrap();
        self.settle(1, GRACE);
        self.check_lifecycle_finishes();
        self.settle(2, 3 * DAY);
        self.world().actor = Actor::Housekeeping;
        finish(recount::start_metering(&storage.store)).unwrap();
        assert!(invariants::assert_usage(&self.world().catalog, BUCKET), "violation: not counted");

        let versions = self.world().model.contents.versions.clone();
        for (key, versions) in versions.into_iter().enumerate() {
            let current = (None, versions.first().and_then(|newest| newest.body.clone()));
            for (id, body) in versions.into_iter().map(|it| (Some(it.id), it.body)).chain([current])
            {
                let response =
                    finish(execute(storage, Request { key, operation: Operation::Get(id) }));
                assert_eq!(
                    response,
                    Ok(body.map_or(Response::NotFound, Response::Body)),
                    "violation"
                );
            }
        }
        finish(check::check_rows(storage, |fault| panic!("violation: {fault}"))).unwrap();
        let stragglers = self.world().stragglers.clone();
        self.assert_no_garbage(&stragglers);
        finish(self.gateways[0].quarantine_orphans(InProgress::Skip)).unwrap();
        self.assert_no_garbage(&HashSet::new());
    }

    /// Asserts that lifecycle rules delete everything that is due and unlocked. Repeats the pass
    /// until nothing changes, because one pass can expose another expired version.
    fn check_lifecycle_finishes(&self) {
        self.world().actor = Actor::Lifecycle;
        let mut model = None;
        while model.as_ref() != Some(&self.world().model) {
            model = Some(self.world().model.clone());
            self.advance(Duration::from_millis(5));
            finish(lifecycle::expire(&self.gateways[0].storage.store)).unwrap();
        }
        let mut world = self.world();
        let mut model = model.unwrap();
        world.actor = Actor::Housekeeping;
        let now_ms = world.now_ms() - 1_000;
        for request in model.due_expirations(now_ms) {
            let response = model.apply(&request, now_ms, &world.model.contents);
            assert_eq!(response, Response::Locked, "violation: lifecycle omits {request:?}");
        }
    }

    pub(super) fn assert_no_garbage(&self, excused: &HashSet<dulse_shared::id::Fid>) {
        let world = self.world();
        invariants::assert_no_garbage(&world.catalog, &world.needles, excused);
    }
}
