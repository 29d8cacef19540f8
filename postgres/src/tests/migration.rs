//! A migration can be interrupted at any call. At most one back end serves meanwhile, and no write is lost.

use dulse_catalog::{Catalog, CommitOutcome, Problem};
use dulse_shared::wire::OUTDATED_KEY;
use futures_util::future::join;
use parking_lot::Mutex;

use super::backend::{Cluster, Rows, assert_refused, may_delete, put, value, writing};
use crate::{Backend, Migrated, Progress, SelectedCatalog};

const DIRECTIONS: [Backend; 2] = [Backend::Postgres, Backend::Embedded];

async fn migrate(cluster: &Cluster, to: Backend) -> Result<Option<Migrated>, Problem> {
    cluster.migration().migrate(to, &drop).await
}

/// Gateways of the source and of the target.
fn gateways(cluster: &Cluster, to: Backend) -> (SelectedCatalog, SelectedCatalog) {
    match to {
        Backend::Postgres => (cluster.without_url(), cluster.with_url()),
        Backend::Embedded => (cluster.with_url(), cluster.without_url()),
    }
}

fn rows_of(cluster: &Cluster, backend: Backend) -> Rows {
    if backend == Backend::Postgres { cluster.database.data() } else { cluster.masters.data() }
}

/// A cluster whose target has a stale copy, with rows that were since changed, added and deleted.
async fn before_migration(to: Backend, count: usize) -> (Cluster, Rows) {
    let (cluster, from) = (Cluster::new(), DIRECTIONS[usize::from(to == Backend::Postgres)]);
    let (source, target) = gateways(&cluster, to);
    for (key, value) in [("+usage", "5 5"), ("changed", "old"), ("deleted", "old"), ("same", "old")]
    {
        put(&target, key, value).await.unwrap();
    }
    migrate(&cluster, from).await.unwrap().unwrap();
    put(&source, "+usage", "1").await.unwrap();
    put(&source, "changed", "new").await.unwrap();
    drop(source.commit(&writing("deleted", None)).await.unwrap());
    for n in 0..count {
        put(&source, &format!("o\0{n}"), "new").await.unwrap();
    }
    let rows = rows_of(&cluster, from);
    assert_eq!((rows.len(), &*rows["+usage"]), (count + 3, "6 5"));
    (cluster, rows)
}

#[tokio::test]
async fn a_migration_makes_the_target_equal_and_refuses_gateways_of_the_source() {
    for to in DIRECTIONS {
        let (cluster, rows) = before_migration(to, 2_500).await;
        let (source, target) = gateways(&cluster, to);
        assert!(may_delete(&source).await);
        assert_eq!(migrate(&cluster, to).await.unwrap().unwrap().rows, 2_503);
        assert_eq!(rows_of(&cluster, to), rows);
        assert!(source.verify().await.is_err());
        assert_refused(&source, "--catalog-url").await;
        put(&target, "later", "").await.unwrap();
        assert!(may_delete(&target).await);
        assert_eq!(migrate(&cluster, to).await, Ok(None));
    }
}

#[tokio::test]
async fn a_migration_that_is_interrupted_at_any_call_is_resumed_or_aborted() {
    for (to, aborts) in DIRECTIONS.into_iter().flat_map(|to| [(to, false), (to, true)]) {
        let mut frozen = 0;
        for calls in 0.. {
            let (cluster, mut rows) = before_migration(to, 3).await;
            let (source, target) = gateways(&cluster, to);
            put(&source, "same", "old").await.unwrap();
            cluster.fail_after(calls);
            if migrate(&cluster, to).await.is_ok() {
                break;
            }
            cluster.fail_after(i64::MAX);
            let serves =
                [value(&source, "same").await.is_ok(), value(&target, "same").await.is_ok()];
            assert_ne!(serves, [true, true], "after {calls} calls");
            let is_written = put(&source, "meanwhile", "").await.is_ok();
            if serves[0] && !is_written {
                assert!(!may_delete(&source).await && source.check_writable().is_err());
                assert_eq!(cluster.migration().status().await.unwrap().migrating_to, Some(to));
                frozen += 1;
            }
            rows.extend(is_written.then(|| ("meanwhile".to_owned(), String::new())));
            if aborts && serves[0] {
                cluster.migration().abort().await.unwrap();
                assert_eq!(cluster.migration().status().await.unwrap().migrating_to, None);
                put(&source, "changed", "after the abort").await.unwrap();
                rows.insert("changed".to_owned(), "after the abort".to_owned());
            }
            migrate(&cluster, to).await.unwrap();
            assert_eq!(rows_of(&cluster, to), rows, "after {calls} calls");
            put(&target, "later", "").await.unwrap();
            assert!(may_delete(&target).await, "after {calls} calls");
        }
        assert!(frozen > 5, "{frozen}");
    }
}

#[tokio::test]
async fn every_write_that_is_acknowledged_while_a_migration_begins_arrives() {
    for to in DIRECTIONS {
        let (cluster, _) = before_migration(to, 3).await;
        let (source, _) = gateways(&cluster, to);
        let writer = async {
            let mut acknowledged = Vec::new();
            for key in (0..200).map(|n| format!("w{n}")) {
                match source.commit(&writing(&key, Some(""))).await {
                    Ok(CommitOutcome::Committed) => acknowledged.push(key),
                    outcome => assert!(outcome.is_err(), "{outcome:?}"),
                }
            }
            acknowledged
        };
        put(&source, "first", "").await.unwrap();
        let (acknowledged, migrated) = join(writer, migrate(&cluster, to)).await;
        migrated.unwrap();
        let rows = rows_of(&cluster, to);
        assert!((1..200).contains(&acknowledged.len()));
        assert!(acknowledged.iter().all(|key| rows.contains_key(key)));
    }
}

#[tokio::test]
async fn a_copy_that_differs_is_not_used_and_is_repeated() {
    for calls in 0.. {
        let (cluster, rows) = before_migration(Backend::Postgres, 3).await;
        cluster.fail_after(calls);
        migrate(&cluster, Backend::Postgres).await.unwrap_err();
        cluster.fail_after(i64::MAX);
        if !cluster.database.all().contains_key("#cursor") {
            continue;
        }
        put(&*cluster.database, "changed", "damaged").await.unwrap();
        let events = Mutex::new(Vec::new());
        let failed = cluster
            .migration()
            .migrate(Backend::Postgres, &|event| events.lock().push(event))
            .await;
        assert!(failed.unwrap_err().message.contains("differs"));
        assert_eq!(events.lock()[0], Progress::Resumed(6));
        assert_refused(&cluster.with_url(), "uses the embedded").await;
        migrate(&cluster, Backend::Postgres).await.unwrap();
        assert_eq!(cluster.database.data(), rows);
        return;
    }
}

#[tokio::test]
async fn a_database_with_a_current_or_foreign_catalog_is_not_overwritten() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    put(&cluster.without_url(), "a", "old").await.unwrap();
    let old_masters = cluster.masters.all();
    migrate(&cluster, Backend::Postgres).await.unwrap();
    put(&cluster.with_url(), "a", "new").await.unwrap();
    put(&other.with_url(), "a", "theirs").await.unwrap();
    cluster.masters.restore(&old_masters).await;
    for (rows, reason) in
        [(cluster.database.all(), "already has"), (other.database.all(), "another cluster")]
    {
        cluster.database.restore(&rows).await;
        assert!(migrate(&cluster, Backend::Postgres).await.unwrap_err().message.contains(reason));
        assert!(cluster.migration().prune(&drop).await.is_err());
        assert_eq!(cluster.database.all(), rows);
    }
}

#[tokio::test]
async fn an_outdated_catalog_stays_so_on_the_other_back_end() {
    for to in DIRECTIONS {
        let (cluster, _) = before_migration(to, 3).await;
        let (source, target) = gateways(&cluster, to);
        put(&source, OUTDATED_KEY, "{}").await.unwrap();
        migrate(&cluster, to).await.unwrap();
        assert!(!may_delete(&target).await);
        assert!(cluster.migration().prune(&drop).await.unwrap_err().message.contains("outdated"));
    }
}

#[tokio::test]
async fn only_the_retired_copy_is_pruned() {
    for to in DIRECTIONS {
        let (cluster, rows) = before_migration(to, 1_500).await;
        migrate(&cluster, to).await.unwrap();
        let retired = cluster.migration().retired().await.unwrap();
        assert_eq!(cluster.migration().prune(&drop).await, Ok(1_503));
        assert_eq!((rows_of(&cluster, retired), rows_of(&cluster, to)), (Rows::new(), rows));
        let (source, target) = gateways(&cluster, to);
        assert_refused(&source, "--catalog-url").await;
        assert!(may_delete(&target).await);
    }
}
