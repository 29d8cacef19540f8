//! Volumes that SeaweedFS wrote are served from a copy of its data directory with only
//! `dulse volume --dir`. Every response is compared with SeaweedFS's.

mod second_copies;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::{
    harness::{Role, Server, eventually},
    http::{Answer, get, get_by_way_of},
    needles::try_assign,
};

/// The collection whose needles expire. They are read under a frozen clock.
pub(crate) const EXPIRING: &str = "brief";
/// The collection whose volumes have a replica in each of the two directories.
const DOUBLED: &str = "pics";

/// SeaweedFS's response to a GET of one fid.
pub(crate) struct Expected {
    pub(crate) fid: String,
    status: u64,
    sha256: String,
    length: u64,
    headers: BTreeMap<String, String>,
}

impl Expected {
    /// The id of the fid's volume.
    pub(crate) fn volume(&self) -> u64 {
        self.fid.split_once(',').unwrap().0.parse().unwrap()
    }

    /// Whether the needle can expire. That needs a write time, which SeaweedFS stores for all but
    /// empty needles.
    pub(crate) fn has_lifetime(&self) -> bool {
        self.status == 200 && self.length > 0
    }
}

pub(crate) fn golden(width: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(width)
}

/// The last state of every fid.
pub(crate) fn expected(width: &str) -> Vec<Expected> {
    let text = std::fs::read_to_string(golden(width).join("expected.json")).unwrap();
    let requests: Vec<Value> = serde_json::from_str(&text).unwrap();
    let read = |request: &Value| {
        let read = request.get("read")?;
        let headers = read["headers"].as_object().unwrap().iter();
        Some(Expected {
            fid: request["fid"].as_str().unwrap().to_owned(),
            status: read["status"].as_u64().unwrap(),
            sha256: read["sha256"].as_str().unwrap().to_owned(),
            length: read["len"].as_u64().unwrap(),
            headers: headers
                .map(|(name, value)| (name.clone(), value.as_str().unwrap().to_owned()))
                .collect(),
        })
    };
    let all: Vec<Expected> = requests.iter().filter_map(read).collect();
    assert!(all.len() > 100, "{} answers in {width}/expected.json", all.len());
    all
}

/// The volume ids of a collection, by the names of its files.
pub(crate) fn volumes_of(dir: &Path, collection: &str) -> Vec<u64> {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let id = |name: std::ffi::OsString| {
        let name = name.into_string().unwrap();
        let base = name.strip_suffix(".dat")?;
        let id = match collection {
            "" => base,
            _ => base.strip_prefix(collection)?.strip_prefix('_')?,
        };
        id.parse().ok()
    };
    names.filter_map(id).collect()
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// The differences between a response and the expected one.
fn differences(expected: &Expected, answer: &Answer) -> Vec<String> {
    let mut found = Vec::new();
    if u64::from(answer.status) != expected.status {
        found.push(format!("status {} instead of {}", answer.status, expected.status));
    }
    if expected.status != 200 {
        return found;
    }
    let digest: String =
        Sha256::digest(&answer.body).iter().map(|byte| format!("{byte:02x}")).collect();
    if digest != expected.sha256 {
        found.push(format!(
            "{} bytes, others than the {} stored",
            answer.body.len(),
            expected.length
        ));
    }
    for (name, value) in &expected.headers {
        // Metadata pairs keep the `Seaweed-` prefix that they were stored with.
        let ours = answer.header(name).or_else(|| answer.header(&format!("seaweed-{name}")));
        // Ours has an ASCII `filename` too.
        let value = value.replace("; filename*=", "; filename=\"___ with space.jpg\"; filename*=");
        if ours.as_ref() != Some(&value) {
            found.push(format!("{name}: {ours:?} instead of {value:?}"));
        }
    }
    found
}

#[track_caller]
pub(crate) fn assert_served(master_url: &str, expected: &[Expected]) {
    let mut wrong = Vec::new();
    for one in expected {
        let answer = get_by_way_of(master_url, &one.fid);
        let found = differences(one, &answer);
        wrong.extend(found.into_iter().map(|difference| format!("{}: {difference}", one.fid)));
    }
    assert!(wrong.is_empty(), "{} differences:\n{}", wrong.len(), wrong.join("\n"));
}

/// A cluster of a master and a volume server on a copy of each directory.
struct Cluster {
    master: Server,
    a: Server,
    b: Option<Server>,
    scratch: tempfile::TempDir,
}

fn cluster(width: &str) -> Cluster {
    let mut cluster = cluster_without_b(width);
    cluster.start_b();
    cluster
}

fn cluster_without_b(width: &str) -> Cluster {
    let scratch = tempfile::tempdir().unwrap();
    let dir_a = scratch.path().join("a");
    let dir_b = scratch.path().join("b");
    copy(&golden(width).join("a"), &dir_a);
    copy(&golden(width).join("b"), &dir_b);
    let master = Server::builder().role(Role::Master).start();
    // Allow more volumes than were copied, however small the disk.
    let a = master.volume_server().dir(&dir_a).flag("--max-volumes=100").start();
    await_admission(&master.master_url(), &volumes_of(&dir_a, ""));
    await_admission(&master.master_url(), &volumes_of(&dir_a, DOUBLED));
    Cluster { master, a, b: None, scratch }
}

impl Cluster {
    fn dir_b(&self) -> PathBuf {
        self.scratch.path().join("b")
    }

    fn start_b(&mut self) {
        let ids = volumes_of(&self.dir_b(), "");
        self.b =
            Some(self.master.volume_server().dir(self.dir_b()).flag("--max-volumes=100").start());
        await_admission(&self.master.master_url(), &ids);
    }
}

pub(crate) fn await_admission(master_url: &str, ids: &[u64]) {
    assert!(!ids.is_empty());
    for id in ids {
        let lookup = format!("{master_url}/dir/lookup?volumeId={id}");
        eventually(&format!("volume {id} is admitted"), std::time::Duration::from_secs(30), || {
            (get(&lookup).status == 200).then_some(())
        });
    }
}

/// The expected responses for the needles that do not expire, and so can be read under the system
/// clock.
fn lasting(width: &str) -> Vec<Expected> {
    let dir = golden(width);
    let mut brief = volumes_of(&dir.join("a"), EXPIRING);
    brief.extend(volumes_of(&dir.join("b"), EXPIRING));
    assert!(!brief.is_empty());
    let is_lasting = |one: &Expected| !brief.contains(&one.volume());
    expected(width).into_iter().filter(is_lasting).collect()
}

fn served_as_by_seaweedfs(width: &str) {
    let cluster = cluster(width);
    let expected = lasting(width);
    assert_served(&cluster.master.master_url(), &expected);
}

#[test]
fn volumes_with_4_byte_offsets_are_served_as_seaweedfs_served_them() {
    served_as_by_seaweedfs("offset4");
}

#[test]
fn volumes_with_5_byte_offsets_are_served_as_seaweedfs_served_them() {
    served_as_by_seaweedfs("offset5");
}

#[test]
fn an_admitted_volume_is_closed_and_new_ids_go_on_above_it() {
    let cluster = cluster_without_b("offset4");
    let status = get(&format!("{}/status", cluster.a.volume_url())).json();
    let volumes = status["Volumes"].as_array().unwrap();
    let doubled = volumes_of(&golden("offset4").join("a"), DOUBLED);
    for volume in volumes.iter().filter(|volume| volume["Collection"] == DOUBLED) {
        assert!(doubled.contains(&volume["Id"].as_u64().unwrap()));
        assert_eq!(volume["ReadOnly"], true, "{volume}");
        assert_eq!(volume["State"], "sealed", "{volume}");
    }
    let highest = volumes.iter().map(|volume| volume["Id"].as_u64().unwrap()).max().unwrap();
    for _ in 0..20 {
        let assigned =
            try_assign(&cluster.master, "").unwrap_or_else(|answer| panic!("{}", answer.text()));
        let (volume, _) = assigned.fid.split_once(',').unwrap();
        assert!(volume.parse::<u64>().unwrap() > highest, "{}", assigned.fid);
    }
}
