//! One seeded history of a replicated bucket and its destination.

use std::{rc::Rc, time::Duration};

use dulse_catalog::Commit;
use dulse_s3_store::metadata::{
    bucket::buckets,
    codec,
    events::{
        queue::{self, Counts, PAGE_ENTRIES, Queued},
        targets::{self, S3Endpoint, TargetEndpoint, TargetSettings},
    },
    keys::{ObjectPath, Table},
    object::{history::StoredVersion, object_lock},
    replication::{
        configuration,
        rules::{Replication, ReplicationRule},
    },
    rows::{Bucket, Object, Versioning},
    store::Store,
};
use futures_util::{FutureExt, future::LocalBoxFuture};
use rand::RngExt;

use super::{destination::Remote, oracle};
use crate::{
    rebuild::OnConflict,
    simulation::{
        model::{Attributes, KEYS, Operation},
        requests::{BUCKET, change},
        runs::Coverage,
        scheduler::{Simulation, finish},
        world::Actor,
    },
    workers::replication::{copier, memory_bucket::MemoryBucket, scan},
};

pub(super) const TARGET: &str = "offsite";
const STEPS: usize = 16;
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    </ObjectLockConfiguration>";

pub(super) struct ReplicationRun {
    pub(super) cluster: Simulation,
    destination: Rc<Remote>,
    /// The versions that the destination must never lose.
    kept: Vec<(String, Object)>,
    /// The ETags of deleted versions that a rebuild has brought back.
    undeleted: Vec<String>,
    bodies: usize,
}

async fn send(store: &Store, destination: &Remote, queued: Queued) {
    let entry = codec::decode(&queued.key, &queued.value).unwrap();
    if copier::replicate(store, TARGET, &entry, destination).await.is_ok() {
        drop(queue::acknowledge(store, TARGET, &[queued]).await);
    }
}

impl ReplicationRun {
    /// Sets up a run with a bucket that already has some history when replication is configured.
    pub(super) fn new(seed: u64) -> Self {
        let cluster = Simulation::new(seed);
        cluster.world().actor = Actor::Scenario;
        cluster.world().fault_rate = 0;
        let destination =
            Remote { bucket: MemoryBucket::default(), network: cluster.network.clone() };
        let (kept, undeleted, bodies) = Default::default();
        let mut sites =
            Self { cluster, destination: Rc::new(destination), kept, undeleted, bodies };
        let lock = |bucket: &mut Bucket| {
            bucket.versioning = Some(Versioning::Enabled);
            bucket.settings.insert(object_lock::SETTING.to_owned(), LOCK.to_owned());
            Ok(())
        };
        finish(buckets::edit(sites.store(), BUCKET, lock)).unwrap();
        for _ in 0..sites.below(6) {
            finish(sites.client());
        }
        sites.configure();
        sites
    }

    fn configure(&self) {
        let endpoint = S3Endpoint { source_bucket: BUCKET.to_owned(), ..S3Endpoint::default() };
        let settings = TargetSettings::new(TargetEndpoint::S3(endpoint));
        finish(targets::put(self.store(), TARGET, &settings, None, false)).unwrap();
        let rule = ReplicationRule {
            id: String::new(),
            is_enabled: true,
            prefix: String::new(),
            has_filter: false,
            priority: None,
            markers: None,
            existing: None,
        };
        let target = TARGET.to_owned();
        let role = String::new();
        let destination_bucket = String::new();
        let replication =
            Replication { target, role, destination: 0, destination_bucket, rules: vec![rule] };
        finish(configuration::put(self.store(), BUCKET, replication)).unwrap();
    }

    pub(super) fn store(&self) -> &Store {
        &self.cluster.gateways[0].storage.store
    }

    fn below(&self, bound: usize) -> usize {
        self.cluster.world().random.random_range(0..bound)
    }

    fn choose<T>(&self, mut items: Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.swap_remove(self.below(items.len())))
    }

    fn versions(&self) -> Vec<StoredVersion> {
        let rows = self.cluster.world().catalog.snapshot();
        let rows = rows
            .iter()
            .filter(|(key, _)| Table::Objects.contains(key) || Table::Versions.contains(key));
        rows.map(|(key, row)| StoredVersion::decode(key, row).unwrap()).collect()
    }

    pub(super) fn queued(&self) -> Vec<Queued> {
        finish(queue::page(self.store(), TARGET, None, PAGE_ENTRIES)).unwrap().entries
    }

    /// Executes the run, and returns its coverage. Panics at the first violation.
    pub(super) fn run(mut self) -> Coverage {
        for _ in 0..STEPS {
            match self.below(100) {
                0..72 => self.interleave(),
                72..84 => self.catch_up(),
                84..92 => self.hold_a_copy(),
                92..96 => self.write_at_destination(),
                _ => self.lose_rows_and_rebuild(),
            }
        }
        self.catch_up();
        self.cluster.world().coverage.clone()
    }

    fn client(&mut self) -> LocalBoxFuture<'static, ()> {
        // Advance the clock by more than a commit can raise a stamp.
        self.cluster.advance(Duration::from_millis(2));
        self.bodies += 1;
        let mut key = KEYS[self.below(KEYS.len())];
        let mut versions = self.versions();
        versions.retain(|row| ObjectPath::of_row(&row.key).key == key);
        let mut ids: Vec<String> = versions.iter().map(|row| row.value.version()).collect();
        ids.retain(|_| self.below(2) == 0);
        let id = self.choose(versions).map(|row| row.value.version());
        let operation = match (self.below(12), id) {
            (0, Some(_)) => Operation::DeleteVersions(ids),
            (1..4, Some(id)) => Operation::DeleteVersion { id, bypass: false },
            (4 | 5, Some(id)) => Operation::Tag(id, Some(self.below(3).to_string())),
            (6, Some(id)) => Operation::LegalHold(id, self.below(2) == 0),
            (7 | 8, _) => Operation::Delete,
            _ => {
                key = KEYS[self.below(KEYS.len())];
                let body = self.bodies.to_string();
                let attributes = Attributes::default();
                Operation::Put { body, attributes, if_absent: false }
            }
        };
        let process = self.cluster.gateways[self.below(self.cluster.gateways.len())].clone();
        let path = ObjectPath { bucket: BUCKET, key };
        async move { drop(change(&process.storage, path, operation).await) }.boxed_local()
    }

    /// Interleaves some requests, the sender with entries in random order, and the scan. Any of
    /// them may be cut short.
    fn interleave(&mut self) {
        let mut tasks: Vec<_> = (0..=self.below(3)).map(|_| self.client()).collect();
        let entries: Vec<_> =
            (0..self.below(4)).filter_map(|_| self.choose(self.queued())).collect();
        let process = self.cluster.gateways[0].clone();
        let destination = self.destination.clone();
        tasks.push(Box::pin(async move {
            for queued in entries {
                send(&process.storage.store, &destination, queued).await;
            }
        }));
        let process = self.cluster.gateways[0].clone();
        let destination = self.destination.clone();
        tasks.push(Box::pin(async move {
            drop(scan::step(&process.storage.store, TARGET, &*destination).await)
        }));
        self.cluster.world().fault_rate = 30;
        while !tasks.is_empty() {
            // A rebuild tells uploads apart by their stamps, so no two may begin in the same nanosecond.
            self.cluster.advance(Duration::from_nanos(1));
            let at = self.below(tasks.len());
            if self.below(300) == 0 || tasks[at].as_mut().now_or_never().is_some() {
                drop(tasks.swap_remove(at));
            }
        }
        let mut world = self.cluster.world();
        world.fault_rate = 0;
        for message in std::mem::take(&mut world.delayed) {
            world.deliver(message);
        }
    }

    fn catch_up(&mut self) {
        loop {
            finish(scan::step(self.store(), TARGET, &*self.destination)).unwrap();
            let target = finish(targets::find(&mut self.store().begin(), TARGET)).unwrap().value;
            let entries = self.queued();
            if entries.is_empty() && target.link.unwrap().scan.is_none() {
                break;
            }
            for queued in entries {
                finish(send(self.store(), &self.destination, queued));
            }
        }
        let dropped = finish(Counts::read(self.store(), TARGET)).unwrap().dropped;
        let excused = if dropped > 0 { &self.undeleted[..] } else { &[] };
        oracle::judge(&self.versions(), &self.destination.bucket, &self.kept, excused);
        self.kept = self.destination.bucket.copies.lock().clone();
        self.cluster.world().count("catch-ups");
    }

    fn hold_a_copy(&mut self) {
        let mut copies = self.destination.bucket.copies.lock();
        if let Some((_, copy)) = self.choose(copies.iter_mut().collect()) {
            copy.metadata.has_legal_hold = true;
            self.kept = copies.clone();
            self.cluster.world().count("holds at the destination");
        }
    }

    /// Writes a foreign version at the destination, which only the next periodic scan can find.
    fn write_at_destination(&mut self) {
        self.catch_up();
        let Some(row) = self.choose(self.versions()) else { return };
        let foreign = Object {
            etag: "foreign".to_owned(),
            is_marker: self.below(2) == 0,
            ..Object::default()
        };
        self.destination
            .bucket
            .copies
            .lock()
            .push((ObjectPath::of_row(&row.key).key.to_owned(), foreign));
        self.cluster.advance(scan::INTERVAL + Duration::from_secs(60));
        for process in &self.cluster.gateways {
            finish(process.storage.store.synchronize()).unwrap();
        }
        self.catch_up();
        self.cluster.world().count("writes at the destination");
    }

    /// Removes one key's rows, as a salvage of the catalog might, and rebuilds them.
    fn lose_rows_and_rebuild(&mut self) {
        let versions = self.versions();
        let Some(row) = self.choose(versions.iter().filter(|row| !row.value.is_marker).collect())
        else {
            return;
        };
        let key = ObjectPath::of_row(&row.key).key;
        let lost = versions.iter().filter(|row| ObjectPath::of_row(&row.key).key == key);
        let commit =
            Commit { rows: lost.map(|row| (row.key.clone(), None)).collect(), ..Commit::default() };
        let _ = self.cluster.world().commit(Actor::Scenario, &commit);
        finish(self.cluster.gateways[0].rebuild(OnConflict::Replace)).unwrap();
        let etags = self.versions().into_iter().map(|row| row.value.etag);
        self.undeleted.extend(etags.filter(|it| versions.iter().all(|row| row.value.etag != *it)));
        self.cluster.world().count("rebuilds");
    }
}
