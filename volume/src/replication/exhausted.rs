//! Stops uploads to a volume when the disk of any replica is exhausted, and not only the primary's.
//!
//! A follower must store whatever its primary sends. Unless the primary is told, uploads to fids
//! that were assigned earlier could fill the follower's reserve, and leave no space for a vacuum.

use std::{collections::BTreeMap, time::Duration};

use axum::{Json, extract::State};
use dulse_shared::{
    id::VolumeId,
    net::{json_request::JsonRequest, route::Post},
    wire::Condition,
};
use futures_util::future::join_all;

use super::send::Replicator;
use crate::{
    engine::space,
    store::{ReportTable, Store},
};

pub(super) const ROUTE: Post<Vec<VolumeId>, ()> = Post::new("/replica/exhausted");

/// How often the disks are checked.
const INTERVAL: Duration = Duration::from_millis(250);
/// The request timeout. The next round repeats the request.
const LIMIT: Duration = Duration::from_secs(1);
/// How long a primary refuses uploads after a warning. It outlasts a round in which another primary
/// is unreachable.
const PAUSE: Duration = Duration::from_secs(2);

/// Warns the primaries of the volumes on exhausted disks, for as long as those stay exhausted.
pub(crate) async fn warn_primaries(replicator: Replicator) {
    loop {
        let by_primary = exhausted_by_primary(&replicator.store);
        let posts = by_primary
            .iter()
            .map(|(address, ids)| replicator.peers.post(address, ROUTE, ids, LIMIT));
        // Errors are ignored, because the masters report an unreachable server.
        drop(join_all(posts).await);
        tokio::select! {
            () = tokio::time::sleep(replicator.store.shared().clock.until_tick(INTERVAL)) => {}
            () = replicator.tasks.stopped() => return,
        }
    }
}

/// The volumes that refuse uploads here only for lack of space, by the cluster address of their primaries.
fn exhausted_by_primary(store: &Store) -> BTreeMap<String, Vec<VolumeId>> {
    let mut by_primary: BTreeMap<String, Vec<VolumeId>> = BTreeMap::new();
    if !store.data_dirs().iter().any(|dir| dir.is_exhausted() && dir.failure().is_none()) {
        return by_primary;
    }
    let troubled = ReportTable::troubled_volumes(store);
    for volume in troubled.iter().filter(|volume| volume.condition() == Condition::NoRoom) {
        if let Some(primary) = store.neighbours().primary(volume) {
            by_primary.entry(primary.cluster_url).or_default().push(volume.id());
        }
    }
    by_primary
}

pub(super) async fn pause_uploads(
    State(replicator): State<Replicator>,
    JsonRequest(ids): JsonRequest<Vec<VolumeId>>,
) -> Json<()> {
    let volumes = ids.into_iter().filter_map(|id| replicator.store.volume(id));
    volumes.for_each(|volume| space::pause_uploads(&volume, PAUSE));
    Json(())
}
