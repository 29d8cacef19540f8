//! How a gateway learns of a later feature level.

use std::{sync::Arc, time::Duration};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, MemoryCatalog, Page, Problem, Row, Scan,
};
use dulse_s3_gateway::gateway::{Gateway, GatewayConfig};
use dulse_shared::net::{metrics::Metrics, tasks::Tasks};
use futures_util::{FutureExt, future::BoxFuture};
use tokio::{sync::watch, time::timeout};

use super::memory_gateway::Servers;

/// Rows in a database, and masters that answer only while they have a level.
struct Database {
    rows: MemoryCatalog,
    level: watch::Sender<Option<FeatureLevel>>,
}

impl Catalog for Database {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.rows.get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.rows.scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.rows.commit(commit)
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.rows.export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        let mut level = self.level.subscribe();
        async move { Ok(level.wait_for(Option::is_some).await.unwrap().unwrap()) }.boxed()
    }
}

#[tokio::test]
async fn a_gateway_at_level_5_waits_for_no_master_and_still_learns_of_level_6() {
    let level = watch::Sender::new(Some(FeatureLevel::SHARED_WORK));
    let database = Arc::new(Database { rows: MemoryCatalog::default(), level: level.clone() });
    let servers = Arc::new(Servers::default());
    let mut config = GatewayConfig::new(database, servers.clone(), servers);
    config.gc_grace = Duration::from_secs(1);
    let gateway = Gateway::open(config);
    let store = gateway.store();
    gateway.spawn_workers(&Metrics::default(), &Tasks::new());
    gateway.started().await;
    store.now().await.unwrap();
    assert!(!store.has_level(FeatureLevel::GENERATIONS));

    let limit = Duration::from_secs(30);
    level.send_replace(None);
    timeout(limit, store.synchronize()).await.expect("it waits for the masters").unwrap();

    level.send_replace(Some(FeatureLevel::GENERATIONS));
    let learned = async {
        while !store.has_level(FeatureLevel::GENERATIONS) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(limit, learned).await.expect("it never learns of level 6");
}
