//! A server with a missing directory, or a volume that cannot be opened, serves everything else and
//! reports what is missing in every status. The needles are served again when their files return.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use reqwest::Method;
use serde_json::Value;

use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::{self, get},
    needles::{Needles, assign, body, grow, try_assign},
};

/// Several heartbeats on a busy machine.
const SOON: Duration = Duration::from_secs(20);
/// The minimum number of volumes with needles in each directory.
const VOLUMES_EACH: usize = 2;

/// A way to lose a directory.
type Way<'a> = &'a dyn Fn(&Path);

/// A master and a volume server on two directories, with needles in both.
struct Site {
    scratch: tempfile::TempDir,
    master: Server,
    volume: Server,
    needles: Vec<(String, Vec<u8>)>,
}

impl Site {
    fn new() -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let master = Server::builder().role(Role::Master).start();
        let builder = master.volume_server().no_dir().flag("--max-volumes=9,2");
        // The initial volumes fill the second directory and continue in the first.
        let dir = |name: &str| format!("--dir={}", scratch.path().join(name).display());
        let volume = builder.flag(dir("a")).flag(dir("b")).start();
        grow(&master, 8);
        let mut site = Self { scratch, master, volume, needles: Vec::new() };
        // Assignment rotates among the volumes, and stays on each for several of these uploads.
        eventually("needles lie in several volumes of both", SOON, || {
            site.put();
            let has_enough = |name| site.ids_in(name).len() >= VOLUMES_EACH;
            ["a", "b"].into_iter().all(has_enough).then_some(())
        });
        site
    }

    fn put(&mut self) {
        let assigned = assign(&self.master);
        let bytes = body(self.needles.len() as u64, 500);
        assert_eq!(http::send(Method::PUT, &assigned.url, &[], bytes.clone()).status, 201);
        self.needles.push((assigned.fid, bytes));
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// The ids of the volumes in a directory that have needles. Empty volumes are ignored.
    fn ids_in(&self, name: &str) -> Vec<u64> {
        let names = fs::read_dir(self.dir(name)).unwrap().map(|entry| entry.unwrap().file_name());
        let id = |name: String| name.strip_suffix(".dat")?.parse().ok();
        let ids = names.filter_map(|name| id(name.into_string().unwrap()));
        let has_needle = |id: &u64| self.needles.iter().any(|(fid, _)| volume_of(fid) == *id);
        ids.filter(has_needle).collect()
    }

    fn dat(&self, name: &str, id: u64) -> PathBuf {
        self.dir(name).join(format!("{id}.dat"))
    }

    /// Stops the server, changes its directories, and starts it again.
    fn restart_after(&mut self, change: impl FnOnce(&Self)) {
        assert!(self.volume.terminate().success());
        change(self);
        self.volume.restart();
    }

    fn status(&self) -> Value {
        get(&format!("{}/status", self.volume.volume_url())).json()
    }

    /// The entries that the volume server's status page lists as unserved.
    fn unserved(&self) -> Vec<Value> {
        let page = get(&format!("{}/ui/status.json", self.volume.volume_url())).json();
        page["unserved"].as_array().unwrap().clone()
    }

    /// Reads every needle from the volume server. Needles in the `served` volumes must be intact,
    /// and all others must fail with `volume_unavailable`.
    fn assert_served(&self, served: &[u64]) {
        for (fid, bytes) in &self.needles {
            let answer = get(&format!("{}/{fid}", self.volume.volume_url()));
            if served.contains(&volume_of(fid)) {
                assert_eq!(answer.status, 200, "{fid}: {}", answer.text());
                assert!(answer.body == *bytes, "{fid}: other bytes than were stored");
            } else {
                answer.error(503, "volume_unavailable");
            }
        }
    }

    /// Waits for `count` health findings with this code, and returns their sentences.
    fn findings(&self, code: &str, count: usize) -> Vec<String> {
        eventually("the master says so", SOON, || {
            let page = get(&format!("{}/ui/status.json", self.master.master_url())).json();
            let all = page["health"]["findings"].as_array().unwrap().clone();
            let of_code = all.iter().filter(|finding| finding["code"] == code);
            let found: Vec<String> =
                of_code.map(|f| f["sentence"].as_str().unwrap().to_owned()).collect();
            (found.len() == count).then_some(found)
        })
    }

    /// What `dulse status` prints.
    fn printed_status(&self) -> String {
        let mut command: Command = dulse();
        command.arg("status").env("DULSE_MASTER", self.master.master_address());
        let output = run(&mut command);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Asserts that the server is ready and accepts a new needle.
    fn assert_goes_on(&self) {
        let ready = get(&format!("{}/readyz", self.volume.volume_url()));
        assert_eq!(ready.status, 200, "{}", ready.text());
        let mut needles = Needles::default();
        let assigned = eventually("a fid is assigned", SOON, || try_assign(&self.master, "").ok());
        let answer = http::send(Method::PUT, &assigned.url, &[], b"meanwhile".to_vec());
        assert_eq!(answer.status, 201, "{}", answer.text());
        needles.note(&assigned.fid, b"meanwhile");
        needles.assert_kept(&self.master);
    }
}

fn volume_of(fid: &str) -> u64 {
    fid.split_once(',').unwrap().0.parse().unwrap()
}

fn files_below(dir: &Path) -> usize {
    fs::read_dir(dir).unwrap().count()
}

#[test]
#[ignore = "scenario"]
fn scenario_without_a_directory_the_other_is_served_and_with_it_again_both_are() {
    let mut site = Site::new();
    let in_a = site.ids_in("a");
    let in_b = site.ids_in("b");
    // Gone with its mount point, the mount point without its disk, and something that cannot be read.
    let ways: [(Way<'_>, &str); 3] = [
        (&|_| {}, "dulse.json"),
        (&|b| fs::create_dir(b).unwrap(), "dulse.json"),
        (&|b| fs::write(b, "not a directory").unwrap(), "check --dir"),
    ];
    for (way, reason) in ways {
        site.restart_after(|site| {
            fs::rename(site.dir("b"), site.dir("kept")).unwrap();
            way(&site.dir("b"));
        });
        let b = site.dir("b").display().to_string();
        let status = site.status();
        let disks = status["DiskStatuses"].as_array().unwrap();
        assert!(disks[0]["reason"].is_null(), "{status}");
        let said = disks[1]["reason"].as_str().unwrap();
        assert!(disks[1]["dir"] == b.as_str() && said.contains(reason), "{status}");
        let banner = site.volume.stdout();
        assert!(banner.contains(&format!("{b}   cannot be used: {said}")), "{banner}");
        let sentences = site.findings("DIRECTORY_FAILED", 1);
        assert!(sentences[0].contains(&b) && sentences[0].contains(said), "{sentences:?}");
        let printed = site.printed_status();
        assert!(printed.contains(said) && printed.contains(&b), "{printed}");
        site.assert_served(&in_a);
        site.assert_goes_on();
        if site.dir("b").is_dir() {
            assert_eq!(files_below(&site.dir("b")), 0, "a mount point is not written to");
        }
        site.restart_after(|site| {
            let b = site.dir("b");
            match fs::metadata(&b) {
                Ok(found) if found.is_dir() => fs::remove_dir(&b).unwrap(),
                Ok(_) => fs::remove_file(&b).unwrap(),
                Err(_) => {}
            }
            fs::rename(site.dir("kept"), b).unwrap();
        });
        assert!(site.status()["DiskStatuses"][1]["reason"].is_null());
        let all: Vec<u64> = in_a.iter().chain(&in_b).copied().collect();
        site.assert_served(&all);
        site.findings("DIRECTORY_FAILED", 0);
        site.assert_goes_on();
    }
}

#[test]
fn a_volume_that_cannot_be_opened_does_not_affect_the_others() {
    let mut site = Site::new();
    let in_a = site.ids_in("a");
    let in_b = site.ids_in("b");
    let damaged = in_a[0];
    let lost = in_b[0];
    let mut served: Vec<u64> = in_a[1..].iter().chain(&in_b[1..]).copied().collect();
    let dat = site.dat("b", lost);
    let kept = site.scratch.path().join("lost.dat");
    site.restart_after(|site| {
        let damaged = site.dat("a", damaged);
        let len = fs::read(&damaged).unwrap().len();
        // A version that does not exist, and no record that could vouch for the sidecar's.
        fs::write(&damaged, vec![0x7F; len]).unwrap();
        fs::rename(&dat, &kept).unwrap();
    });
    let unserved = site.unserved();
    let reason_of = |id: u64| {
        let of_it = unserved.iter().find(|volume| volume["id"] == id).unwrap();
        of_it["reason"].as_str().unwrap().to_owned()
    };
    assert_eq!(unserved.len(), 2, "{unserved:?}");
    assert!(reason_of(damaged).contains("superblock"), "{unserved:?}");
    assert!(reason_of(lost).contains(&format!("{lost}.dat is missing")), "{unserved:?}");
    let sentences = site.findings("VOLUME_NOT_SERVED", 2);
    for id in [damaged, lost] {
        assert!(
            sentences.iter().any(|sentence| sentence.contains(&reason_of(id))),
            "{sentences:?}"
        );
    }
    let printed = site.printed_status();
    assert_eq!(printed.matches("not served: ").count(), 2, "{printed}");
    site.assert_served(&served);
    for id in [damaged, lost] {
        let fid = site.needles.iter().map(|(fid, _)| fid).find(|fid| volume_of(fid) == id).unwrap();
        let url = format!("{}/{fid}", site.volume.volume_url());
        for method in [Method::GET, Method::PUT, Method::DELETE] {
            let answer = http::send(method, &url, &[], b"new".to_vec());
            answer.error(503, "volume_unavailable");
            assert!(answer.text().contains(&reason_of(id)), "{}", answer.text());
        }
        let looked = get(&format!("{}/dir/lookup?volumeId={id}", site.master.master_url()));
        looked.error(503, "volume_unavailable");
        let says = looked.text();
        assert!(says.contains("cannot serve it") && says.contains(&reason_of(id)), "{says}");
    }
    site.assert_goes_on();

    // What was lost is put back; the other stays as it is.
    site.restart_after(|_| fs::rename(&kept, &dat).unwrap());
    site.findings("VOLUME_NOT_SERVED", 1);
    served.push(lost);
    site.assert_served(&served);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_whose_file_lies_in_two_directories_is_not_served_until_one_is_moved_away() {
    let mut site = Site::new();
    let mut served = site.ids_in("a");
    let in_b = site.ids_in("b");
    let id = in_b[0];
    served.extend(&in_b[1..]);
    let original = site.dat("b", id);
    let copy = site.dat("a", id);
    site.restart_after(|_| {
        fs::copy(&original, &copy).unwrap();
    });
    let names_both = |reason: &str| {
        let parts = [original.display().to_string(), copy.display().to_string()];
        parts.iter().all(|part| reason.contains(part)) && reason.contains("move all but one away")
    };
    let unserved = site.unserved();
    assert!(names_both(unserved[0]["reason"].as_str().unwrap()), "{unserved:?}");
    let findings = site.findings("VOLUME_NOT_SERVED", 1);
    assert!(names_both(&findings[0]), "{findings:?}");
    site.assert_served(&served);
    site.assert_goes_on();

    site.restart_after(|_| fs::remove_file(&copy).unwrap());
    site.findings("VOLUME_NOT_SERVED", 0);
    served.push(id);
    site.assert_served(&served);
}
