//! A master that is starting advises no restore and no recovery.

use std::thread;

use reqwest::Method;
use serde_json::Value;

use super::{LIMIT, await_finding, await_healthy, planned_work::check};
use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::attempt,
    masters::{Addresses, ready, submit, try_submit},
};

fn try_health(url: &str) -> Option<Value> {
    let response = attempt(Method::GET, &format!("{url}/cluster/health"), &[], vec![]).ok()?;
    (response.status == 200).then(|| response.json())
}

/// The codes of the first findings that the master at `url` reports.
fn first_codes(url: &str) -> Vec<String> {
    let health = eventually("a status", LIMIT, || try_health(url));
    assert_ne!(health["verdict"], "healthy");
    let findings = health["findings"].as_array().unwrap();
    findings.iter().map(|finding| finding["code"].as_str().unwrap().to_owned()).collect()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restarted_master_is_starting_and_then_reports_a_server_that_stays_away() {
    let mut master = Server::builder().role(Role::Master).start();
    let mut server = master.volume_server().start();
    submit(&master.master_url(), "the only copy");
    let url = master.master_url();
    server.kill9();
    master.kill9();
    master.spawn();
    assert_eq!(first_codes(&url), ["STARTING"]);
    master.await_ready();

    let (passes, text) = check(&master);
    assert!(!passes && text.contains("SERVER_GONE") && !text.contains("STARTING"), "{text}");
    assert!(await_finding(&master, "VOLUME_UNAVAILABLE").contains("volume restore"));
    server.restart();
    await_healthy(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_rebooted_cluster_is_starting_and_is_awaited_without_remedies() {
    let addresses = Addresses::choose();
    let mut servers = ready((0..3).map(|n| addresses.both(n, &[])).collect());
    eventually("an upload", LIMIT, || try_submit(&addresses.url(0), "a file").ok());
    await_healthy(&servers[0]);
    servers.iter_mut().for_each(|server| server.kill9());

    let (first, others) = servers.split_first_mut().unwrap();
    first.spawn();
    assert_eq!(first_codes(&addresses.url(0)), ["STARTING"]);
    let wait = ["cluster", "wait", "--healthy", "--servers=3", "--master", &addresses.peers];
    let output = thread::scope(|scope| {
        let wait = scope.spawn(|| run(dulse().args(wait)));
        others.iter_mut().for_each(|server| server.spawn());
        wait.join().unwrap()
    });
    let waited = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{waited}");
    assert!(!waited.contains("dulse "), "{waited}");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_empty_replacement_of_a_master_advises_no_recovery() {
    let addresses = Addresses::choose();
    let mut masters = ready((0..3).map(|n| addresses.master(n)).collect());
    let _server = addresses.volume_server();
    submit(&addresses.url(0), "a file");
    masters[2].kill9();
    // Without a leader, the replacement could stay outside for longer than a start may take.
    addresses.leader(&[0, 1]);
    masters[2] = addresses.master(2);
    eventually("the replacement has joined", LIMIT, || {
        let health = try_health(&addresses.url(2))?;
        assert!(!health.to_string().contains("cluster recover"), "{health}");
        (health["verdict"] == "healthy").then_some(())
    });
}
