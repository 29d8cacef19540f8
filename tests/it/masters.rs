//! Three masters as processes: bootstrap, loss of the leader, loss of a directory, and rolling
//! stops.

#[cfg(target_os = "linux")]
mod catch_up;
#[cfg(target_os = "linux")]
mod contract;
#[cfg(target_os = "linux")]
mod damage;
#[cfg(target_os = "linux")]
mod divergence;
#[cfg(target_os = "linux")]
mod link;
#[cfg(target_os = "linux")]
mod quorum;

use std::{collections::HashSet, time::Duration};

use dulse_shared::clock::Clock;
use reqwest::Method;
use serde_json::Value;

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, free_port, run},
    http::{attempt, get, get_by_way_of, send},
};

/// Elections take under a second and a half; the rest is for a busy machine.
const LIMIT: Duration = Duration::from_secs(20);

/// The public and cluster ports of three masters, and their `--peers` list.
pub struct Addresses {
    pub ports: Vec<(u16, u16)>,
    pub peers: String,
}

impl Addresses {
    pub fn choose() -> Self {
        let ports: Vec<(u16, u16)> = (0..3).map(|_| (free_port(), free_port())).collect();
        let addresses: Vec<String> =
            ports.iter().map(|(port, cluster)| format!("127.0.0.1:{port}.{cluster}")).collect();
        Self { ports, peers: addresses.join(",") }
    }

    pub fn url(&self, n: usize) -> String {
        format!("http://127.0.0.1:{}", self.ports[n].0)
    }

    /// Starts master `n` without waiting for it.
    pub fn master(&self, n: usize) -> Server {
        self.master_with(n, &["--default-replication=000"])
    }

    pub fn master_with(&self, n: usize, flags: &[&str]) -> Server {
        let (port, cluster_port) = self.ports[n];
        let server = Server::builder()
            .role(Role::Master)
            .port("port", port)
            .port("cluster-port", cluster_port)
            .flag(format!("--peers={}", self.peers));
        flags.iter().fold(server, |server, flag| server.flag(*flag)).spawn()
    }

    /// Starts `dulse server` as peer `n`, without waiting for it.
    pub fn both(&self, n: usize, flags: &[&str]) -> Server {
        flags.iter().fold(self.both_builder(n), |server, flag| server.flag(*flag)).spawn()
    }

    pub fn both_builder(&self, n: usize) -> ServerBuilder {
        let (port, cluster_port) = self.ports[n];
        Server::builder()
            .port("master-port", port)
            .port("master-cluster-port", cluster_port)
            .flag(format!("--peers={}", self.peers))
    }

    pub fn volume_server(&self) -> Server {
        Server::builder().role(Role::Volume).flag(format!("--master={}", self.peers)).start()
    }

    pub fn leader(&self, among: &[usize]) -> usize {
        eventually("a leader", LIMIT, || {
            let leads = |n: &&usize| {
                let status =
                    attempt(Method::GET, &format!("{}/cluster/status", self.url(**n)), &[], vec![]);
                status.is_ok_and(|answer| answer.status == 200 && answer.json()["IsLeader"] == true)
            };
            among.iter().find(leads).copied()
        })
    }
}

pub fn ready(mut servers: Vec<Server>) -> Vec<Server> {
    for server in &mut servers {
        server.await_ready();
    }
    servers
}

/// Uploads a body through this master, and returns its fid.
pub fn submit(master_url: &str, body: &str) -> String {
    try_submit(master_url, body).unwrap_or_else(|problem| panic!("{problem}"))
}

pub fn try_submit(master_url: &str, body: &str) -> Result<String, String> {
    let headers = [("content-type", "application/octet-stream")];
    let answer = send(Method::POST, &format!("{master_url}/submit"), &headers, body.into());
    if answer.status == 201 { Ok(text(&answer.json()["fid"])) } else { Err(answer.text()) }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

/// A fid without its cookie: the volume and key, which no two needles may share.
pub fn id_of(fid: &str) -> String {
    fid[..fid.len() - 8].to_owned()
}

#[test]
fn any_master_assigns_and_finds_and_another_one_leads_when_the_leader_dies() {
    let addresses = Addresses::choose();
    let mut masters = ready((0..3).map(|n| addresses.master(n)).collect());
    let _volume = addresses.volume_server();
    let mut stored: Vec<(String, String)> = Vec::new();
    let store = |n: usize, stored: &mut Vec<(String, String)>| {
        let body = format!("body {}", stored.len());
        stored.push((submit(&addresses.url(n), &body), body));
    };
    for n in 0..9 {
        store(n % 3, &mut stored);
    }
    for n in 0..3 {
        let grown = get(&format!("{}/vol/grow?count=1&collection=c{n}", addresses.url(n)));
        assert_eq!((grown.status, grown.json()["count"].as_u64()), (200, Some(1)), "{n}");
    }
    for killed in 0..2 {
        let leader = addresses.leader(&[0, 1, 2]);
        let clock = Clock::System;
        let begin = clock.boot();
        masters[leader].kill9();
        let others: Vec<usize> = (0..3).filter(|n| *n != leader).collect();
        // A follower holds the request until somebody leads.
        let assigned = eventually("an assign", LIMIT, || {
            let answer = get(&format!("{}/dir/assign", addresses.url(others[0])));
            (answer.status == 200).then(|| text(&answer.json()["fid"]))
        });
        println!("{:?} from the kill to the next assign", clock.since(begin));
        stored.push((assigned, String::new()));
        for n in 0..4 {
            store(others[n % 2], &mut stored);
        }
        let next = addresses.leader(&others);
        assert_ne!(next, leader, "after {killed} kills");
        let health = || get(&format!("{}/cluster/health", addresses.url(next))).text();
        let gone = format!("master {} is unreachable", masters[leader].master_address());
        eventually("it is missed", LIMIT, || health().contains(&gone).then_some(()));
        masters[leader].restart();
        store(leader, &mut stored);
    }
    let ids: HashSet<String> = stored.iter().map(|(fid, _)| id_of(fid)).collect();
    assert_eq!(ids.len(), stored.len(), "{stored:?}");
    for n in 0..3 {
        for (fid, body) in stored.iter().filter(|(_, body)| !body.is_empty()) {
            assert_eq!(get_by_way_of(&addresses.url(n), fid).text(), *body);
        }
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_that_lost_its_directory_is_taken_in_again() {
    let addresses = Addresses::choose();
    let mut masters = ready((0..3).map(|n| addresses.master(n)).collect());
    let _volume = addresses.volume_server();
    let fid = submit(&addresses.url(0), "kept");
    masters[1].kill9();
    std::fs::remove_dir_all(masters[1].dir()).unwrap();
    masters[1].restart();
    assert_eq!(get_by_way_of(&addresses.url(1), &fid).text(), "kept");
    // Its vote makes the majority with one of the others.
    eventually("its vote", LIMIT, || {
        let page = get(&format!("{}/ui/status.json", addresses.url(1))).json();
        let masters = page["masters"].as_array().unwrap().clone();
        let votes = masters.iter().filter(|m| m["role"] != "learner").count();
        (masters.len() == 3 && votes == 3).then_some(())
    });
    masters[2].kill9();
    let again = eventually("an upload", LIMIT, || try_submit(&addresses.url(1), "kept").ok());
    assert_ne!(id_of(&again), id_of(&fid));
}

#[test]
fn masters_with_different_lists_say_both() {
    let addresses = Addresses::choose();
    let first = addresses.master(0);
    let (two, _) = addresses.peers.rsplit_once(',').unwrap();
    let other = Addresses { ports: addresses.ports.clone(), peers: two.to_owned() };
    let second = other.master(1);
    for server in [&first, &second] {
        eventually("both lists", LIMIT, || {
            let said = server.stderr();
            let is_told = |list: &str| {
                said.contains(&format!("--peers {list}, "))
                    || said.contains(&format!("--peers {list};"))
            };
            // They are told in order.
            let sorted = |peers: &str| {
                let mut list: Vec<&str> = peers.split(',').collect();
                list.sort_unstable();
                list.join(",")
            };
            (is_told(&sorted(two)) && is_told(&sorted(&addresses.peers))).then_some(())
        });
        assert!(!server.stdout().contains("ready"));
    }
}

#[test]
fn a_cluster_of_one_master_grows_to_three_while_it_serves() {
    let addresses = Addresses::choose();
    let one = addresses.peers.split(',').next().unwrap().to_owned();
    let alone = Addresses { ports: addresses.ports.clone(), peers: one.clone() };
    let mut first = ready(vec![alone.master(0)]);
    let volumes = [alone.volume_server(), alone.volume_server()];
    let fid = submit(&addresses.url(0), "kept");
    let run_masters = |words: &[&str], ask: &str| {
        let output = run(dulse().args(["cluster", "masters"]).args(words).args(["--master", ask]));
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        (output.status.success(), text(output.stdout), text(output.stderr))
    };
    let mut others = Vec::new();
    for n in 1..3 {
        let mut other = addresses.master(n);
        let address = addresses.peers.split(',').nth(n).unwrap();
        eventually("a hint", LIMIT, || {
            other.stderr().contains(&format!("masters add {address}")).then_some(())
        });
        let (done, table, said) = run_masters(&["add", address], &one);
        assert!(done && table.contains(address), "{table}{said}");
        other.await_ready();
        let (done, table, said) = run_masters(&["add", address], &one);
        assert!(done && table.contains(address), "{table}{said}");
        others.push(other);
    }
    let second = addresses.peers.split(',').nth(1).unwrap();
    let (done, table, said) = run_masters(&["transfer", "--to", second], &one);
    assert!(done, "{table}{said}");
    assert!(said.contains(&format!("{second} is now the leader")), "{table}{said}");
    assert_eq!(addresses.leader(&[0, 1, 2]), 1);
    assert_eq!(get_by_way_of(&addresses.url(2), &fid).text(), "kept");
    eventually("the volume servers have found all masters", LIMIT, || {
        let reports_to = |n| {
            let health = get(&format!("{}/cluster/health", addresses.url(n))).json();
            let servers = health["servers"].as_array().cloned().unwrap_or_default();
            servers.iter().filter(|server| server["state"] == "alive").count() == volumes.len()
        };
        (reports_to(1) && reports_to(2)).then_some(())
    });
    // The one that they were told of is gone, and one of them has to ask where the file is.
    first[0].kill9();
    for volume in &volumes {
        let url = format!("{}/{fid}", volume.volume_url());
        eventually("the file", LIMIT, || (get(&url).text() == "kept").then_some(()));
    }
    first[0].restart();
    // Asked of one that does not lead, about the one that does.
    let (done, table, said) = run_masters(&["remove", second], &one);
    assert!(done && !table.contains(second), "{table}{said}");
    assert!(said.contains("three or five"), "{said}");
    submit(&addresses.url(2), "after");
    let (done, _, said) = run_masters(&["remove", second], &one);
    assert!(!done && said.contains("not a master of this cluster"), "{said}");
    drop(first);
}

#[test]
fn a_peer_list_without_this_master_is_refused_and_names_its_address() {
    let output =
        Server::builder().role(Role::Master).flag("--peers=127.0.0.1:1,127.0.0.1:2").run_to_exit();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2));
    for part in ["127.0.0.1:", "--peers 127.0.0.1:1,127.0.0.1:2", "--ip"] {
        assert!(said.contains(part), "{part} in {said}");
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_three_combined_servers_tolerate_the_loss_of_any_one() {
    let addresses = Addresses::choose();
    let mut servers =
        ready((0..3).map(|n| addresses.both(n, &["--default-replication=000"])).collect());
    let stored: Vec<(String, String)> = (0..30)
        .map(|n| (submit(&addresses.url(n % 3), &format!("body {n}")), format!("body {n}")))
        .collect();
    for (lost, server) in servers.iter_mut().enumerate() {
        let gone = server.volume_url();
        server.kill9();
        let left: Vec<usize> = (0..3).filter(|n| *n != lost).collect();
        eventually("an upload", LIMIT, || try_submit(&addresses.url(left[0]), "meanwhile").ok());
        let mut read = 0;
        for (fid, body) in &stored {
            let redirect = get(&format!("{}/{fid}", addresses.url(left[1])));
            let location = redirect.header("location").unwrap_or_default();
            if redirect.status == 307 && !location.starts_with(&gone) {
                assert_eq!(get(&location).text(), *body, "{fid}");
                read += 1;
            }
        }
        assert!(read > 0, "the two others hold something");
        server.restart();
    }
    for (fid, body) in &stored {
        eventually("every volume", LIMIT, || {
            let redirect = get(&format!("{}/{fid}", addresses.url(0)));
            (redirect.status == 307).then_some(())
        });
        assert_eq!(get_by_way_of(&addresses.url(0), fid).text(), *body);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_masters_that_are_restarted_in_turn_are_not_missed() {
    let addresses = Addresses::choose();
    let mut masters = ready((0..3).map(|n| addresses.master(n)).collect());
    let _volume = addresses.volume_server();
    submit(&addresses.url(0), "first");
    let leader = addresses.leader(&[0, 1, 2]);
    for n in [leader, (leader + 1) % 3, (leader + 2) % 3] {
        assert!(masters[n].terminate().success());
        let clock = Clock::System;
        let begin = clock.boot();
        // Leadership was handed over before it stopped: nobody waits for an election.
        submit(&addresses.url((n + 1) % 3), "meanwhile");
        println!("{:?} for an upload after a master stopped", clock.since(begin));
        masters[n].restart();
    }
}
