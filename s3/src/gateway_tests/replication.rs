//! Replication rules, and which versions they send to a destination in memory.

use std::{
    collections::BTreeMap,
    fs,
    sync::{Arc, LazyLock},
    time::Duration,
};

use dulse_catalog::{Catalog, Commit};
use dulse_s3_gateway::workers::{
    lifecycle,
    replication::{copier, memory_bucket::MemoryBucket, scan},
};
use dulse_s3_store::{
    data::{ingest::Payload, write::put_object},
    metadata::{
        codec,
        encryption::{envelope::Sse, secret::Secret},
        events::{
            queue::{self, Counts, PAGE_ENTRIES, Queued},
            subscriptions,
            targets::{self, S3Endpoint, TargetEndpoint, TargetSettings},
        },
        keys::{ObjectPath, Table},
        object::objects,
    },
};
use tokio::net::TcpSocket;

use super::{
    interposed::{Call, Interposed},
    memory_gateway::{MemoryGateway, VERSIONING, tagging},
};

/// As long as a name can be.
pub(super) const TARGET: &str = "offsite-01234567890123456789012345678901";
pub(super) const CONFIGURE: &str = "PUT /bucket?replication";
const MARKERS: &str = "<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>";
const ONLY_NEW: &str =
    "<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>";
const EXPIRY: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration><NoncurrentVersionExpiration><NoncurrentDays>1\
    </NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
const FIXTURE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/s3-replication-1.json");

fn rules(fields: &[&str]) -> String {
    let destination = "<Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination>";
    let rule = |fields| ["<Rule><Status>Enabled</Status>", destination, fields, "</Rule>"].concat();
    format!(
        "<ReplicationConfiguration><Role>arn:aws:iam::000000000000:role/{TARGET}</Role>{}\
         </ReplicationConfiguration>",
        fields.iter().copied().map(rule).collect::<String>()
    )
}

pub(super) fn everything() -> String {
    rules(&[&format!("<Filter/>{MARKERS}")])
}

/// It never listens, so its port refuses connections.
static NO_STORE: LazyLock<TcpSocket> = LazyLock::new(|| {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket
});

impl MemoryGateway {
    pub(super) async fn add_s3_target(&self) {
        let mut endpoint = S3Endpoint::default();
        [endpoint.source_bucket, endpoint.bucket, endpoint.access_key] =
            ["bucket", "copy", "key"].map(str::to_owned);
        endpoint.url = format!("http://{}", NO_STORE.local_addr().unwrap());
        (endpoint.region, endpoint.rate) =
            (Some("eu-west-1".to_owned()), 1_000_000.try_into().ok());
        let settings = TargetSettings::new(TargetEndpoint::S3(endpoint));
        targets::put(self.gateway.store(), TARGET, &settings, Some("secret"), true).await.unwrap();
    }

    pub(super) async fn with_s3_target() -> Self {
        let cluster = Self::new().await;
        cluster.enable_versioning().await;
        cluster.add_s3_target().await;
        cluster
    }

    async fn queued_versions(&self) -> Vec<Queued> {
        queue::page(self.gateway.store(), TARGET, None, PAGE_ENTRIES).await.unwrap().entries
    }

    /// Returns what the destination then has.
    pub(super) async fn replicate_all(&self, copies: &MemoryBucket) -> String {
        let store = self.gateway.store();
        let is_scanning = async || {
            let target = targets::find(&mut store.begin(), TARGET).await.unwrap();
            target.value.link.unwrap().scan.is_some()
        };
        while scan::step(store, TARGET, copies).await.unwrap() || is_scanning().await {}
        while let entries @ [_, ..] = self.queued_versions().await.as_slice() {
            for queued in entries {
                let entry = codec::decode(&queued.key, &queued.value).unwrap();
                copier::replicate(store, TARGET, &entry, copies).await.unwrap();
            }
            queue::acknowledge(store, TARGET, entries).await.unwrap();
        }
        assert_eq!(Counts::read(store, TARGET).await.unwrap().queued, 0);
        copies.outline()
    }

    async fn put_with_customer_key(&self, key: &str) {
        let sse = Some(Sse::Customer(Secret([3; 32])));
        let payload = Payload { sse, ..Payload::new("1".into(), 1) };
        let (metadata, conditions) = Default::default();
        let path = ObjectPath { bucket: "bucket", key };
        put_object(&self.gateway.storage, path, payload, &metadata, &conditions).await.unwrap();
    }

    pub(super) async fn replication_status(&self, key: &str) -> String {
        let headers = self.as_root(&format!("HEAD /bucket/{key}"), "").await.headers;
        headers.get("x-amz-replication-status").map_or("", |it| it.to_str().unwrap()).to_owned()
    }
}

#[tokio::test]
async fn a_configuration_is_stored_whole_or_refused() {
    let cluster = MemoryGateway::new().await;
    let put = async |xml: &str| cluster.send(&cluster.root, CONFIGURE, &[], xml).await;
    put(&everything()).await.refused(400, "InvalidRequest");
    cluster.enable_versioning().await;
    put(&everything()).await.refused(400, "InvalidArgument");
    cluster.add_s3_target().await;
    for (xml, status, code) in [
        (rules(&[]), 400, "InvalidArgument"),
        (rules(&["<Prefix>a</Prefix>", "<Prefix>ab</Prefix>"]), 400, "InvalidArgument"),
        (rules(&["<Prefix>a</Prefix><Filter/>"]), 400, "MalformedXML"),
        (rules(&["<Filter>a</Filter>"]), 400, "MalformedXML"),
        (rules(&["<Priority>-1</Priority>"]), 400, "MalformedXML"),
        (rules(&["<Filter><Tag><Key>a</Key></Tag></Filter>"]), 501, "NotImplemented"),
        (everything().replace(":::copy", ":::other"), 400, "InvalidArgument"),
        (everything().replace("Enabled", "enabled"), 400, "MalformedXML"),
    ] {
        put(&xml).await.refused(status, code);
    }
    let lister = cluster.user("lister", &["Allow s3:ListBucket bucket"]).await;
    let absent = cluster.plain(&lister, "GET /bucket?replication").await;
    absent.refused(404, "ReplicationConfigurationNotFoundError");

    put(&rules(&["<ID>&lt;a&gt;</ID><Priority>2</Priority><Filter/>", ONLY_NEW])).await.ok();
    cluster.plain(&lister, "GET /bucket?replication").await.denied();
    let stored = cluster.as_root("GET /bucket?replication", "").await;
    assert!(stored.element("ID") == "&lt;a&gt;" && stored.text.contains(ONLY_NEW));
    put(&stored.text).await.ok();
    assert_eq!(cluster.as_root("GET /bucket?replication", "").await.text, stored.text);

    let suspended = VERSIONING.replace("Enabled", "Suspended");
    let refusal = cluster.send(&cluster.root, "PUT /bucket?versioning", &[], &suspended).await;
    refusal.refused(409, "InvalidBucketState");
    for request in ["PUT /bucket/a", "DELETE /bucket/a", "POST /bucket/a?uploads"] {
        let replica = cluster.send(&cluster.root, request, &[("x-dulse-replica", "true")], "");
        replica.await.refused(409, "InvalidBucketState");
    }
}

#[tokio::test]
async fn no_other_bucket_can_use_a_target_even_under_the_same_name() {
    let cluster = MemoryGateway::with_s3_target().await;
    cluster.as_root("PUT /other", "").await;
    cluster.as_root("DELETE /bucket", "").await;
    cluster.clock.advance(Duration::from_secs(1));
    cluster.as_root("PUT /bucket", "").await;
    for name in ["bucket", "other"] {
        cluster.as_root(&format!("PUT /{name}?versioning"), VERSIONING).await;
        let request = format!("PUT /{name}?replication");
        let answer = cluster.send(&cluster.root, &request, &[], &everything()).await;
        answer.refused(400, "InvalidArgument");
    }
}

#[tokio::test]
async fn rules_select_versions_and_none_follows_a_newer_one() {
    let cluster = MemoryGateway::with_s3_target().await;
    let copies = MemoryBucket::default();
    cluster.as_root("PUT /bucket/a", "1").await;
    let wide = format!("<Filter><Prefix>a</Prefix></Filter>{ONLY_NEW}");
    let narrow = format!("<Priority>1</Priority><Filter><Prefix>ab</Prefix></Filter>{MARKERS}");
    cluster.as_root(CONFIGURE, &rules(&[&narrow, &wide])).await;
    assert_eq!(cluster.replication_status("a").await, "");
    for (key, status) in [("a", "PENDING"), ("ab", "PENDING"), ("b", "")] {
        cluster.as_root(&format!("PUT /bucket/{key}"), "22").await;
        assert_eq!(cluster.replication_status(key).await, status);
        cluster.as_root(&format!("DELETE /bucket/{key}"), "").await;
    }
    assert_eq!(cluster.replicate_all(&copies).await, "a2 ab2 ab-");
    cluster.as_root(CONFIGURE, &everything()).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a2 a- ab2 ab- b2 b-");
}

#[tokio::test]
async fn the_same_target_continues_after_a_gap_and_a_new_one_starts_over() {
    let cluster = MemoryGateway::with_s3_target().await;
    let copies = MemoryBucket::default();
    cluster.as_root(CONFIGURE, &everything()).await;
    cluster.as_root("PUT /bucket/a", "1").await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1");
    assert_eq!(cluster.replication_status("a").await, "COMPLETED");
    cluster.as_root("PUT /bucket/b", "1").await;
    cluster.as_root("DELETE /bucket?replication", "").await;
    cluster.as_root("PUT /bucket/a?tagging", &tagging("k", "x")).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1");
    cluster.add_s3_target().await;
    cluster.as_root(CONFIGURE, &everything()).await;
    assert_eq!(cluster.replicate_all(&copies).await, "a1x b1");

    let store = cluster.gateway.store();
    assert!(subscriptions::remove_target(store, TARGET, false).await.is_err());
    subscriptions::remove_target(store, TARGET, true).await.unwrap();
    cluster.add_s3_target().await;
    assert_eq!(cluster.replication_status("a").await, "");
    cluster.as_root(CONFIGURE, &everything()).await;
    assert_eq!(cluster.replicate_all(&MemoryBucket::default()).await, "a1x b1");
}

#[tokio::test]
async fn neither_a_customers_key_nor_a_lost_copy_blocks_a_key() {
    let cluster = MemoryGateway::with_s3_target().await;
    cluster.as_root(CONFIGURE, &everything()).await;
    cluster.put_with_customer_key("a").await;
    cluster.as_root("PUT /bucket/a", "22").await;
    assert_eq!(cluster.replicate_all(&MemoryBucket::default()).await, "a2");
    assert_eq!(Counts::read(cluster.gateway.store(), TARGET).await.unwrap().dropped, 1);
    cluster.as_root("PUT /bucket/a?tagging", &tagging("k", "x")).await;
    assert_eq!(cluster.replicate_all(&MemoryBucket::default()).await, "a2x");
}

#[tokio::test]
async fn lifecycle_rules_keep_pending_versions_and_their_markers_are_not_copied() {
    let cluster = MemoryGateway::with_s3_target().await;
    let copies = MemoryBucket::default();
    cluster.as_root("PUT /bucket/a", "1").await;
    cluster.as_root(CONFIGURE, &everything()).await;
    cluster.as_root("PUT /bucket/a", "22").await;
    cluster.as_root("PUT /bucket?lifecycle", EXPIRY).await;
    for left in [2, 0] {
        cluster.clock.advance(Duration::from_secs(3 * 86_400));
        lifecycle::expire(cluster.gateway.store()).await.unwrap();
        let listing = cluster.as_root("GET /bucket?versions", "").await.text;
        assert_eq!(listing.matches("<Version>").count(), left);
        assert_eq!(cluster.replicate_all(&copies).await, "a1 a2");
    }
}

#[tokio::test]
async fn the_scan_and_its_acknowledgements_fit_commits_with_the_longest_names() {
    let cluster = MemoryGateway::with_s3_target().await;
    let copies = MemoryBucket::default();
    for number in 0..=PAGE_ENTRIES {
        let padding = if number % 8 == 0 { "%01".repeat(1_021) } else { String::new() };
        cluster.as_root(&format!("PUT /bucket/{padding}{number}"), "").await;
    }
    cluster.as_root(CONFIGURE, &everything()).await;
    let route = Interposed::new(&cluster.catalog, |call| {
        if let Call::Commit(Commit { expect, rows, .. }) = call {
            let written =
                rows.iter().map(|(key, it)| key.len() + it.as_deref().map_or(0, str::len));
            let bytes: usize = written.chain(expect.iter().map(|(key, _)| key.len())).sum();
            assert!(bytes <= 128 << 10, "a commit of {bytes} bytes");
        }
        Box::pin(async {})
    });
    cluster.gateway_through(route).replicate_all(&copies).await;
    assert_eq!(copies.copies.lock().len(), PAGE_ENTRIES + 1);
}

#[tokio::test]
async fn the_stored_fixture_goes_on() {
    let rows: BTreeMap<String, Arc<str>> =
        serde_json::from_slice(&fs::read(FIXTURE).unwrap()).unwrap();
    let cluster = MemoryGateway::empty();
    let copies = MemoryBucket::default();
    let rows = rows.into_iter().map(|(key, value)| (key, Some(value))).collect();
    let _ = cluster.catalog.commit(&Commit { rows, ..Commit::default() }).await.unwrap();
    for (key, status) in [("done", "COMPLETED"), ("edited", "PENDING"), ("old", "PENDING")] {
        assert_eq!(cluster.replication_status(key).await, status);
    }
    for key in ["edited", "done"] {
        let path = ObjectPath { bucket: "bucket", key };
        let mut copy = objects::find(cluster.gateway.store(), path, None).await.unwrap().value;
        copy.metadata.tags.clear();
        copies.copies.lock().push((key.to_owned(), copy));
    }
    assert_eq!(cluster.replicate_all(&copies).await, "done1 edited0x new1 new- old1");
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture() {
    let cluster = MemoryGateway::with_s3_target().await;
    let copies = MemoryBucket::default();
    cluster.as_root("PUT /bucket/old", "1").await;
    cluster.as_root(CONFIGURE, &rules(&[ONLY_NEW])).await;
    cluster.as_root("PUT /bucket/edited", "").await;
    cluster.replicate_all(&copies).await;
    cluster.as_root("PUT /bucket/done", "1").await;
    cluster.put_with_customer_key("failed").await;
    cluster.replicate_all(&copies).await;
    cluster.as_root("PUT /bucket/edited?tagging", &tagging("k", "x")).await;
    cluster.as_root("PUT /bucket/new", "1").await;
    cluster.as_root("DELETE /bucket/new", "").await;
    let narrow =
        format!("<Priority>1</Priority><Filter><Prefix>n</Prefix></Filter>{MARKERS}{ONLY_NEW}");
    cluster.as_root(CONFIGURE, &rules(&["", &narrow])).await;
    let expiry = EXPIRY.replace("<Filter/>", "<Filter><Prefix>failed</Prefix></Filter>");
    cluster.as_root("PUT /bucket?lifecycle", &expiry).await;
    cluster.clock.advance(Duration::from_secs(3 * 86_400));
    lifecycle::expire(cluster.gateway.store()).await.unwrap();

    let rows = cluster.catalog.snapshot().into_iter().map(|(key, row)| (key, row.value));
    let rows: BTreeMap<_, _> = rows.filter(|(key, _)| !Table::OpenBatches.contains(key)).collect();
    serde_json::to_writer_pretty(fs::File::create_new(FIXTURE).unwrap(), &rows).unwrap();
}
