//! Seeded histories of a replicated bucket, in which every version must arrive, and none after a newer one.
//!
//! Clients write between any two of the sender's calls. The sender takes its entries in any order, loses requests
//! and responses, and forgets to acknowledge, as after a crash.

use std::{ops::Range, sync::Arc, time::Duration};

use futures_util::FutureExt;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    cluster::{Cluster, tagging},
    interposed::Interposed,
    replication::{CONFIGURE, Copies, TARGET, everything},
};
use crate::{
    flaw::Flaw,
    metadata::{
        events::queue,
        history::StoredVersion,
        keys::{ObjectPath, Table},
        replication::scan,
        rows::Object,
    },
    workers::replication::copier::{CopyError, Destination},
};

const SEEDS: Range<u64> = 0..100;
const KEYS: [&str; 3] = ["a", "b", "c"];
const STEPS: usize = 20;

struct World {
    cluster: Cluster,
    copies: Copies,
    random: Mutex<StdRng>,
}

impl World {
    fn below(&self, bound: usize) -> usize {
        self.random.lock().random_range(0..bound)
    }

    fn choose<T>(&self, mut items: Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.swap_remove(self.below(items.len())))
    }

    async fn versions(&self) -> Vec<StoredVersion> {
        let all = |table: Table| self.cluster.gateway.store().walk(table.prefix()).all();
        [all(Table::Objects).await.unwrap(), all(Table::Versions).await.unwrap()].concat()
    }

    async fn write(&self) {
        self.cluster.clock.advance(Duration::from_millis(1));
        let key = KEYS[self.below(KEYS.len())];
        let target = |it: &StoredVersion| {
            format!("/bucket/{}?versionId={}", ObjectPath::of_row(&it.key).key, it.value.version())
        };
        let versions = self.versions().await;
        let (request, body) = match (self.below(8), self.choose(versions)) {
            (0 | 1, Some(version)) => (format!("DELETE {}", target(&version)), String::new()),
            (2 | 3, Some(version)) if !version.value.is_marker => {
                let value = self.below(3).to_string();
                (format!("PUT {}&tagging", target(&version)), tagging("k", &value))
            }
            (4, _) => (format!("DELETE /bucket/{key}"), String::new()),
            _ => (format!("PUT /bucket/{key}"), String::new()),
        };
        self.cluster.as_root(&request, &body).await;
    }

    async fn maybe_write(self: Arc<Self>) {
        while self.below(10) == 0 {
            self.write().await;
        }
    }

    fn maybe_lose(&self) -> Result<(), CopyError> {
        if self.below(8) == 0 { Err(CopyError("lost".to_owned())) } else { Ok(()) }
    }

    async fn judge(&self) -> Result<(), String> {
        let versions = self.versions().await;
        let mut copies = self.copies.0.lock().clone();
        // A version is sent again when the deletion of a newer one makes it current.
        copies.retain(|copy| versions.iter().any(|version| version.value.stamp == copy.1.stamp));
        let copies_of = |key: &str| -> Vec<&Object> {
            copies.iter().filter(|copy| copy.0 == key).map(|copy| &copy.1).collect()
        };
        if !KEYS.iter().all(|key| copies_of(key).is_sorted_by_key(|copy| copy.stamp)) {
            return Err("out of order".to_owned());
        }
        for StoredVersion { key, value, .. } in versions {
            let copies = copies_of(ObjectPath::of_row(&key).key);
            let copy = copies.iter().rfind(|copy| copy.stamp == value.stamp);
            if copy.is_none_or(|copy| copy.metadata != value.metadata) {
                return Err(format!("{key:?} is {value:?}, and its copy {copy:?}"));
            }
        }
        Ok(())
    }
}

impl Destination for World {
    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<String, CopyError> {
        self.maybe_lose()?;
        self.maybe_lose().and(self.copies.add(path, version).await)
    }

    async fn update(&self, key: &str, copy: &str, version: &Object) -> Result<bool, CopyError> {
        self.maybe_lose()?;
        self.maybe_lose().and(self.copies.update(key, copy, version).await)
    }
}

async fn run(seed: u64) -> Result<(), String> {
    let (cluster, random) = (Cluster::new().await, StdRng::seed_from_u64(seed).into());
    let world = Arc::new(World { cluster, copies: Copies::default(), random });
    let cluster = &world.cluster;
    cluster.as_root("PUT /bucket/a", "the null version").await;
    cluster.enable_versioning().await;
    for _ in 0..world.below(10) {
        world.write().await;
    }
    cluster.add_s3_target().await;
    cluster.as_root(CONFIGURE, &everything()).await;

    let clients = world.clone();
    let route = Interposed::new(&cluster.catalog, move |_| clients.clone().maybe_write().boxed());
    let sender = cluster.gateway_through(route);
    for _ in 0..STEPS {
        if world.below(5) == 0 {
            scan::step(sender.gateway.store(), TARGET).await.unwrap();
        }
        let mut entries = sender.queued_versions().await;
        // Their keys have a random part, which is not seeded.
        entries.sort_by(|one, other| one.value.cmp(&other.value));
        if let Some(queued) = world.choose(entries)
            && sender.copy(&queued, &*world).await.and(world.maybe_lose()).is_ok()
        {
            queue::acknowledge(sender.gateway.store(), TARGET, &[queued]).await.unwrap();
        }
    }
    cluster.replicate_all(&world.copies).await;
    world.judge().await
}

#[tokio::test]
async fn every_version_arrives_in_order_with_its_last_tags() {
    for seed in SEEDS {
        assert_eq!(run(seed).await, Ok(()), "seed {seed}");
    }
}

#[tokio::test]
async fn versions_that_are_sent_out_of_order_are_detected() {
    Flaw::VersionsInQueueOrder.activate();
    for seed in SEEDS {
        if run(seed).await.is_err_and(|fault| fault == "out of order") {
            return;
        }
    }
    panic!("no seed finds the flaw");
}
