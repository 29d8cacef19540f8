//! Only the cluster's current back end is used, and no other can authorize a deletion.

use dulse_catalog::{Catalog, conformance};
use dulse_shared::wire::{Code, OUTDATED_KEY, S3Status};
use futures_util::future::join_all;

use super::backend::{Cluster, Rows, assert_refused, may_delete, put, value, writing};
use crate::{Backend, SelectedCatalog};

#[tokio::test]
async fn a_selected_catalog_conforms_on_either_back_end() {
    conformance::check(&Cluster::new().without_url()).await.unwrap();
    conformance::check(&Cluster::new().with_url()).await.unwrap();
}

#[tokio::test]
async fn gateways_that_start_together_claim_a_blank_database_once() {
    let cluster = Cluster::new();
    let gateways = ["a", "b", "c"].map(|key| (key, cluster.with_url()));
    let results = join_all(gateways.iter().map(|(key, gateway)| put(gateway, key, ""))).await;
    assert_eq!(results, [Ok(()), Ok(()), Ok(())]);
    assert_eq!((cluster.database.data().len(), cluster.masters.data().len()), (3, 0));
    assert_refused(&cluster.without_url(), "pass --catalog-url").await;
}

#[tokio::test]
async fn a_claim_that_is_interrupted_anywhere_is_finished_by_the_next_call() {
    for calls in 0.. {
        let cluster = Cluster::new();
        cluster.fail_after(calls);
        if cluster.with_url().verify().await.is_ok() {
            assert!(calls > 5);
            return;
        }
        cluster.fail_after(i64::MAX);
        let gateway = cluster.with_url();
        put(&gateway, "a", "").await.unwrap();
        assert!(may_delete(&gateway).await);
    }
}

#[tokio::test]
async fn a_cluster_with_an_embedded_catalog_keeps_it_and_leaves_a_database_blank() {
    let cluster = Cluster::new();
    put(&cluster.without_url(), "a", "").await.unwrap();
    put(&cluster.with_url(), "b", "").await.unwrap();
    assert_eq!((cluster.masters.data().len(), cluster.database.all()), (2, Rows::new()));
}

#[tokio::test]
async fn an_empty_or_foreign_database_is_refused_until_the_right_one_is_back() {
    let cluster = Cluster::new();
    let other = Cluster::new();
    let gateway = cluster.with_url();
    put(&gateway, "a", "ours").await.unwrap();
    put(&other.with_url(), "a", "theirs").await.unwrap();
    let own = cluster.database.all();
    for (rows, reason) in
        [(Rows::new(), "has no S3 catalog"), (other.database.all(), "another cluster")]
    {
        cluster.database.restore(&rows).await;
        assert_refused(&gateway, reason).await;
        assert_refused(&cluster.with_url(), reason).await;
        assert_eq!(cluster.database.all(), rows);
    }
    cluster.database.restore(&own).await;
    assert_eq!(value(&gateway, "a").await.unwrap().as_deref(), Some("ours"));
    assert!(may_delete(&gateway).await);
}

#[tokio::test]
async fn a_new_cluster_does_not_claim_the_database_of_another() {
    let cluster = Cluster::new();
    let other = Cluster::new();
    put(&other.with_url(), "a", "").await.unwrap();
    let before = other.database.all();
    let intruder = SelectedCatalog::new(cluster.masters.clone(), Some(other.database.clone()));
    assert_refused(&intruder, "another cluster").await;
    assert_eq!((other.database.all(), cluster.masters.all()), (before, Rows::new()));
}

#[tokio::test]
async fn a_database_that_lost_a_commit_allows_no_deletion_however_often_it_is_restored() {
    let cluster = Cluster::new();
    let gateway = cluster.with_url();
    assert!(may_delete(&gateway).await);
    let backup = cluster.database.all();
    put(&gateway, "lost", "").await.unwrap();
    gateway.verify().await.unwrap();
    for _ in 0..2 {
        cluster.database.restore(&backup).await;
        for gateway in [&cluster.with_url(), &gateway] {
            put(gateway, "later", "").await.unwrap();
            gateway.verify().await.unwrap();
            assert!(!may_delete(gateway).await);
        }
    }
    // As a rebuild does.
    drop(gateway.commit(&writing(OUTDATED_KEY, None)).await.unwrap());
    assert!(may_delete(&gateway).await);
}

#[tokio::test]
async fn a_rollback_past_a_round_of_deletions_is_detected() {
    let cluster = Cluster::new();
    let gateway = cluster.with_url();
    gateway.verify().await.unwrap();
    let backup = cluster.database.all();
    assert!(may_delete(&gateway).await);
    cluster.database.restore(&backup).await;
    assert!(!may_delete(&gateway).await);
}

#[tokio::test]
async fn gateways_that_advance_the_epoch_together_find_no_rollback() {
    let cluster = Cluster::new();
    let rounds = |delay| {
        let gateway = cluster.with_url();
        async move {
            for round in 0..50 {
                for _ in 0..round * delay % 11 {
                    tokio::task::yield_now().await;
                }
                assert!(may_delete(&gateway).await);
            }
        }
    };
    join_all((1..=5).map(rounds)).await;
}

#[tokio::test]
async fn recovered_masters_find_their_database_and_allow_no_deletion() {
    let cluster = Cluster::new();
    put(&cluster.with_url(), "a", "kept").await.unwrap();
    cluster.masters.restore(&[(OUTDATED_KEY.to_owned(), "{}".to_owned())].into()).await;
    let gateway = cluster.with_url();
    assert_eq!(value(&gateway, "a").await.unwrap().as_deref(), Some("kept"));
    assert!(!may_delete(&gateway).await);
    drop(gateway.commit(&writing(OUTDATED_KEY, None)).await.unwrap());
    assert!(may_delete(&gateway).await);
}

#[tokio::test]
async fn a_lost_database_is_replaced_by_either_back_end_which_then_allows_no_deletion() {
    for backend in [Backend::Postgres, Backend::Embedded] {
        let cluster = Cluster::new();
        let old = cluster.with_url();
        put(&old, "a", "").await.unwrap();
        assert!(cluster.migration().replace(Backend::Postgres).await.is_err());
        let lost = cluster.database.all();
        cluster.database.restore(&Rows::new()).await;
        cluster.migration().replace(backend).await.unwrap();
        let gateway =
            if backend == Backend::Postgres { cluster.with_url() } else { cluster.without_url() };
        put(&gateway, "b", "").await.unwrap();
        assert!(!may_delete(&gateway).await);
        cluster.database.restore(&lost).await;
        assert!(old.verify().await.is_err());
        assert_refused(&old, "catalog").await;
    }
}

#[tokio::test]
async fn the_masters_keep_the_status_that_they_show() {
    let cluster = Cluster::new();
    let gateway = cluster.with_url();
    put(&gateway, S3Status::KEY, "status").await.unwrap();
    assert_eq!(value(&gateway, S3Status::KEY).await.unwrap().as_deref(), Some("status"));
    assert_eq!(cluster.masters.all()[S3Status::KEY], "status");
    put(&gateway, "a", "").await.unwrap();
    assert!(cluster.database.data().contains_key("a"));
}

#[tokio::test]
async fn a_pause_that_is_not_waited_out_reaches_callers_as_not_ready() {
    let cluster = Cluster::new();
    let gateway = cluster.with_url();
    put(&gateway, "a", "").await.unwrap();
    let frozen = cluster.database.all()["#placement"].replace("current", "frozen");
    put(&*cluster.database, "#placement", &frozen).await.unwrap();
    for refused in [put(&gateway, "a", "").await, gateway.check_writable()] {
        let problem = refused.unwrap_err();
        assert_eq!(problem.code, Code::NotReady);
        assert!(problem.message.contains("paused"), "{problem}");
    }
}
