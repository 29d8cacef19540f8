//! A master with volume servers and one volume, and what was stored in it.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use reqwest::Method;
use serde_json::Value;

use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http,
    needles::{Assigned, body, grow, try_assign},
};

pub(super) const LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Cluster {
    pub(super) master: Server,
    pub(super) servers: Vec<Server>,
    /// The content of each fid, or `None` if it was deleted.
    pub(super) files: BTreeMap<String, Option<Vec<u8>>>,
}

impl Cluster {
    /// Starts a cluster with volume 1, which has two replicas unless the master's `flags` say
    /// otherwise.
    pub(super) fn start(servers: usize, flags: &[&str]) -> Self {
        let mut master =
            Server::builder().role(Role::Master).env("DULSE_DEFAULT_REPLICATION", "001");
        master = master.env("DULSE_REPAIR_DELAY", "1s");
        let master = flags.iter().fold(master, |master, flag| master.flag(*flag)).start();
        let mut servers: Vec<Server> =
            (0..servers).map(|_| master.volume_server().spawn()).collect();
        servers.iter_mut().for_each(|server| server.await_ready());
        grow(&master, 1);
        Self { master, servers, files: BTreeMap::new() }
    }

    /// A fid of volume 1. A request that does not name its primary would create other volumes.
    pub(super) fn assign(&self) -> Assigned {
        let lookup =
            format!("http://{}/lookup?volumeId=1&write=true", self.master.master_cluster_address());
        eventually("a fid of volume 1", LIMIT, || {
            let found = http::get_as_peer(&lookup).json();
            let query = format!("dataNode={}", found["locations"][0]["url"].as_str()?);
            try_assign(&self.master, &query).ok().filter(|at| at.fid.starts_with("1,"))
        })
    }

    /// Stores files of these sizes in volume 1, and returns their fids.
    pub(super) fn put(&mut self, sizes: impl IntoIterator<Item = usize>) -> Vec<String> {
        self.put_of(body, sizes)
    }

    /// Like [`Self::put`], with the `content` for each seed and size.
    pub(super) fn put_of(
        &mut self,
        content: fn(u64, usize) -> Vec<u8>,
        sizes: impl IntoIterator<Item = usize>,
    ) -> Vec<String> {
        let put = |size| {
            let assigned = self.assign();
            let data = content(self.files.len() as u64, size);
            let answer = http::send(Method::PUT, &assigned.url, &[], data.clone());
            assert_eq!(answer.status, 201, "{}", answer.text());
            self.files.insert(assigned.fid.clone(), Some(data));
            assigned.fid
        };
        sizes.into_iter().map(put).collect()
    }

    /// Deletes a file, as soon as the volume's log has its replicas.
    pub(super) fn delete(&mut self, fid: &str) {
        eventually("the delete is accepted", LIMIT, || {
            let url = self.replica_urls().pop()?;
            let answer =
                http::attempt(Method::DELETE, &format!("{url}/{fid}"), &[], Vec::new()).ok()?;
            (answer.status == 202).then_some(())
        });
        self.files.insert(fid.to_owned(), None);
    }

    /// The live members of volume 1.
    pub(super) fn replica_urls(&self) -> Vec<String> {
        let found =
            http::get(&format!("{}/dir/lookup?volumeId=1", self.master.master_url())).json();
        let locations = found["locations"].as_array().cloned().unwrap_or_default();
        locations.iter().map(|at| format!("http://{}", at["url"].as_str().unwrap())).collect()
    }

    /// Reads and verifies all files, retrying only while the members change.
    #[track_caller]
    pub(super) fn assert_files(&self) {
        let mut url = None;
        for (fid, data) in &self.files {
            let answer = eventually("a read is answered", LIMIT, || {
                let member = url.take().or_else(|| self.replica_urls().pop())?;
                let answer =
                    http::attempt(Method::GET, &format!("{member}/{fid}"), &[], Vec::new()).ok()?;
                url = matches!(answer.status, 200 | 404).then_some(member);
                url.is_some().then_some(answer)
            });
            assert_eq!(answer.status, if data.is_some() { 200 } else { 404 }, "{fid}");
            assert!(data.as_ref().is_none_or(|data| answer.body == *data), "{fid} has wrong bytes");
        }
    }

    /// Runs a command, and returns all that it printed.
    #[track_caller]
    pub(super) fn run(&self, args: &[&str], code: i32) -> String {
        let output = run(dulse().args(args).env("DULSE_MASTER", self.master.master_address()));
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    pub(super) fn encode(&self) {
        self.run(&["volume", "encode", "1"], 0);
        self.await_intact();
    }

    pub(super) fn status(&self) -> Value {
        http::get(&format!("{}/cluster/erasure-coding", self.master.master_url())).json()
    }

    pub(super) fn findings(&self) -> String {
        http::get(&format!("{}/cluster/health", self.master.master_url())).json()["findings"]
            .to_string()
    }

    /// Waits until volume 1 is coded, and has all its shards and replicas.
    #[track_caller]
    pub(super) fn await_intact(&self) -> Value {
        eventually("the volume is coded and intact", LIMIT, || {
            let volume = self.status()["volumes"][0].clone();
            let shards = volume["shards"].as_array()?;
            let is_intact =
                !shards.is_empty() && shards.iter().all(|shard| shard["state"] == "intact");
            let has_log = volume["log_replicas"] == volume["wanted_log_replicas"];
            let is_open = !self.findings().contains("VOLUME_");
            (volume["stage"] == "coded" && is_intact && has_log && is_open).then_some(volume)
        })
    }

    /// The server of each shard, as an index into `servers`.
    pub(super) fn holders(&self) -> Vec<usize> {
        let shards = self.status()["volumes"][0]["shards"].as_array().cloned().unwrap();
        let index = |shard: &Value| {
            (0..self.servers.len()).position(|n| shard["server"] == self.address(n))
        };
        shards.iter().map(|shard| index(shard).unwrap()).collect()
    }

    pub(super) fn members(&self) -> Vec<usize> {
        let urls = self.replica_urls();
        (0..self.servers.len()).filter(|n| urls.contains(&self.servers[*n].volume_url())).collect()
    }

    pub(super) fn address(&self, server: usize) -> String {
        self.servers[server].volume_url().trim_start_matches("http://").to_owned()
    }

    pub(super) fn shard_file(&self, number: usize) -> PathBuf {
        files_in(self.servers[self.holders()[number]].dir(), &format!(".{number}.shard")).remove(0)
    }

    /// The files of all servers whose names end in `suffix`.
    pub(super) fn all_files(&self, suffix: &str) -> Vec<PathBuf> {
        self.servers.iter().flat_map(|server| files_in(server.dir(), suffix)).collect()
    }

    /// The total size of volume 1's files on all servers.
    pub(super) fn stored_bytes(&self) -> u64 {
        let is_of_it =
            |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().starts_with("1.");
        let files = self.all_files("").into_iter().filter(is_of_it);
        files.map(|path| fs::metadata(path).map_or(0, |file| file.len())).sum()
    }
}

pub(super) fn files_in(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.is_file() && path.to_str().unwrap().ends_with(suffix)).collect()
}

/// Inverts one byte of a file.
pub(super) fn flip(path: &Path, offset: u64) {
    use std::os::unix::fs::FileExt;
    let file = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[!byte[0]], offset).unwrap();
    file.sync_all().unwrap();
}
