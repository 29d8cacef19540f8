//! The rows and session tokens of feature level 4 keep their meaning.

use std::{collections::BTreeMap, fs, sync::Arc};

use dulse_s3_store::metadata::access::identity::IdentityKind;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    fixture::cluster_with,
    memory_gateway::{caller, policy},
    revocation::scene,
};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/s3-identities-1.json");

#[derive(Serialize, Deserialize)]
struct Fixture {
    rows: BTreeMap<String, Arc<str>>,
    /// The access key, secret key and token of those who may list the bucket, but not write to it.
    readers: Vec<(String, String, Option<String>)>,
    written_ns: u64,
}

#[tokio::test]
async fn the_stored_identities_allow_and_deny_as_they_did() {
    let fixture: Fixture = serde_json::from_slice(&fs::read(FILE).unwrap()).unwrap();
    let cluster = cluster_with(fixture.rows, fixture.written_ns).await;
    assert_eq!(fixture.readers.len(), 6);
    for (access_key, secret_key, token) in fixture.readers {
        let reader = caller(&access_key, &secret_key, token);
        cluster.plain(&reader, "GET /bucket").await.ok();
        cluster.plain(&reader, "PUT /bucket/key").await.denied();
    }
    cluster
        .plain(&caller("former", "password", None), "GET /bucket")
        .await
        .refused(403, "InvalidAccessKeyId");
    for kind in IdentityKind::ALL {
        assert!(!cluster.admin.identities(kind).await.unwrap().is_empty());
    }
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture_of_identities() {
    let (cluster, callers) = scene().await;
    let list: serde_json::Value =
        serde_json::from_str(&policy(&["Allow s3:ListBucket bucket/*"])).unwrap();
    cluster.mc_ok("PUT add-canned-policy?name=of-minio", list.clone()).await;
    for (name, status) in [("app", "enabled"), ("former", "disabled")] {
        let user =
            json!({"secretKey": "password", "status": status, "policy": "of-minio,readonly"});
        cluster.mc_ok(&format!("PUT add-user?accessKey={name}"), user).await;
    }
    let key = json!({"accessKey": "job", "secretKey": "password", "policy": list, "name": "a", "description": "b"});
    cluster.mc_ok("PUT add-service-account", key).await;
    let callers = callers
        .into_iter()
        .chain(["app", "job"].map(|name| caller(name, "password", None)))
        .flatten();
    let readers = callers.map(|it| {
        (
            it.access_key_id().to_owned(),
            it.secret_access_key().to_owned(),
            it.session_token().map(str::to_owned),
        )
    });
    let rows = cluster
        .catalog
        .snapshot()
        .into_iter()
        .map(|(key, row)| (key.to_string(), row.value))
        .collect();
    let fixture = Fixture { rows, readers: readers.collect(), written_ns: cluster.clock.wall_ns() };
    serde_json::to_writer_pretty(fs::File::create_new(FILE).unwrap(), &fixture).unwrap();
}
