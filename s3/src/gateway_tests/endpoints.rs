//! A request that may be virtual-hosted reaches no other bucket, and an endpoint in use keeps working.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use dulse_s3_gateway::workers::backup::restore_phase;
use dulse_s3_store::metadata::{
    codec,
    endpoints::{
        known::MAX_RECORDED,
        recorded::{self, EndpointsRow},
    },
    keys::Table,
};
use futures_util::FutureExt;

use super::{
    fixture::cluster_with,
    interposed::Interposed,
    memory_gateway::{Answer, Caller, MemoryGateway, caller},
};
use crate::provisioning::minio_dialect;

const DAY: Duration = Duration::from_secs(24 * 3_600);
/// A host that begins with the name of the bucket `files`.
const HOST: &str = "files.example.com";
const OTHER_BUCKET: &str = "HEAD /other";

impl MemoryGateway {
    async fn send_to(&self, host: &str, caller: &Caller, request: &str) -> Answer {
        let mut request = self.request(&None, request, &[], "");
        request.headers_mut().insert("host", host.parse().unwrap());
        if let Some(credentials) = caller {
            self.sign(&mut request, credentials, "");
        }
        self.deliver(request).await
    }

    async fn status_at(&self, host: &str, request: &str) -> u16 {
        self.send_to(host, &self.root, request).await.status
    }

    async fn create_buckets(&self) {
        self.as_root("PUT /files", "").await;
        self.as_root("PUT /other", "").await;
    }

    fn has_notice(&self) -> bool {
        self.gateway.store().hosts.has_tolerated_lately(self.clock.boot())
    }

    /// A gateway of this cluster that has nothing in its memory.
    fn restarted(&self) -> Self {
        self.gateway_through(self.catalog.clone())
    }
}

async fn new_store() -> MemoryGateway {
    let cluster = MemoryGateway::empty();
    recorded::create_if_new(cluster.gateway.store()).await.unwrap();
    cluster.create_buckets().await;
    cluster
}

/// A store on which a gateway has run, and which has no row of endpoints yet.
async fn upgraded_store() -> MemoryGateway {
    let cluster = MemoryGateway::empty();
    cluster.gateway.store().synchronize().await.unwrap();
    cluster.create_buckets().await;
    cluster
}

#[tokio::test]
async fn a_doubtful_host_is_recorded_only_by_a_bucket_listing_or_a_path_in_its_bucket() {
    for (request, status, is_recorded) in [
        ("GET /", 200, true),
        ("GET /?x-id=ListBuckets&prefix=o", 200, true),
        ("GET /?max-buckets=10", 200, true),
        ("PUT /files/a", 200, true),
        ("GET /files/missing", 404, false),
        ("GET /?prefix=a", 400, false),
        ("GET /?list-type=2", 400, false),
        ("GET /?encoding-type=url", 400, false),
        ("PUT /other/a", 400, false),
    ] {
        let cluster = new_store().await;
        assert_eq!(cluster.status_at(HOST, request).await, status, "{request}");
        let expected = if is_recorded { 200 } else { 400 };
        assert_eq!(cluster.restarted().status_at(HOST, OTHER_BUCKET).await, expected, "{request}");
    }
}

#[tokio::test]
async fn a_client_that_starts_before_its_bucket_exists_records_no_host() {
    let host = "archive.example.com";
    for (request, expected) in
        [("GET /?prefix=a", 400), ("PUT /report", 400), ("PUT /files/a", 200)]
    {
        let cluster = new_store().await;
        assert_eq!(cluster.status_at(host, request).await, 200, "{request}");
        cluster.as_root("PUT /archive", "").await;
        assert_eq!(cluster.status_at(host, OTHER_BUCKET).await, expected, "{request}");
    }
    let cluster = new_store().await;
    assert_eq!(cluster.status_at(host, "PUT /archive").await, 200);
    assert_eq!(cluster.status_at(host, OTHER_BUCKET).await, 200);
}

#[tokio::test]
async fn every_spelling_of_a_host_is_doubtful_but_no_address_or_listed_domain() {
    let cluster = new_store().await;
    for bucket in ["my.photos", "127", "files.eu"] {
        cluster.as_root(&format!("PUT /{bucket}"), "").await;
    }
    for host in ["Files.Example.COM.:8333", "files.store", "my.photos.example.com"] {
        assert_eq!(cluster.status_at(host, OTHER_BUCKET).await, 400, "{host}");
    }
    for host in ["127.0.0.1:8333", "[::1]:8333", "files", "files2.example.com", "s3.localhost"] {
        assert_eq!(cluster.status_at(host, OTHER_BUCKET).await, 200, "{host}");
    }
    // This may be the key `files/a` of the bucket `files.eu`.
    assert_eq!(cluster.status_at("files.eu.example.com", "PUT /files/a").await, 400);
}

#[tokio::test]
async fn a_caller_without_a_key_neither_learns_of_a_bucket_nor_records_a_host() {
    let cluster = new_store().await;
    let forger = caller("root", "a guess", None);
    for host in [HOST, "nothing.example.com"] {
        cluster.send_to(host, &forger, "GET /").await.refused(403, "SignatureDoesNotMatch");
        cluster.send_to(host, &None, "GET /other/a").await.denied();
    }
    cluster.send(&cluster.root, "PUT /files/a", &[("x-amz-acl", "public-read")], "").await.ok();
    cluster.send_to(HOST, &None, "GET /files/a").await.ok();
    assert_eq!(cluster.status_at(HOST, OTHER_BUCKET).await, 400);
}

#[tokio::test]
async fn sts_works_at_a_doubtful_host() {
    let cluster = new_store().await;
    cluster.send_to(HOST, &cluster.root, "GET /?Action=GetCallerIdentity").await.ok();
}

#[tokio::test]
async fn an_upgraded_store_only_gives_a_notice_until_a_week_after_it_gets_its_row() {
    let cluster = upgraded_store().await;
    cluster.clock.advance(30 * DAY);
    assert_eq!(cluster.status_at(HOST, OTHER_BUCKET).await, 200);
    assert!(cluster.has_notice());

    recorded::synchronize(cluster.gateway.store()).await.unwrap();
    cluster.clock.advance(6 * DAY);
    assert!(!cluster.has_notice());
    assert_eq!(cluster.status_at(HOST, OTHER_BUCKET).await, 200);
    assert!(cluster.has_notice());
    // A clock that is set ahead does not end the week.
    cluster.clock.jump_ahead(30 * DAY);
    assert_eq!(cluster.status_at("files.example.org", OTHER_BUCKET).await, 200);
    cluster.clock.jump_back(30 * DAY);

    cluster.clock.advance(DAY + Duration::from_secs(1));
    assert_eq!(cluster.status_at(HOST, OTHER_BUCKET).await, 400);
}

#[tokio::test]
async fn the_notice_ends_when_any_gateway_records_the_host() {
    let cluster = upgraded_store().await;
    for recorder in [&cluster, &cluster.restarted()] {
        let host = format!("files.{}.example", cluster.gateway.store().random());
        cluster.status_at(&host, OTHER_BUCKET).await;
        assert!(cluster.has_notice());
        assert_eq!(recorder.status_at(&host, "HEAD /files").await, 200);
        recorded::synchronize(cluster.gateway.store()).await.unwrap();
        assert!(!cluster.has_notice());
    }
}

#[tokio::test]
async fn a_store_that_imports_minios_directory_learns_its_endpoints_first() {
    let cluster = new_store().await;
    minio_dialect::adopt(&cluster.gateway).await.unwrap();
    assert_eq!(cluster.status_at(HOST, OTHER_BUCKET).await, 200);
}

#[tokio::test]
async fn a_full_list_grows_no_further_and_leaves_only_the_notice() {
    let cluster = new_store().await;
    for number in 0..3 * MAX_RECORDED {
        assert_eq!(cluster.status_at(&format!("node-{number}.example"), "GET /").await, 200);
    }
    let row = codec::get::<EndpointsRow>(&*cluster.catalog, Table::Endpoints.prefix()).await;
    assert_eq!(row.unwrap().unwrap().value.hosts.len(), MAX_RECORDED);
    assert_eq!(cluster.status_at(HOST, OTHER_BUCKET).await, 200);
    assert!(cluster.has_notice());
}

#[tokio::test]
async fn a_known_host_costs_no_call_to_the_catalog() {
    let cluster = upgraded_store().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let counted = cluster.gateway_through(Interposed::new(&cluster.catalog, move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        async {}.boxed()
    }));
    let mut costs = Vec::new();
    for host in ["127.0.0.1", "store.example.com", HOST] {
        counted.status_at(host, OTHER_BUCKET).await;
        calls.store(0, Ordering::Relaxed);
        assert_eq!(counted.status_at(host, OTHER_BUCKET).await, 200);
        costs.push(calls.load(Ordering::Relaxed));
    }
    assert_eq!(costs, [costs[0]; 3]);
}

#[tokio::test]
async fn the_row_keeps_its_format_and_its_meaning() {
    let rows: BTreeMap<String, Arc<str>> =
        serde_json::from_str(include_str!("../../../tests/fixtures/s3-endpoints-1.json")).unwrap();
    let key = Table::Endpoints.prefix();
    let row: EndpointsRow = codec::decode(&key, &rows[&key]).unwrap();
    assert_eq!(codec::encode(&row).unwrap(), rows[&key]);
    assert!(restore_phase(&key).is_some());

    let cluster = cluster_with(rows, row.refusals_from_ms * 1_000_000).await;
    cluster.create_buckets().await;
    assert_eq!(cluster.status_at(HOST, OTHER_BUCKET).await, 200);
    assert_eq!(cluster.status_at("other.s3.example.com", "HEAD /files").await, 400);
}
