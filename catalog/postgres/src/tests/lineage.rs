//! Clones and rollbacks of the masters or the database are detected, and an upgrade is taken for neither.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_catalog::{
    Catalog, CommitOutcome, FeatureLevel,
    placement::{FAULT_KEY, Fault},
};
use dulse_shared::{
    net::tasks::Tasks,
    wire::{Code, OUTDATED_KEY},
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::backend::{Cluster, Rows, assert_refused, may_delete, put, value, writing};
use crate::{Backend, Progress, SelectedCatalog};

const DIVERGED: &str = "has diverged";

async fn in_use() -> (Cluster, SelectedCatalog) {
    let cluster = Cluster::new();
    let gateway = cluster.with_url();
    put(&gateway, "a", "original").await.unwrap();
    assert!(may_delete(&gateway).await);
    (cluster, gateway)
}

async fn rebuild(gateway: &SelectedCatalog) {
    assert!(!may_delete(gateway).await);
    drop(gateway.commit(&writing(OUTDATED_KEY, None)).await.unwrap());
    assert!(may_delete(gateway).await);
}

#[tokio::test]
async fn a_clone_that_the_original_has_left_behind_changes_nothing() {
    let (original, gateway) = in_use().await;
    let clone = original.clone_masters().await;
    assert!(may_delete(&gateway).await);
    let before = original.database.all();
    assert_refused(&clone.with_url(), DIVERGED).await;
    let commands = clone.migration();
    assert!(commands.status().await.unwrap().has_diverged);
    assert!(commands.migrate(Backend::Embedded, &drop).await.is_err());
    assert!(commands.prune(&drop).await.is_err());

    commands.replace(Backend::Embedded).await.unwrap();
    rebuild(&clone.without_url()).await;
    assert!(commands.prune(&drop).await.is_err());
    assert_eq!(original.database.all(), before);
    assert!(may_delete(&gateway).await);
}

#[tokio::test]
async fn an_idle_original_leaves_its_clone_behind() {
    let (original, _) = in_use().await;
    let gateway = original.with_url();
    gateway.verify().await.unwrap();
    let clone = original.clone_masters().await;
    let before = original.database.all();
    Arc::new(gateway).spawn_watcher("idle:8333".to_owned(), &Tasks::new());
    let anchored = async {
        while original.database.all() == before {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(60), anchored).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    assert_refused(&clone.with_url(), DIVERGED).await;
}

#[tokio::test]
async fn the_original_stops_deleting_after_a_clone_writes_and_can_reclaim_its_database() {
    let (original, running) = in_use().await;
    let clone = original.clone_masters().await;
    let staging = clone.with_url();
    put(&staging, "a", "the clone's").await.unwrap();
    assert!(!may_delete(&running).await);
    assert_refused(&running, DIVERGED).await;
    assert_refused(&original.with_url(), DIVERGED).await;

    original.migration().replace(Backend::Postgres).await.unwrap();
    assert_refused(&staging, "current S3 catalog").await;
    assert!(clone.migration().migrate(Backend::Embedded, &drop).await.is_err());
    rebuild(&running).await;
}

#[tokio::test]
async fn of_clones_that_start_together_only_one_writes() {
    let (original, _) = in_use().await;
    let clone = original.clone_masters().await;
    let gateways = [original.with_url(), clone.with_url()];
    let results = join_all(gateways.iter().map(|gateway| put(gateway, "b", ""))).await;
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1, "{results:?}");
}

#[tokio::test]
async fn a_clone_does_not_prune_the_target_of_the_originals_migration() {
    for calls in 0.. {
        let original = Cluster::new();
        put(&original.without_url(), "a", "").await.unwrap();
        let clone = original.clone_masters().await;
        original.fail_after(calls);
        let is_finished = original.migration().migrate(Backend::Postgres, &drop).await.is_ok();
        original.fail_after(i64::MAX);
        if !original.database.data().is_empty() {
            assert!(clone.migration().prune(&drop).await.is_err(), "after {calls} calls");
            assert!(clone.migration().migrate(Backend::Postgres, &drop).await.is_err());
        }
        if is_finished {
            return assert_eq!(original.database.data().len(), 1);
        }
    }
}

#[tokio::test]
async fn masters_on_a_snapshot_delete_nothing_until_the_database_is_taken_back_and_rebuilt() {
    let (cluster, gateway) = in_use().await;
    let snapshot = cluster.masters.all();
    put(&gateway, "a", "overwritten").await.unwrap();
    gateway.verify().await.unwrap();
    cluster.masters.restore(&snapshot).await;
    let restarted = cluster.with_url();
    assert_refused(&restarted, DIVERGED).await;
    cluster.migration().replace(Backend::Postgres).await.unwrap();
    assert_eq!(value(&restarted, "a").await.unwrap().as_deref(), Some("overwritten"));
    rebuild(&restarted).await;
}

#[tokio::test]
async fn a_failover_that_loses_an_anchored_commit_is_detected_at_once() {
    let (cluster, gateway) = in_use().await;
    let standby = cluster.database.all();
    let outcome = gateway.commit_anchored(&writing("a", None)).await;
    assert_eq!(outcome, Ok(CommitOutcome::Committed));
    cluster.database.restore(&standby).await;
    rebuild(&cluster.with_url()).await;
}

#[tokio::test]
async fn an_anchored_commit_that_is_interrupted_at_any_call_pauses_nothing() {
    for calls in 0.. {
        let (cluster, gateway) = in_use().await;
        cluster.fail_after(calls);
        let outcome = gateway.commit_anchored(&writing("a", None)).await;
        cluster.fail_after(i64::MAX);
        assert!(may_delete(&cluster.with_url()).await, "after {calls} calls");
        match outcome {
            Ok(CommitOutcome::Committed) => return assert!(calls > 10),
            Err(_) => assert!(cluster.database.data().contains_key("a")),
            Ok(outcome) => assert_ne!(outcome, CommitOutcome::Conflict),
        }
    }
}

#[tokio::test]
async fn no_call_reaches_a_catalog_before_the_level_is_raised() {
    let cluster = Cluster::new();
    cluster.set_level(FeatureLevel::LEAST_SEPARATION);
    for gateway in [cluster.with_url(), cluster.without_url()] {
        assert_eq!(put(&gateway, "a", "").await.unwrap_err().code, Code::NotReady);
        assert_eq!(value(&gateway, "a").await.unwrap_err().code, Code::NotReady);
    }
    assert!(cluster.masters.all().is_empty() && cluster.database.all().is_empty());
    cluster.set_level(FeatureLevel::LOWEST);
    put(&cluster.with_url(), "a", "").await.unwrap();
}

/// The masters and the database of one of the fixture's clusters.
async fn stored(name: &str) -> Cluster {
    let fixture = include_str!("../../../../tests/fixtures/catalog-local-rows.json");
    let fixture: BTreeMap<String, BTreeMap<String, Rows>> = serde_json::from_str(fixture).unwrap();
    let cluster = Cluster::with_id(0xc1.into());
    cluster.masters.restore(&fixture[name]["masters"]).await;
    cluster.database.restore(&fixture[name]["database"]).await;
    cluster
}

#[tokio::test]
async fn the_stored_rows_of_each_level_keep_their_meaning() {
    for (name, record) in [("level 2", "#epoch"), ("level 3", "#link")] {
        assert!(may_delete(&stored(name).await.with_url()).await, "{name}");
        let cluster = stored(name).await;
        drop(cluster.database.commit(&writing(record, None)).await.unwrap());
        assert!(!may_delete(&cluster.with_url()).await, "{name}");
    }
    let fault = &stored("level 2").await.masters.all()[FAULT_KEY];
    assert_eq!(
        serde_json::to_string(&serde_json::from_str::<Fault>(fault).unwrap()).unwrap(),
        *fault
    );

    let cluster = stored("level 2, migrating").await;
    let migrated = cluster.migration().migrate(Backend::Postgres, &drop).await.unwrap().unwrap();
    assert_eq!(migrated.rows, 42);
    assert!(may_delete(&cluster.with_url()).await);
}

#[tokio::test]
async fn a_stored_copy_is_resumed_with_the_changes_since_its_position() {
    let cluster = stored("level 5, copying").await;
    let events = Mutex::new(Vec::new());
    let note = |event| events.lock().push(event);
    cluster.migration().migrate(Backend::Postgres, &note).await.unwrap();
    let events = events.into_inner();
    assert_eq!(events.first(), Some(&Progress::Resumed(1)));
    assert!(!events.contains(&Progress::Restarted), "{events:?}");
    assert_eq!(cluster.database.data(), cluster.masters.data());
}

#[tokio::test]
async fn a_gateway_finishes_a_stored_switch() {
    let cluster = stored("level 5, switching").await;
    let gateway = cluster.taking_over_after(Duration::ZERO);
    assert_eq!(value(&gateway, "left").await, Ok(Some("new".to_owned())));
    assert_eq!(cluster.migration().status().await.unwrap().current, Backend::Postgres);
}

#[tokio::test]
async fn an_anchored_commit_waits_for_a_switch() {
    let cluster = stored("level 5, switching").await;
    let gateway = cluster.taking_over_after(Duration::ZERO);
    let commit = writing("left", None);
    assert_eq!(gateway.commit_anchored(&commit).await, Ok(CommitOutcome::Committed));
}

#[tokio::test]
async fn masters_with_a_catalog_of_their_own_are_not_told_to_take_a_diverged_database() {
    let (original, gateway) = in_use().await;
    let clone = original.clone_masters().await;
    assert!(may_delete(&gateway).await);
    let commands = clone.migration();
    commands.replace(Backend::Embedded).await.unwrap();
    let refusal = commands.prune(&drop).await.unwrap_err().message;
    assert!(refusal.contains(DIVERGED) && !refusal.contains("replace"), "{refusal}");
}
