//! Masters that join or return after the log was purged, or over a slow network.

use std::{fs, time::Duration};

use dulse_catalog::{Catalog, Item, Scan};

use crate::{
    harness::{dulse, eventually, run},
    masters::quorum::{LIMIT, Quorum, SHORT_LOG},
};

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_wiped_and_an_added_master_join_after_the_log_was_purged() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG]);
    quorum.fill(100);
    let rows = quorum.rows();
    quorum.wipe(0);
    quorum.masters[0].await_ready();
    quorum.assert_serves(0, &rows);
    quorum.add_master();
    quorum.assert_serves(3, &rows);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_slow_transfer_under_load_is_needed_only_once() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG]);
    quorum.fill(20_000);
    quorum.elect(0);
    quorum.links.iter().for_each(|link| link.lock().bytes_per_second = Some(200_000));
    quorum.wipe(2);
    // A snapshot that is completed just as the transfer begins makes a second one necessary.
    eventually("the transfer", LIMIT, || {
        quorum.masters[2].stderr().contains("receiving the catalog").then_some(())
    });
    eventually("the join", LIMIT, || {
        (0..5).for_each(|n| quorum.store("load", &n.to_string()));
        quorum
            .masters
            .iter()
            .any(|master| master.stderr().contains("rejoined with an empty data directory"))
            .then_some(())
    });
    quorum.links.iter().for_each(|link| link.lock().bytes_per_second = None);
    quorum.masters[2].await_ready();
    assert_eq!(quorum.masters[2].stderr().matches("received the catalog").count(), 1);
    quorum.assert_serves(2, &quorum.rows());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_failing_transfer_is_reported_until_it_succeeds() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG]);
    quorum.fill(100);
    quorum.elect(0);
    quorum.links.iter().for_each(|link| link.lock().lose_request = Some("GET /raft/catalog?"));
    quorum.wipe(2);
    quorum.await_finding(0, "CATALOG_TRANSFER_FAILED", true);
    assert!(quorum.masters[2].stderr().contains("the catalog transfer from"));
    // It loses its directory again while it is a learner.
    quorum.wipe(2);
    quorum.links.iter().for_each(|link| link.lock().lose_request = None);
    quorum.await_finding(0, "MASTER_", false);
    quorum.await_finding(0, "CATALOG_", false);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_masters_commit_and_fail_over_at_100_ms_of_round_trip_time() {
    let mut quorum = Quorum::start(3, &[]);
    quorum.elect(0);
    quorum.links.iter().for_each(|link| link.lock().delay = Duration::from_millis(50));
    (0..3).for_each(|n| quorum.store(&format!("before-{n}"), "value"));
    quorum.masters[0].kill9();
    (0..3).for_each(|n| quorum.store(&format!("after-{n}"), "value"));
    assert_eq!(quorum.rows().len(), 6);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_stalled_follower_is_reported_and_catches_up_over_100_mbit() {
    let quorum = Quorum::start(3, &[]);
    quorum.elect(0);
    quorum.links[2].lock().lose_request = Some("change_catalog");
    (0..30).for_each(|n| quorum.store(&format!("key-{n}"), &".".repeat(100_000)));
    quorum.await_finding(0, "MASTER_LAGGING", true);
    let is_logged = || quorum.masters.iter().any(|m| m.stderr().contains("has not caught up"));
    eventually("the log line", LIMIT, || is_logged().then_some(()));
    quorum.links[2].lock().bytes_per_second = Some(12_500_000);
    quorum.links[2].lock().lose_request = None;
    quorum.await_finding(0, "MASTER_", false);
    quorum.assert_serves(2, &quorum.rows());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_follower_that_starts_on_an_older_directory_catches_up() {
    let mut quorum = Quorum::start(3, &[]);
    quorum.elect(0);
    let path = quorum.masters[2].dir().join("raft.redb");
    quorum.masters[2].terminate();
    let older = fs::read(&path).unwrap();
    quorum.masters[2].restart();
    // Without the third master, every commit needs this one.
    quorum.masters[1].terminate();
    quorum.store("before", "value");
    quorum.masters[2].terminate();
    fs::write(&path, older).unwrap();
    quorum.masters[2].spawn();
    quorum.store("after", "value");
    quorum.masters[2].await_ready();
    quorum.elect(2);
    assert_eq!(quorum.rows().len(), 2);
}

#[test]
#[ignore = "scenario"]
fn scenario_timers_can_be_set_within_their_limits() {
    let quorum =
        Quorum::start(3, &["--raft-election-timeout=700ms", "--raft-heartbeat-interval=100ms"]);
    assert!(quorum.masters[0].stderr().contains("the election timeout is 700 ms"));
    for flag in ["--raft-election-timeout=100ms", "--raft-heartbeat-interval=1s"] {
        let output = run(dulse().args(["master", flag]));
        assert!(String::from_utf8_lossy(&output.stderr).contains("must be between"), "{flag}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_large_catalog_is_downloaded_only_after_missing_a_tenth_of_its_size() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG]);
    quorum.elect(0);
    let store = |quorum: &Quorum, name: &str, count: usize, bytes: usize| {
        (0..count).for_each(|n| quorum.store(&format!("{name}-{n}"), &".".repeat(bytes)));
    };
    store(&quorum, "before", 200, 100_000);
    for (count, bytes, downloads) in [(100, 1_000, 0), (60, 100_000, 1)] {
        quorum.masters[2].terminate();
        store(&quorum, "missed", count, bytes);
        quorum.masters[2].restart();
        quorum.elect(2);
        assert_eq!(quorum.masters[2].stderr().matches("received the catalog").count(), downloads);
        let scan = Scan { from: "missed".into(), to: "n".into(), limit: 1, ..Scan::default() };
        let page = quorum.runtime.block_on(Catalog::scan(&quorum.catalog, &scan)).unwrap();
        assert!(matches!(&page.items[..], [Item::Row(_, row)] if row.value.len() == bytes));
        quorum.elect(0);
    }
}
