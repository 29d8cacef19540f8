//! Masters join a running cluster from `--peers`, and the cluster is at risk until they have.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    harness::{Server, ServerBuilder, dulse, eventually, free_port, run},
    http::attempt,
    masters::{id_of, submit, try_submit},
};

const LIMIT: Duration = Duration::from_secs(60);
const PORTS: [&str; 4] =
    ["master-port", "master-cluster-port", "volume-port", "volume-cluster-port"];

/// Machines whose directories and ports outlive their servers. Machine `n` is 127.0.0.(n+2), and like any
/// server 127.0.0.1 as long as it has no `--peers`.
struct Machines {
    root: TempDir,
    ports: Vec<[u16; 4]>,
}

impl Machines {
    fn new(count: usize) -> Self {
        let ports = (0..count).map(|_| PORTS.map(|_| free_port())).collect();
        let machines = Self { root: tempfile::tempdir().unwrap(), ports };
        assert!(run(dulse().args(["cluster", "new-secret", &machines.secret()])).status.success());
        machines
    }

    fn secret(&self) -> String {
        self.root.path().join("secret").display().to_string()
    }

    fn address(&self, n: usize) -> String {
        format!("127.0.0.{}:{}.{}", n + 2, self.ports[n][0], self.ports[n][1])
    }

    fn url(&self, n: usize) -> String {
        format!("http://127.0.0.{}:{}", n + 2, self.ports[n][0])
    }

    fn master_dir(&self, n: usize) -> PathBuf {
        self.root.path().join(n.to_string()).join("master")
    }

    fn builder(&self, n: usize) -> ServerBuilder {
        self.builder_without_secret(n).flag(format!("--cluster-secret-file={}", self.secret()))
    }

    fn builder_without_secret(&self, n: usize) -> ServerBuilder {
        let server = Server::builder().dir(self.root.path().join(n.to_string()));
        PORTS.iter().zip(self.ports[n]).fold(server, |server, (name, port)| server.port(name, port))
    }

    /// Runs `dulse server` alone, stores a file, and stops it. Returns the fid.
    fn run_alone(&self, n: usize) -> String {
        let mut server = self.builder_without_secret(n).start();
        let fid = submit(&server.master_url(), "old");
        assert!(server.terminate().success());
        fid
    }

    /// Starts machine `n` with the first `listed` machines as `--peers`, without waiting.
    fn spawn(&self, n: usize, listed: usize) -> Server {
        let peers: Vec<String> = (0..listed).map(|n| self.address(n)).collect();
        self.builder(n).flag(format!("--peers={}", peers.join(","))).spawn()
    }

    fn spawn_all(&self, listed: usize) -> Vec<Server> {
        (0..listed).map(|n| self.spawn(n, listed)).collect()
    }

    fn health(&self, n: usize) -> Option<Value> {
        let answer = attempt(Method::GET, &format!("{}/cluster/health", self.url(n)), &[], vec![]);
        answer.ok().filter(|answer| answer.status == 200).map(|answer| answer.json())
    }

    /// Waits until machine `n` reports exactly the first `count` machines as voters, and none as missing.
    fn await_voters(&self, n: usize, count: usize) {
        let expected: Vec<String> = (0..count).map(|n| self.address(n)).collect();
        eventually(&format!("{count} voters"), LIMIT, || {
            let health = self.health(n)?;
            (voters(&health) == expected && missing(&health).is_none()).then_some(())
        });
    }

    fn await_cause(&self, cause: &str) {
        eventually(cause, LIMIT, || missing(&self.health(0)?).filter(|text| text.contains(cause)));
    }

    fn await_healthy(&self) {
        self.command(&["wait", "--healthy", "--servers=3", "--timeout=5s"]);
    }

    fn command(&self, words: &[&str]) {
        eventually(&words.join(" "), LIMIT, || {
            let mut command = dulse();
            command.arg("cluster").args(words).env("DULSE_CLUSTER_SECRET_FILE", self.secret());
            let output = run(command.args(["--master", &self.address(0)]));
            output.status.success().then_some(())
        });
    }
}

fn voters(health: &Value) -> Vec<String> {
    let voters = health["masters"].as_array().unwrap().iter().filter(|m| m["role"] != "learner");
    let mut voters: Vec<String> = voters.map(|m| m["address"].as_str().unwrap().into()).collect();
    voters.sort();
    voters
}

fn missing(health: &Value) -> Option<String> {
    let findings = health["findings"].as_array().unwrap();
    let finding = findings.iter().find(|finding| finding["code"] == "MASTERS_MISSING")?;
    Some(finding["sentence"].as_str().unwrap().to_owned())
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_one_server_grows_to_three_masters_and_is_never_healthy_before() {
    let machines = Machines::new(3);
    let old = machines.run_alone(0);
    let mut servers = machines.spawn_all(3);
    eventually("three voters", LIMIT, || {
        let health = machines.health(0)?;
        let count = voters(&health).len();
        assert!(count == 3 || (count == 1 && health["verdict"] != "healthy"), "{health}");
        (count == 3).then_some(())
    });
    machines.await_voters(0, 3);
    machines.await_healthy();
    servers[0].kill9();
    let new = eventually("an upload", LIMIT, || try_submit(&machines.url(1), "new").ok());
    assert_ne!(id_of(&new), id_of(&old));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_three_masters_grow_to_five_by_a_rolling_restart() {
    let machines = Machines::new(5);
    let mut servers = machines.spawn_all(3);
    machines.await_voters(0, 3);
    servers.extend([3, 4].map(|n| machines.spawn(n, 5)));
    for (n, server) in servers.iter_mut().enumerate().take(3) {
        server.await_ready();
        machines.await_healthy();
        assert_eq!(voters(&machines.health(n).unwrap()).len(), 3);
        assert!(server.terminate().success());
        *server = machines.spawn(n, 5);
        server.await_ready();
    }
    machines.await_voters(4, 5);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_single_master_serves_while_it_says_why_the_others_have_not_joined() {
    let machines = Machines::new(5);
    machines.run_alone(0);
    machines.run_alone(2);
    let mut first = machines.spawn(0, 3);
    machines.await_cause(&format!("{} is unreachable", machines.address(1)));
    eventually("an assign", LIMIT, || {
        let url = format!("{}/dir/assign?replication=000", machines.url(0));
        attempt(Method::GET, &url, &[], vec![]).ok().filter(|answer| answer.status == 200)
    });

    let mut second = machines.spawn(1, 5);
    machines.await_cause("another list");
    second.kill9();
    let _second = machines.spawn(1, 3);
    let mut third = machines.spawn(2, 3);
    eventually("the refusal", LIMIT, || {
        machines.health(0)?["findings"].to_string().contains("cannot be merged").then_some(())
    });
    assert_eq!(voters(&machines.health(0).unwrap()).len(), 1);

    first.kill9();
    third.kill9();
    fs::remove_dir_all(third.dir()).unwrap();
    first.spawn();
    third.spawn();
    machines.await_voters(0, 3);
}

#[test]
fn a_single_master_that_was_not_given_peers_says_who_is_waiting() {
    let machines = Machines::new(3);
    let _first = machines.builder(0).flag("--ip=127.0.0.2").start();
    let _second = machines.spawn(1, 3);
    machines.await_cause(&format!("restart {} with --peers", machines.address(0)));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_removed_master_stays_out_until_it_is_added() {
    let machines = Machines::new(3);
    let mut servers = machines.spawn_all(3);
    machines.await_voters(0, 3);
    servers[2].await_ready();
    let third = machines.address(2);
    machines.command(&["masters", "remove", &third]);
    servers[2].kill9();
    machines.await_voters(0, 2);

    fs::remove_dir_all(machines.master_dir(2)).unwrap();
    servers[2].spawn();
    machines.await_cause(&format!("`dulse cluster masters add {third}`"));
    assert_eq!(voters(&machines.health(0).unwrap()).len(), 2);
    machines.command(&["masters", "add", &third]);
    machines.await_voters(0, 3);
    machines.await_healthy();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_replacement_at_a_new_address_is_healthy_although_the_flags_are_outdated() {
    let machines = Machines::new(4);
    let mut servers = machines.spawn_all(3);
    machines.await_healthy();
    servers[2].await_ready();
    let old_volumes = servers[2].volume_url().replace("http://", "");
    servers[2].kill9();
    let peers = [0, 1, 3].map(|n| machines.address(n)).join(",");
    let _new = machines.builder(3).flag(format!("--peers={peers}")).spawn();
    machines.command(&["masters", "remove", &machines.address(2)]);
    machines.command(&["masters", "add", &machines.address(3)]);
    machines.command(&["forget", &old_volumes]);
    machines.await_healthy();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_copy_from_before_the_cluster_grew_stops_instead_of_leading() {
    let machines = Machines::new(3);
    machines.run_alone(0);
    let copy = machines.root.path().join("copy");
    copy_files(&machines.master_dir(0), &copy);
    let mut servers = machines.spawn_all(3);
    machines.await_voters(1, 3);
    machines.await_voters(2, 3);

    servers[0].kill9();
    fs::remove_dir_all(machines.master_dir(0)).unwrap();
    copy_files(&copy, &machines.master_dir(0));
    servers[0].spawn();
    assert!(!servers[0].wait_for_exit().success());
    let log = servers[0].stderr();
    assert!(log.contains("is an outdated copy"), "{log}");

    let remedy = log.split('`').find(|part| part.starts_with("mv ")).expect(&log);
    assert!(std::process::Command::new("sh").args(["-c", remedy]).status().unwrap().success());
    servers[0].restart();
    machines.await_voters(0, 3);
}
