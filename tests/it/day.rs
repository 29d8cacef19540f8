//! A day in the life of a cluster: servers join, leave and crash, masters restart, and clients of
//! the library see no error. `--nocapture` prints the steps.

use std::{process::Output, thread::sleep, time::Duration};

use dulse_shared::clock::{BootTime, Clock};
use reqwest::Method;

use crate::{
    copies::copies,
    harness::{Server, dulse, eventually, run},
    http::{attempt, get, send},
    masters::{Addresses, ready, submit},
    needles::try_assign,
    under_load::{Load, check},
};

const LIMIT: Duration = Duration::from_secs(60);
/// The time after which a new server's share of the uploads is measured.
const SETTLED: Duration = Duration::from_secs(30);
/// Enough to measure a share of 20 % with a standard deviation of one point.
const SAMPLE: usize = 1_600;

struct Day {
    begin: BootTime,
    addresses: Addresses,
    masters: Vec<Server>,
    volumes: Vec<Server>,
}

impl Day {
    fn begin() -> Self {
        let addresses = Addresses::choose();
        let flags = ["--default-replication=001", "--repair-delay=2s"];
        let masters = ready((0..3).map(|n| addresses.master_with(n, &flags)).collect());
        let volumes = (0..3).map(|_| addresses.volume_server()).collect();
        Self { begin: Clock::System.boot(), addresses, masters, volumes }
    }

    fn tell(&self, text: &str) {
        println!("{:5.1} s  {text}", Clock::System.since(self.begin).as_secs_f64());
    }

    /// Runs a command, asserts its exit code, and returns its output.
    #[track_caller]
    fn told(&self, args: &[&str], code: i32) -> String {
        let Output { status, stdout, stderr } =
            run(dulse().args(args).env("DULSE_MASTER", &self.addresses.peers));
        let text = String::from_utf8([stdout, stderr].concat()).unwrap();
        assert_eq!(status.code(), Some(code), "{args:?}: {text}");
        self.tell(&format!("$ dulse {}", args.join(" ")));
        text.lines().last().into_iter().for_each(|line| self.tell(&format!("    {line}")));
        text
    }

    fn wait_until_healthy(&self, servers: usize) {
        let servers = format!("--servers={servers}");
        self.told(&["cluster", "wait", "--healthy", &servers, "--timeout=60s"], 0);
    }

    /// Waits until a master reports a health finding with this code.
    #[track_caller]
    fn expect_finding(&self, code: &str) {
        let message = eventually("health tells", LIMIT, || {
            (0..3).find_map(|n| {
                let url = format!("{}/cluster/health", self.addresses.url(n));
                let health = attempt(Method::GET, &url, &[], Vec::new()).ok()?.json();
                let mut findings = health["findings"].as_array()?.iter();
                let found = findings.find(|finding| finding["code"] == code)?;
                Some(found["sentence"].as_str()?.to_owned())
            })
        });
        self.tell(&format!("health: {code}: {message}"));
    }
}

fn address(server: &Server) -> String {
    server.volume_url().trim_start_matches("http://").to_owned()
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_no_request_fails_on_a_day_on_which_servers_come_and_go() {
    let mut day = Day::begin();
    day.wait_until_healthy(3);
    let load = Load::start(&day.addresses.peers);
    add_a_server(&mut day);
    drain_a_server(&mut day);
    lose_a_server(&mut day);
    delete_a_collection(&day);
    restart_the_masters(&mut day);
    check(&day.addresses.peers, load.stop());
    day.tell(
        "clients uploaded, read and deleted all the time: no request failed, every file is there",
    );
}

fn add_a_server(day: &mut Day) {
    day.volumes.push(day.addresses.volume_server());
    let new = address(&day.volumes[3]);
    day.tell("a fourth volume server is started");
    sleep(SETTLED);
    let master = &day.masters[0];
    // Unlike the library, a bare request fails during an election, which a busy machine can cause.
    let fids = (0..SAMPLE).map(|_| eventually("a fid", LIMIT, || try_assign(master, "").ok()));
    let share = fids.filter(|assigned| assigned.url.contains(&new)).count() * 100 / SAMPLE;
    day.tell(&format!("after {} s it takes {share} % of the uploads", SETTLED.as_secs()));
    assert!(share >= 15, "{share} %");
}

fn drain_a_server(day: &mut Day) {
    let leaving = address(&day.volumes[0]);
    day.told(&["cluster", "drain", &leaving], 0);
    assert!(day.volumes.remove(0).terminate().success());
    day.tell("it is switched off");
    day.told(&["cluster", "forget", &leaving], 0);
    day.wait_until_healthy(3);
}

fn lose_a_server(day: &mut Day) {
    let lost = address(&day.volumes[0]);
    day.volumes.remove(0).kill9();
    day.tell("another one burns");
    day.expect_finding("SERVER_GONE");
    day.told(&["cluster", "forget", &lost], 0);
    day.wait_until_healthy(2);
}

fn delete_a_collection(day: &Day) {
    let master = &day.masters[0];
    let assigned = eventually("a fid", LIMIT, || try_assign(master, "collection=pictures").ok());
    let put = send(Method::PUT, &assigned.url, &[], b"a picture".to_vec());
    assert_eq!(put.status, 201);
    assert_eq!(copies(master, &assigned.fid).len(), 2);
    day.told(&["collection", "delete", "pictures"], 1);
    day.told(&["collection", "delete", "pictures", "--yes"], 0);
    eventually("it is gone", LIMIT, || (get(&assigned.url).status == 404).then_some(()));
}

fn restart_the_masters(day: &mut Day) {
    day.masters[1].kill9();
    day.tell("a master dies");
    day.expect_finding("MASTER_GONE");
    let waited = day.told(&["cluster", "wait", "--healthy", "--timeout=2s"], 1);
    assert!(waited.contains("master"), "{waited}");
    day.masters[1].restart();
    day.tell("it is started again; then each master is restarted once the cluster is healthy");
    for n in 0..3 {
        day.wait_until_healthy(2);
        assert!(day.masters[n].terminate().success());
        day.masters[n].restart();
    }
    day.wait_until_healthy(2);
    submit(&day.addresses.url(0), "still here");
}
