//! One seeded run: three gateways write and send at once with different clocks, and come and go.
//!
//! Some senders follow the targets' leases. The others ignore them, like a gateway that has stalled past its lease.

use std::{
    rc::Rc,
    sync::{Arc, LazyLock},
    time::Duration,
};

use dulse_s3_store::{
    data::storage::{Sizes, Storage},
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        events::{
            entry::Requester,
            kind::Dialect,
            queue::{self, Counts},
            rules::Rule,
            subscriptions,
            target_leases::LIFETIME,
            targets::{self, TargetEndpoint, TargetSettings},
        },
        keys::{self, ObjectPath},
        object::{objects, uploads},
        rows::{Bucket, Object, Upload, Versioning},
        store::Store,
    },
};
use dulse_shared::clock::Clock;
use futures_util::{FutureExt, future::LocalBoxFuture};
use parking_lot::MutexGuard;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    database::{Database, State},
    holders::Holders,
    oracle::{Actor, NARROW, ROOMY},
};
use crate::{
    simulation::{
        backends::{Network, yield_now},
        model::{self, Attributes, Operation},
        requests::{BUCKET, change},
        runs::Coverage,
        scheduler::{DAY, GRACE, finish},
    },
    workers::{
        events::{
            failure::Fault,
            message::{Event, Recipient},
            sender::{ChainOutcome, EntryChain, Sender},
        },
        lifecycle,
    },
};

const GATEWAYS: usize = 3;
const TASKS: usize = 60;
const MAX_RUNNABLE: usize = 6;
/// The page size of a queue sweep. It is small, so that a sweep has several pages.
const PAGE_ENTRIES: usize = 3;
const FAMILIES: [&str; 4] =
    ["ObjectCreated", "ObjectRemoved", "ObjectTagging", "LifecycleExpiration"];

/// The object keys of a run. The first two share a sequencer slot.
static KEYS: LazyLock<[String; 3]> = LazyLock::new(|| {
    let slot = |key: &str| keys::slot(keys::hash_of(ObjectPath { bucket: BUCKET, key }));
    let first = slot("a");
    let second = (0..u32::MAX).map(|n| format!("tmp/{n}")).find(|key| slot(key) == first);
    ["a".to_owned(), second.unwrap(), "tmp/b".to_owned()]
});

#[derive(Clone, Copy, Debug)]
enum Job {
    Put,
    Amend,
    Multipart,
    Delete,
    DeleteVersion,
    DeleteVersions,
    Tag,
    Expire,
    Subscribe,
    Send(&'static str),
}

struct Task {
    gateway: usize,
    actor: Actor,
    paused_until_step: usize,
    future: LocalBoxFuture<'static, ()>,
}

pub(super) struct Outbox {
    database: Arc<Database>,
    needles: Arc<Network>,
    gateways: Vec<Rc<Storage>>,
    holders: Rc<Holders>,
    /// The gateway that is stopped, and gets no new tasks.
    stopped: Option<usize>,
    tasks: Vec<Task>,
    spawned: usize,
    step: usize,
}

impl Outbox {
    /// Sets up a run. The seed also picks the bucket's versioning, and whether the narrow queue
    /// drops events or rejects writes when full.
    pub(super) fn new(seed: u64) -> Self {
        let database = Arc::new(Database::new(seed));
        let needles = Network::new(seed);
        let mut run = Self {
            database,
            needles,
            gateways: Vec::new(),
            holders: Rc::new(Holders::new(GATEWAYS)),
            stopped: None,
            tasks: Vec::new(),
            spawned: 0,
            step: 0,
        };
        for _ in 0..GATEWAYS {
            let skew_ns = run.below(3) as u64 * 3_600_000_000_000;
            let gateway = run.start(Clock::manual(1_800_000_000_000_000_000 + skew_ns));
            run.gateways.push(gateway);
        }
        let storage = &run.gateways[0];
        let store = &run.gateways[0].store;
        let versioning =
            [None, Some(Versioning::Enabled), Some(Versioning::Suspended)][seed as usize % 3];
        finish(buckets::create(store, BUCKET, &Bucket { versioning, ..Bucket::default() }))
            .unwrap();
        let expiry =
            Operation::SetRule(Some(model::Rule { prefix: "", tag: None, kept_versions: 0 }));
        finish(change(storage, ObjectPath { bucket: BUCKET, key: "" }, expiry)).unwrap();
        let roomy = TargetSettings::new(TargetEndpoint::Webhook { url: String::new() });
        let mut narrow = roomy.clone();
        (narrow.max_backlog, narrow.refuses_when_full) = (3, seed % 4 == 3);
        for (name, settings) in [(ROOMY, roomy), (NARROW, narrow)] {
            finish(targets::put(store, name, &settings, None, false)).unwrap();
        }
        finish(subscribe(store)).unwrap();
        run
    }

    fn start(&self, clock: Clock) -> Rc<Storage> {
        let random = StdRng::seed_from_u64(self.state().random.random());
        let store = Store::new(self.database.clone(), clock, String::new(), GRACE, random);
        let sizes = Sizes { min_part_bytes: 1, ..Sizes::STANDARD };
        Rc::new(Storage::new(store, self.needles.clone(), String::new(), sizes))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.database.0.lock()
    }

    fn below(&self, bound: usize) -> usize {
        self.state().random.random_range(0..bound)
    }

    fn advance(&self, time: Duration) {
        self.gateways.iter().for_each(|gateway| gateway.store.clock.advance(time));
    }

    /// Executes the run, and returns its coverage. Panics at the first violation.
    pub(super) fn run(mut self) -> Coverage {
        let fault_rate = [0, 20, 60, 150][self.below(4)];
        self.state().fault_rate = fault_rate;
        while self.spawned < TASKS || !self.tasks.is_empty() {
            self.step += 1;
            assert!(self.step < 1_000_000, "violation: no progress");
            self.advance(Duration::from_nanos(1 + self.below(50_000_000) as u64));
            let runnable: Vec<usize> = (0..self.tasks.len())
                .filter(|at| self.tasks[*at].paused_until_step <= self.step)
                .collect();
            match self.below(100) {
                0..4 => self.inject_fault(),
                4..25 if self.spawned < TASKS && runnable.len() < MAX_RUNNABLE => self.spawn(),
                _ if runnable.is_empty() => {}
                _ => self.poll(runnable[self.below(runnable.len())]),
            }
        }
        self.check_at_rest();
        self.state().oracle.coverage.clone()
    }

    fn poll(&mut self, at: usize) {
        self.state().actor = self.tasks[at].actor;
        if self.tasks[at].future.as_mut().now_or_never().is_some() {
            self.tasks.swap_remove(at);
        }
    }

    fn running_gateway(&self) -> usize {
        let gateway = self.below(GATEWAYS);
        if self.stopped == Some(gateway) { (gateway + 1) % GATEWAYS } else { gateway }
    }

    /// Spawns a task that refreshes a gateway's leases twice, as a handover requires, and then
    /// sends to the targets that it holds.
    fn spawn_supervisor(&mut self) {
        self.spawned += 1;
        let gateway = self.running_gateway();
        let actor = Actor { id: self.spawned, family: "" };
        let storage = self.gateways[gateway].clone();
        let holders = self.holders.clone();
        let database = self.database.clone();
        let work = async move {
            holders.refresh(gateway, &storage.store, &database).await;
            for name in holders.refresh(gateway, &storage.store, &database).await {
                drop(send(&storage.store, &database, name).await);
            }
        };
        self.tasks.push(Task { gateway, actor, paused_until_step: 0, future: work.boxed_local() });
    }

    fn spawn(&mut self) {
        let [created, removed, tagged, expired] = FAMILIES;
        let (job, family) = match self.below(100) {
            0..30 => (Job::Put, created),
            30..36 => (Job::Amend, created),
            36..41 => (Job::Multipart, created),
            41..53 => (Job::Delete, removed),
            53..56 => (Job::DeleteVersion, removed),
            56..59 => (Job::DeleteVersions, removed),
            59..69 => (Job::Tag, tagged),
            69..74 => (Job::Expire, expired),
            74..80 => (Job::Subscribe, ""),
            80..86 => (Job::Send(ROOMY), ""),
            86..88 => (Job::Send(NARROW), ""),
            _ => return self.spawn_supervisor(),
        };
        self.spawned += 1;
        let gateway = self.running_gateway();
        let actor = Actor { id: self.spawned, family };
        let mut store = self.gateways[gateway].store.confined_to(BUCKET, &Bucket::default(), None);
        store.requester =
            Some(Box::new(Requester { request_id: actor.id.to_string(), ..Requester::default() }));
        let storage = self.gateways[gateway].with_store(store);
        let database = self.database.clone();
        let path = ObjectPath { bucket: BUCKET, key: &KEYS[self.below(KEYS.len())] };
        let work = async move {
            match execute(&storage, &database, job, path, actor.id.to_string()).await {
                Err(Error::QueueFull) => database.0.lock().oracle.count("refused requests"),
                Err(Error::Corrupt(cause)) => panic!("violation: {cause}"),
                _ => {}
            }
        };
        self.tasks.push(Task { gateway, actor, paused_until_step: 0, future: work.boxed_local() });
    }

    fn inject_fault(&mut self) {
        let gateway = self.below(GATEWAYS);
        let task = self.below(self.tasks.len().max(1));
        match self.below(44) {
            0..2 => self.replace(gateway),
            2..4 => self.advance(2 * DAY),
            4..6 => self.state().is_standby_cut_off = true,
            6..14 if self.state().is_standby_cut_off => self.state().fail_over(),
            14..18 => self.state().is_standby_cut_off = false,
            18..26 if !self.tasks.is_empty() && self.spawned < TASKS => {
                self.tasks[task].paused_until_step = self.step + self.below(500);
            }
            26..40 => self.deliver_late_commit(),
            40..42 => self.advance(LIFETIME / 3),
            42.. => match self.stopped.take() {
                Some(stopped) => self.replace(stopped),
                None => self.stopped = Some(gateway),
            },
            _ => {}
        }
    }

    /// Kills a gateway, and either restarts it or replaces it with one of another name.
    fn replace(&mut self, gateway: usize) {
        self.tasks.retain(|task| task.gateway != gateway);
        self.gateways[gateway] = self.start(self.gateways[gateway].store.clock.clone());
        self.holders.restart(gateway, (gateway + GATEWAYS * self.below(2)).to_string());
    }

    fn deliver_late_commit(&self) {
        let state = &mut *self.state();
        if !state.delayed.is_empty() {
            let (actor, commit) =
                state.delayed.swap_remove(state.random.random_range(0..state.delayed.len()));
            if state.apply(actor, &commit) == dulse_catalog::CommitOutcome::Committed {
                state.oracle.count("late commits");
            }
        }
    }

    /// Asserts that the last gateway takes over and empties every queue, although each target still
    /// fails at first.
    fn check_at_rest(&self) {
        while !self.state().delayed.is_empty() {
            self.deliver_late_commit();
        }
        self.state().is_standby_cut_off = false;
        self.state().fault_rate = 0;
        let store = &self.gateways[0].store;
        // The gateway may first hand a lease to a successor that no longer exists.
        let holds_all = (0..6).any(|_| {
            self.advance(LIFETIME);
            finish(self.holders.refresh(0, store, &self.database)) == [ROOMY, NARROW]
        });
        assert!(holds_all, "violation: a target has no sender");
        for name in [ROOMY, NARROW] {
            let mut courier = finish(SenderDriver::start(store, &self.database, name)).unwrap();
            let is_emptied = (0..1_000).any(|round| {
                self.advance(Duration::from_secs(1));
                finish(courier.round(round < 3));
                finish(queue::oldest_ms(store, name)) == Ok(None)
            });
            assert!(is_emptied, "violation: a queue is stuck");
            let counts = finish(Counts::read(store, name)).unwrap();
            self.state().oracle.check_at_rest(name, &*KEYS, counts);
        }
    }
}

async fn execute(
    storage: &Storage,
    database: &Database,
    job: Job,
    path: ObjectPath<'_>,
    body: String,
) -> Result<()> {
    let store = &storage.store;
    let current = async { objects::find(store, path, None).await.map(|row| row.value.version()) };
    let operation = match job {
        Job::Put => Operation::Put {
            body,
            attributes: Attributes::default(),
            if_absent: store.random().is_multiple_of(4),
        },
        Job::Amend => Operation::Amend(Some(body)),
        Job::Multipart => {
            let (upload, _) = uploads::create(store, path, Upload::default(), None).await?;
            let part = Operation::PutPart { upload: upload.clone(), number: 1, body: body.clone() };
            change(storage, path, part).await?;
            Operation::Complete { upload, parts: [(1, body)].into() }
        }
        Job::Delete => Operation::Delete,
        Job::DeleteVersion => Operation::DeleteVersion { id: current.await?, bypass: false },
        Job::DeleteVersions => {
            let noncurrent = store.walk(keys::versions(path)).take::<Object>(3).await?;
            let ids = noncurrent.iter().map(|row| row.value.version());
            Operation::DeleteVersions(ids.chain(current.await.ok()).collect())
        }
        Job::Tag => Operation::Tag(current.await?, Some(body)),
        Job::Expire => return lifecycle::expire(store).await,
        Job::Subscribe => return subscribe(store).await,
        Job::Send(name) => return send(store, database, name).await,
    };
    change(storage, path, operation).await
}

async fn send(store: &Store, database: &Database, name: &str) -> Result<()> {
    let mut courier = SenderDriver::start(store, database, name).await?;
    for _ in 0..5 {
        courier.round(true).await;
    }
    Ok(())
}

/// Gives the bucket random notification rules, which match most changes.
async fn subscribe(store: &Store) -> Result<()> {
    let is_usual = || !store.random().is_multiple_of(6);
    let rule = |name: &str| Rule {
        id: name.to_owned(),
        queue: name.to_owned(),
        arn: String::new(),
        dialect: Dialect::Aws,
        events: FAMILIES
            .iter()
            .filter(|_| is_usual())
            .map(|family| format!("s3:{family}:*"))
            .collect(),
        prefix: if is_usual() { "" } else { "tmp/" }.to_owned(),
        suffix: String::new(),
    };
    let mut rules = vec![rule(ROOMY), rule(NARROW)];
    rules.retain(|rule| is_usual() && !rule.events.is_empty());
    subscriptions::configure(store, BUCKET, &rules, true).await
}

/// Drives the real `Sender`, and simulates its timers and its network.
struct SenderDriver<'a> {
    store: &'a Store,
    database: &'a Database,
    name: &'a str,
    sender: Sender,
    in_flight: Vec<EntryChain>,
}

impl<'a> SenderDriver<'a> {
    async fn start(store: &'a Store, database: &'a Database, name: &'a str) -> Result<Self> {
        let target = targets::find(&mut store.begin(), name).await?.value;
        let sender = Sender::new(store, name, &target, PAGE_ENTRIES);
        Ok(Self { store, database, name, sender, in_flight: Vec::new() })
    }

    async fn round(&mut self, is_unreliable: bool) {
        let store = self.store;
        let goes_wrong = || is_unreliable && store.random().is_multiple_of(6);
        self.in_flight.extend(self.sender.advance(store).await.unwrap_or_default());
        for chain in self.in_flight.extract_if(.., |_| !goes_wrong()) {
            let mut failure = None;
            for (position, entry) in chain.entries.iter().enumerate() {
                yield_now().await;
                let message = Event::decode(entry).unwrap().to_json(Recipient::Target, "").unwrap();
                let is_processed = !goes_wrong();
                let is_reply_lost = goes_wrong();
                self.database.0.lock().oracle.receive(self.name, &message, is_processed);
                if !is_processed || is_reply_lost {
                    let fault = if is_processed { Fault::TimedOut } else { Fault::Unavailable };
                    failure = Some((position, fault.because("simulated failure")));
                    break;
                }
            }
            self.sender.finish(ChainOutcome { chain, failure }, store.clock.boot());
        }
    }
}
