//! Handles a rollback of the masters' state, and detects one below feature level 3. From that level
//! on, `catalog_service/lineage.rs` detects it, and servers keep their last catalog position only
//! in case the masters are rolled back to a lower level.
//!
//! A leader has applied all that its predecessors committed. So if a volume server saw the catalog
//! at a later entry than the one at which this leader took over, history was lost. The catalog is
//! then marked as outdated before that server gets a new position, so the evidence is never
//! overwritten first.

use std::{collections::BTreeSet, time::Duration};

use dulse_master_raft::{catalog::mark_outdated, cluster_state::ClusterState};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{CatalogPosition, Code, FeatureLevel, OUTDATED_KEY, Problem},
};

use super::{Cluster, tenure::Tenure, volume_ids::skip_lost_volume_ids};
use crate::topology::Topology;

/// How long a stopping leader waits for a volume server to receive the latest catalog position: two
/// heartbeats.
const WITNESS_LIMIT: Duration = Duration::from_secs(1);
const WITNESS_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns this master's current term as leader, or `None` if it does not lead. The first call in a
/// term must precede that term's first catalog commit.
pub(crate) fn tenure(cluster: &Cluster) -> Option<Tenure> {
    let term = cluster.log.confirmed_term()?;
    let mut latest = cluster.tenure.lock();
    if latest.is_none_or(|tenure| tenure.term < term) {
        let inherited = cluster.log.applied();
        *latest = Some(Tenure { term, id: rand::random(), inherited, witnessed: None });
    }
    *latest
}

/// Compares the catalog position that a server has `seen` with the log, and records a rollback if
/// history was lost. Returns the leader's tenure if the server may be sent a new position.
pub(crate) async fn examine(cluster: &Cluster, seen: Option<CatalogPosition>) -> Option<Tenure> {
    let tenure = tenure(cluster)?;
    if seen.is_some_and(|seen| tenure.has_lost(seen))
        && let Err(error) = record_rollback(cluster).await
    {
        tracing::warn!("cannot mark the S3 catalog as outdated: {error}");
        return None;
    }
    Some(tenure)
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

/// Returns the new catalog position for a server that was examined in `tenure`, if it has S3
/// volumes. A drained server gets one too, or it would report the same rollback forever.
pub(crate) fn position_for(
    cluster: &Cluster,
    tenure: Tenure,
    server: ServerId,
    seen: Option<CatalogPosition>,
) -> Option<CatalogPosition> {
    let has_lineage = cluster.feature_level() >= FeatureLevel::CONVERGENCE;
    if has_lineage && !seen.is_some_and(|seen| tenure.has_lost(seen)) {
        return None;
    }
    let (index, has_s3) = cluster.read(|state, topology| {
        let mut volumes = topology.server(server)?.volumes.values();
        Some((state.catalog, volumes.any(|volume| volume.collection.is_s3())))
    })?;
    let mut latest = cluster.tenure.lock();
    let latest =
        latest.as_mut().filter(|latest| latest.id == tenure.id && (has_s3 || seen.is_some()))?;
    if has_s3 {
        latest.witnessed = Some(index);
    }
    Some(CatalogPosition { tenure: tenure.id, index })
}

/// Waits briefly until a volume server has been sent the catalog's latest position. Called before a
/// leader stops without a successor.
pub(crate) async fn await_witness(cluster: &Cluster) {
    let last = cluster.log.read(|state| state.catalog);
    let began = cluster.clock.boot();
    while tenure(cluster).and_then(|tenure| tenure.witnessed).is_some_and(|index| index < last)
        && cluster.clock.since(began) < WITNESS_LIMIT
    {
        tokio::time::sleep(WITNESS_POLL_INTERVAL).await;
    }
}

/// Fails while a rollback of the catalog could still be undetected, because no server with S3
/// volumes has reported to this leader.
pub(crate) fn require_verified(cluster: &Cluster) -> Result<(), Problem> {
    let has_s3 = |state: &ClusterState| state.configs().any(|config| config.collection.is_s3());
    if tenure(cluster).is_some_and(|tenure| tenure.witnessed.is_some()) || !cluster.log.read(has_s3)
    {
        return Ok(());
    }
    Err(Problem::new(
        Code::NotReady,
        "cannot verify that the S3 catalog is current: no server with S3 volumes has reported to this leader yet",
    ))
}

/// The volumes that servers report and the masters have no record of.
pub fn unknown_volumes(state: &ClusterState, topology: &Topology) -> BTreeSet<VolumeId> {
    let reported = topology.alive().flat_map(|server| server.volumes.keys().copied());
    reported.filter(|id| state.volume(*id).is_none() && !state.deleted.contains(*id)).collect()
}
