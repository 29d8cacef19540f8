//! A migration can be interrupted at any call. At most one back end serves meanwhile, and no write is lost.

use std::{cell::Cell, time::Duration};

use dulse_catalog::{Catalog, CommitOutcome, Problem, changes::drop_all_slots};
use dulse_shared::wire::OUTDATED_KEY;
use futures_util::{
    FutureExt,
    future::{FusedFuture, join},
};
use parking_lot::Mutex;
use tokio::sync::Notify;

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
    let cluster = Cluster::new();
    let from = DIRECTIONS[usize::from(to == Backend::Postgres)];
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
async fn a_migration_makes_the_target_equal_and_gateways_with_the_url_follow() {
    for to in DIRECTIONS {
        let (cluster, rows) = before_migration(to, 2_500).await;
        let (source, target) = gateways(&cluster, to);
        assert!(may_delete(&source).await);
        assert_eq!(migrate(&cluster, to).await.unwrap().unwrap().rows, 2_503);
        assert_eq!(rows_of(&cluster, to), rows);
        match to {
            Backend::Postgres => assert_refused(&source, "--catalog-url").await,
            Backend::Embedded => put(&source, "followed", "").await.unwrap(),
        }
        assert_eq!(rows_of(&cluster, to).contains_key("followed"), to == Backend::Embedded);
        put(&target, "later", "").await.unwrap();
        assert!(may_delete(&target).await);
        assert_eq!(migrate(&cluster, to).await, Ok(None));
    }
}

#[tokio::test]
async fn a_migration_that_is_interrupted_at_any_call_is_resumed_or_aborted() {
    let cases = DIRECTIONS.into_iter().flat_map(|to| [(to, false), (to, true)]);
    for ((to, aborts), has_log) in cases.flat_map(|case| [(case, false), (case, true)]) {
        let mut frozen = 0;
        for calls in 0.. {
            let (cluster, mut rows) = before_migration(to, 3).await;
            let (source, target) = gateways(&cluster, to);
            put(&source, "same", "old").await.unwrap();
            cluster.set_change_log(has_log);
            cluster.fail_after(calls);
            if migrate(&cluster, to).await.is_ok() {
                break;
            }
            cluster.fail_after(i64::MAX);
            let serving = [&cluster.masters, &cluster.database].map(|backend| {
                ["current", "frozen"]
                    .iter()
                    .any(|state| backend.all()["#placement"].contains(state))
            });
            assert_ne!(serving, [true, true], "after {calls} calls");
            let serves = value(&source, "same").await.is_ok();
            let is_written = put(&source, "meanwhile", "").await.is_ok();
            if serves && !is_written {
                assert!(!may_delete(&source).await && source.check_writable().is_err());
                assert_eq!(cluster.migration().status().await.unwrap().migrating_to, Some(to));
                frozen += 1;
            }
            rows.extend(is_written.then(|| ("meanwhile".to_owned(), String::new())));
            if aborts && serves {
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
async fn no_write_fails_or_is_lost_wherever_the_command_dies() {
    for to in DIRECTIONS {
        for polls in 0.. {
            let (cluster, mut rows) = before_migration(to, 3).await;
            let idle = cluster.taking_over_after(Duration::ZERO);
            let busy = cluster.with_url();
            put(&idle, "same", "old").await.unwrap();
            let mut command = Box::pin(migrate(&cluster, to));
            let mut result = None;
            for poll in 0..polls {
                result = result.or_else(|| command.as_mut().now_or_never());
                if poll % 5 == 0 && put(&busy, "changed", &poll.to_string()).await.is_ok() {
                    rows.insert("changed".to_owned(), poll.to_string());
                }
            }
            drop(command);
            put(&idle, "meanwhile", "").await.unwrap();
            rows.insert("meanwhile".to_owned(), String::new());
            migrate(&cluster, to).await.unwrap();
            assert_eq!(rows_of(&cluster, to), rows, "after {polls} polls");
            if result.transpose().unwrap().is_some() {
                break;
            }
        }
    }
}

#[tokio::test]
async fn writes_go_on_throughout_a_migration() {
    for to in DIRECTIONS {
        let (cluster, mut rows) = before_migration(to, 1_500).await;
        let gateway = cluster.taking_over_after(Duration::MAX);
        let is_done = Cell::new(false);
        put(&gateway, "same", "old").await.unwrap();
        let writer = async {
            for n in (1..).take_while(|_| !is_done.get()) {
                let written = format!("o\0{}", n * 7);
                let deleted = format!("o\0{}", n * 11);
                let mut commit = writing(&written, Some("newer"));
                commit.rows.extend([(deleted.clone(), None), ("+n".to_owned(), Some("1".into()))]);
                drop(gateway.commit(&commit).await.unwrap());
                rows.extend([(written, "newer".to_owned()), ("+n".to_owned(), n.to_string())]);
                rows.remove(&deleted);
            }
        };
        join(writer, migrate(&cluster, to).inspect(|_| is_done.set(true))).await.1.unwrap();
        assert!(rows["+n"].parse::<u32>().unwrap() > 20);
        assert_eq!(rows_of(&cluster, to), rows);
    }
}

/// Migrates to the database, and calls `disturb` once, at the first such event. Returns all events.
async fn migrate_disturbed(
    cluster: &Cluster,
    at: Progress,
    disturb: impl Fn() + Sync,
) -> Vec<Progress> {
    let events = Mutex::new(Vec::new());
    let note = |event| {
        if event == at && !events.lock().contains(&at) {
            disturb();
        }
        events.lock().push(event);
    };
    cluster.migration().migrate(Backend::Postgres, &note).await.unwrap();
    assert_eq!(cluster.database.data(), cluster.masters.data());
    events.into_inner()
}

#[tokio::test]
async fn a_copy_begins_again_after_its_log_is_dropped() {
    for at in [Progress::Verified(6), Progress::Paused] {
        let (cluster, _) = before_migration(Backend::Postgres, 3).await;
        let overflow = || {
            drop_all_slots(&cluster.masters.rows).now_or_never().unwrap().unwrap();
            put(&cluster.masters.rows, "changed", "unlogged").now_or_never().unwrap().unwrap();
        };
        assert!(migrate_disturbed(&cluster, at, overflow).await.contains(&Progress::Restarted));
    }
}

#[tokio::test]
async fn a_pause_that_a_gateway_has_ended_is_repeated() {
    let (cluster, _) = before_migration(Backend::Postgres, 3).await;
    let thaw = || {
        let current = cluster.masters.all()["#placement"].replace("frozen", "current");
        put(&cluster.masters.rows, "#placement", &current).now_or_never().unwrap().unwrap();
    };
    let events = migrate_disturbed(&cluster, Progress::Paused, thaw).await;
    assert_eq!(events.iter().filter(|event| **event == Progress::Paused).count(), 2);
}

#[tokio::test]
async fn a_target_that_fails_over_around_the_switch_is_copied_again_unless_the_source_is_pruned() {
    let (cluster, _) = before_migration(Backend::Postgres, 3).await;
    let standby = Mutex::new(Rows::new());
    // Unchanged rows keep their revisions.
    let fail_over = || {
        let current = cluster.database.all();
        for (key, value) in
            standby.lock().iter().filter(|(key, value)| current.get(*key) != Some(value))
        {
            put(&cluster.database.rows, key, value).now_or_never().unwrap().unwrap();
        }
    };
    let disturb = |event| match event {
        Progress::Verified(_) => {
            *standby.lock() = cluster.database.all();
            put(&cluster.masters.rows, "changed", "last").now_or_never().unwrap().unwrap();
        }
        Progress::Retired => fail_over(),
        _ => {}
    };
    cluster.migration().migrate(Backend::Postgres, &disturb).await.unwrap_err();
    migrate(&cluster, Backend::Postgres).await.unwrap();
    assert_eq!(cluster.database.data()["changed"], "last");
    cluster.migration().prune(&drop).await.unwrap();
    fail_over();
    assert!(migrate(&cluster, Backend::Postgres).await.unwrap_err().message.contains("replace"));
    assert_eq!(cluster.database.data().len(), 6);
}

#[tokio::test]
async fn a_database_that_is_rolled_back_during_its_migration_leaves_the_masters_outdated() {
    let (cluster, _) = before_migration(Backend::Embedded, 3).await;
    let has_copied = Notify::new();
    let note = |event| {
        if matches!(event, Progress::Copied(_)) {
            has_copied.notify_one();
        }
    };
    let migration = cluster.migration();
    tokio::select! {
        result = migration.migrate(Backend::Embedded, &note) => panic!("{result:?}"),
        () = has_copied.notified() => {}
    }
    let dump = cluster.database.all();
    let gateway = cluster.with_url();
    put(&gateway, "lost", "").await.unwrap();
    assert!(may_delete(&gateway).await);
    cluster.database.restore(&dump).await;
    migrate(&cluster, Backend::Embedded).await.unwrap();
    assert!(!may_delete(&cluster.without_url()).await);
}

/// Polls a command once for each of its catalog calls.
async fn advance(command: &mut (impl Future + Unpin), calls: usize) {
    for _ in 0..calls {
        drop((&mut *command).now_or_never());
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_second_command_that_meets_the_last_step_leaves_the_target_ready_to_serve() {
    for head_start in 0..30 {
        let (cluster, _) = before_migration(Backend::Postgres, 3).await;
        let migration = cluster.migration();
        let last_event = Mutex::new(None);
        let note = |event| *last_event.lock() = Some(event);
        let mut first = Box::pin(migration.migrate(Backend::Postgres, &note).fuse());
        let mut second = Box::pin(migrate(&cluster, Backend::Postgres).fuse());
        while !matches!(*last_event.lock(), Some(Progress::CaughtUp(_))) {
            advance(&mut first, 1).await;
        }
        advance(&mut second, head_start).await;
        while *last_event.lock() != Some(Progress::Retired) && !first.is_terminated() {
            advance(&mut first, 1).await;
        }
        advance(&mut second, 5).await;
        let mut gateway = cluster.taking_over_after(Duration::ZERO);
        gateway.selector.pause.limit = Duration::from_secs(1);
        assert_eq!(put(&gateway, "meanwhile", "").await, Ok(()), "after {head_start} polls");
    }
}

#[tokio::test]
async fn an_anchored_commit_does_not_take_a_migration_for_a_rollback() {
    let (cluster, _) = before_migration(Backend::Embedded, 3).await;
    let gateway = cluster.taking_over_after(Duration::MAX);
    let deletion = writing("same", None);
    let mut request = gateway.commit_anchored(&deletion);
    while cluster.database.data().contains_key("same") {
        assert_eq!((&mut request).now_or_never(), None);
    }
    migrate(&cluster, Backend::Embedded).await.unwrap();
    let outcome = request.await;
    assert!(
        matches!(&outcome, Ok(CommitOutcome::Unknown(problem)) if problem.message.contains("migrated")),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn a_pinned_catalog_does_not_follow_a_migration() {
    for to in DIRECTIONS {
        let (cluster, _) = before_migration(to, 3).await;
        let command = cluster.with_url().pinned();
        put(&command, "same", "old").await.unwrap();
        migrate(&cluster, to).await.unwrap();
        assert_refused(&command, "run it again").await;
    }
}

#[tokio::test]
async fn a_copy_that_differs_is_not_used_and_is_repeated() {
    for calls in 0.. {
        let (cluster, rows) = before_migration(Backend::Postgres, 3).await;
        cluster.fail_after(calls);
        migrate(&cluster, Backend::Postgres).await.unwrap_err();
        cluster.fail_after(i64::MAX);
        if !cluster
            .database
            .all()
            .get("#cursor")
            .is_some_and(|cursor| cursor.contains(r#""rows":6"#))
        {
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
        assert_eq!(value(&cluster.with_url(), "changed").await.unwrap().as_deref(), Some("new"));
        migrate(&cluster, Backend::Postgres).await.unwrap();
        assert_eq!(cluster.database.data(), rows);
        return;
    }
}

#[tokio::test]
async fn a_database_with_a_current_or_foreign_catalog_is_not_overwritten() {
    let cluster = Cluster::new();
    let other = Cluster::new();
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
        assert_refused(&cluster.with_url(), "another").await;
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
        assert!(may_delete(&gateways(&cluster, to).1).await);
    }
}
