//! A master on an older copy of its directory elects a leader that lacks committed changes.

use std::{fs, process::Command};

use crate::{harness::run, http::get, masters::quorum::Quorum};

fn term(quorum: &Quorum, n: usize) -> u64 {
    let health = get(&format!("{}/cluster/health", quorum.masters[n].master_url()));
    health.json()["term"].as_u64().unwrap()
}

/// Master 2 has the lost changes. If master 0 misses the term in which it made them, that term gets a second leader.
fn the_master_with_the_lost_changes_stops_and_rejoins(is_term_missed: bool) {
    let (mut quorum, scratch) = (Quorum::start(3, &[]), tempfile::tempdir().unwrap());
    quorum.elect(0);
    quorum.store("common", "");
    let (dir, copy) = (quorum.masters[1].dir().to_owned(), scratch.path().join("copy"));
    quorum.masters[1].kill9();
    assert!(run(Command::new("cp").arg("-a").args([&dir, &copy])).status.success());
    quorum.masters[1].restart();
    quorum.elect(if is_term_missed { 1 } else { 2 });
    quorum.store("also common", "");
    quorum.await_metric(0, "raft_last_index", quorum.metric(2, "raft_last_index"));
    quorum.masters[0].kill9();
    quorum.elect(2);
    (0..10).for_each(|n| quorum.store(&format!("lost-{n}"), ""));
    quorum.masters[1].kill9();
    let lost_term = term(&quorum, 2);
    assert!(quorum.masters[2].terminate().success());

    fs::remove_dir_all(&dir).unwrap();
    fs::rename(&copy, &dir).unwrap();
    quorum.masters[0].spawn();
    quorum.masters[1].spawn();
    quorum.store("later", "");
    // On a busy machine, extra elections may have put master 2 ahead, and then its history would win.
    while term(&quorum, 0) < lost_term {
        quorum.elect(1);
        quorum.elect(0);
    }
    let rows = quorum.rows();

    let diverged = &mut quorum.masters[2];
    diverged.spawn();
    assert_eq!(diverged.wait_for_exit().code(), Some(1));
    assert!(diverged.stderr().contains("has diverged from the leader"), "{}", diverged.stderr());
    fs::remove_dir_all(diverged.dir()).unwrap();
    diverged.restart();
    quorum.assert_serves(2, &rows);
}

#[test]
fn a_master_stops_if_a_later_leader_lacks_its_committed_entries() {
    the_master_with_the_lost_changes_stops_and_rejoins(false);
}

#[test]
fn a_master_stops_if_its_term_has_a_second_leader() {
    the_master_with_the_lost_changes_stops_and_rejoins(true);
}
