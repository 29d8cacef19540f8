//! A volume, and the model of what it must contain.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use dulse_shared::clock::Clock;
use reqwest::Method;
use serde_json::Value;

use super::{
    cluster::Cluster,
    records::{COOKIE, Record, StoredFile},
};
use crate::{
    harness::eventually,
    http::{attempt, get},
    needles::body,
};

/// The time within which every operation must end, however busy the machine is.
const LIMIT: Duration = Duration::from_secs(120);

const FILES: u64 = 154;
/// Consecutive files that are all deleted. They fill more than 16 KiB.
pub(super) const DELETED_KEYS: Range<u64> = 101..131;
/// Consecutive small files, of which one is deleted. They fill more than 16 KiB.
pub(super) const SMALL_KEYS: Range<u64> = 31..71;
const TEXT: &[u8] = include_bytes!("../../../LICENSE");

/// The findings with which the status says that a volume needs an operator.
const STOPS: [&str; 3] = ["VOLUME_NOT_SERVED", "VOLUME_DAMAGED", "VOLUME_UNAVAILABLE"];

/// The volume is out of service, for a reason that the model allows.
#[derive(Debug)]
pub(super) struct Stopped;

pub(super) struct Volume {
    pub(super) id: u32,
    /// What the volume is for, for the message of a failure.
    pub(super) label: String,
    /// The acknowledged content of each key. `None` if the file was deleted.
    pub(super) files: BTreeMap<u64, Option<Vec<u8>>>,
    /// The live files whose last intact copy the test has destroyed.
    pub(super) lost: BTreeSet<u64>,
    /// Whether the last restart may have left no replica that opens or can be copied.
    pub(super) may_stop: bool,
    /// Whether the only replica has lost its sidecar or `.vif`, so that an operator must accept it.
    pub(super) may_need_acceptance: bool,
    uploads: u64,
}

impl Volume {
    /// Creates a volume whose primary is on the first server, with 113 live and 41 deleted files.
    pub(super) fn create(cluster: &Cluster, id: u32, replicas: usize, label: String) -> Self {
        let mut volume = Self {
            id,
            label,
            files: BTreeMap::new(),
            lost: BTreeSet::new(),
            may_stop: false,
            may_need_acceptance: false,
            uploads: 0,
        };
        let query = format!("replication=00{}&dataNode={}", replicas - 1, cluster.address(0));
        volume.expect(cluster, "the volume is created", || {
            let grown = cluster.ask_master(&format!("/vol/grow?count=1&{query}"));
            if grown["count"] == replicas { Ok(()) } else { Err(grown.to_string()) }
        });
        let mut primary = volume.await_members(cluster).unwrap()[0];
        for key in 1..=FILES {
            let len = if key % 25 == 0 { 9000 } else { 200 + key as usize * 37 % 1000 };
            let data = volume.new_content(len);
            volume.write_through(cluster, &mut primary, key, Some(data)).unwrap();
        }
        for key in DELETED_KEYS.chain((1..=11).map(|n| n * 9 - 2)) {
            volume.write_through(cluster, &mut primary, key, None).unwrap();
        }
        assert_eq!((volume.live_keys().len(), volume.files.len()), (113, 113 + 41));
        volume
    }

    /// Text or random bytes that no other upload has.
    pub(super) fn new_content(&mut self, len: usize) -> Vec<u8> {
        self.uploads += 1;
        if self.uploads.is_multiple_of(3) {
            return body(self.uploads, len);
        }
        let text = TEXT.iter().cycle().skip(self.uploads as usize * 53).copied();
        format!("{}: ", self.uploads).bytes().chain(text).take(len).collect()
    }

    pub(super) fn fid(&self, key: u64) -> String {
        format!("{},{key:02x}{COOKIE:08x}", self.id)
    }

    pub(super) fn live_keys(&self) -> Vec<u64> {
        self.files.iter().filter(|(_, data)| data.is_some()).map(|(key, _)| *key).collect()
    }

    pub(super) fn new_key(&self) -> u64 {
        self.files.len() as u64 + 1
    }

    pub(super) fn is_lost(&self, key: u64) -> bool {
        self.lost.contains(&key)
    }

    pub(super) fn has_losses(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Whether a record is the current version of a live file.
    pub(super) fn is_live(&self, record: &Record) -> bool {
        record.data.is_some() && self.files.get(&record.key) == Some(&record.data)
    }

    /// The live files that are intact in `file`.
    pub(super) fn intact_keys(&self, file: &StoredFile) -> BTreeSet<u64> {
        file.intact_records().filter(|it| self.is_live(it)).map(|it| it.key).collect()
    }

    pub(super) fn dat(&self, cluster: &Cluster, server: usize) -> StoredFile {
        let server = &cluster.servers[server];
        StoredFile::on(&server.disk, &server.path(self.id, "dat"))
    }

    /// The length of a replica's `.dat` without the zeros that are allocated ahead.
    pub(super) fn size_bytes(&self, cluster: &Cluster, server: usize) -> Option<u64> {
        let status = get(&format!("http://{}/status", cluster.address(server))).json();
        status["Volumes"].as_array()?.iter().find(|it| it["Id"] == self.id)?["Size"].as_u64()
    }

    /// Uploads or deletes a file, and repeats that until it is acknowledged.
    pub(super) fn write(
        &mut self,
        cluster: &Cluster,
        key: u64,
        data: Option<Vec<u8>>,
    ) -> Result<(), Stopped> {
        let mut primary = self.await_members(cluster)?[0];
        self.write_through(cluster, &mut primary, key, data)
    }

    fn write_through(
        &mut self,
        cluster: &Cluster,
        primary: &mut usize,
        key: u64,
        data: Option<Vec<u8>>,
    ) -> Result<(), Stopped> {
        // Without an acknowledgement, the volume may have either version.
        self.lost.insert(key);
        self.wait(cluster, &format!("the write of {} is acknowledged", self.fid(key)), || {
            self.try_write(&cluster.address(*primary), key, data.as_deref()).inspect_err(|_| {
                *primary = self.members(cluster).first().copied().unwrap_or(*primary);
            })
        })?;
        self.lost.remove(&key);
        self.files.insert(key, data);
        Ok(())
    }

    pub(super) fn try_write(&self, to: &str, key: u64, data: Option<&[u8]>) -> Result<(), String> {
        let url = format!("http://{to}/{}", self.fid(key));
        let method = if data.is_some() { Method::PUT } else { Method::DELETE };
        let response = attempt(method, &url, &[], data.unwrap_or_default().to_vec());
        let response = response.map_err(|error| error.to_string())?;
        let text = response.text();
        // 204 and this 404 mean that an earlier attempt has taken effect.
        let is_gone =
            data.is_none() && response.status == 404 && !text.contains("volume_not_found");
        if matches!(response.status, 201 | 202 | 204) || is_gone { Ok(()) } else { Err(text) }
    }

    /// What the master knows of the volume.
    pub(super) fn detail(&self, cluster: &Cluster) -> Value {
        cluster.ask_master(&format!("/cluster/volumes/{}", self.id))
    }

    pub(super) fn is_coded(&self, cluster: &Cluster) -> bool {
        !self.holders(cluster).is_empty()
    }

    /// The server of each shard.
    pub(super) fn holders(&self, cluster: &Cluster) -> Vec<usize> {
        let detail = self.detail(cluster);
        let shards = detail["shards"].as_array().into_iter().flatten();
        shards.filter_map(|shard| cluster.server_at(&shard["server"])).collect()
    }

    /// The servers of the volume's members, with the primary first.
    pub(super) fn members(&self, cluster: &Cluster) -> Vec<usize> {
        members_in(&self.detail(cluster), cluster)
    }

    /// Waits until the volume has all its members, and each is in service. Returns their servers.
    pub(super) fn await_members(&self, cluster: &Cluster) -> Result<Vec<usize>, Stopped> {
        self.wait(cluster, "all replicas are in service", || {
            let detail = self.detail(cluster);
            let members = members_in(&detail, cluster);
            let serves =
                |state: &Value| ["writable", "corrupt", "full"].iter().any(|it| state == it);
            let replicas = detail["replicas"].as_array().into_iter().flatten();
            let serving = replicas.filter(|replica| {
                cluster.server_at(&replica["server"]).is_some_and(|it| members.contains(&it))
                    && serves(&replica["state"])
                    && replica["report"]["epoch"] == detail["epoch"]
            });
            let is_converting = detail["erasure_coding"]
                .as_str()
                .is_some_and(|coding| !coding.ends_with(", erasure-coded"));
            let is_complete = is_fully_replicated(&detail, &members)
                && serving.count() == members.len()
                && members.iter().all(|member| cluster.servers[*member].is_running());
            if is_complete && serves(&detail["state"]) && !is_converting {
                return Ok(members);
            }
            self.accept_if_asked(cluster);
            Err(detail.to_string())
        })
    }

    /// Follows the status's advice to accept a server's files, if the model expects that advice.
    fn accept_if_asked(&self, cluster: &Cluster) {
        if !self.may_need_acceptance {
            return;
        }
        let findings = cluster.findings().concat();
        for server in cluster.running_servers() {
            let words = format!("cluster accept-copy {}", cluster.address(server));
            if findings.contains(&words) {
                let mut command = cluster.spawn(&format!("{words} --yes"));
                self.expect(cluster, &words, || {
                    command.progress().is_success.ok_or_else(String::new)
                });
            }
        }
    }

    /// Polls `probe` until it succeeds, or until the status reports a stop that the model allows.
    pub(super) fn wait<T>(
        &self,
        cluster: &Cluster,
        what: &str,
        mut probe: impl FnMut() -> Result<T, String>,
    ) -> Result<T, Stopped> {
        self.expect(cluster, what, || match probe() {
            Err(_) if self.may_stop && self.reports_stop(cluster) => Ok(Err(Stopped)),
            result => result.map(Ok),
        })
    }

    fn reports_stop(&self, cluster: &Cluster) -> bool {
        let findings = cluster.findings().concat();
        STOPS.iter().any(|code| findings.contains(code))
    }

    /// Polls `probe` until it succeeds. After the deadline, panics with its last error.
    pub(super) fn expect<T>(
        &self,
        cluster: &Cluster,
        what: &str,
        mut probe: impl FnMut() -> Result<T, String>,
    ) -> T {
        let began = Clock::System.boot();
        eventually(what, Duration::MAX, || match probe() {
            Ok(value) => Some(value),
            Err(_) if Clock::System.since(began) < LIMIT => None,
            Err(error) => panic!(
                "{}: not within {LIMIT:?}: {what}\nlast result: {error}\nlost: {:x?}\n{}",
                self.label,
                self.lost,
                cluster.findings().join("\n")
            ),
        })
    }
}

pub(super) fn is_fully_replicated(detail: &Value, members: &[usize]) -> bool {
    detail["replication"] == format!("00{}", members.len().wrapping_sub(1))
}

fn members_in(detail: &Value, cluster: &Cluster) -> Vec<usize> {
    let addresses = detail["servers"].as_array().into_iter().flatten();
    addresses.filter_map(|address| cluster.server_at(address)).collect()
}
