//! Stored secret keys are encrypted, and an operator who has lost the key file can get back in.

use std::fs;

use serde_json::Value;

use super::{KeyFile, LIMIT, SSE_S3, at_rest::contains};
use crate::{
    harness::{Server, eventually},
    http::get,
    s3_client::{Caller, s3},
    s3_protocol::store::{Store, refused},
};

#[track_caller]
fn first_key(server: &Server, command: &[&str]) -> Value {
    let (is_success, output) = s3(server, &[command, &["--json"]].concat());
    assert!(is_success, "{command:?}: {output}");
    output.lines().next().unwrap().parse().unwrap()
}

fn await_finding(server: &Server, is_expected: bool) {
    eventually("the health finding changes", LIMIT, || {
        let health = get(&format!("{}/cluster/health", server.master_url())).text();
        (health.contains("S3_MASTER_KEY_MISSING") == is_expected).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_secrets_need_the_key_file_and_a_new_file_restores_access_after_its_loss() {
    let (keys, [lost]) = KeyFile::with(["default"]);
    let flag = keys.flag();
    let builder = Server::builder().flag("--s3-gc-grace=1s");
    let server = builder.flag(&flag).start();
    let caller = Caller::new(&server, &first_key(&server, &["key", "list", &flag]));
    let mut store = Store { server, caller };
    store.ok("PUT /bucket", &[], "");
    store.ok("PUT /bucket/encrypted", SSE_S3, "text");
    store.ok("PUT /bucket/plain", &[], "text");
    let access_key = store.caller.access_key.clone();

    assert_eq!(first_key(&store.server, &["key", "list"])["secret_key"], Value::Null);
    for command in [&["env"][..], &["key", "add"], &["key", "rotate", &access_key]] {
        let (is_success, output) = s3(&store.server, command);
        assert!(!is_success && output.contains("--s3-key-file"), "{command:?}: {output}");
    }
    assert!(s3(&store.server, &["env", &flag]).1.contains(&store.caller.secret_key));
    let rotated = first_key(&store.server, &["key", "rotate", &access_key, &flag]);
    let rotated = Caller::new(&store.server, &rotated);
    assert_eq!(rotated.get("/bucket/encrypted").text(), "text");
    store.server.terminate();
    assert!(!contains(store.server.dir(), &[&store.caller.secret_key, &rotated.secret_key]));

    fs::remove_file(keys.path()).unwrap();
    keys.add("default");
    store.server.restart();
    let message = refused(store.signed("GET /bucket/plain", &[], ""), 503, "ServiceUnavailable");
    assert!(message.contains(&lost), "{message}");
    await_finding(&store.server, true);
    eventually("the lost key is replaced", LIMIT, || {
        s3(&store.server, &["master-key", "list", "--replace", &lost]).0.then_some(())
    });
    eventually("the gateway is ready", LIMIT, || {
        (get(&format!("{}/readyz", store.server.s3_url())).status == 200).then_some(())
    });
    let new = first_key(&store.server, &["key", "add", "--bucket=*", "--right=all", &flag]);
    store.caller = Caller::new(&store.server, &new);
    assert!(s3(&store.server, &["env", &flag]).1.contains(&store.caller.secret_key));
    assert_eq!(store.text("/bucket/plain"), "text");
    refused(store.signed("GET /bucket/encrypted", &[], ""), 503, "ServiceUnavailable");
    assert!(s3(&store.server, &["key", "delete", &access_key]).0);
    assert!(s3(&store.server, &["master-key", "list", "--forget", &lost]).0);
    await_finding(&store.server, false);
}
