//! Records the default replication once all voting masters agree on it, so that one master's flag
//! alone cannot raise it.

use std::time::Duration;

use dulse_master_raft::cluster_state::desired::{DefaultReplication, DesiredChange};
use dulse_shared::{
    net::{address::ServerAddress, peer::PeerClient, route::Get},
    wire::{FindingCode, MasterRole},
};
use futures_util::future::join_all;

use crate::cluster::Cluster;

pub(crate) const DEFAULT_REPLICATION_ROUTE: Get<DefaultReplication> =
    Get::new("/default-replication");
/// The timeout for asking another master for its default replication, which it has in memory.
const LIMIT: Duration = Duration::from_secs(2);

/// Records the default replication in the Raft state, if this master is the leader and all voters
/// agree on it. A failure is logged, and the next call tries again.
pub async fn record_default(cluster: &Cluster, peers: &PeerClient) {
    if !cluster.log.leads() {
        return;
    }
    let mut flags = cluster.convergence.settings().default_replication;
    let mut dissenters = Vec::new();
    let mut have_all_responded = true;
    for (address, theirs) in flags_of_others(cluster, peers).await {
        match theirs {
            None => have_all_responded = false,
            Some(theirs) if theirs.placement != flags.placement => dissenters.push(address),
            Some(theirs) => flags.is_implicit &= theirs.is_implicit,
        }
    }
    let is_agreed = have_all_responded && dissenters.is_empty();
    *cluster.convergence.dissenters.lock() = dissenters;
    if !is_agreed || !is_due(cluster, flags) {
        return;
    }
    // A restore may be recording its backup's default, which implicit flags must not replace.
    let _alone = cluster.decisions.lock().await;
    let change = DesiredChange::RecordReplication { default: flags };
    if is_due(cluster, flags)
        && let Err(error) = cluster.change_default(change).await
    {
        tracing::warn!("cannot record the default replication, will retry: {error}");
    }
}

/// Whether the recorded default replication should change if all masters have these `flags`.
///
/// A raise waits until all listed masters are voters. Their machines are missing until then, so the
/// new replicas would all go to the first machine.
pub(super) fn is_due(cluster: &Cluster, flags: DefaultReplication) -> bool {
    let desired = cluster.log.desired();
    let Some(recorded) = desired.default_replication else { return true };
    let awaits_masters = || cluster.log.finding(FindingCode::MastersMissing).is_some();
    desired.default_under(flags) == flags
        && (recorded != flags || desired.is_default_pinned)
        && !(flags.placement.copies() > recorded.placement.copies() && awaits_masters())
}

/// Asks each other voting master for the default replication that its flags give. Returns each
/// address with the response, or with `None` if there was none.
pub async fn flags_of_others(
    cluster: &Cluster,
    peers: &PeerClient,
) -> Vec<(String, Option<DefaultReplication>)> {
    let voters = cluster.log.other_masters().filter(|master| master.role != MasterRole::Learner);
    let responses = voters.map(async |master| {
        let theirs = fetch_default(peers, &master.address).await;
        (master.address, theirs)
    });
    join_all(responses).await
}

async fn fetch_default(peers: &PeerClient, master: &str) -> Option<DefaultReplication> {
    let address = master.parse::<ServerAddress>().ok()?.cluster();
    let response = peers.fetch(&address, DEFAULT_REPLICATION_ROUTE, LIMIT).await;
    response
        .inspect_err(|error| tracing::debug!("cannot get a master's default replication: {error}"))
        .ok()
}
