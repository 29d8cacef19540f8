//! The probes of a first start and of a rolling restart, and a change of the cluster secret.

use std::fs;

use dulse_shared::net::cluster_secret::ClusterSecret;
use reqwest::Method;

use super::{LIMIT, command, succeed};
use crate::{
    harness::{Role, Server, eventually, free_port},
    http::{attempt, get},
    masters::{Addresses, ready, try_submit},
    several_disks::Disks,
};

fn await_status(url: &str, status: u16) {
    eventually(&format!("{status} from {url}"), LIMIT, || {
        attempt(Method::GET, url, &[], Vec::new()).ok().filter(|it| it.status == status)
    });
}

fn address_of(server: &Server) -> String {
    server.volume_url().trim_start_matches("http://").to_owned()
}

#[test]
#[ignore = "scenario"]
fn scenario_the_first_of_three_servers_is_alive_but_not_ready_while_it_is_alone() {
    let addresses = Addresses::choose();
    let s3 = free_port();
    let volume = free_port();
    let first = addresses.both_builder(0).port("s3-port", s3).port("volume-port", volume).spawn();
    let url = |port, path| format!("http://127.0.0.1:{port}{path}");
    for port in [s3, volume, addresses.ports[0].0] {
        await_status(&url(port, "/healthz"), 200);
        assert_eq!(get(&url(port, "/readyz")).status, 503);
    }
    get(&url(volume, "/startupz")).error(503, "not_ready");

    let _all = ready(vec![first, addresses.both(1, &[]), addresses.both(2, &[])]);
    await_status(&url(s3, "/readyz"), 200);
    await_status(&url(volume, "/startupz"), 200);
}

#[test]
fn the_next_server_may_stop_only_when_the_replicas_of_the_last_are_back() {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let mut one = master.volume_server().start();
    let mut two = master.volume_server().start();
    let fid = eventually("an upload", LIMIT, || try_submit(&master.master_url(), "data").ok());
    let probe = format!("{}/cluster/safe-to-stop", master.master_url());
    let masters = master.master_address();
    let prepare = |address: &str, timeout| {
        command(&["cluster", "prepare-stop", address, "--timeout", timeout, "--master", &masters])
    };
    await_status(&probe, 200);
    assert!(prepare("127.0.0.1:1", "20s").1.contains("unknown volume server"));
    assert_eq!(prepare(&address_of(&one), "20s").0, 0);
    let (code, text) = prepare(&address_of(&two), "0s");
    assert!(code == 1 && text.contains("has the turn"), "{text}");
    eventually("the probe", LIMIT, || get(&probe).text().contains("has the turn").then_some(()));

    assert!(one.terminate().success());
    await_status(&probe, 503);
    one.restart();
    await_status(&format!("{}/startupz", one.volume_url()), 200);
    // A delete needs both replicas.
    let deleted = attempt(Method::DELETE, &format!("{}/{fid}", one.volume_url()), &[], Vec::new());
    assert_eq!(deleted.unwrap().status, 202);
    assert_eq!(prepare(&address_of(&two), "20s").0, 0);

    // A server must not wait for replicas that are elsewhere, and lost.
    two.kill9();
    one.kill9();
    one.restart();
    await_status(&format!("{}/startupz", one.volume_url()), 200);
    await_status(&probe, 503);
}

#[test]
#[ignore = "scenario"]
fn scenario_one_process_with_three_disks_is_not_redundant() {
    let disks = Disks::choose();
    let server = disks.server(&[1, 2, 3]).start();
    let probe = format!("{}/cluster/safe-to-stop", server.master_url());
    let response = eventually("200", LIMIT, || Some(get(&probe)).filter(|it| it.status == 200));
    assert_eq!(response.json()["status"], "not_redundant");
}

#[test]
#[ignore = "scenario"]
fn scenario_servers_in_neighbouring_steps_of_a_change_of_the_secret_work_together() {
    let scratch = tempfile::tempdir().unwrap();
    let [old, new] = [(); 2].map(|()| ClusterSecret::generate().unwrap().to_text());
    let file = scratch.path().join("cluster.secret");
    let flag = format!("--cluster-secret-file={}", file.display());
    fs::write(&file, &old).unwrap();
    let master = Server::builder().role(Role::Master).flag(&flag).start();
    let url = master.master_url();
    let address = master.master_address();
    let mut servers = [master.volume_server().flag(&flag).start(), master];
    let list = ["cluster", "masters", "list", &flag, "--master", &address];
    for step in [format!("{old}{new}"), format!("{new}\r\n{old}"), new.clone()] {
        fs::write(&file, step).unwrap();
        for server in &mut servers {
            assert!(server.terminate().success());
            server.restart();
            eventually("an upload", LIMIT, || try_submit(&url, "data").ok());
            succeed(&list);
        }
    }
    for (text, error) in [
        (old.clone(), "different cluster secret"),
        (format!("{new}{}", &old[..40]), "truncated"),
        (format!("{new}{old}{old}"), "more than 2"),
    ] {
        fs::write(&file, text).unwrap();
        let (code, text) = command(&list);
        assert!(code != 0 && text.contains(error), "{text}");
    }
}
