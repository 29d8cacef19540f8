//! A copy that outlasts a client's read timeout.

use std::time::Duration;

use rustix::process::Signal;

use super::store::Store;
use crate::{
    harness::{Server, eventually},
    http::{client, runtime},
};

#[test]
#[ignore = "scenario"]
fn scenario_a_stalled_copy_responds_early_and_finishes_even_if_its_client_leaves() {
    let server = Server::builder().flag("--default-replication=001").start();
    let replica = server.volume_server().start();
    let store = Store { caller: crate::s3_client::Caller::of(&server), server };
    store.ok("PUT /bucket", &[], "");
    store.enable_versioning();
    store.ok("PUT /bucket/a", &[], "");
    let request = store.presign("PUT /bucket/b", &[("x-amz-copy-source", "bucket/a")]);
    let url = request.replace("PUT ", &store.server.s3_url());

    for reads_result in [true, false] {
        // The copy cannot finish until the response has begun.
        replica.signal(Signal::STOP);
        let request = client().put(&url).header("amz-sdk-invocation-id", "1");
        let response = runtime().block_on(async { request.send().await }).unwrap();
        let id = response.headers()["x-amz-version-id"].clone();
        let response = reads_result.then_some(response);
        store.ok("HEAD /bucket", &[], "");
        replica.signal(Signal::CONT);
        if let Some(response) = response {
            assert!(runtime().block_on(response.text()).unwrap().ends_with("</CopyObjectResult>"));
        }
        eventually("the copy", Duration::from_secs(20), || {
            (store.ok("HEAD /bucket/b", &[], "").headers["x-amz-version-id"] == id).then_some(())
        });
    }
}
