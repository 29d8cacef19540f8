//! The access log's file, through rotations and on a full disk.

use std::{fs, path::Path, process::Command, time::Duration};

use rustix::process::Signal;
use serde_json::Value;

use crate::{
    harness::{Server, eventually, run},
    http::get,
    prerequisites::skip,
    s3_protocol::store::Store,
};

const LIMIT: Duration = Duration::from_secs(60);
const ROTATION: &str = include_str!("../../../../scripts/deploy/chart/rotate-log.sh");
/// Runs a command with a file system of two pages at the directory `$0`.
const ON_TINY_DISK: &str = r#"mount -t tmpfs -o size=8k dulse-test "$0"; exec "$@""#;

/// The keys in the lines of HeadObject. Every line must be whole.
fn requested_keys(log: &str) -> Vec<String> {
    assert!(log.is_empty() || log.ends_with('\n'), "{log}");
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let lines = lines.filter(|line| line["operation"] == "HeadObject");
    lines.map(|line| line["key"].as_str().unwrap().to_owned()).collect()
}

fn request(store: &Store, number: usize) {
    assert_eq!(store.signed(&format!("HEAD /bucket/{number}"), &[], "").status, 404);
}

fn flag(log: &Path) -> String {
    format!("--s3-access-log={}", log.display())
}

#[test]
fn a_rotation_and_a_stop_lose_no_line() {
    let dir = tempfile::tempdir().unwrap();
    let [log, rotated] = ["log", "log.1"].map(|name| dir.path().join(name));
    let mut store = Store::with(Server::builder().flag(flag(&log)));
    request(&store, 1);
    fs::rename(&log, &rotated).unwrap();
    fs::create_dir(&log).unwrap();
    store.server.signal(Signal::HUP);
    eventually("the error", LIMIT, || {
        store.server.stderr().contains("cannot reopen").then_some(())
    });
    request(&store, 2);
    fs::remove_dir(&log).unwrap();
    request(&store, 3);
    assert!(store.server.terminate().success());

    let [old, new] = [rotated, log].map(|path| requested_keys(&fs::read_to_string(path).unwrap()));
    assert!(new.contains(&"3".to_owned()), "{new:?}");
    let mut all = [old, new].concat();
    all.sort();
    assert_eq!(all, ["1", "2", "3"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_charts_rotation_keeps_the_newest_files() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    let mut store = Store::with(Server::builder().flag(flag(&log)));
    let mut rotation = Command::new("sh");
    rotation.args(["-c", ROTATION, "sh"]).arg(&log);
    let mut rotation =
        rotation.args(["1", "2", &store.server.pid().to_string(), "1"]).spawn().unwrap();
    let lines_in = |files: &str| {
        let command = format!("zcat -f {files}");
        let output = run(Command::new("sh").args(["-c", &command]).current_dir(dir.path()));
        String::from_utf8(output.stdout).unwrap()
    };
    for number in 1..=4 {
        request(&store, number);
        eventually("a rotation", LIMIT, || {
            let is_rotated = lines_in("log.*").contains(&format!(r#""key":"{number}""#));
            (is_rotated && log.exists()).then_some(())
        });
    }
    assert!(store.server.terminate().success());
    assert!(rotation.wait().unwrap().success());
    assert_eq!(requested_keys(&lines_in("log*")), ["3", "4"]);
    assert_eq!(requested_keys(&lines_in("log.*.gz")), ["3"]);
}

#[test]
fn a_full_disk_leaves_only_whole_lines() {
    let dir = tempfile::tempdir().unwrap();
    let prefix = ["unshare", "--mount", "sh", "-ec", ON_TINY_DISK, dir.path().to_str().unwrap()];
    let probe = Command::new(prefix[0]).args(&prefix[1..]).arg("true").output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return skip("root and unshare");
    }
    let log = dir.path().join("log");
    let store = Store::with(Server::builder().run_by(&prefix).flag(flag(&log)));
    // JSON spells each of these characters with six bytes, so this line does not fit.
    let long = format!("/bucket/{}", "%01".repeat(1_000));
    store.signed(&format!("PUT {long}"), &[("x-amz-copy-source", &long)], "");
    let dropped = || {
        let metrics = get(&format!("{}/metrics", store.server.master_url())).text();
        metrics.lines().find_map(|line| {
            line.strip_prefix("dulse_s3_access_log_dropped_lines_total ")?.parse::<usize>().ok()
        })
    };
    eventually("the long line to be dropped", LIMIT, || dropped().filter(|count| *count == 1));
    let requests = 40;
    (0..requests).for_each(|number| request(&store, number));
    let log = format!("/proc/{}/root{}", store.server.pid(), log.display());
    let written = eventually("every line to be written or dropped", LIMIT, || {
        let text = fs::read_to_string(&log).ok().filter(|text| text.ends_with('\n'))?;
        let written = requested_keys(&text).len();
        (written + dropped()? == requests + 1).then_some(written)
    });
    assert!((1..requests).contains(&written), "{written}");
}

#[test]
fn lines_without_changes_stop_before_the_reserve_and_the_status_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let [log, changes] = ["log", "changes"].map(|name| dir.path().join(name));
    // The disk has more than its reserve, but not the margin above it.
    let space = dulse_shared::platform::space_of(&fs::File::open(&dir).unwrap()).unwrap();
    let margin_bytes = dulse_shared::capacity::default_reserve(space.total_bytes);
    let reserve_bytes = space.free_bytes - margin_bytes / 2;
    let builder = Server::builder().flag(format!("--min-free-space={reserve_bytes}B"));
    let change_log = format!("--s3-change-log={}", changes.display());
    let mut store = Store::with(builder.flag(flag(&log)).flag(change_log));
    request(&store, 1);
    store.ok("PUT /bucket/stored", &[], "text");
    eventually("the notice", LIMIT, || {
        let health = get(&format!("{}/cluster/health", store.server.master_url())).text();
        health.contains("S3_LOG_DROPPING").then_some(())
    });
    assert!(store.server.terminate().success());
    for text in [log, changes].map(|path| fs::read_to_string(path).unwrap()) {
        assert!(text.contains(r#""key":"stored""#) && requested_keys(&text).is_empty(), "{text}");
    }
}

#[test]
fn the_change_log_has_only_the_lines_with_changes() {
    let dir = tempfile::tempdir().unwrap();
    let [log, changes] = ["log", "changes"].map(|name| dir.path().join(name));
    let change_log = format!("--s3-change-log={}", changes.display());
    let mut store = Store::with(Server::builder().flag(flag(&log)).flag(change_log));
    request(&store, 1);
    store.ok("PUT /bucket/stored", &[], "text");
    assert!(store.server.terminate().success());
    let [all, changes] = [log, changes].map(|path| fs::read_to_string(path).unwrap());
    assert_eq!(requested_keys(&all), ["1"]);
    let mut expected: Vec<&str> = all.lines().filter(|it| it.contains(r#""changes":"#)).collect();
    let mut found: Vec<&str> = changes.lines().collect();
    expected.sort_unstable();
    found.sort_unstable();
    assert!(found == expected && changes.contains("stored"), "{changes}");
}
