//! Masters as processes behind proxies, with a client of their catalog.

use std::{fs, path::PathBuf, time::Duration};

use dulse_catalog::{Catalog, Commit, CommitOutcome, Item, Problem, Scan};
use dulse_cli_roles::s3_catalog::S3Catalog;
use dulse_client::Client;
use tokio::runtime::Runtime;

use crate::{
    harness::{Role, Server, dulse, eventually, free_port, run},
    http::get,
    masters::link::{self, HOST, Link},
};

pub const LIMIT: Duration = Duration::from_secs(60);
pub const SHORT_LOG: &str = "--raft-snapshot-entries=10";

pub struct Quorum {
    pub masters: Vec<Server>,
    pub links: Vec<Link>,
    pub addresses: Vec<String>,
    pub catalog: S3Catalog,
    pub runtime: Runtime,
}

pub fn put(key: &str, value: &str) -> Commit {
    Commit { rows: vec![(key.to_owned(), Some(value.into()))], ..Commit::default() }
}

fn address((port, cluster_port): (u16, u16)) -> String {
    format!("{HOST}:{port}.{cluster_port}")
}

impl Quorum {
    pub fn start(size: usize, flags: &[&str]) -> Self {
        let ports: Vec<_> = (0..size).map(|_| (free_port(), free_port())).collect();
        let addresses: Vec<_> = ports.iter().copied().map(address).collect();
        let catalog = Client::new(&addresses).unwrap().into();
        let runtime = Runtime::new().unwrap();
        let mut quorum = Self { masters: vec![], links: vec![], addresses, catalog, runtime };
        ports.into_iter().for_each(|ports| quorum.spawn(ports, flags));
        quorum.masters.iter_mut().for_each(|master| master.await_ready());
        quorum
    }

    fn spawn(&mut self, (port, cluster_port): (u16, u16), flags: &[&str]) {
        self.links.push(link::start(&self.runtime, cluster_port));
        link::start(&self.runtime, port);
        let master = Server::builder()
            .role(Role::Master)
            .port("port", port)
            .port("cluster-port", cluster_port)
            .env("DULSE_IP", "127.0.0.1")
            .flag(format!("--advertise={HOST}"))
            .flag(format!("--peers={}", self.addresses.join(",")));
        self.masters.push(flags.iter().fold(master, |master, flag| master.flag(*flag)).spawn());
    }

    pub fn add_master(&mut self) {
        let ports = (free_port(), free_port());
        self.addresses.push(address(ports));
        self.spawn(ports, &[]);
        self.change_masters(&["add", &address(ports)]);
        self.masters.last_mut().unwrap().await_ready();
    }

    fn change_masters(&self, words: &[&str]) {
        let masters = format!("--master={}", self.addresses.join(","));
        eventually(&words.join(" "), LIMIT, || {
            let output = run(dulse().args(["cluster", "masters"]).args(words).arg(&masters));
            output.status.success().then_some(())
        });
    }

    pub fn elect(&self, n: usize) {
        self.change_masters(&["transfer", "--to", &self.addresses[n]]);
        self.await_metric(n, "raft_is_leader", 1);
    }

    pub fn commit(&self, commit: &Commit) -> Result<CommitOutcome, Problem> {
        self.runtime.block_on(Catalog::commit(&self.catalog, commit))
    }

    /// Writes a row, retrying until it is committed.
    pub fn store(&self, key: &str, value: &str) {
        let is_stored = || self.commit(&put(key, value)) == Ok(CommitOutcome::Committed);
        eventually("a commit", LIMIT, || is_stored().then_some(()));
    }

    /// Writes `key-000` to `key-029`, and waits until every master has flushed them and purged its log.
    pub fn fill(&self, value_bytes: usize) {
        for n in 0..30 {
            self.store(&format!("key-{n:03}"), &format!("value-{n:03}{}", ".".repeat(value_bytes)));
        }
        let all = 0..self.masters.len();
        let last = all.clone().map(|n| self.metric(n, "raft_last_index")).max().unwrap();
        eventually("purged logs", LIMIT, || {
            self.store("filler", "");
            all.clone().all(|n| self.metric(n, "raft_purged_index") >= last).then_some(())
        });
    }

    pub fn try_rows(&self) -> Result<Vec<Item>, Problem> {
        let scan = Scan { to: "~".into(), limit: 100_000, ..Scan::default() };
        Ok(self.runtime.block_on(Catalog::scan(&self.catalog, &scan))?.items)
    }

    pub fn rows(&self) -> Vec<Item> {
        eventually("a scan", LIMIT, || self.try_rows().ok())
    }

    /// Makes this master lead, and checks that it has these rows.
    pub fn assert_serves(&self, n: usize, rows: &[Item]) {
        self.elect(n);
        assert!(self.rows() == rows, "master {n} has other rows");
    }

    pub fn metric(&self, n: usize, name: &str) -> u64 {
        let text = get(&format!("{}/metrics", self.masters[n].master_url())).text();
        let prefix = format!("dulse_{name} ");
        text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
    }

    pub fn await_metric(&self, n: usize, name: &str, at_least: u64) {
        eventually(name, LIMIT, || (self.metric(n, name) >= at_least).then_some(()));
    }

    pub fn await_finding(&self, n: usize, code: &str, is_present: bool) {
        let url = format!("{}/cluster/health", self.masters[n].master_url());
        eventually(code, LIMIT, || (get(&url).text().contains(code) == is_present).then_some(()));
    }

    pub fn file(&self, n: usize) -> PathBuf {
        self.masters[n].dir().join("catalog.redb")
    }

    pub fn wipe(&mut self, n: usize) {
        self.masters[n].kill9();
        fs::remove_dir_all(self.masters[n].dir()).unwrap();
        self.masters[n].spawn();
    }
}
