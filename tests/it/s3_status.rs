//! What a gateway publishes about its background work shows in health, status, metrics and the page.

use std::time::Duration;

use dulse_cli_roles::s3_catalog::S3Catalog;
use dulse_client::Client;
use dulse_shared::{
    net::routes,
    wire::{Commit, S3Status},
};
use reqwest::Method;
use serde_json::json;

use crate::{
    backup::commands::call_master,
    harness::{Role, Server, dulse, eventually, run},
    http::{get, runtime, send},
};

#[test]
fn a_gateway_of_an_earlier_release_is_a_risk() {
    let master = Server::builder().role(Role::Master).start();
    let _volume = master.volume_server().start();
    let url = format!("http://{}{}", master.master_cluster_address(), routes::GATEWAY_REPORT);
    let level = dulse_shared::wire::FeatureLevel::LOWEST.to_string();
    let headers = [("content-type", "application/json"), ("dulse-feature-level", &level)];
    let report = json!({ "run": 7, "address": "old:8333" }).to_string();
    eventually("the finding", Duration::from_secs(30), || {
        send(Method::POST, &url, &headers, report.clone().into());
        let health = get(&format!("{}/cluster/health", master.master_url())).text();
        health.contains("the S3 gateway at old:8333 runs an earlier release").then_some(())
    });
}

#[test]
fn quarantine_and_backlog_are_information_and_findings_are_risks() {
    let master = Server::builder().role(Role::Master).start();
    let _volume = master.volume_server().start();
    let catalog = S3Catalog::from(Client::new(&[master.master_address()]).unwrap());
    let publish = |value: String| {
        let rows = vec![(S3Status::KEY.to_owned(), Some(value.into()))];
        assert!(runtime().block_on(catalog.commit(&Commit { rows, ..Commit::default() })).unwrap());
        call_master(&master, routes::GATEWAY_REPORT.target(), &json!({"status_age_secs": 0}));
    };
    let page = |path: &str| get(&format!("{}/{path}", master.master_url()));
    let status = || {
        let output = run(dulse().args(["status", "--master", &master.master_address()]));
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(page("cluster/health").json().get("s3"), None);

    publish(
        json!({"gc_backlog": 7, "gc_backlog_age_secs": 9, "quarantined_needles": 3}).to_string(),
    );
    let health = page("cluster/health").json();
    assert_eq!(health["verdict"], "healthy", "{health}");
    assert_eq!(health["s3"]["gc_backlog"], 7);
    let text = status();
    assert!(
        text.contains("3 needles in quarantine") && text.contains("backlog 7 (oldest 9 s)"),
        "{text}"
    );
    assert!(page("ui").text().contains("in 3 quarantined S3 needles"));

    publish(json!({"findings": [["S3_GC_STUCK", "deletions fail"]]}).to_string());
    assert_eq!(page("cluster/health").json()["verdict"], "at_risk");
    for text in [status(), page("ui").text(), page("metrics").text()] {
        assert!(text.contains("S3_GC_STUCK"), "{text}");
    }
    publish("{".to_owned());
    assert!(status().contains("S3_STATUS_INVALID"));
}
