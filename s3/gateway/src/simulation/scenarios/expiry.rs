//! Lifecycle rules on many keys.

use std::sync::atomic::{AtomicUsize, Ordering};

use dulse_catalog::{Catalog, Export, FeatureLevel, Page, Problem, Scan};
use dulse_s3_store::metadata::{keys::Table, store::Store};
use futures_util::future::BoxFuture;
use rand::{SeedableRng, rngs::StdRng};

use super::*;

/// A catalog wrapper that slows every commit, and records how many overlap.
struct SlowCommits {
    inner: Arc<dyn Catalog>,
    in_flight: AtomicUsize,
    most_in_flight: AtomicUsize,
}

impl Catalog for SlowCommits {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.inner.get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.inner.scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async {
            let in_flight = self.in_flight.fetch_add(1, Ordering::Relaxed) + 1;
            self.most_in_flight.fetch_max(in_flight, Ordering::Relaxed);
            for _ in 0..10 {
                super::super::backends::yield_now().await;
            }
            self.in_flight.fetch_sub(1, Ordering::Relaxed);
            self.inner.commit(commit).await
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.inner.export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.inner.feature_level()
    }
}

fn cluster_with(seed: u64, keys: usize, fill: impl Fn(&Simulation, ObjectPath<'_>)) -> Simulation {
    let cluster = Simulation::new(seed);
    for n in 0..keys {
        fill(&cluster, ObjectPath { bucket: BUCKET, key: &format!("{n:03}") });
    }
    cluster
}

/// Applies a lifecycle rule, and returns the peak number of concurrent commits.
fn expire_after_days(cluster: &Simulation, kept_versions: usize) -> usize {
    let rule = Rule { prefix: "", tag: None, kept_versions };
    cluster.change(A, Operation::SetRule(Some(rule))).unwrap();
    cluster.advance(3 * DAY);
    let store = &cluster.storage().store;
    finish(store.synchronize()).unwrap();
    let inner = cluster.network.clone();
    let [in_flight, most_in_flight] = Default::default();
    let catalog = Arc::new(SlowCommits { inner, in_flight, most_in_flight });
    let random = StdRng::seed_from_u64(0);
    let store = Store::new(catalog.clone(), store.clock.clone(), String::new(), GRACE, random);
    cluster.world().actor = Actor::Scenario;
    finish(lifecycle::expire(&store)).unwrap();
    catalog.most_in_flight.load(Ordering::Relaxed)
}

fn rows_in(cluster: &Simulation, table: Table) -> usize {
    cluster.world().catalog.snapshot().keys().filter(|key| table.contains(key)).count()
}

#[test]
fn objects_and_uploads_expire_concurrently() {
    let objects = cluster_with(UNVERSIONED, 80, |cluster, path| {
        cluster.change(path, put("a")).unwrap();
    });
    let uploads = cluster_with(UNVERSIONED, 80, |cluster, path| {
        cluster.change(path, Operation::CreateUpload).unwrap();
    });
    for (cluster, table) in [(objects, Table::Objects), (uploads, Table::Uploads)] {
        assert!((32..=64).contains(&expire_after_days(&cluster, 0)));
        assert_eq!(rows_in(&cluster, table), 0);
    }
}

/// Each key has seven rows, so one key spans two chunks of the scan.
#[test]
fn noncurrent_versions_expire_concurrently_and_each_key_keeps_its_newest() {
    let cluster = cluster_with(VERSIONED, 60, |cluster, path| {
        (0..6).for_each(|_| cluster.change(path, put("a")).unwrap());
    });
    expire_after_days(&cluster, 3);
    // The delete marker, and three versions.
    assert_eq!(rows_in(&cluster, Table::Versions), 60 * 4);
    // Each commit deletes two versions, and at most 64 versions are in commits at once.
    assert!((16..=32).contains(&expire_after_days(&cluster, 1)));
    assert_eq!(rows_in(&cluster, Table::Versions), 60 * 2);
}
