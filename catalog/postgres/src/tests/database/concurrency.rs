//! Which commits wait for each other, what the two-client checks find, and the change log under concurrent commits.

use std::{collections::BTreeMap, future::pending};

use dulse_catalog::changes::{CopyUpdate, Reader, drop_all_slots};
use futures_util::FutureExt;

use super::*;
use crate::test_database;

/// The process that waits for the one with this id, once there is one.
async fn blocked_by(schema: &Schema, pid: &str) -> String {
    let query =
        format!("SELECT pid FROM pg_stat_activity WHERE {pid} = ANY (pg_blocking_pids(pid))");
    for _ in 0..500 {
        if let Some(blocked) = schema.execute(&query).await {
            return blocked;
        }
    }
    panic!("nothing waits for process {pid}");
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_commit_waits_for_those_that_conflict_with_it_and_for_no_other() {
    Schema::with_version(3, async |schema| {
        let [slow, other] = schema.gateways().await;
        put(&other, "slow", "").await.unwrap();
        let depending = |key| Commit {
            expect: vec![("fence".to_owned(), 0)],
            expect_none: vec![(format!("vb\0{key}\0"), format!("vb\0{key}\0z"))],
            ..writing(key, Some(""))
        };
        let in_range =
            Commit { expect_none: vec![("a".into(), "b".into())], ..writing("x", Some("")) };
        for conflicting in [in_range, writing("vb\0slow\0z", Some("")), writing("fence", Some(""))]
        {
            // A row lock holds the slow commit up after it has taken its own locks.
            let blocker = schema.admin.connect().await;
            let lock = blocker.begin("READ COMMITTED")
                + "SELECT pg_backend_pid() FROM dulse_rows WHERE key = 'slow' FOR UPDATE";
            let blocker_pid =
                first_value(&blocker.client.simple_query(&lock).await.unwrap()).unwrap();
            let meanwhile = async {
                let slow_pid = blocked_by(schema, &blocker_pid).await;
                assert_eq!(other.commit(&depending("quick")).await, Ok(CommitOutcome::Committed));
                let release = async {
                    blocked_by(schema, &slow_pid).await;
                    blocker.client.batch_execute("COMMIT").await.unwrap();
                };
                join(other.commit(&conflicting), release).await.0
            };
            let outcomes = join(slow.commit(&depending("slow")), meanwhile).await;
            assert_eq!(outcomes, (Ok(CommitOutcome::Committed), Ok(CommitOutcome::Committed)));
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn the_two_client_checks_pass_only_with_locks() {
    Schema::with_version(3, async |schema| {
        let mut results = Vec::new();
        let mut report = |_: &str, result| results.push(result);
        test_database(schema.url.parse().unwrap(), &mut report, pending()).await.unwrap();
        assert_eq!(results, vec![Ok(()); 5]);

        schema.gateways::<1>().await;
        // These hide PostgreSQL's own, which come later in the search path. The trigger makes commits overlap.
        schema
            .execute(
                "CREATE FUNCTION pg_advisory_xact_lock(int4, int4) RETURNS int4 RETURN 0;
            CREATE FUNCTION pg_advisory_xact_lock_shared(int4, int4) RETURNS int4 RETURN 0;
            CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN PERFORM pg_sleep(0.02); RETURN NULL; END';
            CREATE TRIGGER linger AFTER INSERT ON dulse_rows EXECUTE FUNCTION linger()",
            )
            .await;
        let url = format!("{},pg_catalog", schema.url);
        let [one, other] = [(); 2].map(|()| PostgresCatalog::new(url.parse().unwrap()).unwrap());
        for (name, check) in conformance::two_client_checks([&one, &other]).drain(1..3) {
            assert!(std::panic::AssertUnwindSafe(check).catch_unwind().await.is_err(), "{name}");
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_url_with_which_no_table_can_be_created_does_not_pass() {
    Schema::with_version(3, async |schema| {
        let url = format!("{}_missing", schema.url).parse().unwrap();
        let problem = test_database(url, &mut |_, _| {}, pending()).await.unwrap_err();
        assert!(problem.message.contains("no schema has been selected"), "{problem}");
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_table_that_citus_distributes_is_refused() {
    Schema::with_version(1, async |schema| {
        schema.gateways::<1>().await;
        schema.execute("CREATE TABLE pg_dist_partition (logicalrelid regclass)").await;
        schema.connect().get(&[]).await.unwrap();
        schema.execute("INSERT INTO pg_dist_partition VALUES ('dulse_rows')").await;
        assert!(schema.connect().get(&[]).await.unwrap_err().message.contains("Citus distributes"));
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn each_full_copy_and_increment_is_one_state_while_gateways_commit() {
    Schema::with_version(3, async |schema| {
        let [backup, writers @ ..] = schema.gateways::<4>().await;
        let reader = Reader { catalog: &backup, owner: 1, random: &rand::random::<u64> };
        let is_done = AtomicBool::new(false);
        let write = async |(id, gateway): (usize, &PostgresCatalog)| {
            for n in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let mut commit = writing(&format!("o{id}/{}", n / 2), (n % 4 != 1).then_some(""));
                commit
                    .rows
                    .push(("+objects".to_owned(), Some(["1", "-1", "1", "0"][n % 4].into())));
                assert_eq!(gateway.commit(&commit).await, Ok(CommitOutcome::Committed));
            }
        };
        put(&backup, "+objects", "0").await.unwrap();
        let follow = async {
            let mut copy = BTreeMap::new();
            let mut position = None;
            for run in 0..30 {
                if run % 10 == 0 {
                    copy.clear();
                    position = None;
                }
                let cut = reader.cut(position, 0).await.unwrap();
                assert_eq!(cut.is_incremental(), run % 10 > 0);
                let mut update = CopyUpdate::begin(reader, cut, 0).await.unwrap();
                while let Some((key, value)) = update.next_change().await.unwrap() {
                    copy.insert(key, value);
                }
                position = update.confirm(0).await.unwrap();
                dulse_catalog::changes::trim(&backup).await.unwrap();
                let objects = copy.values().flatten().count() - 1;
                assert_eq!(copy["+objects"], Some(objects.to_string().into()), "run {run}");
            }
            is_done.store(true, Ordering::Relaxed);
            assert!(copy.len() > 5);
        };
        join(join_all(writers.iter().enumerate().map(write)), follow).await;
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_suspended_full_copy_holds_no_snapshot_and_still_ends_in_one_state() {
    Schema::with_version(3, async |schema| {
        let [backup, gateway] = schema.gateways().await;
        let rows = (0..2_500).map(|n| (format!("o{n:04}"), Some("old".into())));
        let commit = Commit { rows: rows.collect(), ..Commit::default() };
        assert_eq!(gateway.commit(&commit).await, Ok(CommitOutcome::Committed));
        let reader = Reader { catalog: &backup, owner: 1, random: &rand::random::<u64> };
        let begin = async || {
            let cut = reader.cut(None, 0).await.unwrap();
            CopyUpdate::begin(reader, cut, 0).await.unwrap()
        };

        let mut update = begin().await;
        let mut copy = BTreeMap::from_iter(update.next_change().await.unwrap());
        let transactions = "SELECT count(*) FROM pg_locks
            WHERE relation = 'dulse_rows'::regclass AND mode = 'AccessShareLock'";
        assert_eq!(schema.execute(transactions).await.as_deref(), Some("0"));
        // 300 commits take a second round of pages, and close a segment of the log.
        for n in 0..300 {
            let change = writing(&format!("o{:04}", n * 9), (n % 2 == 0).then_some("new"));
            assert_eq!(gateway.commit(&change).await, Ok(CommitOutcome::Committed));
        }
        while let Some((key, value)) = update.next_change().await.unwrap() {
            copy.insert(key, value);
        }
        assert!(update.confirm(0).await.unwrap().is_some());
        let copied = copy.into_iter().filter(|(_, value)| value.is_some());
        let copied: Vec<_> = copied.map(|(key, value)| (key.to_string(), value)).collect();
        let all = Scan { from: "o".into(), to: "p".into(), limit: 1_000, ..Scan::default() };
        assert!(copied == listing(&gateway, all).await);

        // A rollback to before the copy began loses its slot too.
        let mut update = begin().await;
        update.next_change().await.unwrap();
        drop_all_slots(&gateway).await.unwrap();
        let failure = loop {
            match update.next_change().await {
                Ok(change) => assert!(change.is_some(), "the copy was completed"),
                Err(failure) => break failure,
            }
        };
        assert!(failure.message.contains("truncated"), "{failure}");
    })
    .await;
}
