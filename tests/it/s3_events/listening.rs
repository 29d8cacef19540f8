//! ListenBucketNotification, as `mc watch` and `mc mirror --watch` use it.

use reqwest::{Method, Response};
use serde_json::{Value, json};

use super::LIMIT;
use crate::{
    harness::eventually,
    http::{client, runtime},
    s3_protocol::store::Store,
};

const TARGET: &str =
    "/bucket?events=s3%3AObjectCreated%3A%2A&events=s3%3AObjectRemoved%3A%2A&ping=3600";

fn listen(store: &Store) -> Option<Response> {
    let mut request = client().get(store.server.s3_url() + TARGET);
    for (name, value) in store.caller.sign(&Method::GET, TARGET, &[], b"") {
        request = request.header(name, value);
    }
    Some(runtime().block_on(async { request.send().await }).unwrap())
        .filter(|it| it.status() == 200)
}

/// Asserts that the next events have these names and keys.
#[track_caller]
fn expect(response: &mut Response, events: &[[&str; 2]]) {
    let mut text = String::new();
    while text.matches('\n').count() < events.len() {
        text += str::from_utf8(&runtime().block_on(response.chunk()).unwrap().unwrap()).unwrap();
    }
    for (line, event) in text.lines().zip(events) {
        let record = &serde_json::from_str::<Value>(line).unwrap()["Records"][0];
        assert_eq!([&record["eventName"], &record["s3"]["object"]["key"]], *event);
    }
}

#[test]
fn a_listener_gets_its_buckets_changes_in_order_and_frees_its_place() {
    let store = Store::start();
    let mut open: Vec<_> = std::iter::from_fn(|| listen(&store)).take(5).collect();
    assert_eq!(open.len(), 4);
    for request in ["PUT /other", "PUT /other/key", "PUT /bucket/a%20b", "DELETE /bucket/a%20b"] {
        store.ok(request, &[], "");
    }
    expect(&mut open[3], &[["s3:ObjectCreated:Put", "a b"], ["s3:ObjectRemoved:Delete", "a b"]]);
    open.pop();
    eventually("a free place", LIMIT, || listen(&store));
}

#[test]
fn a_listener_hears_of_a_deleted_version_only_if_the_object_is_gone() {
    let store = Store::start();
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    store.ok("PUT /bucket?versioning", &[], enabled);
    let put = |key| store.ok(&format!("PUT /bucket/{key}"), &[], "").header("x-amz-version-id");
    let [old, _, only] = ["kept", "kept", "gone"].map(|key| put(key).unwrap());
    let mut response = listen(&store).unwrap();
    store.ok(&format!("DELETE /bucket/kept?versionId={old}"), &[], "");
    store.ok(&format!("DELETE /bucket/gone?versionId={only}"), &[], "");
    expect(&mut response, &[["s3:ObjectRemoved:Delete", "gone"]]);
}

#[test]
fn a_stopping_gateway_breaks_the_response_off() {
    let mut store = Store::start();
    let response = listen(&store).unwrap();
    assert!(store.server.terminate().success());
    assert!(runtime().block_on(response.bytes()).is_err());
    assert!(!store.server.stderr().contains("ListenBucketNotification"), "it is no failure");
}

#[test]
fn a_public_bucket_admits_no_anonymous_listener() {
    let store = Store::start();
    let policy = json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Principal": "*", "Action": "s3:List*", "Resource": "arn:aws:s3:::bucket" },
    ]});
    store.ok("PUT /bucket?policy", &[], &policy.to_string());
    let status = |target| {
        let request = client().get(store.server.s3_url() + target);
        runtime().block_on(async { request.send().await }).unwrap().status()
    };
    assert_eq!([status("/bucket"), status(TARGET)], [200, 403]);
}
