//! Compares a volume's replicas and backups with its model.

use std::{collections::BTreeSet, path::Path};

use reqwest::Method;
use serde_json::Value;

use super::{
    cluster::Cluster,
    records::{StoredFile, overlap},
    volume::{Stopped, Volume, is_fully_replicated},
};
use crate::{
    harness::{Server, dulse, run},
    http::attempt,
};

/// The header with which a server does not pass a read on to another replica.
const FORWARDED: (&str, &str) = ("dulse-forwarded", "1");

impl Volume {
    /// Scrubs the volume and awaits the repairs. Each replica, read alone, must then have every file
    /// that has an intact copy, and the scrub must have named the files that it lacks.
    pub(super) fn verify(&self, cluster: &Cluster) -> Result<(), Stopped> {
        self.await_members(cluster)?;
        let scrubs = self.repeat(cluster, &self.scrub_words(), |end| {
            let scrubs = self.scrubs_in(cluster, &end.stdout)?;
            let members = self.members(cluster);
            let is_complete = is_fully_replicated(&self.detail(cluster), &members)
                && members.iter().all(|member| scrubs.iter().any(|it| it.server == *member));
            let scrubs = scrubs.into_iter().filter(|scrub| members.contains(&scrub.server));
            let scrubs: Vec<_> = scrubs.collect();
            (is_complete && scrubs.iter().all(|it| self.is_repaired(cluster, it))).then_some(scrubs)
        })?;
        for Scrub { server, keys, .. } in scrubs {
            let Some(unreadable) = self.read_replica(cluster, server)? else {
                // The master has replaced this replica meanwhile.
                return self.verify(cluster);
            };
            let unnamed: Vec<_> = unreadable.difference(&keys).collect();
            let label = &self.label;
            assert!(unnamed.is_empty(), "{label}: {unnamed:x?} on server {server} are not named");
        }
        Ok(())
    }

    /// Parses the output of `dulse volume scrub --json`.
    pub(super) fn scrubs_in(&self, cluster: &Cluster, json: &str) -> Option<Vec<Scrub>> {
        let output: Value = serde_json::from_str(json).ok()?;
        let scrub = |server: &Value| {
            let findings = server["volumes"][0]["findings"].as_array()?;
            let keys: BTreeSet<u64> = findings.iter().filter_map(|it| it["key"].as_u64()).collect();
            let has_other_findings = findings.iter().any(|it| it["key"].is_null());
            Some(Scrub { server: cluster.server_at(&server["server"])?, keys, has_other_findings })
        };
        Some(output["servers"].as_array()?.iter().filter_map(scrub).collect())
    }

    /// Whether a scrub has found only what cannot be repaired.
    fn is_repaired(&self, cluster: &Cluster, scrub: &Scrub) -> bool {
        if !self.has_losses() {
            return scrub.keys.is_empty() && !scrub.has_other_findings;
        }
        let dat = self.dat(cluster, scrub.server);
        let kept = self.kept_sectors(&dat);
        let is_on_kept_sector = |key: u64| {
            let mut records = dat.records.iter().filter(|it| it.key == key && self.is_live(it));
            records.any(|record| kept.iter().any(|sector| overlap(sector, &record.range)))
        };
        scrub.keys.iter().all(|key| self.is_lost(*key) || is_on_kept_sector(*key))
    }

    /// Reads every file from one replica, without failover. Returns the unreadable ones, or `None`
    /// if the replica is no longer a member.
    pub(super) fn read_replica(
        &self,
        cluster: &Cluster,
        server: usize,
    ) -> Result<Option<BTreeSet<u64>>, Stopped> {
        let url = format!("http://{}", cluster.address(server));
        let mut unreadable = BTreeSet::new();
        for key in self.files.keys() {
            let what = format!("server {server} responds to a read of {}", self.fid(*key));
            let read = || match self.read(&url, *key, &[FORWARDED]) {
                Err(_) if !self.members(cluster).contains(&server) => Ok(None),
                result => result.map(Some),
            };
            match self.wait(cluster, &what, read)? {
                Some(true) => {}
                Some(false) => drop(unreadable.insert(*key)),
                None => return Ok(None),
            }
        }
        Ok(Some(unreadable))
    }

    /// Reads every file as a client would. Returns the unreadable ones.
    pub(super) fn read_all(&self, cluster: &Cluster, url: &str) -> BTreeSet<u64> {
        let is_readable = |key: u64| {
            let what = format!("{url} responds to a read of {}", self.fid(key));
            self.expect(cluster, &what, || self.read(url, key, &[]))
        };
        self.files.keys().copied().filter(|key| !is_readable(*key)).collect()
    }

    /// Whether a file reads as the model has it, and not as corrupt. Panics at a wrong response, and
    /// fails if the read should be repeated.
    fn read(&self, url: &str, key: u64, headers: &[(&str, &str)]) -> Result<bool, String> {
        let url = format!("{url}/{}", self.fid(key));
        let response = attempt(Method::GET, &url, headers, Vec::new());
        let response = response.map_err(|error| error.to_string())?;
        let label = &self.label;
        match (response.status, &self.files[&key]) {
            (200, Some(data)) => assert!(response.body == *data, "{label}: {url} has wrong bytes"),
            (200, None) => panic!("{label}: the deleted file {url} is back"),
            (404, None) if response.body.is_empty() => {}
            (404, Some(_)) if response.body.is_empty() => panic!("{label}: {url} has vanished"),
            (500, Some(_)) if response.json()["code"] == "corrupt" => return Ok(false),
            (status, _) => return Err(format!("{status} {}", response.text())),
        }
        Ok(true)
    }

    /// Restores a backup into a new cluster, which must then have every file that has an intact copy.
    pub(super) fn verify_backup(&self, cluster: &Cluster, dir: &Path) {
        let server = Server::builder().start();
        let mut restore = dulse();
        restore.args(["backup", "restore-cluster", "--replication=000"]).arg(dir);
        if self.has_losses() {
            restore.arg("--may-lose");
        }
        let output = run(restore.env("DULSE_MASTER", server.master_address()));
        // A restore that lacks files fails, but restores all others.
        let is_partial =
            self.has_losses() && String::from_utf8_lossy(&output.stdout).contains("is restored");
        assert!(output.status.success() || is_partial, "{}: {output:?}", self.label);
        let mut unreadable = self.read_all(cluster, &server.volume_url());
        unreadable.retain(|key| !self.is_lost(*key));
        assert!(unreadable.is_empty(), "{}: the backup lacks {unreadable:x?}", self.label);
    }

    /// Asserts that the replicas on these servers have an intact copy of every live file between them.
    pub(super) fn assert_intact_on(&self, cluster: &Cluster, servers: &[usize]) {
        let intact = self.intact_keys_on(cluster, servers);
        let missing: Vec<_> =
            self.live_keys().into_iter().filter(|it| !intact.contains(it)).collect();
        assert!(missing.is_empty(), "{}: servers {servers:?} lack {missing:x?}", self.label);
    }

    /// Asserts that some file of some disk still has an intact copy of each file that is not lost.
    pub(super) fn assert_kept(&self, cluster: &Cluster) {
        let mut keys: BTreeSet<u64> = self.live_keys().into_iter().collect();
        for server in &cluster.servers {
            for path in server.disk.paths() {
                keys = &keys - &self.intact_keys(&StoredFile::on(&server.disk, &path));
            }
        }
        keys.retain(|key| !self.lost.contains(key));
        assert!(keys.is_empty(), "{}: no disk has kept {keys:x?}", self.label);
    }
}

/// What the scrub of one replica has found.
pub(super) struct Scrub {
    pub(super) server: usize,
    /// The needles that it has named.
    pub(super) keys: BTreeSet<u64>,
    /// Whether it has found damage outside of needles.
    pub(super) has_other_findings: bool,
}
