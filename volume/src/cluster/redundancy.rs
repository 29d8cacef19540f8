//! While the masters refuse this server as a copy of another, compares each of its volumes with a
//! member's replica. The masters advise moving the copy away only if it has no record that the
//! cluster lacks, which sizes and times cannot show.

use std::{io, sync::Arc, time::Duration};

use dulse_shared::{id::VolumeId, net::routes, wire::queries::LookupQuery};
use parking_lot::Mutex;

use crate::{
    engine::{marks, volume::Volume},
    io::blocking::on_blocking_pool,
    replication::{Replicator, member_log},
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a comparison, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 4;

#[derive(Debug, Default)]
pub(crate) struct RedundancyCheck {
    /// The volumes that the last comparison found to be redundant.
    volumes: Mutex<Vec<VolumeId>>,
    comparing: Arc<tokio::sync::Mutex<()>>,
}

impl RedundancyCheck {
    /// The local volumes whose records are all in a member's replica too.
    pub(super) fn volumes(&self) -> Vec<VolumeId> {
        self.volumes.lock().clone()
    }

    /// Discards the last comparison's result. Call it when the server is accepted, because its
    /// volumes may then grow.
    pub(super) fn clear(&self) {
        self.volumes.lock().clear();
    }

    /// Starts comparing the volumes with their members in the background, unless a comparison is
    /// running. `master` is the address of a master's cluster port.
    pub(super) fn compare(self: Arc<Self>, replicator: &Replicator, master: String) {
        let Ok(turn) = self.comparing.clone().try_lock_owned() else { return };
        let tasks = &replicator.tasks;
        let replicator = replicator.clone();
        tasks.spawn_in_background(async move {
            let Replicator { store, tasks, .. } = &replicator;
            let began = store.shared().clock.boot();
            let mut redundant = Vec::new();
            for volume in store.volumes().into_iter().take_while(|_| !tasks.is_stopping()) {
                let id = volume.id();
                match is_redundant(&replicator, &master, volume).await {
                    Ok(is_redundant) => redundant.extend(is_redundant.then_some(id)),
                    Err(error) => tracing::debug!("cannot compare volume {id}: {error}"),
                }
            }
            *self.volumes.lock() = redundant;
            tasks.pause(store.shared().clock.since(began) * PAUSE_FACTOR).await;
            drop(turn);
        });
    }
}

async fn is_redundant(
    replicator: &Replicator,
    master: &str,
    volume: Arc<Volume>,
) -> io::Result<bool> {
    let route = routes::LOOKUP.with(&LookupQuery { volume: volume.id(), write: false });
    let found =
        replicator.peers.fetch(master, route, LOOKUP_TIMEOUT).await.map_err(io::Error::other)?;
    let member = found.locations.into_iter().map(|location| location.cluster_url).next();
    let log = member_log(replicator, &member.ok_or(io::ErrorKind::NotFound)?, volume.id()).await?;
    on_blocking_pool(move || marks::is_contained_in(&volume, &log)).await
}
