//! A copy that outlasts a client's read timeout.

use rustix::process::Signal;

use super::store::Store;
use crate::{harness::Server, http::runtime};

#[test]
fn a_stalled_copy_responds_at_once_with_its_version_id() {
    let server = Server::builder().flag("--default-replication=001").start();
    let replica = server.volume_server().start();
    let store = Store { caller: crate::s3_client::Caller::of(&server), server };
    store.ok("PUT /bucket", &[], "");
    store.enable_versioning();
    store.ok("PUT /bucket/a", &[], "");
    let request = store.presign("PUT /bucket/b", &[("x-amz-copy-source", "bucket/a")]);
    let url = request.replace("PUT ", &store.server.s3_url());

    // The copy cannot finish until the response has begun.
    replica.signal(Signal::STOP);
    let response =
        runtime().block_on(async { crate::http::client().put(url).send().await }).unwrap();
    replica.signal(Signal::CONT);
    let id = response.headers()["x-amz-version-id"].clone();
    assert!(runtime().block_on(response.text()).unwrap().ends_with("</CopyObjectResult>"));
    assert_eq!(store.ok("HEAD /bucket/b", &[], "").headers["x-amz-version-id"], id);
}
