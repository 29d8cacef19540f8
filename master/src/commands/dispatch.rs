//! Routes each operator request of `/admin/copies` and `/admin/cluster` to the file that handles it, and
//! announces those that are destructive.

use dulse_master_core::cluster::Cluster;
use dulse_shared::{
    net::peer::PeerClient,
    wire::{ChangeCluster, ChangeCopies, Code, CopiesChanged, Problem},
};

use super::{
    announcement::announce_result,
    copies::accept_copy,
    lowering::{Request, set_replication},
    maintenance::set_maintenance,
    moves,
    removal::{self, Selection},
    repair::keep_replica,
    replication::raise_replication,
    reset,
    response::completed,
};

/// Executes an operator's request, and announces it if it is destructive. The caller must have
/// checked that this master is the leader.
pub(crate) async fn change(
    cluster: &Cluster,
    peers: &PeerClient,
    request: &ChangeCopies,
) -> Result<CopiesChanged, Problem> {
    let result = change_replicas(cluster, peers, request).await;
    let destructive = match request {
        ChangeCopies::GoOnWith { volume, server, .. } => {
            format!("keep only the replica of volume {volume} on {server}")
        }
        ChangeCopies::Forget { server, .. } => format!("forget {server}"),
        ChangeCopies::DeleteVolume { volume, .. } => format!("delete volume {volume}"),
        ChangeCopies::DeleteCollection { collection, .. } => {
            format!("delete collection {collection:?}")
        }
        ChangeCopies::WaitFor { .. }
        | ChangeCopies::Replicate { .. }
        | ChangeCopies::Move { .. }
        | ChangeCopies::Balance { .. }
        | ChangeCopies::Drain { .. } => return result,
    };
    announce_result(cluster, peers, &destructive, result, |changed| !changed.is_asked).await
}

/// Reports the progress of the operation that `request` has started, and fails if that was
/// cancelled. Repeating the request instead would undo the cancellation.
pub(crate) async fn progress(
    cluster: &Cluster,
    peers: &PeerClient,
    request: &ChangeCopies,
) -> Result<CopiesChanged, Problem> {
    match request {
        ChangeCopies::Drain { server, stays: false } => {
            removal::drain_progress(cluster, peers, server).await
        }
        ChangeCopies::Move { volume, to, .. } => moves::move_progress(cluster, *volume, to),
        ChangeCopies::Balance { is_dry_run: false } => moves::continue_balance(cluster).await,
        _ => {
            Err(Problem::new(Code::BadRequest, "only a drain, a move and a balance have progress"))
        }
    }
}

/// Like [`change`], for a [`ChangeCluster`].
pub(crate) async fn change_cluster(
    cluster: &Cluster,
    peers: &PeerClient,
    request: &ChangeCluster,
) -> Result<CopiesChanged, Problem> {
    let result = perform_cluster_change(cluster, peers, request).await;
    let destructive = match request {
        ChangeCluster::AcceptCopy { server, .. } => format!("accept the copy on {server}"),
        ChangeCluster::DiscardReplica { volume, replica, .. } => {
            format!("discard the replica {replica} of volume {volume}")
        }
        ChangeCluster::SetReplication { collection: Some(name), placement, .. } => {
            format!("set the replication of collection {name:?} to {placement}")
        }
        ChangeCluster::SetReplication { collection: None, placement, .. } => {
            format!("set the default replication to {placement}")
        }
        _ => return result,
    };
    announce_result(cluster, peers, &destructive, result, |changed| !changed.is_asked).await
}

async fn change_replicas(
    cluster: &Cluster,
    peers: &PeerClient,
    request: &ChangeCopies,
) -> Result<CopiesChanged, Problem> {
    let summary = match request {
        ChangeCopies::GoOnWith { volume, server, may_lose } => {
            keep_replica(cluster, peers, *volume, server, *may_lose).await
        }
        ChangeCopies::WaitFor { server, secs } => set_maintenance(cluster, server, *secs).await,
        ChangeCopies::Replicate { collection, placement } => {
            raise_replication(cluster, collection, *placement).await
        }
        ChangeCopies::Move { volume, from, to } => {
            return moves::move_replica(cluster, *volume, from.as_deref(), to).await;
        }
        ChangeCopies::Balance { is_dry_run } => {
            return moves::balance(cluster, *is_dry_run).await;
        }
        ChangeCopies::Drain { server, stays: false } => {
            return removal::drain(cluster, peers, server).await;
        }
        ChangeCopies::Drain { server, stays: true } => {
            return removal::cancel_drain(cluster, server).await;
        }
        ChangeCopies::Forget { server, is_sure } => {
            return removal::forget(cluster, server, *is_sure).await;
        }
        ChangeCopies::DeleteVolume { volume, is_sure } => {
            return removal::delete(cluster, Selection::Volume(*volume), *is_sure).await;
        }
        ChangeCopies::DeleteCollection { collection, is_sure } => {
            removal::check_deletable(collection)?;
            return removal::delete(cluster, Selection::Collection(collection), *is_sure).await;
        }
    };
    summary.map(completed)
}

async fn perform_cluster_change(
    cluster: &Cluster,
    peers: &PeerClient,
    request: &ChangeCluster,
) -> Result<CopiesChanged, Problem> {
    match request {
        ChangeCluster::AcceptCopy { server, is_sure } => {
            accept_copy(cluster, peers, server, *is_sure).await
        }
        ChangeCluster::DiscardReplica { volume, replica, may_lose } => {
            reset::discard(cluster, peers, *volume, replica, *may_lose).await.map(completed)
        }
        ChangeCluster::SetReplication { collection, placement, keep, is_sure } => {
            let collection = collection.as_ref();
            let keep = keep.as_deref();
            let request = Request { collection, placement: *placement, keep, is_sure: *is_sure };
            set_replication(cluster, peers, request).await
        }
        _ => Err(Problem::new(Code::BadRequest, "unknown cluster change: upgrade the masters")),
    }
}
