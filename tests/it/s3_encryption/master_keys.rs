//! The key file, and the rotation of master keys across gateways.

use std::fs;

use reqwest::Method;
use serde_json::{Value, json};

use super::{KeyFile, LIMIT, ROOT_KEY, SSE_S3, start_with};
use crate::{
    harness::{Process, Server, eventually, free_port, process},
    http::get,
    s3_client::{Caller, s3},
    s3_protocol::store::{Store, refused},
};

fn await_status(store: &Store, fingerprint: &str, state: &str, missing_on: &[&str]) {
    eventually(&format!("{fingerprint} is {state}, and missing on {missing_on:?}"), LIMIT, || {
        let listed = s3(&store.server, &["master-key", "list", "--json"]).1;
        let key: Value = listed.lines().find(|line| line.contains(fingerprint))?.parse().ok()?;
        (key["state"] == state && key["missing_on"] == json!(missing_on)).then_some(())
    });
}

fn start_gateway(store: &Store, keys: &KeyFile) -> (Process, Caller) {
    let master = format!("--master={}", store.server.master_address());
    let port = free_port();
    let args = vec!["s3".to_owned(), master, format!("--s3-port={port}"), keys.flag()];
    let envs = ROOT_KEY.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut gateway = process(tempfile::tempdir().unwrap(), args, envs.into());
    gateway.spawn();
    gateway.await_ready();
    (gateway, Caller { host: format!("127.0.0.1:{port}"), ..store.caller.clone() })
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_new_version_is_used_once_every_gateway_has_it_and_no_data_is_rewritten() {
    let (keys, [first]) = KeyFile::with(["default"]);
    let (copy, []) = KeyFile::with([]);
    fs::copy(keys.path(), copy.path()).unwrap();
    let store = start_with(&keys);
    let (mut gateway, other) = start_gateway(&store, &copy);

    let second = keys.add("default");
    await_status(&store, &second, "inactive", &[&other.host]);
    store.ok("PUT /bucket/old", SSE_S3, "old");
    assert_eq!(other.get("/bucket/old").text(), "old");

    fs::copy(keys.path(), copy.path()).unwrap();
    await_status(&store, &second, "active", &[]);
    assert_eq!(other.send(Method::PUT, "/bucket/new", SSE_S3, "new".into()).status, 200);
    assert_eq!([store.text("/bucket/old"), store.text("/bucket/new")], ["old", "new"]);

    let complete = fs::read_to_string(keys.path()).unwrap();
    let without_first: Vec<_> = complete.lines().filter(|line| !line.contains(&first)).collect();
    fs::write(copy.path(), without_first.join("\r\n")).unwrap();
    await_status(&store, &first, "retired", &[&other.host]);
    assert_eq!(other.get("/bucket/old").text(), "old");
    assert!(gateway.terminate().success());
    await_status(&store, &first, "retired", &[]);

    let (gateway, other) = start_gateway(&store, &copy);
    assert!(refused(other.get("/bucket/old"), 503, "ServiceUnavailable").contains(&first));
    assert_eq!(other.get("/bucket/new").text(), "new");
    assert!(gateway.stderr().contains(&format!("this gateway lacks version {first}")));
}

fn await_readiness(host: &str, status: u16) {
    eventually(&format!("/readyz returns {status}"), LIMIT, || {
        (get(&format!("http://{host}/readyz")).status == status).then_some(())
    });
}

#[test]
fn a_start_with_another_key_file_activates_nothing() {
    let (keys, [right]) = KeyFile::with(["default"]);
    let (other, wrong) = KeyFile::with(["default", "payroll"]);
    let mut store = start_with(&keys);
    await_status(&store, &right, "active", &[]);
    let right_file = fs::read(keys.path()).unwrap();
    store.server.terminate();
    fs::copy(other.path(), keys.path()).unwrap();
    store.server.restart();
    // The gateway says so after it has considered its keys for activation.
    eventually("the gateway reports the missing key", LIMIT, || {
        store.server.stderr().contains(&format!("this gateway lacks version {right}")).then_some(())
    });
    wrong.iter().for_each(|fingerprint| await_status(&store, fingerprint, "inactive", &[]));
    await_readiness(&store.caller.host, 503);

    fs::write(keys.path(), right_file).unwrap();
    await_readiness(&store.caller.host, 200);
    await_status(&store, &right, "active", &[]);
    let (is_success, output) = s3(&store.server, &["master-key", "list", "--replace", &right]);
    assert!(!is_success && output.contains("a live gateway has this version"), "{output}");
    store.ok("PUT /bucket/a", SSE_S3, "text");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_gateway_is_ready_only_with_the_active_master_key() {
    let (keys, [active]) = KeyFile::with(["default"]);
    let (copy, _) = KeyFile::with(["default"]);
    let store = start_with(&keys);
    await_status(&store, &active, "active", &[]);
    let (_gateway, other) = start_gateway(&store, &copy);
    await_readiness(&other.host, 503);
    assert_eq!(get(&format!("http://{}/healthz", other.host)).status, 200);
    await_readiness(&store.caller.host, 200);
    fs::copy(keys.path(), copy.path()).unwrap();
    await_readiness(&other.host, 200);

    // A tenant's key that is taken out of all files does not take all gateways out of service.
    let only_default = fs::read(keys.path()).unwrap();
    let tenant = keys.add("tenant");
    fs::copy(keys.path(), copy.path()).unwrap();
    await_status(&store, &tenant, "active", &[]);
    fs::write(copy.path(), only_default).unwrap();
    let with_it = [(super::ALGORITHM, "aws:kms"), (super::KEY_ID, "tenant")];
    eventually("the key is gone", LIMIT, || {
        let put = other.send(reqwest::Method::PUT, "/bucket/tenant", &with_it, Vec::new());
        (put.status != 200).then_some(())
    });
    assert_eq!(get(&format!("http://{}/readyz", other.host)).status, 200);
}

#[test]
fn a_server_does_not_start_with_an_unusable_key_file() {
    let (keys, _) = KeyFile::with(["default"]);
    let (absent, []) = KeyFile::with([]);
    for (builder, expected) in [
        (Server::builder().dir(keys.0.path()).flag(keys.flag()), "inside the data directory"),
        (Server::builder().flag(absent.flag()), "cannot read the key file"),
    ] {
        let output = builder.run_to_exit();
        let message = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && message.contains(expected), "{message}");
    }
}
