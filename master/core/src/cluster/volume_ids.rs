//! Keeps masters that were restored from an old copy from reusing the ids of volumes that they have forgotten.
//!
//! A server that has such a volume may start only after the first upload. So ids are skipped whenever a rollback
//! cannot be ruled out, and not only once it is known.

use std::sync::atomic::Ordering;

use dulse_master_raft::cluster_state::{Command, Recovery, desired::DesiredChange, ids_above};
use dulse_shared::wire::{Code, FindingCode, Problem};

use super::Cluster;
use crate::placement::has_left;

/// The maximum random addition to a skip of volume ids. It keeps the skip from matching one that
/// the lost history made.
const MAX_JITTER: u32 = 100_000;

/// Skips any volume ids that a lost history of the masters may have used. Call it before creating
/// volumes.
pub(crate) async fn avoid_lost_ids(cluster: &Cluster) -> Result<(), Problem> {
    refuse_beside_lost_cluster(cluster)?;
    check_database(cluster).await?;
    let (taken, is_one_unreported) = cluster.read(|state, topology| {
        let reported = topology.servers().filter_map(|server| server.volumes.keys().max());
        let highest = reported.max().map(|id| id.as_u32());
        let mut unreported = topology.servers().filter(|server| server.seq == 0);
        (
            highest.filter(|highest| (1..=*highest).contains(&state.next_volume_id)),
            unreported.any(|server| !has_left(state, topology, server)),
        )
    });
    if let Some(highest) = taken {
        skip_above(cluster, highest).await?;
    }
    if is_one_unreported && !cluster.has_skipped_ids.load(Ordering::Relaxed) {
        skip_lost_volume_ids(cluster).await?;
    }
    Ok(())
}

/// Fails if volume servers belong to a cluster whose masters were lost. Only masters without
/// volumes can recover that cluster, so a single upload would rule out recovery.
fn refuse_beside_lost_cluster(cluster: &Cluster) -> Result<(), Problem> {
    let Some(lost) = cluster.log.finding(FindingCode::MastersLost) else { return Ok(()) };
    let message = format!("cannot create a volume: {}", lost.sentence);
    Err(Problem::new(Code::NoWritableVolume, message))
}

/// Skips volume ids if the only voter runs on a copy of its database, which may predate some of the
/// cluster's servers. Then records the identity of the current database file.
pub(crate) async fn check_database(cluster: &Cluster) -> Result<(), Problem> {
    let identity = cluster.log.sole_database();
    let recorded = cluster.log.desired().sole_database;
    if identity == recorded || !cluster.log.leads() {
        return Ok(());
    }
    if identity.is_some() && recorded.is_some() {
        skip_lost_volume_ids(cluster).await?;
    }
    cluster.log.propose_desired(DesiredChange::RecordDatabase { identity }).await?;
    Ok(())
}

/// Advances the next volume id past any that were created in the history that a rollback of the
/// masters lost.
pub(crate) async fn skip_lost_volume_ids(cluster: &Cluster) -> Result<(), Problem> {
    let next = cluster.log.read(|state| state.next_volume_id);
    skip_above(cluster, next.saturating_add(rand::random_range(0..MAX_JITTER))).await?;
    cluster.has_skipped_ids.store(true, Ordering::Relaxed);
    Ok(())
}

async fn skip_above(cluster: &Cluster, highest: u32) -> Result<(), Problem> {
    let recovery = Recovery { next_key: 1, ..ids_above(cluster.cluster_id()?, 0, highest) };
    cluster.log.propose(Command::RecoverCluster(recovery)).await?;
    Ok(())
}
