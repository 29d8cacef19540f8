//! The rows and session tokens of feature level 5 keep their meaning.

use std::{collections::BTreeMap, fs, sync::Arc};

use dulse_s3_store::metadata::{access::root_keys, events::targets};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    fixture::cluster_with,
    memory_gateway::{MemoryGateway, caller, trusting},
};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/s3-identities-2.json");
const ROLE: (&str, &str) = ("RoleArn", "arn:aws:iam::0:role/app");
/// Only references to the user allow these.
const GRANTED: [&str; 2] = ["GET /bucket", "GET /bucket/key?acl"];

#[derive(Serialize, Deserialize)]
struct Fixture {
    rows: BTreeMap<String, Arc<str>>,
    /// The access key, secret key and token of the second user named bob, and of a session of it.
    callers: [(String, String, Option<String>); 2],
    /// That of a member of a mapped group.
    identity_token: String,
    written_ns: u64,
}

#[tokio::test]
async fn the_stored_references_mean_the_same_principals() {
    let fixture: Fixture = serde_json::from_slice(&fs::read(FILE).unwrap()).unwrap();
    let cluster = cluster_with(fixture.rows, fixture.written_ns).await;
    let [key, session] = fixture.callers.map(|(id, secret, token)| caller(&id, &secret, token));
    let member = cluster.exchange(&fixture.identity_token).await.session();
    cluster.plain(&member, "GET /bucket").await.ok();
    cluster.call(&key, "AssumeRole", &[ROLE]).await.ok();
    assert_eq!(cluster.plain(&key, "GET /own?uploads").await.element("ID"), "bob");
    for request in GRANTED {
        cluster.plain(&session, request).await.ok();
    }
    let third = cluster.replace_user("bob", &[]).await;
    cluster.call(&third, "AssumeRole", &[ROLE]).await.denied();
    for request in GRANTED {
        cluster.plain(&third, request).await.denied();
    }
    let target = targets::find(&mut cluster.gateway.store().begin(), "hook").await.unwrap();
    assert_eq!([2, 3].map(|it| target.value.bindings.is_successor("bob", it)), [false, true]);
    assert!(root_keys::is_recorded(&*cluster.catalog, "root").await.unwrap());
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture_of_generations() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    cluster.group("staff", &["Allow s3:ListBucket bucket"], &[]).await;
    cluster.tag_web_role("dulse:group:/sales", "staff").await;
    cluster.user("bob", &[]).await;
    let key = cluster.replace_user("bob", &["Allow s3:* own,own/*"]).await;
    cluster.plain(&key, "PUT /own").await.ok();
    cluster.begin_upload(&key, "/own/key", &[]).await;
    cluster.role("app", &trusting("bob"), &[]).await;
    cluster.set_policy(&["Allow to bob s3:ListBucket bucket"]).await;
    cluster
        .send(&cluster.root, "PUT /bucket/key", &[("x-amz-grant-read-acp", "id=bob")], "")
        .await
        .ok();
    cluster.set_target("hook", |it| it.users = vec!["bob".to_owned()]).await;
    cluster.mc_ok("PUT add-service-account", json!({"accessKey": "job"})).await;
    let callers = [key.clone(), cluster.session(&key, &[]).await].map(Option::unwrap).map(|it| {
        (
            it.access_key_id().to_owned(),
            it.secret_access_key().to_owned(),
            it.session_token().map(str::to_owned),
        )
    });
    let rows =
        cluster.catalog.snapshot().into_iter().map(|(key, row)| (key.to_string(), row.value));
    let identity_token = issuer.token(&cluster, json!({"groups": ["/sales"]}));
    let fixture = Fixture {
        rows: rows.collect(),
        callers,
        identity_token,
        written_ns: cluster.clock.wall_ns(),
    };
    serde_json::to_writer_pretty(fs::File::create_new(FILE).unwrap(), &fixture).unwrap();
}
