//! Server settings and limits that would weaken, end or pile up the back end's transactions.

use std::time::Duration;

use super::*;
use crate::DatabaseUrl;

fn with_default(schema: &Schema, setting: &str) -> PostgresCatalog {
    PostgresCatalog::new(schema.url.parse::<DatabaseUrl>().unwrap().with_default(setting)).unwrap()
}

/// Runs PL/pgSQL `statements` in each COMMIT that has inserted the row `key`.
async fn on_commit_of(schema: &Schema, key: &str, statements: &str) {
    let trigger = format!(
        "CREATE FUNCTION on_commit() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN {statements}; RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER on_commit AFTER INSERT ON dulse_rows INITIALLY DEFERRED
            FOR EACH ROW WHEN (NEW.key = '{key}') EXECUTE FUNCTION on_commit()"
    );
    schema.execute(&trigger).await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_commit_waits_for_the_standby_whatever_the_default() {
    Schema::with(async |schema| {
        schema.gateways::<1>().await;
        schema.execute("CREATE TABLE used (setting text)").await;
        let record = "INSERT INTO used VALUES (current_setting('synchronous_commit'))";
        on_commit_of(schema, "a", record).await;
        for (default, used) in [("off", "on"), ("local", "on"), ("remote_apply", "remote_apply")] {
            let gateway = with_default(schema, &format!("synchronous_commit = {default}"));
            put(&gateway, "a", "").await.unwrap();
            let found =
                schema.execute("DELETE FROM dulse_rows; DELETE FROM used RETURNING *").await;
            assert_eq!(found.as_deref(), Some(used), "with {default}");
        }
    })
    .await;
}

/// A missing standby would stall the other tests, so a table stands in for the server's view of its
/// sessions. `scripts/check catalog-failover` stops a real one.
#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn no_commit_is_sent_while_an_abandoned_one_waits_for_the_standby() {
    Schema::with_version(3, async |schema| {
        schema.gateways::<1>().await;
        schema.execute("CREATE TABLE pg_stat_activity (LIKE pg_catalog.pg_stat_activity)").await;
        let lose_connection = "PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(5)";
        on_commit_of(schema, "abandoned", lose_connection).await;
        let url = format!("{},pg_catalog", schema.url);
        let in_schema = || PostgresCatalog::new(url.parse().unwrap()).unwrap();
        let admin = in_schema().connect().await;
        let running = in_schema();
        put(&running, "a", "before").await.unwrap();
        let outcome = running.commit(&writing("abandoned", Some(""))).await;
        assert!(matches!(outcome, Ok(CommitOutcome::Unknown(_))), "{outcome:?}");
        let stall = "INSERT INTO pg_stat_activity (datname, usename, wait_event, query_start)
            VALUES (current_database(), session_user, 'SyncRep', now() - interval '10 seconds')";
        admin.execute(stall).await.unwrap();

        let gateways = [running, in_schema()];
        for gateway in &gateways {
            let refusal = put(gateway, "a", "refused").await.unwrap_err();
            assert_eq!(refusal.code, Code::NotReady);
            assert!(refusal.message.contains("synchronous standby"), "{refusal}");
            assert_eq!(value(gateway, "a").await.unwrap().as_deref(), Some("before"));
        }
        admin.execute("DELETE FROM pg_stat_activity").await.unwrap();
        for gateway in &gateways {
            put(gateway, "a", "after").await.unwrap();
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn an_export_outlasts_the_transaction_timeout() {
    Schema::with_version(3, async |schema| {
        let setting = "SELECT name FROM pg_settings WHERE name = 'transaction_timeout'";
        if schema.execute(setting).await.is_none() {
            return println!("skipped: transaction_timeout exists from PostgreSQL 17 on");
        }
        let [database] = schema.gateways().await;
        put(&database, "a", "").await.unwrap();
        let export = with_default(schema, "transaction_timeout = '2s'").export().await.unwrap();
        tokio::time::sleep(Duration::from_millis(2_500)).await;
        assert_eq!(export.try_collect::<Vec<_>>().await.unwrap().len(), 1);
    })
    .await;
}

/// A full lock table would fail the other tests, so a function raises its error.
#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_full_lock_table_fails_a_commit_cleanly_and_names_the_setting() {
    Schema::with_version(3, async |schema| {
        let [other] = schema.gateways().await;
        let full = "CREATE FUNCTION pg_advisory_xact_lock(int4, int4) RETURNS void LANGUAGE plpgsql
            AS $$ BEGIN RAISE 'out of shared memory' USING ERRCODE = '53200'; END $$";
        schema.execute(full).await;
        let url = format!("{},pg_catalog", schema.url);
        let gateway = PostgresCatalog::new(url.parse().unwrap()).unwrap();
        let refusal = put(&gateway, "a", "").await.unwrap_err();
        assert_eq!(refusal.code, Code::NotReady);
        assert!(refusal.message.contains("raise max_locks_per_transaction"), "{refusal}");
        assert_eq!(value(&other, "a").await, Ok(None));
    })
    .await;
}
