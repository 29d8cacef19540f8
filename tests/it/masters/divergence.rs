//! A master on an older copy of its directory elects a leader that lacks committed changes.

use std::{fs, process::Command};

use crate::{
    harness::{Server, dulse, run},
    http::get,
    masters::quorum::Quorum,
};

fn term(quorum: &Quorum, n: usize) -> u64 {
    let health = get(&format!("{}/cluster/health", quorum.masters[n].master_url()));
    health.json()["term"].as_u64().unwrap()
}

/// Masters 0 and 1 serve. Master 2 is stopped and has the lost changes, whose term is returned. Master 0 has missed
/// the elections of `missed_leaders`, so their terms can get a second leader.
fn two_histories(missed_leaders: &[usize]) -> (Quorum, u64) {
    let mut quorum = Quorum::start(3, &[]);
    let scratch = tempfile::tempdir().unwrap();
    quorum.elect(0);
    quorum.store("common", "");
    let dir = quorum.masters[1].dir().to_owned();
    let copy = scratch.path().join("copy");
    quorum.masters[1].kill9();
    assert!(run(Command::new("cp").arg("-a").args([&dir, &copy])).status.success());
    quorum.masters[1].restart();
    quorum.elect(if missed_leaders.is_empty() { 2 } else { 1 });
    quorum.store("also common", "");
    quorum.await_metric(0, "raft_last_index", quorum.metric(2, "raft_last_index"));
    quorum.masters[0].kill9();
    missed_leaders.iter().for_each(|n| quorum.elect(*n));
    (0..10).for_each(|n| quorum.store(&format!("lost-{n}"), ""));
    quorum.masters[1].kill9();
    let lost_term = term(&quorum, 2);
    assert!(quorum.masters[2].terminate().success());

    fs::remove_dir_all(&dir).unwrap();
    fs::rename(&copy, &dir).unwrap();
    quorum.masters[0].spawn();
    quorum.masters[1].spawn();
    quorum.store("later", "");
    (quorum, lost_term)
}

fn assert_stops(master: &mut Server) {
    assert_eq!(master.wait_for_exit().code(), Some(1));
    assert!(master.stderr().contains("has diverged from the leader"), "{}", master.stderr());
}

fn the_master_with_the_lost_changes_stops_and_rejoins(missed_leaders: &[usize]) {
    let (mut quorum, lost_term) = two_histories(missed_leaders);
    // On a busy machine, extra elections may have put master 2 ahead, and then its history would win.
    while term(&quorum, 0) < lost_term {
        quorum.elect(1);
        quorum.elect(0);
    }
    quorum.masters[2].spawn();
    assert_stops(&mut quorum.masters[2]);

    // A longer log and a new term hide the difference.
    (0..20).for_each(|n| quorum.store(&format!("later-{n}"), ""));
    quorum.elect(1);
    quorum.elect(0);
    let rows = quorum.rows();
    let diverged = &mut quorum.masters[2];
    diverged.spawn();
    assert_stops(diverged);
    let recovery =
        run(dulse().args(["cluster", "recover", "--yes", "--survivor"]).arg(diverged.dir()));
    assert!(String::from_utf8_lossy(&recovery.stderr).contains("has diverged"), "{recovery:?}");

    fs::remove_dir_all(diverged.dir()).unwrap();
    diverged.restart();
    quorum.assert_serves(2, &rows);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_stops_if_a_later_leader_lacks_its_committed_entries() {
    the_master_with_the_lost_changes_stops_and_rejoins(&[]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_stops_if_its_term_has_a_second_leader() {
    the_master_with_the_lost_changes_stops_and_rejoins(&[2]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_majority_that_has_stopped_keeps_its_history_by_following_the_manual() {
    let (mut quorum, _) = two_histories(&[1, 2].repeat(5));
    quorum.elect(1);
    quorum.store("latest", "");
    quorum.elect(0);
    let rows = quorum.rows();
    assert!(quorum.masters[1].terminate().success());
    assert!(quorum.masters[0].terminate().success());

    // Master 2 has the highest term, and so wins against either of the others.
    quorum.masters[2].spawn();
    for master in &mut quorum.masters[..2] {
        master.spawn();
        assert_stops(master);
        assert!(master.stderr().contains("keep all masters' directories"), "{}", master.stderr());
    }

    quorum.wipe(2);
    for master in &mut quorum.masters[..2] {
        fs::remove_file(master.dir().join("diverged")).unwrap();
        master.spawn();
    }
    (0..3).for_each(|n| quorum.assert_serves(n, &rows));
}
