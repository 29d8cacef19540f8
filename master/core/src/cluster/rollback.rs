//! Detects a rollback of the masters' state to a time below feature level 3, by the catalog position
//! that volume servers have kept since. `catalog_service/lineage.rs` detects every later one.
//!
//! A leader has applied all that its predecessors committed. So if a volume server saw the catalog
//! at a later entry than the one at which this leader took over, history was lost. The catalog is
//! then marked as outdated before that server gets a new position, so the evidence is never
//! overwritten first.

use std::collections::BTreeSet;

use dulse_master_raft::{catalog::mark_outdated, cluster_state::ClusterState};
use dulse_shared::{
    id::VolumeId,
    wire::{CatalogPosition, OUTDATED_KEY, Problem},
};

use super::{Cluster, tenure::Tenure, volume_ids::skip_lost_volume_ids};
use crate::topology::Topology;

/// Returns this master's current term as leader, or `None` if it does not lead. The first call in a
/// term must precede that term's first catalog commit.
pub(crate) fn tenure(cluster: &Cluster) -> Option<Tenure> {
    Some(begin_tenure(cluster, cluster.log.confirmed_term()?))
}

/// Notes where this master's `term` began, unless that is known. Call it before an entry
/// that precedes the leadership, which would otherwise hide one lost entry.
pub(super) fn begin_tenure(cluster: &Cluster, term: u64) -> Tenure {
    let mut latest = cluster.tenure.lock();
    latest.take_if(|tenure| tenure.term < term);
    *latest.get_or_insert_with(|| Tenure {
        term,
        id: rand::random(),
        inherited: cluster.log.applied(),
    })
}

/// Compares the catalog position that a server has `seen` with the log. If history was lost, records
/// the rollback and returns a new position, without which the server would report it forever.
pub(crate) async fn examine(
    cluster: &Cluster,
    seen: Option<CatalogPosition>,
) -> Option<CatalogPosition> {
    let tenure = tenure(cluster).filter(|tenure| seen.is_some_and(|seen| tenure.has_lost(seen)))?;
    if let Err(error) = record_rollback(cluster).await {
        tracing::warn!("cannot mark the S3 catalog as outdated: {error}");
        return None;
    }
    Some(CatalogPosition { tenure: tenure.id, index: cluster.log.read(|state| state.catalog) })
}

async fn record_rollback(cluster: &Cluster) -> Result<(), Problem> {
    let is_news = cluster.log.catalog_row(OUTDATED_KEY).is_none();
    // A deposed leader, which sees its successor's positions, cannot commit this.
    cluster.log.propose(mark_outdated()).await?;
    if is_news {
        tracing::error!(
            "the S3 catalog is older than the volumes, so lifecycle rules and garbage collection are \
             paused: run `dulse s3 rebuild --replace`"
        );
        skip_lost_volume_ids(cluster).await?;
    }
    Ok(())
}

/// The volumes that servers report and the masters have no record of.
pub fn unknown_volumes(state: &ClusterState, topology: &Topology) -> BTreeSet<VolumeId> {
    let reported = topology.alive().flat_map(|server| server.volumes.keys().copied());
    reported.filter(|id| state.volume(*id).is_none() && !state.deleted.contains(*id)).collect()
}
