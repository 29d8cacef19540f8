//! One server grows into three with `--peers`, and no other command.

pub(crate) mod newcomers;
#[cfg(target_os = "linux")]
mod unlisted;

use std::{process::Command, time::Duration};

use reqwest::Method;
use serde_json::Value;

use crate::{
    harness::{Server, ServerBuilder, dulse, eventually, run},
    health::{await_finding, await_healthy},
    http::attempt,
    masters::{Addresses, ready, try_submit},
    needles::Needles,
    s3_client::s3,
};

const LIMIT: Duration = Duration::from_secs(60);

/// Runs a server alone with the flags in `alone`, stores a file, and restarts the server with two
/// new peers.
fn grown(dir: &tempfile::TempDir, alone: &[&str]) -> (Addresses, Vec<Server>, Needles) {
    let addresses = Addresses::choose();
    let (port, cluster_port) = addresses.ports[0];
    let first = || {
        Server::builder()
            .dir(dir.path())
            .port("master-port", port)
            .port("master-cluster-port", cluster_port)
    };
    let mut single =
        alone.iter().fold(first(), |server: ServerBuilder, flag| server.flag(*flag)).start();
    let mut needles = Needles::default();
    needles.put(&single, b"stored by a single server");
    assert!(single.terminate().success());

    let first = first().flag(format!("--peers={}", addresses.peers)).spawn();
    let servers = ready(vec![first, addresses.both(1, &[]), addresses.both(2, &[])]);
    (addresses, servers, needles)
}

#[test]
fn a_grown_cluster_is_healthy_only_once_it_survives_its_first_server() {
    let dir = tempfile::tempdir().unwrap();
    let (addresses, mut servers, needles) = grown(&dir, &[]);
    let wait = ["cluster", "wait", "--healthy", "--servers", "3", "--timeout", "60s"];
    assert!(run(dulse().args(wait).env("DULSE_MASTER", &addresses.peers)).status.success());

    servers[0].kill9();
    eventually("an upload", LIMIT, || try_submit(&addresses.url(1), "without the first").ok());
    await_finding(&servers[1], "SERVER_GONE");
    needles.assert_kept(&servers[1]);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_endpoint_of_a_grown_cluster_is_not_the_single_servers() {
    let dir = tempfile::tempdir().unwrap();
    let (_, servers, _) = grown(&dir, &[]);
    let (is_success, output) = s3(&servers[1], &["env"]);
    let is_named = |server: &Server| output.contains(&format!("={} ", server.s3_url()));
    assert!(is_success && servers.iter().any(is_named), "{output}");
}

#[test]
#[ignore = "scenario"]
fn scenario_servers_that_were_each_used_alone_take_no_uploads_until_one_is_chosen() {
    for used in [3, 2] {
        let addresses = Addresses::choose();
        let root = tempfile::tempdir().unwrap();
        let dir = |n: usize| root.path().join(n.to_string());
        let mut files = [(); 3].map(|()| Needles::default());
        for (n, needles) in files.iter_mut().enumerate().take(used) {
            let mut alone = Server::builder().dir(dir(n)).start();
            needles.put(&alone, b"stored by a single server");
            assert!(alone.terminate().success());
        }
        let spawn = |n: usize| addresses.both_builder(n).dir(dir(n)).spawn();
        let mut servers: Vec<_> = (0..used).map(spawn).collect();
        let procedures: Vec<_> = (0..used).map(|n| await_procedure(&addresses.url(n))).collect();
        // An empty server starts only now, because it could join either cluster until they have met.
        servers.extend((used..3).map(spawn));
        await_procedure(&addresses.url(2));
        for n in 0..3 {
            try_submit(&addresses.url(n), "would be stranded").unwrap_err();
        }

        servers.iter_mut().for_each(|server| server.kill9());
        for n in [0, 2].into_iter().filter(|n| *n < used) {
            let command = procedures[n].split('`').nth(1).unwrap();
            assert!(run(Command::new("sh").args(["-c", command])).status.success(), "{command}");
        }
        servers.iter_mut().for_each(|server| server.spawn());
        servers.iter_mut().for_each(|server| server.await_ready());
        await_healthy(&servers[0]);
        files[1].assert_kept(&servers[0]);
    }
}

/// Waits until the master at `url` tells the operator to choose one machine's data.
fn await_procedure(url: &str) -> String {
    eventually("the procedure", LIMIT, || {
        let health = attempt(Method::GET, &format!("{url}/cluster/health"), &[], vec![]).ok()?;
        let health: Value = serde_json::from_str(&health.text()).ok()?;
        let findings = health["findings"].as_array()?;
        let mut sentences = findings.iter().filter_map(|finding| finding["sentence"].as_str());
        sentences.find(|it| it.contains("choose the machine whose data to keep")).map(str::to_owned)
    })
}

#[test]
#[ignore = "scenario"]
fn scenario_replication_that_was_chosen_is_raised_only_by_the_printed_command() {
    let dir = tempfile::tempdir().unwrap();
    let (addresses, servers, _) = grown(&dir, &["--default-replication=000"]);
    let health = await_healthy(&servers[0]);
    assert_eq!(health["tolerance"]["servers"], 0);
    assert!(
        health["notices"].to_string().contains("`dulse collection replication '' 001`"),
        "{health}"
    );

    let raise = ["collection", "replication", "", "001"];
    eventually("the command", LIMIT, || {
        run(dulse().args(raise).env("DULSE_MASTER", &addresses.peers))
            .status
            .success()
            .then_some(())
    });
    let health = eventually("a second replica", LIMIT, || {
        Some(await_healthy(&servers[0])).filter(|health| health["tolerance"]["servers"] == 1)
    });
    assert!(!health["notices"].to_string().contains("REPLICATION_BELOW_DEFAULT"), "{health}");
}
