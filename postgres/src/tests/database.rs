//! The back end on the server that `DULSE_TEST_POSTGRES` names. Each test has a schema of its own there.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use dulse_catalog::{Catalog, Commit, CommitOutcome, Fold, Item, MemoryCatalog, Scan, conformance};
use dulse_shared::wire::Code;
use futures_util::{
    TryStreamExt,
    future::{join, join_all},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::backend::{Cluster, assert_refused, may_delete, put, value, writing};
use crate::{Database, DatabaseUrl, PostgresCatalog, SelectedCatalog};

const FIXTURE: &str = include_str!("../../../tests/fixtures/postgres-schema-1.sql");

struct Schema {
    name: String,
    url: DatabaseUrl,
    /// For statements of the test itself.
    admin: PostgresCatalog,
}

impl Schema {
    /// Runs a test in a schema without tables. A failure leaves the schema behind.
    async fn with(test: impl AsyncFnOnce(&Self)) {
        let url = std::env::var("DULSE_TEST_POSTGRES").expect("set DULSE_TEST_POSTGRES to a URL");
        let name = format!("dulse_test_{:016x}", rand::random::<u64>());
        let separator = if url.contains('?') { '&' } else { '?' };
        let url: DatabaseUrl =
            format!("{url}{separator}options=-c%20search_path%3D{name}").parse().unwrap();
        let schema = Self { name, admin: PostgresCatalog::new(url.clone()).unwrap(), url };
        schema.execute(&format!("CREATE SCHEMA {}", schema.name)).await;
        test(&schema).await;
        schema.execute(&format!("DROP SCHEMA {} CASCADE", schema.name)).await;
    }

    async fn execute(&self, sql: &str) {
        self.admin.execute(sql).await;
    }

    /// As one gateway has it, with its own connections.
    fn connect(&self) -> PostgresCatalog {
        PostgresCatalog::new(self.url.clone()).unwrap()
    }

    async fn gateways<const N: usize>(&self) -> [PostgresCatalog; N] {
        let gateways = [(); N].map(|()| self.connect());
        for created in join_all(gateways.iter().map(Database::create_schema)).await {
            created.unwrap();
        }
        gateways
    }
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn the_database_conforms() {
    Schema::with(async |schema| {
        let [database] = schema.gateways().await;
        conformance::check(&database).await.unwrap();
        let selected = SelectedCatalog::new(Cluster::new().masters, Some(Arc::new(database)));
        conformance::check(&selected).await.unwrap();
    })
    .await;
}

/// The items of a whole scan, without revisions.
async fn listing(catalog: &dyn Catalog, mut scan: Scan) -> Vec<(String, Option<Arc<str>>)> {
    let mut items = Vec::new();
    loop {
        let page = catalog.scan(&scan).await.unwrap();
        assert!(page.items.len() <= scan.limit);
        items.extend(page.items.into_iter().map(|item| match item {
            Item::Row(key, row) => (key.to_string(), Some(row.value)),
            Item::Prefix(prefix) => (prefix, None),
        }));
        let Some(next) = page.next else { return items };
        scan.from = next;
    }
}

fn random_key(rng: &mut StdRng) -> String {
    let table = *["!", "+", "+", "o", "o"].choose(rng).unwrap();
    let letters: &[&str] = if table == "+" { &["a", "b"] } else { &["a", "b", "/", "\0", "é"] };
    let length = rng.random_range(0..4);
    (0..length)
        .map(|_| *letters.choose(rng).unwrap())
        .fold(table.to_owned(), |key, letter| key + letter)
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn random_calls_of_several_gateways_have_the_results_of_the_reference() {
    Schema::with(async |schema| {
        let (gateways, reference) = (schema.gateways::<6>().await, MemoryCatalog::default());
        let rng = &mut StdRng::seed_from_u64(1);
        for step in 0..600 {
            let mut commit = writing(&random_key(rng), rng.random_bool(0.85).then_some("1 -2"));
            commit
                .rows
                .push((format!("o{}", random_key(rng)), Some(format!("{step}\ntail").into())));
            let key = random_key(rng);
            commit
                .expect_none
                .extend(rng.random_bool(0.3).then(|| (key.clone(), format!("{key}\0"))));
            let gateway = gateways.choose(rng).unwrap();
            assert_eq!(
                gateway.commit(&commit).await,
                reference.commit(&commit).await,
                "{commit:?}"
            );
            assert_eq!(value(gateway, &key).await, value(&reference, &key).await, "{key:?}");
            let fold = rng.random_bool(0.5).then(|| Fold { behind: 1, delimiter: "/".into() });
            let (limit, only_heads) = (*[1, 2, 7, 1_000].choose(rng).unwrap(), rng.random());
            let scan = Scan { from: key, to: random_key(rng), limit, fold, only_heads };
            if step % 4 == 0 {
                assert_eq!(listing(gateway, scan.clone()).await, listing(&reference, scan).await);
            }
        }
        let exported = gateways[0].export().await.unwrap().map_ok(|(key, row)| (key, row.value));
        let expected: Vec<_> =
            reference.snapshot().into_iter().map(|(key, row)| (key, row.value)).collect();
        assert_eq!(exported.try_collect::<Vec<_>>().await.unwrap(), expected);
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn gateways_that_compete_have_one_winner_and_lose_no_addition() {
    Schema::with(async |schema| {
        let gateways = schema.gateways::<4>().await;
        for round in 0..100 {
            let compete = |(n, gateway)| async move {
                let mut commit = writing(&format!("r{round:03}/{n}"), Some(""));
                commit.rows.push(("+winners".to_owned(), Some("1".into())));
                commit.expect_none.push((format!("r{round:03}/"), format!("r{round:03}0")));
                put(gateway, "+attempts", "1").await.unwrap();
                Catalog::commit(gateway, &commit).await.unwrap()
            };
            let mut outcomes =
                join_all(gateways.iter().map(|it| it as &dyn Catalog).enumerate().map(compete))
                    .await;
            outcomes.retain(|outcome| *outcome != CommitOutcome::Conflict);
            assert_eq!(outcomes, [CommitOutcome::Committed]);
        }
        assert_eq!(value(&gateways[0], "+winners").await.unwrap().as_deref(), Some("100"));
        assert_eq!(value(&gateways[0], "+attempts").await.unwrap().as_deref(), Some("400"));
    })
    .await;
}

/// As the collector seals a fid batch and then looks for its objects.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_commit_that_a_reader_missed_after_its_fence_was_deleted_is_never_applied() {
    Schema::with(async |schema| {
        let [writer, collector] = schema.gateways().await;
        for round in 0..60 {
            let (fence, object) = (format!("f{round}"), format!("o{round}"));
            put(&collector, &fence, "").await.unwrap();
            let revision = collector.get(std::slice::from_ref(&fence)).await.unwrap()[0]
                .clone()
                .unwrap()
                .revision;
            // Many rows keep the transaction open for long enough.
            let mut upload =
                Commit { expect: vec![(fence.clone(), revision)], ..writing(&object, Some("")) };
            upload.rows.extend((0..1_000).map(|n| (format!("p{n}"), Some("padding".into()))));
            let is_missed = AtomicBool::new(false);
            let seal = async {
                tokio::time::sleep(std::time::Duration::from_millis(round % 10)).await;
                drop(collector.commit(&writing(&fence, None)).await.unwrap());
                is_missed
                    .store(value(&collector, &object).await.unwrap().is_none(), Ordering::Relaxed);
            };
            let (outcome, ()) = join(writer.commit(&upload), seal).await;
            assert_eq!(
                outcome.unwrap() == CommitOutcome::Conflict,
                is_missed.into_inner(),
                "round {round}"
            );
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_changed_row_is_an_error_for_its_readers_alone() {
    Schema::with(async |schema| {
        let [database] = schema.gateways().await;
        put(&database, "a", "intact").await.unwrap();
        put(&database, "b", "intact").await.unwrap();
        schema.execute("UPDATE dulse_rows SET value = 'changed' WHERE key = 'b'").await;
        let (a, b) = join(value(&database, "a"), value(&database, "b")).await;
        assert_eq!((a.unwrap().as_deref(), b.unwrap_err().code), (Some("intact"), Code::Corrupt));
        let dependent = Commit { expect: vec![("b".to_owned(), 0)], ..writing("c", Some("")) };
        let (b, a) = join(database.commit(&dependent), put(&database, "a", "new")).await;
        assert_eq!((a, b.unwrap_err().code), (Ok(()), Code::Corrupt));
        assert_eq!(database.export().await.err().map(|problem| problem.code), Some(Code::Corrupt));
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn dropped_tables_are_refused_and_not_recreated() {
    Schema::with(async |schema| {
        let masters = Cluster::new().masters;
        let gateway = SelectedCatalog::new(masters.clone(), Some(Arc::new(schema.connect())));
        put(&gateway, "a", "").await.unwrap();
        assert!(may_delete(&gateway).await);
        schema.execute("DROP TABLE dulse_rows, dulse_schema").await;
        assert_refused(&gateway, "has no S3 catalog").await;
        assert_refused(
            &SelectedCatalog::new(masters, Some(Arc::new(schema.connect()))),
            "has no S3 catalog",
        )
        .await;
        assert_eq!(schema.connect().get(&[]).await.unwrap_err().code, Code::NotFound);
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn the_first_schema_opens_and_a_newer_one_is_refused() {
    Schema::with(async |schema| {
        schema.execute(FIXTURE).await;
        let database = schema.connect();
        assert_eq!(value(&database, "+bucket").await.unwrap().as_deref(), Some("3 3 30"));
        assert_eq!(value(&database, "obucket\0é").await.unwrap().as_deref(), Some("head\n{}"));
        schema.execute("INSERT INTO dulse_schema VALUES (1000)").await;
        assert!(schema.connect().get(&[]).await.unwrap_err().message.contains("upgrade dulse"));
        assert!(schema.connect().create_schema().await.is_err());
    })
    .await;
}
