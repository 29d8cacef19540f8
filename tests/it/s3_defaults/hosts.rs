//! A client that puts its bucket in an unlisted host name changes no other bucket.

use std::fs;

use reqwest::Method;

use super::LIMIT;
use crate::{
    backup::commands::{administer, at, back_up, succeeds},
    compat::release_stores::{Expected, Unpacked, ask},
    harness::{Server, eventually},
    http::Answer,
    s3_client::{Caller, elements},
    s3_locality::standalone_gateway,
    s3_protocol::store::{Store, refused},
};

/// The host of a virtual-hosted client of the bucket `archive`.
const HOSTED: &str = "archive.s3.example.test:8333";
/// An endpoint whose name begins like that of the bucket `files`.
const ENDPOINT: &str = "files.example.test";
const SALARIES: &str = "/payroll/salaries.txt";

fn send_to(host: &str, caller: &Caller, method: Method, target: &str) -> Answer {
    caller.send(method, target, &[("host", host)], Vec::new())
}

/// Stores an object through [`ENDPOINT`], and only then creates the bucket `files`.
fn fill(caller: &Caller) {
    for target in ["/payroll", SALARIES] {
        assert_eq!(send_to(ENDPOINT, caller, Method::PUT, target).status, 200);
    }
    for bucket in ["/archive", "/files"] {
        caller.put(bucket, Vec::new());
    }
}

#[track_caller]
fn assert_only_the_endpoint_is_served(caller: &Caller) {
    refused(send_to(HOSTED, caller, Method::DELETE, SALARIES), 400, "InvalidRequest");
    assert_eq!(send_to(ENDPOINT, caller, Method::GET, SALARIES).status, 200);
}

#[test]
fn a_new_store_refuses_a_virtual_hosted_client_from_its_first_request() {
    let store = Store::with(Server::builder().flag("--s3-buckets=archive,payroll"));
    store.ok(&format!("PUT {SALARIES}"), &[], "text");
    for request in [
        "DELETE /payroll/salaries.txt",
        "PUT /payroll/salaries.txt",
        "GET /payroll/salaries.txt",
        "PUT /report.txt",
        "PUT /Report.txt",
        "GET /?list-type=2",
        "POST /?delete",
        "PUT /?versioning",
        "DELETE /",
    ] {
        let answer = store.signed(request, &[("host", HOSTED)], "");
        assert_eq!(answer.status, 400, "{request}: {}", answer.text());
        assert!(answer.text().contains("--s3-domain"), "{request}: {}", answer.text());
    }
    assert_eq!(store.text(SALARIES), "text");
    assert_eq!(elements(&store.text("/"), "Name"), ["archive", "bucket", "payroll"]);
}

#[test]
fn an_endpoint_in_use_outlasts_a_new_bucket_and_a_crash_on_every_gateway() {
    let mut server = Server::builder().start();
    let (_gateway, of_gateway) = standalone_gateway(&server);
    let root = Caller::of(&server);
    fill(&root);
    assert_only_the_endpoint_is_served(&of_gateway);
    server.kill9();
    server.restart();
    assert_only_the_endpoint_is_served(&root);

    // Neither finds anything lost, so refusals go on.
    administer(&server, "s3 check");
    administer(&server, "s3 rebuild");
    assert_only_the_endpoint_is_served(&root);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restored_store_knows_its_endpoints() {
    let server = Server::builder().start();
    let root = Caller::of(&server);
    fill(&root);
    let restored = Server::builder().start();
    succeeds(&restored, "backup restore-cluster", back_up(&server).path());
    assert_only_the_endpoint_is_served(&at(&restored, &root));
}

#[test]
#[ignore = "scenario"]
fn scenario_an_endpoint_is_served_after_a_lost_catalog_is_rebuilt() {
    let mut server = Server::builder().env("DULSE_RAFT_SNAPSHOT_ENTRIES", "20").start();
    let root = Caller::of(&server);
    fill(&root);
    for key in 0..60 {
        root.put(&format!("/files/{key}"), b"text".to_vec());
    }
    server.terminate();
    fs::remove_file(server.dir().join("master/catalog.redb")).unwrap();
    server.restart();
    administer(&server, "s3 rebuild");
    assert_eq!(send_to(ENDPOINT, &Caller::of(&server), Method::GET, SALARIES).status, 200);
    await_notice(&server);
}

#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_an_upgraded_store_gives_a_notice_and_records_endpoints_once_it_is_finalized() {
    let unpacked = Unpacked::new("53608ee2", "cluster");
    let expected: Expected = unpacked.expected();
    let mut servers = unpacked.start(&expected.commands);
    expected.verify(&servers[0]);
    let [first, second] = [0, 1].map(|n| Caller::new(&servers[n], &expected.keys["root"]));
    for bucket in ["/payroll", "/archive", "/files"] {
        assert_eq!(send_to(ENDPOINT, &first, Method::PUT, bucket).status, 200);
    }
    assert_eq!(send_to(HOSTED, &first, Method::HEAD, "/payroll").status, 200);
    let notice = await_notice(&servers[0]);
    assert!(!notice.contains("archive"), "{notice}");
    assert!(servers[0].stderr().contains("add s3.example.test to the gateway's --s3-domain"));
    // Nothing is stored yet, so another gateway does not know the endpoint.
    assert_eq!(send_to(ENDPOINT, &second, Method::HEAD, "/payroll").status, 200);
    await_gateways_in_notice(&servers[0], 2);

    unpacked.finalize(&servers[0]);
    await_gateways_in_notice(&servers[0], 1);
    servers[0].terminate();
    servers[0].restart();
    let status = || Some(send_to(HOSTED, &first, Method::HEAD, "/payroll").status);
    assert_eq!(eventually("a response", LIMIT, || status().filter(|it| *it < 500)), 200);
}

fn notice(server: &Server) -> Option<String> {
    let health = ask(server, "/cluster/health");
    let notice = health["notices"].as_array()?.iter().find(|it| it["code"] == "S3_HOST_DOUBTFUL");
    Some(notice?["sentence"].to_string())
}

fn await_notice(server: &Server) -> String {
    eventually("the notice", LIMIT, || notice(server))
}

/// Waits until the notice names so many of a release's gateways, which all have the same port.
#[cfg(not(target_os = "macos"))]
fn await_gateways_in_notice(server: &Server, count: usize) {
    // One gateway records the endpoint, and another reads it, each within 30 seconds.
    eventually(&format!("the notice names {count} gateways"), 2 * LIMIT, || {
        notice(server).filter(|notice| notice.matches(":7433").count() == count)
    });
}
