//! Routes each operator request of `/admin/copies` to the file that handles it.

use dulse_shared::{
    net::peer::PeerClient,
    wire::{ChangeCopies, CopiesChanged, Problem, VolumeConfig},
};

use super::{
    maintenance::wait_for, moves, removal, repair::go_on_with, replication::replicate,
    response::said,
};
use crate::cluster::Cluster;

/// Does what is asked, if this master leads.
pub(crate) async fn change(
    cluster: &Cluster,
    peers: &PeerClient,
    asked: &ChangeCopies,
) -> Result<CopiesChanged, Problem> {
    let sentence = match asked {
        ChangeCopies::GoOnWith { volume, server, may_lose } => {
            go_on_with(cluster, peers, *volume, server, *may_lose).await
        }
        ChangeCopies::WaitFor { server, secs } => wait_for(cluster, server, *secs).await,
        ChangeCopies::Replicate { collection, placement } => {
            replicate(cluster, collection, *placement).await
        }
        ChangeCopies::Move { volume, from, to } => {
            return moves::move_copy(cluster, *volume, from.as_deref(), to).await;
        }
        ChangeCopies::Balance { is_dry_run } => {
            return moves::balance(cluster, *is_dry_run).await;
        }
        ChangeCopies::Drain { server, stays } => {
            return removal::drain(cluster, peers, server, *stays).await;
        }
        ChangeCopies::Forget { server, is_sure } => {
            return removal::forget(cluster, server, *is_sure).await;
        }
        ChangeCopies::DeleteVolume { volume, is_sure } => {
            let what = format!("volume {volume}");
            return removal::delete(cluster, &what, |config| config.id == *volume, *is_sure).await;
        }
        ChangeCopies::DeleteCollection { collection, is_sure } => {
            removal::check_deletable(collection)?;
            let what = format!("collection {collection:?}");
            let is_meant = |config: &VolumeConfig| config.collection == *collection;
            return removal::delete(cluster, &what, is_meant, *is_sure).await;
        }
    };
    sentence.map(said)
}
