//! Lifecycle rules and garbage collection on several gateways.

use std::{ops::Range, pin::pin, sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Storage,
    metadata::{
        background::range_leases::{self, RangeLease, Work},
        bucket::{buckets, lifecycle},
        gc::{garbage::Garbage, holds::Hold},
        keys::{self, ObjectPath, Table},
        rows::{Bucket, Object, Versioning},
        transaction::Writes,
    },
};
use futures_util::{FutureExt, future::join_all};

use super::cluster::Cluster;
use crate::{
    simulation::scheduler::finish,
    workers::{collector::Collector, sharing::SharedWork},
};

const LEASE: Duration = Duration::from_secs(30);
const EXPIRY: &str = "<Expiration><Days>1</Days></Expiration>";
const KEEP_TWO: &str = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
    <NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>";
/// The stamp of an object that has expired.
const OLD: u64 = 100;

struct Gateway {
    storage: Storage,
    collector: Collector,
}

impl Gateway {
    fn start(cluster: &Arc<Cluster>, id: u64) -> Self {
        Self { storage: cluster.start(id), collector: Collector::default() }
    }

    fn shared(&self, work: Work) -> SharedWork<'_> {
        SharedWork { work, storage: &self.storage, collector: &self.collector }
    }

    fn begin_pass(&self, work: Work) {
        finish(self.shared(work).begin_pass()).unwrap();
    }

    async fn drain(&self, work: Work) {
        self.shared(work).drain().await.unwrap();
    }

    fn write(&self, stage: impl FnOnce(&mut Writes)) {
        let mut txn = self.storage.store.begin();
        stage(&mut txn.writes);
        assert!(finish(txn.commit()).unwrap());
    }

    fn create_bucket(&self, name: &str, versioning: Option<Versioning>, action: &str) {
        let store = &self.storage.store;
        finish(buckets::create(store, name, &Bucket { versioning, ..Bucket::default() })).unwrap();
        let rule = format!("<Rule><Status>Enabled</Status>{action}</Rule>");
        let xml = format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>");
        finish(buckets::configure(store, name, lifecycle::SETTING, Some(xml.as_str()))).unwrap();
    }

    fn add_objects(&self, bucket: &str, numbers: Range<u32>, stamp: u64) {
        self.write(|writes| {
            for number in numbers {
                let key = keys::object(ObjectPath { bucket, key: &format!("{number:05}") });
                writes.put(key, &Object { stamp, ..Object::default() }).unwrap();
            }
        });
    }

    fn add_garbage(&self, volumes: Range<u32>, due_ms: u64) {
        self.write(|writes| {
            for volume in volumes {
                let fid = format!("{volume},0100000000").parse().unwrap();
                Garbage::of_needles(vec![fid]).enqueue(writes, due_ms).unwrap();
            }
        });
    }
}

#[test]
fn four_gateways_expire_one_bucket_and_examine_each_row_once() {
    let cluster = Cluster::new();
    let gateways = [0, 1, 2, 3].map(|id| Gateway::start(&cluster, id));
    gateways[0].create_bucket("bucket", None, EXPIRY);
    gateways[0].add_objects("bucket", 0..3_600, OLD);
    gateways[0].begin_pass(Work::Lifecycle);
    finish(join_all(gateways.iter().map(|gateway| gateway.drain(Work::Lifecycle))));
    let examined = gateways.map(|gateway| gateway.storage.store.progress.lifecycle_rows.get());
    assert_eq!(examined, [1_200, 800, 800, 800]);
    assert_eq!((cluster.rows_in(Table::Objects), cluster.rows_in(Table::Lease)), (0, 0));
}

/// Each of the two ranges spans two buckets.
#[test]
fn a_dead_gateway_delays_only_its_range_and_only_until_the_lease_ends() {
    let cluster = Cluster::new();
    let [survivor, dead] = [0, 1].map(|id| Gateway::start(&cluster, id));
    for (bucket, objects) in [("logs", 700), ("logs-2", 700), ("tmp", 600)] {
        survivor.create_bucket(bucket, None, EXPIRY);
        survivor.add_objects(bucket, 0..objects, OLD);
    }
    survivor.begin_pass(Work::Lifecycle);
    let taken = finish(range_leases::take_next(&dead.storage.store, Work::Lifecycle, None, &[]));
    assert!(taken.unwrap().is_some());
    finish(survivor.drain(Work::Lifecycle));
    assert_eq!(cluster.rows_in(Table::Objects), 800);

    survivor.add_objects("logs", 0..1, OLD);
    survivor.add_objects("tmp", 900..901, OLD);
    survivor.begin_pass(Work::Lifecycle);
    assert_eq!(cluster.rows_in(Table::Objects), 800, "a new pass covers all but that range");

    cluster.clock.advance(LEASE);
    assert_eq!(finish(range_leases::has_free(&survivor.storage.store, Work::Lifecycle)), Ok(true));
    finish(survivor.drain(Work::Lifecycle));
    assert_eq!(cluster.rows_in(Table::Objects), 0);
}

#[test]
fn a_lifecycle_pass_continues_after_an_outage_of_the_catalog() {
    let cluster = Cluster::new();
    let gateway = Gateway::start(&cluster, 0);
    gateway.create_bucket("bucket", None, EXPIRY);
    gateway.add_objects("bucket", 0..2_000, OLD);
    let shared = gateway.shared(Work::Lifecycle);
    *cluster.refused_commits.lock() = 100;
    assert!(shared.is_interruption(&finish(shared.begin_pass())));
    gateway.begin_pass(Work::Lifecycle);

    *cluster.refused_commits.lock() = 100;
    assert!(shared.is_interruption(&finish(shared.drain())));
    cluster.clock.advance(LEASE);
    finish(gateway.drain(Work::Lifecycle));
    assert_eq!((cluster.rows_in(Table::Objects), cluster.rows_in(Table::Lease)), (0, 0));
}

#[test]
fn a_pass_ends_although_no_gateway_lives_as_long_as_it_takes() {
    let cluster = Cluster::new();
    let first = Gateway::start(&cluster, 0);
    first.create_bucket("bucket", None, EXPIRY);
    first.add_objects("bucket", 0..2_400, cluster.clock.wall_ns());
    first.add_objects("bucket", 2_400..2_401, OLD);
    *cluster.scan_time.lock() = Duration::from_secs(3);
    first.begin_pass(Work::Lifecycle);
    assert_eq!(cluster.rows_in(Table::Objects), 2_401);
    for id in 1..5 {
        let gateway = Gateway::start(&cluster, id);
        let mut work = pin!(gateway.drain(Work::Lifecycle));
        for _ in 0..9 {
            if work.as_mut().now_or_never().is_some() {
                break;
            }
        }
        cluster.clock.advance(LEASE);
    }
    assert_eq!(cluster.rows_in(Table::Objects), 2_400);
}

/// Each key has seven rows, which divides neither the chunk size nor the range size evenly.
#[test]
fn the_versions_of_a_key_stay_in_one_range() {
    let cluster = Cluster::new();
    let gateway = Gateway::start(&cluster, 0);
    gateway.create_bucket("bucket", Some(Versioning::Enabled), KEEP_TWO);
    gateway.add_objects("bucket", 0..200, OLD);
    gateway.write(|writes| {
        for number in 0..200 {
            let key = format!("{number:05}");
            for stamp in 1..=7 {
                let row = keys::version(ObjectPath { bucket: "bucket", key: &key }, stamp);
                let version = Object { stamp, is_versioned: true, ..Object::default() };
                writes.put(row, &version).unwrap();
            }
        }
    });
    gateway.begin_pass(Work::Lifecycle);
    assert_eq!(cluster.rows_in(Table::Lease), 2);
    finish(gateway.drain(Work::Lifecycle));
    assert_eq!(cluster.rows_in(Table::Versions), 200 * 2);
}

#[test]
fn no_lease_is_written_alone_or_with_little_to_delete() {
    for (is_alone, objects) in [(true, 500), (false, 100)] {
        let cluster = Cluster::new();
        let gateway = Gateway::start(&cluster, 0);
        gateway.storage.store.set_only_gateway(is_alone);
        gateway.create_bucket("bucket", None, EXPIRY);
        gateway.add_objects("bucket", 0..objects, OLD);
        gateway.add_objects("bucket", 500..1_000, cluster.clock.wall_ns());
        gateway.begin_pass(Work::Lifecycle);
        finish(gateway.drain(Work::Lifecycle));
        assert_eq!((cluster.rows_in(Table::Objects), cluster.take_lease_commits()), (500, 0));
    }
}

#[test]
fn gateways_share_the_garbage_that_is_due() {
    let cluster = Cluster::new();
    let gateways = [0, 1].map(|id| Gateway::start(&cluster, id));
    gateways[0].add_garbage(1..1_801, 0);
    gateways[0].add_garbage(1_801..1_802, keys::NEVER_MS);
    gateways[0].begin_pass(Work::Garbage);
    finish(join_all(gateways.iter().map(|gateway| gateway.drain(Work::Garbage))));
    assert_eq!(gateways.map(|gateway| gateway.collector.deleted_needles.get()), [1_000, 800]);
    assert_eq!(cluster.rows_in(Table::Garbage), 1);
}

#[test]
fn a_stored_range_deletes_nothing_that_is_held_or_not_due() {
    let cluster = Cluster::new();
    let gateway = Gateway::start(&cluster, 0);
    gateway.add_garbage(1..2, 0);
    gateway.add_garbage(2..3, keys::NEVER_MS);
    let collect = || {
        let queue = [RangeLease::large(keys::with_prefix(Table::Garbage.prefix()))];
        finish(range_leases::add(&gateway.storage.store, Work::Garbage, &queue)).unwrap();
        finish(gateway.drain(Work::Garbage));
        gateway.collector.deleted_needles.get()
    };
    gateway.write(|writes| writes.put(Hold::key(1), &Hold::Everything).unwrap());
    assert_eq!(collect(), 0);
    gateway.write(|writes| writes.delete(Hold::key(1)));
    assert_eq!(collect(), 1);
}

#[test]
fn a_range_lease_survives_a_migration_but_not_a_takeover() {
    let cluster = Cluster::new();
    let gateway = cluster.start(0);
    let store = &gateway.store;
    let work = Work::Lifecycle;
    let range = [RangeLease::large(keys::with_prefix(Table::Objects.prefix()))];
    finish(range_leases::add(store, work, &range)).unwrap();
    let stalled = finish(range_leases::take_next(store, work, None, &[])).unwrap();
    cluster.clock.advance(LEASE);
    let current = finish(range_leases::take_next(store, work, None, &[])).unwrap();
    cluster.migrate();
    for (held, rows_left) in [(stalled, 1), (current, 0)] {
        assert_eq!(finish(range_leases::take_next(store, work, held.as_ref(), &[])), Ok(None));
        assert_eq!(cluster.rows_in(Table::Lease), rows_left);
    }
}
