//! Masters whose disks became slow after they measured their election timeout.

use std::time::Duration;

use crate::{
    harness::eventually,
    masters::{Addresses, ready, try_submit},
    strace::{SlowSyncs, can_trace},
};

/// The election takes about ten syncs in sequence; the rest is for a busy machine.
const LIMIT: Duration = Duration::from_secs(90);

#[test]
#[ignore = "scenario"]
fn scenario_masters_whose_syncs_outlast_the_election_timeout_replace_their_leader() {
    if !can_trace() {
        return;
    }
    let addresses = Addresses::choose();
    let flags = ["--default-replication=000", "--raft-election-timeout=500ms"];
    let mut masters = ready((0..3).map(|n| addresses.master_with(n, &flags)).collect());
    let _volume = addresses.volume_server();
    let upload =
        |n: usize| eventually("an upload", LIMIT, || try_submit(&addresses.url(n), "a").ok());
    upload(0);
    let leader = addresses.leader(&[0, 1, 2]);
    let delay = Duration::from_millis(600);
    let _slow_syncs: Vec<_> = masters.iter().map(|master| SlowSyncs::of(master, delay)).collect();

    masters[leader].kill9();
    upload((leader + 1) % 3);
}
