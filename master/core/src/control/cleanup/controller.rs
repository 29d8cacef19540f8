//! Forgets replaced servers, orders second copies of adopted volumes to be set aside, and changes the
//! disk types of volumes.

use std::{sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::{Command, desired::DesiredChange},
    finding::named,
};
use dulse_shared::{
    net::{peer::PeerClient, routes},
    wire::{Member, replicas::SecondCopies},
};
use futures_util::future::join_all;

use super::replaced::servers_to_forget;
use crate::{
    cluster::{Cluster, revision::RoundGate},
    plan::disk_types::DiskTypes,
    topology::{VolumeServer, replicas::original_of},
};

const INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of second copies in one order. The rest follow when it is carried out.
const MAX_ORDERED: usize = 64;
/// The timeout of an order, to which the server responds before it begins.
const ORDER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of volumes whose type one Raft command changes.
const MAX_RETYPED: usize = 2_048;

pub(crate) async fn run(cluster: Arc<Cluster>, peers: PeerClient) {
    let mut gate = RoundGate::default();
    loop {
        tokio::time::sleep(cluster.clock.until_tick(INTERVAL)).await;
        if cluster.log.leads() {
            forget_replaced(&cluster).await;
            set_second_copies_aside(&cluster, &peers).await;
            change_disk_types(&cluster, &mut gate).await;
        }
    }
}

async fn forget_replaced(cluster: &Cluster) {
    let now_secs = cluster.clock.wall_secs();
    let due = cluster
        .read_marks(|state, topology, marks| servers_to_forget(state, topology, marks, now_secs));
    for Member { server, run } in due {
        let url = cluster.read(|_, topology| topology.name_of(server));
        match cluster.log.propose(Command::ForgetServer { server, run }).await {
            Ok(_) => tracing::info!(
                "forgot the old volume server {server} at {url}: a new one runs there, and every \
                 volume has all its replicas"
            ),
            Err(error) => {
                tracing::warn!("cannot forget the old volume server at {url}, will retry: {error}");
            }
        }
        cluster.refresh();
    }
}

async fn set_second_copies_aside(cluster: &Cluster, peers: &PeerClient) {
    // An operator may be putting such a copy in service.
    let Ok(_alone) = cluster.decisions.try_lock() else { return };
    let Ok(id) = cluster.cluster_id() else { return };
    let orders: Vec<(String, SecondCopies)> = cluster.read(|state, topology| {
        let order_for = |server: &VolumeServer| {
            let copies = server.foreign.iter().filter_map(|file| {
                Some((file.id, original_of(state, topology, server, file)?.cluster_url.clone()))
            });
            let order = SecondCopies { cluster: id, volumes: copies.take(MAX_ORDERED).collect() };
            (!order.volumes.is_empty()).then(|| (server.cluster_url.clone(), order))
        };
        topology.alive().filter_map(order_for).collect()
    });
    let sent = orders
        .iter()
        .map(|(address, order)| peers.post(address, routes::SECOND_COPIES, order, ORDER_TIMEOUT));
    for error in join_all(sent).await.into_iter().filter_map(Result::err) {
        tracing::warn!("cannot have second copies of volumes set aside, will retry: {error}");
    }
}

async fn change_disk_types(cluster: &Cluster, gate: &mut RoundGate<()>) {
    // `volume move` sets a type just before it begins its move.
    let Ok(_alone) = cluster.decisions.try_lock() else { return };
    if !gate.admits(cluster.revision(), (), cluster.clock.boot()) {
        return;
    }
    let patience = cluster.patience();
    let changes = cluster.read(|state, topology| {
        let is_known = !cluster.awaits_members(state, topology);
        is_known.then(|| DiskTypes::new(state, topology, patience).changes())
    });
    for (disk, mut volumes) in changes.unwrap_or_default() {
        volumes.truncate(MAX_RETYPED);
        let change = format!("the disk type of {} to {}", named(volumes.clone()), disk.0);
        match cluster.log.propose_desired(DesiredChange::SetDisk { volumes, disk }).await {
            Ok(_) => tracing::info!("changed {change}"),
            Err(error) => tracing::warn!("cannot change {change}, will retry: {error}"),
        }
        cluster.refresh();
    }
}
