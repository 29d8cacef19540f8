//! One seeded run: a healthy cluster, a snapshot, a rollback to it or a clone of it, and the
//! recovery.

mod bulk_deletes;

use std::{collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use dulse_catalog::{
    Commit,
    lineage::{LINK_KEY, is_renewal, marker_row},
};
use dulse_s3_store::{
    data::storage::{Sizes, Storage},
    error::Result,
    metadata::{
        background::lease::renewal,
        bucket::buckets,
        keys::ObjectPath,
        object::uploads,
        recovery::outdated,
        rows::{Bucket, Upload},
        store::Store,
    },
};
use dulse_shared::{clock::Clock, wire::Code};
use futures_util::{FutureExt, future::LocalBoxFuture};
use parking_lot::{Mutex, MutexGuard};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    backends::{Selected, Servers, Shared},
    oracle::Actor,
    stores::{Delayed, Disk, Rows, Site, World},
};
use crate::{
    rebuild::{OnConflict, RebuildRun},
    simulation::{
        model::{Attributes, KEYS, Operation, Request, Rule},
        requests::{BUCKET, change},
        scheduler::{DAY, GRACE, finish},
        sharing::renewals::IdleWorkers,
    },
    workers::{
        collector::Collector,
        lifecycle,
        quarantine::{self, InProgress},
        references::Suspects,
    },
};

const MAX_TASKS: usize = 3;
const MASTERS: u8 = 1;
const DISKS: u8 = 2;
const DATABASE: u8 = 4;
const TAG: &str = "x";
const RULE: Rule = Rule { prefix: "", tag: Some(TAG), kept_versions: 0 };

/// One run of a gateway process.
struct Gateway {
    site: Site,
    world: Shared,
    catalog: Arc<Selected>,
    servers: Arc<Servers>,
    storage: Arc<Storage>,
    collector: Collector,
    idle_workers: tokio::sync::Mutex<IdleWorkers>,
}

impl Gateway {
    fn start(world: &Shared, site: Site, clock: &Clock) -> Rc<Self> {
        let seed: u64 = world.lock().random.random();
        let catalog = Arc::new(Selected::new(world, site));
        let name = seed.to_string();
        let servers = Arc::new(Servers { world: world.clone(), site });
        let random = StdRng::seed_from_u64(seed);
        let store = Store::new(catalog.clone(), clock.clone(), name.clone(), GRACE, random);
        let sizes =
            Sizes { piece_bytes: 64, small_bytes: 64, min_part_bytes: 1, manifest_needles: 2 };
        let storage = Arc::new(Storage::new(store, servers.clone(), name, sizes));
        let idle_workers = IdleWorkers::new(storage.clone()).into();
        let world = world.clone();
        let collector = Collector::default();
        Rc::new(Self { site, world, catalog, servers, storage, collector, idle_workers })
    }

    async fn serve(&self, index: usize, Request { key, operation }: Request) -> Result<()> {
        let path = ObjectPath { bucket: BUCKET, key: KEYS[key] };
        if matches!(operation, Operation::CreateUpload) {
            return self.upload_in_parts(path, format!("<part {index}>")).await;
        }
        change(&self.storage, path, operation).await?;
        let mut world = self.world.lock();
        // A clone with its own disks promises nothing about the original's.
        if self.site.disks == 0 && world.oracle.acknowledge(index) {
            world.count("anchored protections");
        }
        Ok(())
    }

    async fn upload_in_parts(&self, path: ObjectPath<'_>, body: String) -> Result<()> {
        let upload = uploads::create(&self.storage.store, path, Upload::default(), None).await?.0;
        let part = Operation::PutPart { upload: upload.clone(), number: 1, body: body.clone() };
        change(&self.storage, path, part).await?;
        let parts = [(1, body.clone())].into();
        change(&self.storage, path, Operation::Complete { upload: upload.clone(), parts }).await?;
        self.world.lock().oracle.acknowledge_completion(upload, body);
        Ok(())
    }

    async fn renew(&self) -> Result<()> {
        self.idle_workers.lock().await.poll().await.map(drop)
    }

    async fn expire(&self) -> Result<()> {
        if outdated::is_current(self.storage.store.catalog()).await? {
            lifecycle::expire(&self.storage.store).await
        } else {
            Ok(())
        }
    }

    async fn rebuild(&self) -> Result<()> {
        let run = RebuildRun::begin(&self.storage.store, OnConflict::Replace).await?;
        let needles = self.servers.list_needles();
        let mut suspects = Suspects::default();
        quarantine::add_suspects(&self.storage, &mut suspects, needles, InProgress::Fence).await?;
        while let Some(orphans) = suspects.next_page(&self.storage).await? {
            quarantine::add(&self.storage.store, orphans).await?;
        }
        run.finish(&self.storage).await.map(drop)
    }
}

struct Task {
    gateway: usize,
    actor: Actor,
    is_collector: bool,
    future: LocalBoxFuture<'static, ()>,
}

/// The state of the masters, the database and the volume servers at one instant.
struct Snapshot {
    logs: [Vec<Arc<Commit>>; 2],
    disks: Vec<Disk>,
}

pub(super) struct Forks {
    world: Shared,
    clock: Clock,
    original: Site,
    gateways: Vec<Rc<Gateway>>,
    tasks: Vec<Task>,
}

impl Forks {
    /// Sets up a run. The seed also picks the catalog's back end, and one or two volume servers.
    pub(super) fn new(seed: u64) -> Self {
        let world = Arc::new(Mutex::new(World::new(seed, 1 + (seed % 2) as usize)));
        let original =
            Site { masters: 0, database: (!seed.is_multiple_of(3)).then_some(1), disks: 0 };
        let clock = Clock::manual(1_800_000_000_000_000_000);
        let gateways: Vec<_> = (0..2).map(|_| Gateway::start(&world, original, &clock)).collect();
        let storage = &gateways[0].storage;
        finish(storage.store.synchronize()).unwrap();
        finish(buckets::create(&storage.store, BUCKET, &Bucket::default())).unwrap();
        let path = ObjectPath { bucket: BUCKET, key: KEYS[0] };
        finish(change(storage, path, Operation::SetRule(Some(RULE)))).unwrap();
        Self { world, clock, original, gateways, tasks: Vec::new() }
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    fn below(&self, bound: usize) -> usize {
        self.world().random.random_range(0..bound)
    }

    /// Executes the run, and returns how often each interesting event happened. Panics at the first
    /// violation.
    pub(super) fn run(mut self) -> BTreeMap<&'static str, u64> {
        let fault_rate = [0, 0, 20, 80][self.below(4)];
        self.world().fault_rate = fault_rate;
        self.work(3 + self.below(6));
        self.step(self.below(20));
        let snapshot = if self.below(4) == 0 {
            self.idle(4);
            let snapshot = self.snapshot();
            self.idle(1 + self.below(3));
            snapshot
        } else {
            let snapshot = self.snapshot();
            self.work(self.below(4));
            self.step(self.below(80));
            snapshot
        };
        let is_anchored = self.fork(&snapshot);
        self.work(self.below(8));
        self.come_to_rest();
        self.delete_what_is_due();
        self.recover(is_anchored);
        self.delete_what_is_due();
        std::mem::take(&mut self.world().coverage)
    }

    /// Runs until this many more requests have begun.
    fn work(&mut self, requests: usize) {
        let end = self.world().oracle.calls() + requests;
        while self.world().oracle.calls() < end {
            match self.below(100) {
                0..2 => self.inject_fault(),
                2..12 if self.tasks.len() < MAX_TASKS => self.spawn(),
                12 if self.tasks.len() < MAX_TASKS => {
                    self.spawn_renewal(self.below(self.gateways.len()));
                }
                _ => self.step(1),
            }
        }
    }

    /// Lets some renewal intervals pass without requests. Gateways restart, or miss a renewal.
    fn idle(&mut self, intervals: usize) {
        for _ in 0..intervals {
            self.clock.advance(renewal::INTERVAL);
            for index in 0..self.gateways.len() {
                match self.below(16) {
                    0 => self.restart(index),
                    1 => {}
                    _ => self.spawn_renewal(index),
                }
            }
            self.step(100_000);
        }
    }

    fn spawn_renewal(&mut self, index: usize) {
        let gateway = self.gateways[index].clone();
        let future = async move { drop(gateway.renew().await) }.boxed_local();
        let actor = Actor::Housekeeping;
        self.tasks.push(Task { gateway: index, actor, is_collector: false, future });
    }

    fn step(&mut self, steps: usize) {
        for _ in 0..steps {
            let Some(last) = self.tasks.len().checked_sub(1) else { return };
            let at = self.below(last + 1);
            self.clock.advance(Duration::from_millis(1));
            self.world().actor = self.tasks[at].actor;
            if self.tasks[at].future.as_mut().now_or_never().is_some() {
                self.tasks.swap_remove(at);
            }
        }
    }

    fn random_request(&self) -> Request {
        let id = "null".to_owned();
        let tag = Some(TAG.to_owned());
        let operation = match self.below(20) {
            0..9 => {
                let body = format!("<{}>", self.world().oracle.calls());
                let attributes = Attributes { tag, ..Attributes::default() };
                Operation::Put { body, attributes, if_absent: false }
            }
            9 => Operation::Delete,
            10..12 => Operation::CreateUpload,
            12..16 => Operation::SetRule((self.below(2) == 0).then_some(RULE)),
            16..18 => Operation::Tag(id, tag.filter(|_| self.below(3) == 0)),
            _ => Operation::LegalHold(id, self.below(3) != 0),
        };
        Request { key: self.below(KEYS.len()), operation }
    }

    /// Spawns a random task. Its errors are ignored, because they are either injected or come from
    /// a refused site.
    fn spawn(&mut self) {
        let index = self.below(self.gateways.len());
        let choice = self.below(10);
        let gateway = self.gateways[index].clone();
        let (actor, future) = match choice {
            0 => (
                Actor::Lifecycle(gateway.site),
                async move { gateway.expire().await }.boxed_local(),
            ),
            1 => {
                let collect = async move { gateway.collector.collect(&gateway.storage).await };
                (Actor::Housekeeping, collect.boxed_local())
            }
            _ => {
                let request = self.random_request();
                let call = self.world().oracle.begin_call(request.clone());
                let actor = Actor::Client(gateway.site, call);
                (actor, async move { gateway.serve(call, request).await }.boxed_local())
            }
        };
        let future = future.map(drop).boxed_local();
        self.tasks.push(Task { gateway: index, actor, is_collector: choice == 1, future });
    }

    fn inject_fault(&mut self) {
        let delayed = self.world().delayed.len();
        match self.below(12) {
            0 => self.restart(self.below(self.gateways.len())),
            1 => self.clock.advance(DAY),
            2..4 => self.clock.advance(GRACE),
            4..6 if !self.world().oracle.has_forked => {
                let server = self.below(4);
                self.world().absent_server = Some(server).filter(|server| *server == 1);
            }
            6.. if delayed > 0 => {
                let at = self.below(delayed);
                let mut world = self.world();
                let message = world.delayed.swap_remove(at);
                world.deliver(message);
            }
            _ => {}
        }
    }

    fn restart(&mut self, gateway: usize) {
        self.tasks.retain(|task| task.gateway != gateway);
        self.gateways[gateway] =
            Gateway::start(&self.world, self.gateways[gateway].site, &self.clock);
    }

    fn snapshot(&self) -> Snapshot {
        let world = self.world();
        Snapshot {
            logs: [0, 1].map(|at| world.rows[at].log.clone()),
            disks: world.disks[0].clone(),
        }
    }

    /// Rolls back or clones some of the stores, but not all. Returns whether a rollback went past an anchor.
    fn fork(&mut self, snapshot: &Snapshot) -> bool {
        self.world().absent_server = None;
        let has_only_renewed = self.has_only_renewed_since(snapshot);
        let is_anchored = self.below(2) == 0 && !has_only_renewed;
        if is_anchored {
            // Anchor, as a real cluster does within a second of any commit but a renewal.
            let fault_rate = std::mem::take(&mut self.world().fault_rate);
            finish(Selected::new(&self.world, self.original).anchor()).unwrap();
            self.world().fault_rate = fault_rate;
        }
        self.world().oracle.has_forked = true;
        let stores = 1 + self.below(if self.original.database.is_some() { 6 } else { 2 }) as u8;
        if self.below(3) == 0 {
            self.clone_stores(stores, snapshot);
            return false;
        }
        if has_only_renewed {
            self.world().count("rollbacks of only renewals");
        }
        self.roll_back(stores, snapshot, is_anchored);
        is_anchored
    }

    fn has_only_renewed_since(&self, snapshot: &Snapshot) -> bool {
        let world = self.world();
        let logs = world.rows.iter().zip(&snapshot.logs);
        let later: Vec<_> = logs.flat_map(|(rows, old)| &rows.log[old.len()..]).collect();
        !later.is_empty() && later.into_iter().all(|commit| is_renewal(commit))
    }

    fn roll_back(&mut self, stores: u8, snapshot: &Snapshot, is_anchored: bool) {
        let mut world = self.world.lock();
        world.count("rollbacks");
        for (at, _) in [(0, MASTERS), (1, DATABASE)].into_iter().filter(|(_, it)| stores & it != 0)
        {
            world.rows[at] = Rows::replay(&snapshot.logs[at], world.rows[at].log.len());
        }
        if stores & DISKS == 0 {
            return;
        }
        // The servers restart, which ends the calls to them.
        world.delayed.retain(|message| !matches!(message, Delayed::Offer { .. }));
        self.tasks.retain(|task| !task.is_collector);
        let servers = world.random.random_range(1..=snapshot.disks.len());
        for (server, old) in snapshot.disks.iter().enumerate().take(servers) {
            let newer = std::mem::replace(&mut world.disks[0][server], old.clone());
            let lost = newer.needles.iter().filter(|(fid, _)| !old.needles.contains_key(fid));
            world
                .oracle
                .lost
                .extend(lost.filter(|_| is_anchored).map(|(_, stored)| stored.1.clone()));
        }
    }

    /// Clones some stores from the snapshot, and starts a gateway that uses the clones with the
    /// original's other stores. Cloned disks always come with cloned masters.
    fn clone_stores(&mut self, stores: u8, snapshot: &Snapshot) {
        let mut world = self.world();
        let mut site = self.original;
        world.count("clones");
        if stores & (MASTERS | DISKS) != 0 {
            site.masters = world.rows.len();
            world.rows.push(Rows::replay(&snapshot.logs[0], 0));
        }
        if stores & DISKS != 0 {
            site.disks = world.disks.len();
            world.disks.push(snapshot.disks.clone());
        } else if stores & DATABASE != 0 {
            site.database = Some(world.rows.len());
            world.rows.push(Rows::replay(&snapshot.logs[1], 0));
        }
        drop(world);
        self.gateways.push(Gateway::start(&self.world, site, &self.clock));
    }

    fn come_to_rest(&mut self) {
        self.step(100_000);
        assert!(self.tasks.is_empty(), "violation: no progress");
        let mut world = self.world();
        world.fault_rate = 0;
        std::mem::take(&mut world.delayed).into_iter().for_each(|message| world.deliver(message));
    }

    /// Runs lifecycle rules and garbage collection at each site. A refused site's failure is
    /// ignored.
    fn delete_what_is_due(&self) {
        self.clock.advance(3 * DAY);
        for gateway in &self.gateways[1..] {
            self.world().actor = Actor::Lifecycle(gateway.site);
            drop(finish(gateway.expire()));
        }
        self.clock.advance(2 * GRACE);
        self.world().actor = Actor::Housekeeping;
        for gateway in &self.gateways[1..] {
            drop(finish(gateway.collector.collect(&gateway.storage)));
        }
    }

    /// Stops the clone, and applies the remedies that the health findings name. Deletion must then
    /// resume.
    fn recover(&mut self, must_be_paused: bool) {
        self.gateways.truncate(2);
        let gateway = &self.gateways[1];
        if finish(gateway.catalog.anchor()).is_err_and(|problem| problem.code == Code::Conflict) {
            // As `dulse s3 catalog replace` does.
            let rows = vec![marker_row(), (LINK_KEY.to_owned(), None)];
            let mut world = self.world();
            drop(world.commit(Actor::Housekeeping, 1, Commit { rows, ..Commit::default() }));
            world.database_id += 1;
            world.count("refused sites");
        }
        let is_current = || finish(outdated::is_current(&*gateway.catalog)).unwrap();
        if is_current() {
            return assert!(!must_be_paused, "violation: a rollback went unnoticed");
        }
        finish(gateway.rebuild()).unwrap();
        assert!(is_current(), "violation: the rebuild did not end the pause");
        self.world().count("ended pauses");
    }
}
