//! Every master, page, command and metric reports the same health, and it matches the outcome of
//! real requests.

#[cfg(target_os = "linux")]
mod crash_loops;
#[cfg(target_os = "linux")]
mod directories;
#[cfg(target_os = "linux")]
mod disk_types;
#[cfg(target_os = "linux")]
mod first_contact;
#[cfg(target_os = "linux")]
mod last_copy;
#[cfg(target_os = "linux")]
mod machine_rows;
#[cfg(target_os = "linux")]
mod machines;
#[cfg(target_os = "linux")]
mod masters;
mod planned_work;
mod racks;
mod remedies;
#[cfg(target_os = "linux")]
mod replication;
#[cfg(target_os = "linux")]
pub mod safety;
#[cfg(target_os = "linux")]
mod servers;
#[cfg(target_os = "linux")]
mod stale_replicas;
mod starting;
mod unknowns;
#[cfg(target_os = "linux")]
mod whole_machines;

use std::time::Duration;

use serde_json::Value;

use crate::{
    backup::commands::succeeds,
    harness::{Server, dulse, eventually, run},
    http::get,
    masters::{Addresses, ready, submit, try_submit},
    needles::try_assign,
};

const LIMIT: Duration = Duration::from_secs(60);

pub(crate) fn health(master: &Server) -> Value {
    get(&format!("{}/cluster/health", master.master_url())).json()
}

fn finding(health: &Value, code: &str) -> Option<String> {
    let found = health["findings"].as_array()?.iter().find(|finding| finding["code"] == code)?;
    found["sentence"].as_str().map(str::to_owned)
}

/// The sentence of a finding, once a master reports it.
#[track_caller]
pub(crate) fn await_finding(master: &Server, code: &str) -> String {
    eventually(code, LIMIT, || finding(&health(master), code))
}

#[track_caller]
pub(crate) fn await_healthy(master: &Server) -> Value {
    eventually("health", LIMIT, || {
        Some(health(master)).filter(|health| health["verdict"] == "healthy")
    })
}

fn metric(master: &Server, series: &str) -> Option<u64> {
    let text = get(&format!("{}/metrics", master.master_url())).text();
    text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

fn page(master: &Server) -> String {
    get(&format!("{}/ui", master.master_url())).text()
}

#[test]
#[ignore = "scenario"]
fn scenario_uploads_that_lack_a_slot_are_a_finding_whose_remedy_works() {
    let dir = tempfile::tempdir().unwrap();
    let start =
        |slots| Server::builder().dir(dir.path()).flag(format!("--max-volumes={slots}")).start();
    let mut server = start(1);
    assert!(try_assign(&server, "collection=other").is_ok());
    let refusal = try_submit(&server.master_url(), "refused").unwrap_err();
    assert!(
        refusal.contains("raise --max-volumes") && !refusal.contains("free disk space"),
        "{refusal}"
    );

    let sentence = await_finding(&server, "FULL");
    assert!(
        sentence.contains("the default collection") && sentence.contains("raise --max-volumes"),
        "{sentence}"
    );
    assert_eq!(health(&server)["verdict"], "unavailable");
    assert_eq!(metric(&server, "dulse_health_findings{code=\"FULL\"}"), Some(1));
    eventually("the graph shows errors", LIMIT, || {
        try_submit(&server.master_url(), "refused").unwrap_err();
        let history = get(&format!("{}/ui/history.json", server.master_url())).json();
        history["errors"].as_array()?.iter().any(|rate| rate.as_f64() > Some(0.0)).then_some(())
    });

    assert!(server.terminate().success());
    let server = start(3);
    await_healthy(&server);
    submit(&server.master_url(), "accepted");
}

#[test]
fn data_with_one_replica_is_healthy_but_not_called_replicated() {
    let server = Server::builder().start();
    submit(&server.master_url(), "the only replica");
    let health = await_healthy(&server);
    assert_eq!(health["tolerance"]["disks"], 0);
    let status = run(dulse().arg("status").env("DULSE_MASTER", server.master_address())).stdout;
    for text in [health["summary"].to_string(), page(&server), String::from_utf8(status).unwrap()] {
        assert!(text.contains("single replica") && !text.contains("fully replicated"), "{text}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_followers_report_a_dead_master_as_the_leader_does() {
    let addresses = Addresses::choose();
    let mut masters = ready((0..3).map(|n| addresses.master(n)).collect());
    let _volume = addresses.volume_server();
    let dead = (addresses.leader(&[0, 1, 2]) + 1) % 3;
    masters.iter().for_each(|master| assert_eq!(await_healthy(master)["tolerance"]["masters"], 1));

    masters.remove(dead).kill9();
    let sentences: Vec<String> =
        masters.iter().map(|master| await_finding(master, "MASTER_GONE")).collect();
    assert_eq!(sentences[0], sentences[1]);
    for master in &masters {
        assert_eq!(health(master)["erasure_coding"]["tolerated_master_failures"], 0);
        assert_eq!(metric(master, "dulse_health_findings{code=\"MASTER_GONE\"}"), Some(1));
        assert!(page(master).contains(">2 of 3 masters<"));
        let servers = get(&format!("{}/ui/servers", master.master_url())).text();
        assert!(servers.contains("none can fail without stopping uploads"));
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_the_last_server_of_three_gives_one_account_and_says_what_it_does_not_know() {
    let addresses = Addresses::choose();
    let mut servers =
        ready((0..3).map(|n| addresses.both(n, &["--default-replication=002"])).collect());
    eventually("an upload", LIMIT, || try_submit(&addresses.url(0), "on all three").ok());
    await_healthy(&servers[0]);
    servers[1..].iter_mut().for_each(|server| server.kill9());

    let last = &servers[0];
    await_finding(last, "NO_LEADER");
    let sentence = await_finding(last, "VOLUME_UNAVAILABLE");
    assert!(sentence.contains("nothing needs to be restored"), "{sentence}");
    let health = health(last);
    assert_eq!(health["findings"].to_string().matches("MASTER_GONE").count(), 2);
    assert!(health["notices"].to_string().contains("STATUS_INCOMPLETE"));
    assert_eq!(
        (&health["tolerance"]["masters"], &health["tolerance"]["servers"]),
        (&0.into(), &Value::Null)
    );

    let volumes: u64 =
        health["volumes"].as_object().unwrap().values().filter_map(Value::as_u64).sum();
    assert_eq!(metric(last, "dulse_volumes_unavailable"), Some(volumes));
    let page = page(last);
    let noun = if volumes == 1 { "volume" } else { "volumes" };
    assert!(page.contains(&format!(">{volumes}</b> {noun} unavailable")), "{page}");
    assert!(page.contains("It is unknown how many failures"), "{page}");
    let space = health["space"]["summary"].as_str().unwrap();
    assert!(space.ends_with("Left for new data: unknown. Full: unknown."), "{space}");
    assert!(!page.contains("left for new data"), "{page}");
    for tab in ["fids", "s3", "volumes", "collections", "events", "servers"] {
        let page = get(&format!("{}/ui/{tab}", addresses.url(0))).text();
        assert!(page.contains(r#"id="outage""#) && page.contains("/ui/outage.js"), "{page}");
    }
    assert!(get(&format!("{}/ui/outage.js", addresses.url(0))).text().contains("/cluster/health"));
    let files = get(&format!("{}/ui/fids", addresses.url(0))).text();
    assert!(files.contains(&format!("{}/submit", addresses.url(0))), "{files}");
}

#[test]
fn commands_that_need_no_cluster_secret_accept_its_flag_without_reading_the_file() {
    let server = Server::builder().start();
    let fid = submit(&server.master_url(), "a file");
    let lookup = format!("lookup {fid}");
    let delete = format!("delete {fid}");
    for words in ["status", "cluster wait", "cluster events", "collection list", &lookup, &delete] {
        succeeds(&server, &format!("{words} --cluster-secret-file"), &server.dir().join("absent"));
    }
}
