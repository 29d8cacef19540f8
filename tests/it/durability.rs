//! Acknowledged writes survive `kill -9` unchanged.

use std::{collections::BTreeMap, fs, path::PathBuf, thread, time::Duration};

use reqwest::Method;

use crate::{
    harness::{Server, dulse, eventually, run},
    http::{attempt, get, send},
    needles::{Needles, body, grow, try_assign},
};

const CLIENTS: u64 = 8;
const NEEDLES_EACH: u64 = 12;
const EXHAUSTIVE_NEEDLES_EACH: u64 = 60;

/// Each client puts, overwrites every fifth and deletes every seventh of its needles.
fn write_much(server: &Server, needles_each: u64) -> Needles {
    let client = |number: u64| {
        let mut needles = Needles::default();
        for n in 0..needles_each {
            let seed = number * 1000 + n;
            let length = usize::try_from(seed * 37 % 9000).unwrap();
            let stored = needles.put(server, &body(seed, length));
            if n % 5 == 0 {
                let newer = body(seed + 500, length / 2 + 1);
                let answer = send(Method::PUT, &stored.url, &[], newer.clone());
                assert_eq!(answer.status, 201, "{}", answer.text());
                needles.note(&stored.fid, &newer);
            }
            if n % 7 == 0 {
                let answer = send(Method::DELETE, &stored.url, &[], Vec::new());
                assert_eq!(answer.status, 202, "{}", answer.text());
                assert_ne!(answer.json()["size"], 0);
                needles.note_deleted(&stored.fid);
            }
        }
        needles
    };
    thread::scope(|scope| {
        let clients: Vec<_> =
            (0..CLIENTS).map(|number| scope.spawn(move || client(number))).collect();
        let mut all = Needles::default();
        clients.into_iter().for_each(|client| all.extend(client.join().unwrap()));
        all
    })
}

/// The server's files whose names end in `end`.
fn files(server: &Server, end: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path());
    let found: Vec<PathBuf> =
        entries.filter(|path| path.to_string_lossy().ends_with(end)).collect();
    assert!(!found.is_empty(), "no {end} in {}", server.dir().display());
    found
}

#[test]
#[ignore = "scenario"]
fn scenario_acknowledged_writes_survive_kill_9() {
    kill_repeatedly(NEEDLES_EACH);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_many_needles_survive_kills_and_damaged_files() {
    kill_repeatedly(EXHAUSTIVE_NEEDLES_EACH);
    tear_tails(EXHAUSTIVE_NEEDLES_EACH);
    lose_indexes(EXHAUSTIVE_NEEDLES_EACH);
    lose_sidecars(EXHAUSTIVE_NEEDLES_EACH);
    swap_files(EXHAUSTIVE_NEEDLES_EACH);
}

fn kill_repeatedly(needles_each: u64) {
    let mut server = Server::builder().start();
    let mut needles = write_much(&server, needles_each);
    for round in 0..3 {
        server.kill9();
        server.restart();
        needles.assert_kept(&server);
        needles.put(&server, &body(90_000 + round, 4321));
    }
    assert!(server.terminate().success());
    server.restart();
    needles.assert_kept(&server);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_torn_tail_is_cut_off_and_nothing_else() {
    tear_tails(NEEDLES_EACH);
}

fn tear_tails(needles_each: u64) {
    let mut server = Server::builder().start();
    let needles = write_much(&server, needles_each);
    server.kill9();
    for dat in files(&server, ".dat") {
        let mut bytes = fs::read(&dat).unwrap();
        bytes.extend(body(3, 777));
        fs::write(&dat, bytes).unwrap();
    }
    server.restart();
    needles.assert_kept(&server);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_index_is_rebuilt_when_it_is_lost() {
    lose_indexes(NEEDLES_EACH);
}

fn lose_indexes(needles_each: u64) {
    let mut server = Server::builder().start();
    let needles = write_much(&server, needles_each);
    server.kill9();
    for idx in files(&server, ".idx") {
        fs::remove_file(idx).unwrap();
    }
    server.restart();
    needles.assert_kept(&server);
    assert!(server.terminate().success());
    server.restart();
    needles.assert_kept(&server);
}

/// Runs `dulse cluster accept-copy` until every volume that has files is served.
fn accept_until_all_served(server: &Server) {
    let volumes = files(server, ".dat").len();
    let master = server.master_address();
    let address = server.volume_url().replace("http://", "");
    eventually("all volumes are served", Duration::from_secs(20), || {
        // The command fails if no volume needs it. Volumes without a mark return by themselves.
        run(dulse().args(["cluster", "accept-copy", &address, "--yes", "--master", &master]));
        let status = get(&format!("{}/status", server.volume_url())).json();
        (status["Volumes"].as_array()?.len() == volumes).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_that_lost_its_sidecar_is_served_again_once_it_is_accepted() {
    lose_sidecars(NEEDLES_EACH);
}

fn lose_sidecars(needles_each: u64) {
    let mut server = Server::builder().start();
    let mut needles = write_much(&server, needles_each);
    for is_clean in [false, true] {
        if is_clean {
            assert!(server.terminate().success());
        } else {
            server.kill9();
        }
        files(&server, ".dulse").iter().for_each(|sidecar| fs::remove_file(sidecar).unwrap());
        server.restart();
        accept_until_all_served(&server);
        needles.assert_kept(&server);
        needles.put(&server, b"and it takes more");
    }
}

#[test]
fn needles_are_right_after_sidecar_and_index_of_two_volumes_were_swapped() {
    swap_files(NEEDLES_EACH);
}

fn swap_files(needles_each: u64) {
    let mut server = Server::builder().start();
    grow(&server, 4);
    let needles = write_much(&server, needles_each);
    assert!(server.terminate().success());
    for end in [".dulse", ".idx"] {
        // The largest two, so that both have needles.
        let mut files: BTreeMap<u64, PathBuf> = BTreeMap::new();
        for dat in self::files(&server, ".dat") {
            files.insert(fs::metadata(&dat).unwrap().len(), dat.with_extension(&end[1..]));
        }
        let mut largest = files.into_values().rev();
        let one = largest.next().unwrap();
        let other = largest.next().unwrap();
        let kept = fs::read(&one).unwrap();
        fs::copy(&other, &one).unwrap();
        fs::write(&other, kept).unwrap();
    }
    server.restart();
    accept_until_all_served(&server);
    needles.assert_kept(&server);
}

/// At some of these moments the masters have agreed on volumes that are not made yet.
#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_kill_during_the_first_assign_of_a_collection_leaves_no_volume_missing() {
    let mut server = Server::builder().flag("--max-volumes=1000").start();
    for round in 0..20 {
        let url = format!("{}/dir/assign?collection=c{round}", server.master_url());
        let assign = thread::spawn(move || drop(attempt(Method::GET, &url, &[], Vec::new())));
        thread::sleep(Duration::from_millis(round % 10));
        server.kill9();
        assign.join().unwrap();
        server.restart();
        let mut wait = dulse();
        wait.args(["cluster", "wait", "--healthy", "--timeout", "20s"]);
        let waited = run(wait.env("DULSE_MASTER", server.master_address()));
        assert!(waited.status.success(), "round {round}: {waited:?}");
        let assigned = try_assign(&server, &format!("collection=c{round}"));
        let url = assigned.unwrap_or_else(|answer| panic!("round {round}: {}", answer.text())).url;
        assert_eq!(send(Method::PUT, &url, &[], b"the first".to_vec()).status, 201);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_fids_are_never_handed_out_twice_over_kills() {
    let mut server = Server::builder().start();
    let mut keys = std::collections::BTreeSet::new();
    for _ in 0..4 {
        for _ in 0..50 {
            let fid = crate::needles::assign(&server).fid;
            let (_, rest) = fid.split_once(',').unwrap();
            assert!(keys.insert(rest[..rest.len() - 8].to_owned()), "{fid} again");
        }
        server.kill9();
        server.restart();
    }
}
