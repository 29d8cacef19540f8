//! Tests of what idle gateways commit, and when.

use std::{sync::Arc, time::Duration};

use dulse_catalog::{Catalog, CommitOutcome, lineage::is_renewal};
use dulse_s3_store::metadata::keys::Table;

use super::{cluster::Cluster, renewals::IdleWorkers};
use crate::simulation::scheduler::finish;

/// The commits of some seconds in which every gateway polled once a second.
#[derive(Default, PartialEq, Debug)]
struct Activity {
    /// The number of seconds in which anything was committed.
    busy_seconds: usize,
    renewals: usize,
    anchored: usize,
}

fn run(cluster: &Cluster, gateways: &mut [IdleWorkers], seconds: u32) -> Activity {
    let mut activity = Activity::default();
    for _ in 0..seconds {
        cluster.clock.advance(Duration::from_secs(1));
        for gateway in gateways.iter_mut() {
            finish(gateway.poll()).unwrap();
        }
        let commits = cluster.take_commits();
        let renewals = commits.iter().filter(|commit| is_renewal(commit)).count();
        activity.busy_seconds += usize::from(!commits.is_empty());
        activity.renewals += renewals;
        activity.anchored += commits.len() - renewals;
    }
    activity
}

/// Starts gateways three seconds apart, and lets them notice each other.
fn start(cluster: &Arc<Cluster>, count: u64) -> Vec<IdleWorkers> {
    let mut gateways = Vec::new();
    for id in 0..count {
        gateways.push(IdleWorkers::new(Arc::new(cluster.start(id))));
        assert!(run(cluster, &mut gateways, 3).anchored > 0, "a registration is anchored");
    }
    run(cluster, &mut gateways, 30);
    gateways
}

#[test]
fn idle_gateways_renew_at_the_same_moments_and_need_no_anchor() {
    let cluster = Cluster::new();
    let mut gateways = start(&cluster, 3);
    // Three registrations, the GC lease with trusted time, and the target's lease.
    let expected = Activity { busy_seconds: 60, renewals: 60 * 5, anchored: 0 };
    assert_eq!(run(&cluster, &mut gateways, 600), expected);

    gateways.remove(0);
    assert!(run(&cluster, &mut gateways, 31).anchored >= 2, "both leases change their holders");
    assert!(gateways.iter_mut().any(|gateway| finish(gateway.poll()).unwrap()));
    run(&cluster, &mut gateways, 20);
    assert_eq!(cluster.rows_in(Table::Gateways), 2);
    let expected = Activity { busy_seconds: 6, renewals: 6 * 4, anchored: 0 };
    assert_eq!(run(&cluster, &mut gateways, 60), expected);
}

#[test]
fn the_only_gateway_needs_no_anchor_for_trusted_time() {
    let cluster = Cluster::new();
    let mut gateways = start(&cluster, 1);
    let expected = Activity { busy_seconds: 2, renewals: 2, anchored: 0 };
    assert_eq!(run(&cluster, &mut gateways, 600), expected);
}

#[test]
fn a_late_renewal_does_not_register_a_stopped_gateway_again() {
    let cluster = Cluster::new();
    let mut gateway = start(&cluster, 2).pop().unwrap();
    cluster.clock.advance(Duration::from_secs(10));
    finish(gateway.poll()).unwrap();
    let renewals = cluster.take_commits();
    assert!(renewals.iter().any(is_renewal));
    finish(gateway.stop()).unwrap();
    for renewal in &renewals {
        assert_eq!(finish(cluster.commit(renewal)), Ok(CommitOutcome::Conflict));
    }
    assert_eq!(cluster.rows_in(Table::Gateways), 1);
}
