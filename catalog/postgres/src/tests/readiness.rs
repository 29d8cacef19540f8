//! The catalog moves to a database only when every gateway can follow it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_catalog::Catalog;
use dulse_shared::{net::tasks::Tasks, wire::Code};
use futures_util::{FutureExt, future::join};
use tokio::time::{sleep, timeout};

use super::backend::{Cluster, Rows, put, writing};
use crate::{Backend, Progress, SelectedCatalog};

fn register(cluster: &Cluster, run: u64, address: &str) {
    let key = format!("g{run:016x}");
    let value = format!(r#"{{"gateway":"{address}","versions":[],"has_invalid_file":false}}"#);
    put(&cluster.masters.rows, &key, &value).now_or_never().unwrap().unwrap();
}

fn watch(gateway: SelectedCatalog, address: &str) {
    Arc::new(gateway).spawn_watcher(address.to_owned(), &Tasks::new());
}

#[tokio::test]
async fn a_migration_is_refused_until_each_gateway_has_written_to_the_target() {
    let cluster = Cluster::new();
    // Without a change log, a migration pauses writes from its beginning.
    cluster.set_change_log(false);
    for (run, address) in [(1, "ready:1"), (2, "shared:1"), (3, "shared:1"), (4, "astray:1")] {
        register(&cluster, run, address);
    }
    watch(cluster.with_url(), "ready:1");
    watch(cluster.with_url(), "shared:1");
    watch(cluster.without_url(), "shared:1");
    let other_database = Cluster::new().database;
    watch(SelectedCatalog::new(cluster.masters.clone(), Some(other_database.clone())), "astray:1");

    let refusal = cluster.migration().migrate(Backend::Postgres, &drop).await.unwrap_err();
    assert_eq!(refusal.code, Code::Conflict);
    assert!(refusal.message.contains("database: shared:1, astray:1."), "{refusal}");
    put(&cluster.without_url(), "meanwhile", "").await.unwrap();
    assert_eq!(cluster.migration().status().await.unwrap().migrating_to, None);
    assert!(other_database.all().is_empty());

    watch(cluster.with_url(), "shared:1");
    watch(cluster.with_url(), "astray:1");
    cluster.migration().migrate(Backend::Postgres, &drop).await.unwrap().unwrap();
    for backend in [&cluster.masters, &cluster.database] {
        assert!(!backend.all().keys().any(|key| key.starts_with("#ready")));
    }
}

#[tokio::test]
async fn a_gateway_that_starts_without_the_url_during_the_copy_prevents_the_switch() {
    let cluster = Cluster::new();
    put(&cluster.without_url(), "a", "").await.unwrap();
    let start_gateway = |event| {
        if matches!(event, Progress::Copied(_)) {
            register(&cluster, 1, "late:1");
        }
    };
    let refusal = cluster.migration().migrate(Backend::Postgres, &start_gateway).await.unwrap_err();
    assert!(refusal.message.contains("database: late:1."), "{refusal}");
    put(&cluster.without_url(), "meanwhile", "").await.unwrap();

    // The gateway restarts at another address, and its old registration takes a while to expire.
    register(&cluster, 2, "late:2");
    watch(cluster.with_url(), "late:2");
    let expire = async {
        sleep(Duration::from_secs(7)).await;
        drop(cluster.masters.commit(&writing("g0000000000000001", None)).await.unwrap());
    };
    let migration = cluster.migration();
    join(migration.migrate(Backend::Postgres, &drop), expire).await.0.unwrap().unwrap();
    assert_eq!(cluster.database.data(), cluster.masters.data());
}

#[tokio::test]
async fn a_gateway_answers_the_stored_form_of_the_question() {
    let fixture = include_str!("../../../../tests/fixtures/migration-readiness-1.json");
    let fixture: BTreeMap<String, Rows> = serde_json::from_str(fixture).unwrap();
    let cluster = Cluster::with_id(0xc1.into());
    cluster.masters.restore(&fixture["masters"]).await;
    cluster.database.restore(&fixture["database"]).await;
    register(&cluster, 1, "gateway:8333");
    watch(cluster.with_url(), "gateway:8333");
    let (prefix, address) = fixture["answers"].first_key_value().unwrap();
    let has_answered = || {
        let rows = cluster.database.all();
        rows.iter().any(|(key, value)| key.starts_with(prefix) && value == address)
    };
    let answered = async {
        while !has_answered() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), answered).await.unwrap();
}
