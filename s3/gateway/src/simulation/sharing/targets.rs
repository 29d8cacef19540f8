//! Tests of how the event targets' leases are spread among gateways.

use std::{sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Storage,
    metadata::{
        events::target_leases::{SendAbilities, SendAbility, TargetLeases},
        keys::Table,
    },
};

use super::cluster::Cluster;
use crate::simulation::scheduler::finish;

struct Gateway {
    storage: Storage,
    leases: TargetLeases,
    targets: SendAbilities,
}

impl Gateway {
    /// Starts a gateway that knows six targets.
    fn start(cluster: &Arc<Cluster>, id: u64) -> Self {
        let targets = (0..6).map(|number| (format!("hook-{number}"), SendAbility::Able)).collect();
        Self { storage: cluster.start(id), leases: TargetLeases::new(id.to_string()), targets }
    }

    fn held(&self) -> Vec<String> {
        let now = self.storage.store.clock.boot();
        self.targets.keys().filter(|name| self.leases.holds(name, now)).cloned().collect()
    }
}

/// Lets every gateway poll once a second, and returns how many targets each then holds. The first
/// gateway has the GC lease.
fn run(cluster: &Cluster, gateways: &mut [Gateway], seconds: u32) -> Vec<usize> {
    for _ in 0..seconds {
        cluster.clock.advance(Duration::from_secs(1));
        for index in 0..gateways.len() {
            let Gateway { storage, leases, targets } = &mut gateways[index];
            finish(leases.refresh(&storage.store, targets, index == 0)).unwrap();
            let mut held: Vec<String> = gateways.iter().flat_map(Gateway::held).collect();
            held.sort();
            assert!(held.windows(2).all(|pair| pair[0] != pair[1]), "two senders: {held:?}");
        }
    }
    gateways.iter().map(|gateway| gateway.held().len()).collect()
}

#[test]
fn targets_spread_evenly_and_a_stalled_gateway_delays_only_its_own() {
    let cluster = Cluster::new();
    let mut gateways = [0, 1, 2].map(|id| Gateway::start(&cluster, id));
    assert_eq!(run(&cluster, &mut gateways, 10), [2, 2, 2]);
    assert_eq!(run(&cluster, &mut gateways[..2], 15), [2, 2]);
    cluster.migrate();
    assert_eq!(run(&cluster, &mut gateways[..2], 25), [3, 3]);
    assert!(gateways[2].held().is_empty());
    assert_eq!(run(&cluster, &mut gateways, 10), [2, 2, 2]);
}

#[test]
fn a_holder_stops_for_one_poll_before_it_hands_over() {
    let cluster = Cluster::new();
    let mut gateways = [0, 1].map(|id| Gateway::start(&cluster, id));
    assert_eq!(run(&cluster, &mut gateways, 1), [6, 0]);
    assert_eq!(run(&cluster, &mut gateways, 1), [5, 0]);
    assert_eq!(run(&cluster, &mut gateways, 1), [4, 1]);
}

#[test]
fn of_32_gateways_only_the_holders_write() {
    let cluster = Cluster::new();
    let mut gateways: Vec<_> = (0..32).map(|id| Gateway::start(&cluster, id)).collect();
    let loads = run(&cluster, &mut gateways, 5);
    cluster.take_lease_commits();
    assert_eq!(run(&cluster, &mut gateways, 10), loads);
    assert_eq!(cluster.take_lease_commits(), 6);
}

#[test]
fn the_only_gateway_renews_nothing_and_deletes_the_leases_of_removed_targets() {
    let cluster = Cluster::new();
    let mut gateways = [Gateway::start(&cluster, 0)];
    gateways[0].storage.store.set_only_gateway(true);
    assert_eq!(run(&cluster, &mut gateways, 100), [6]);
    assert_eq!(cluster.take_lease_commits(), 1);
    gateways[0].targets.clear();
    run(&cluster, &mut gateways, 1);
    assert_eq!(cluster.rows_in(Table::Lease), 0);
}

#[test]
fn a_gateway_that_cannot_send_keeps_targets_only_while_no_other_can() {
    let cluster = Cluster::new();
    let mut gateways = [0, 1].map(|id| Gateway::start(&cluster, id));
    gateways[0].targets.values_mut().for_each(|ability| *ability = SendAbility::Unable);
    assert_eq!(run(&cluster, &mut gateways[..1], 1), [6]);
    assert_eq!(run(&cluster, &mut gateways, 30), [0, 6]);
}
