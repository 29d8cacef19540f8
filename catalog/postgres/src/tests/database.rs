//! The back end on the server that `DULSE_TEST_POSTGRES` names. Each test has a schema of its own there.

mod concurrency;
mod settings;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Fold, Item, MemoryCatalog, Page, Problem,
    Row, Scan, conformance,
};
use dulse_shared::wire::Code;
use futures_util::{
    TryStreamExt,
    future::{BoxFuture, join, join_all},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use tokio_postgres::SimpleQueryMessage;

use super::{
    backend::{Cluster, assert_refused, may_delete, put, value, writing},
    link::Link,
};
use crate::{Database, PostgresCatalog, SelectedCatalog, database::Protocol};

const FIXTURES: [&str; 3] = [
    include_str!("../../../../tests/fixtures/postgres-schema-1.sql"),
    include_str!("../../../../tests/fixtures/postgres-schema-2.sql"),
    include_str!("../../../../tests/fixtures/postgres-schema-3.sql"),
];

struct Schema {
    /// The one that [`Self::gateways`] creates.
    version: usize,
    url: String,
    /// For statements of the test itself.
    admin: PostgresCatalog,
}

impl Schema {
    /// Runs a test once for each version, in a schema without tables. A failure leaves the schema behind.
    async fn with(test: impl AsyncFn(&Self)) {
        for version in [1, 2, 3] {
            Self::with_version(version, &test).await;
        }
    }

    async fn with_version(version: usize, test: impl AsyncFnOnce(&Self)) {
        let url = std::env::var("DULSE_TEST_POSTGRES").expect("set DULSE_TEST_POSTGRES to a URL");
        let name = format!("dulse_test_{:016x}", rand::random::<u64>());
        let separator = if url.contains('?') { '&' } else { '?' };
        let url = format!("{url}{separator}options=-c%20search_path%3D{name}");
        let admin = PostgresCatalog::new(url.parse().unwrap()).unwrap();
        let schema = Self { version, admin, url };
        schema.execute(&format!("CREATE SCHEMA {name}")).await;
        test(&schema).await;
        schema.execute(&format!("DROP SCHEMA {name} CASCADE")).await;
    }

    /// Returns the first value that the statements select.
    async fn execute(&self, sql: &str) -> Option<String> {
        first_value(&self.admin.connect().await.execute(sql).await.unwrap())
    }

    async fn stored_version(&self) -> String {
        self.execute("SELECT max(version) FROM dulse_schema").await.unwrap()
    }

    /// A catalog with its own connection pool, like a separate gateway.
    fn connect(&self) -> PostgresCatalog {
        PostgresCatalog::new(self.url.parse().unwrap()).unwrap()
    }

    async fn gateways<const N: usize>(&self) -> [PostgresCatalog; N] {
        let gateways = [(); N].map(|()| self.connect());
        for created in join_all(gateways.iter().map(Database::create_schema)).await {
            created.unwrap();
        }
        let protocols = [Protocol::Serializable, Protocol::Locking, Protocol::PrefixLocking];
        for protocol in &protocols[..self.version] {
            gateways[0].upgrade(*protocol).await.unwrap();
        }
        gateways
    }
}

fn first_value(messages: &[SimpleQueryMessage]) -> Option<String> {
    messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    })
}

/// Alternates calls between two gateways.
struct Alternating<'a> {
    gateways: [&'a PostgresCatalog; 2],
    calls: AtomicUsize,
}

impl Alternating<'_> {
    fn next(&self) -> &PostgresCatalog {
        self.gateways[self.calls.fetch_add(1, Ordering::Relaxed) % 2]
    }
}

impl Catalog for Alternating<'_> {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.next().get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.next().scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.next().commit(commit)
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.next().export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.next().feature_level()
    }
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn two_gateways_on_a_database_conform() {
    Schema::with(async |schema| {
        let [database, other] = schema.gateways().await;
        let gateways = [&database, &other];
        let calls = AtomicUsize::new(0);
        conformance::check(&Alternating { gateways, calls }).await.unwrap();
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
        let gateways = schema.gateways::<6>().await;
        let reference = MemoryCatalog::default();
        let rng = &mut StdRng::seed_from_u64(1);
        for step in 0..300 {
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
            let delimiter = (*["/", "/", "é", "a/", "\0", "a\0"].choose(rng).unwrap()).to_owned();
            let fold = Fold { behind: rng.random_range(1..4), delimiter };
            let fold = rng.random_bool(0.7).then_some(fold);
            let limit = *[1, 2, 7, 1_000].choose(rng).unwrap();
            let only_heads = rng.random();
            let scan = Scan { from: key, to: random_key(rng), limit, fold, only_heads };
            if step % 2 == 0 {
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
            let fence = format!("f{round}");
            let object = format!("o{round}");
            put(&collector, &fence, "").await.unwrap();
            let revision = collector.get(std::slice::from_ref(&fence)).await.unwrap()[0]
                .clone()
                .unwrap()
                .revision;
            // Many rows keep the transaction open for long enough. The fewer are locked one by one.
            let padding = if round % 2 == 0 { 1_000 } else { 250 };
            let mut upload =
                Commit { expect: vec![(fence.clone(), revision)], ..writing(&object, Some("")) };
            upload.rows.extend((0..padding).map(|n| (format!("p{n}"), Some("padding".into()))));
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
async fn each_schema_opens_and_a_newer_one_is_refused() {
    Schema::with(async |schema| {
        schema.execute(FIXTURES[schema.version - 1]).await;
        let database = schema.connect();
        assert_eq!(value(&database, "+bucket").await.unwrap().as_deref(), Some("3 3 30"));
        assert_eq!(value(&database, "obucket\0é").await.unwrap().as_deref(), Some("head\n{}"));
        schema.execute("INSERT INTO dulse_schema VALUES (1000)").await;
        assert!(schema.connect().get(&[]).await.unwrap_err().message.contains("upgrade dulse"));
        assert!(schema.connect().create_schema().await.is_err());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn the_schema_is_upgraded_while_gateways_go_on() {
    Schema::with_version(1, async |schema| {
        let gateways = schema.gateways::<3>().await;
        assert_eq!(schema.stored_version().await, "1");
        let is_upgraded = AtomicBool::new(false);
        let count = async |gateway: &PostgresCatalog| {
            let mut added = 0;
            let mut afterwards = 0;
            while afterwards < 5 {
                afterwards += usize::from(is_upgraded.load(Ordering::Relaxed));
                put(gateway, "+count", "1").await.unwrap();
                added += 1;
            }
            added
        };
        let upgrade = async {
            for _ in 0..100 {
                if schema.stored_version().await == "1" {
                    gateways[0].upgrade_schema().await;
                } else {
                    return is_upgraded.store(true, Ordering::Relaxed);
                }
            }
            panic!("the schema was not upgraded");
        };
        let (added, ()) = join(join_all(gateways.iter().map(count)), upgrade).await;
        let added = added.iter().sum::<usize>().to_string();
        assert_eq!(value(&gateways[1], "+count").await.unwrap(), Some(added));
        // As a gateway of an earlier release reads.
        let connection = schema.admin.connect().await;
        assert!(connection.execute("SELECT checksum FROM dulse_rows").await.is_err());
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_gateway_that_stalls_anywhere_in_a_commit_holds_up_no_other() {
    Schema::with_version(3, async |schema| {
        let [other] = schema.gateways().await;
        let (link, stalling) = Link::to(&schema.url).await;
        let claim =
            |key: &str, by| Commit { expect: vec![(key.to_owned(), 0)], ..writing(key, Some(by)) };
        put(&stalling, "connected", "").await.unwrap();
        link.budget.send_replace(usize::MAX);
        assert_eq!(stalling.commit(&claim("0000", "stalled")).await, Ok(CommitOutcome::Committed));
        let commit_bytes = usize::MAX - *link.budget.borrow();
        for sent in (1..commit_bytes).rev().step_by(97) {
            let key = format!("{sent:04}");
            link.budget.send_replace(sent);
            let overtake = async {
                drop(link.budget.subscribe().wait_for(|budget| *budget == 0).await);
                let outcome = other.commit(&claim(&key, "other")).await;
                link.budget.send_replace(usize::MAX);
                outcome
            };
            assert_eq!(
                join(stalling.commit(&claim(&key, "stalled")), overtake).await,
                (Ok(CommitOutcome::Conflict), Ok(CommitOutcome::Committed)),
                "after {sent} of {commit_bytes} bytes"
            );
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
async fn a_listing_of_many_folders_is_one_transaction() {
    Schema::with(async |schema| {
        let [database] = schema.gateways().await;
        let rows = (0..4_000).map(|n| (format!("o{:04}/{}", n / 4, n % 4), Some("".into())));
        let commit = Commit { rows: rows.collect(), ..Commit::default() };
        assert_eq!(database.commit(&commit).await, Ok(CommitOutcome::Committed));
        let (link, gateway) = Link::to(&schema.url).await;
        gateway.get(&[]).await.unwrap();
        link.transactions.store(0, Ordering::Relaxed);
        let fold = Some(Fold { behind: 1, delimiter: "/".into() });
        let scan = Scan { from: "o".into(), to: "p".into(), limit: 1_001, fold, only_heads: true };
        let folders: Vec<_> = (0..1_000).map(|n| (format!("o{n:04}/"), None)).collect();
        assert_eq!(listing(&gateway, scan).await, folders);
        assert_eq!(link.transactions.load(Ordering::Relaxed), 1);
    })
    .await;
}
