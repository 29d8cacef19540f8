//! Rows of access control that an earlier build wrote keep their meaning.

use std::{collections::BTreeMap, fs, sync::Arc, time::Duration};

use dulse_catalog::{Catalog, Commit};
use dulse_s3_store::metadata::keys::Table;
use serde::{Deserialize, Serialize};

use super::memory_gateway::{FIRST_PART, MemoryGateway, caller};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/s3-access-1.json");

#[derive(Serialize, Deserialize)]
struct Fixture {
    rows: BTreeMap<String, Arc<str>>,
    /// The access key and secret of the user `bob`, and a session of it with its token.
    key: [String; 2],
    session: [String; 3],
    upload: String,
    written_ns: u64,
}

/// A cluster with a fixture's rows, at the time when they were written.
pub(super) async fn cluster_with(
    rows: BTreeMap<String, Arc<str>>,
    written_ns: u64,
) -> MemoryGateway {
    let cluster = MemoryGateway::empty();
    cluster
        .clock
        .jump_ahead(Duration::from_nanos(written_ns.wrapping_sub(cluster.clock.wall_ns())));
    let rows = rows.into_iter().map(|(key, value)| (key, Some(value))).collect();
    let _ = cluster.catalog.commit(&Commit { rows, ..Commit::default() }).await.unwrap();
    cluster
}

#[tokio::test]
async fn the_stored_fixture_allows_and_denies_as_it_did() {
    let fixture: Fixture = serde_json::from_slice(&fs::read(FILE).unwrap()).unwrap();
    let cluster = cluster_with(fixture.rows, fixture.written_ns).await;
    let [id, secret] = fixture.key;
    let [session_id, session_secret, token] = fixture.session;
    let bob = caller(&id, &secret, None);
    let session = caller(&session_id, &session_secret, Some(token));
    for bob in [&bob, &session] {
        cluster.plain(bob, "GET /bucket").await.ok();
        assert_eq!(cluster.plain(bob, "GET /bucket/own?acl").await.ok().element("ID"), "bob");
        cluster.plain(bob, "PUT /bucket/denied").await.denied();
    }
    cluster.plain(&None, "HEAD /bucket/own").await.denied();
    cluster
        .send(&bob, &format!("PUT {}&partNumber=1", fixture.upload), &[], "1234567")
        .await
        .refused(403, "QuotaExceeded");
    cluster.send(&bob, &format!("PUT {}&partNumber=1", fixture.upload), &[], "123456").await.ok();
    cluster.send(&bob, &format!("POST {}", fixture.upload), &[], FIRST_PART).await.ok();
    assert_eq!(cluster.as_root("GET /bucket?usage", "").await.element("Bytes"), "10");
    cluster.clock.advance(Duration::from_secs(7_200));
    cluster.plain(&bob, "GET /bucket").await.refused(403, "InvalidAccessKeyId");
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture() {
    let cluster = MemoryGateway::empty();
    let tagged = r#"Allow s3:PutObject* bucket/* {"StringEquals":{"s3:RequestObjectTag/a":"b"}}"#;
    cluster.user("bob", &[tagged, "Allow s3:PutObject bucket/denied"]).await;
    let bob = cluster.new_key(&[("UserName", "bob"), ("DurationSeconds", "7200")]).await;
    let headers = [("x-amz-grant-read", "id=bob"), ("x-amz-object-ownership", "ObjectWriter")];
    cluster.send(&cluster.root, "PUT /bucket", &headers, "").await.ok();
    cluster.set_policy(&["Deny to bob s3:* bucket/denied"]).await;
    cluster.as_root("PUT /bucket?quota", "<Quota><MaxBytes>10</MaxBytes></Quota>").await;
    let ignore = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls>\
        </PublicAccessBlockConfiguration>";
    cluster.as_root("PUT /bucket?publicAccessBlock", ignore).await;
    let headers = [("x-amz-tagging", "a=b"), ("x-amz-acl", "public-read")];
    cluster.send(&bob, "PUT /bucket/own", &headers, "text").await.ok();
    let upload = cluster.begin_upload(&bob, "/bucket/parts", &headers).await;
    let session = cluster.session(&bob, &[]).await.unwrap();
    let key = bob.unwrap();
    let mut rows = cluster.catalog.snapshot();
    rows.retain(|key, _| !Table::OpenBatches.contains(key));
    let fixture = Fixture {
        rows: rows.into_iter().map(|(key, row)| (key.to_string(), row.value)).collect(),
        key: [key.access_key_id(), key.secret_access_key()].map(str::to_owned),
        session: [
            session.access_key_id(),
            session.secret_access_key(),
            session.session_token().unwrap(),
        ]
        .map(str::to_owned),
        upload,
        written_ns: cluster.clock.wall_ns(),
    };
    serde_json::to_writer_pretty(fs::File::create_new(FILE).unwrap(), &fixture).unwrap();
}
