//! One server grows into three with `--peers`, and no other command.

pub(crate) mod newcomers;

use std::time::Duration;

use crate::{
    harness::{Server, ServerBuilder, dulse, eventually, run},
    health::{await_finding, await_healthy},
    masters::{Addresses, ready, try_submit},
    needles::Needles,
};

const LIMIT: Duration = Duration::from_secs(60);

/// Runs a server alone, stores a file, and restarts it beside two new ones. `alone` are its first flags.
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
