//! What a gateway renews while it is the only one, and once another has registered.

use std::{sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Sizes,
    metadata::{background::lease, encryption::activation, keys::Table},
};
use dulse_shared::clock::Clock;

use super::memory_storage::MemoryStorage;
use crate::workers::master_keys::KeyWatcher;

const TICK: Duration = Duration::from_secs(5);

struct Gateway {
    name: &'static str,
    cluster: MemoryStorage,
    watcher: KeyWatcher,
    uptime: Duration,
}

impl Gateway {
    fn new(name: &'static str, catalog: Arc<dulse_catalog::MemoryCatalog>, clock: &Clock) -> Self {
        let cluster =
            MemoryStorage::gateway(catalog, Arc::default(), clock.clone(), Sizes::STANDARD);
        let watcher = KeyWatcher::new(cluster.storage.clone(), false);
        Self { name, cluster, watcher, uptime: Duration::ZERO }
    }

    /// Returns whether it has the lease.
    async fn tick(&mut self) -> bool {
        let store = self.cluster.store();
        store.synchronize().await.unwrap();
        let has_lease = lease::acquire(store, self.name, self.uptime).await.unwrap();
        self.watcher.poll().await.unwrap();
        self.uptime += TICK;
        has_lease
    }
}

#[tokio::test]
async fn the_only_gateway_writes_just_the_time_and_keeps_its_lease_when_another_starts() {
    let clock = Clock::manual(1_795_305_600_000_000_000);
    let mut first = Gateway::new("first", Arc::default(), &clock);
    let catalog = first.cluster.catalog.clone();
    let mut written = Vec::new();
    first.tick().await;
    for _ in 0..150 {
        let before = catalog.snapshot();
        clock.advance(TICK);
        assert!(first.tick().await);
        let changed =
            catalog.snapshot().into_iter().filter(|(key, row)| before.get(key) != Some(row));
        written.extend(changed.map(|(key, _)| key.to_string()));
    }
    assert_eq!(written, vec![Table::Clock.prefix(); 2]);

    let mut second = Gateway::new("second", catalog.clone(), &clock);
    for _ in 0..30 {
        assert_eq!([second.tick().await, first.tick().await], [false, true]);
        assert_eq!(activation::read(&*catalog).await.unwrap().1.len(), 2);
        clock.advance(TICK);
    }
    let now = second.cluster.store().now().await.unwrap();
    assert!(now.wall_ms().abs_diff(now.trusted_ms) <= TICK.as_millis() as u64);
    clock.advance(TICK * 6);
    assert!(second.tick().await, "the first has died");
}
