//! Repairs corrupt needles from other replicas, and serves intact records to them.

use std::{io, sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Query, State},
};
use dulse_shared::{
    id::{NeedleKey, Ts, VolumeId},
    wire::{Code, Epoch, Neighbour, Problem},
};
use serde::Deserialize;

use super::{frame::Frames, send::Replicator, transfer::stream_files};
use crate::{
    engine::{
        log::{self, BadRecord, bad_record, intact_record},
        salvage::trashed_record,
        volume::Volume,
    },
    io::blocking::on_blocking_pool,
};

/// The number of attempts to repair a volume's needles, with exponential backoff. Retries are
/// needed because a server that has just started does not know the other replicas yet.
const ATTEMPTS: u32 = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// A request for a record that is corrupt on another replica; see [`BadRecord`].
#[derive(Deserialize)]
pub(super) struct RecordQuery {
    volume: VolumeId,
    key: NeedleKey,
    len: u64,
    ts: Option<Ts>,
    epoch: Epoch,
}

/// Sends an intact copy of the record, from the replica here or from one in the trash.
pub(super) async fn send_record(
    State(replicator): State<Replicator>,
    Query(RecordQuery { volume, key, len, ts, epoch }): Query<RecordQuery>,
) -> Result<Body, Problem> {
    let store = replicator.store.clone();
    let bad = BadRecord { key, len, ts, epoch };
    let search = move || match store.volume(volume).map_or(Ok(None), |v| intact_record(&v, &bad)) {
        Ok(Some(record)) => Ok(Some(record)),
        missed => trashed_record(store.data_dirs(), volume, &bad).map_or(missed, |r| Ok(Some(r))),
    };
    let intact = on_blocking_pool(search).await;
    let intact = intact.map_err(|error| Problem::new(Code::Corrupt, error.to_string()))?;
    let no_such = || {
        Problem::new(
            Code::NotFound,
            "cannot send the needle to repair another replica: this replica has no intact copy of \
             it",
        )
    };
    let record = intact.ok_or_else(no_such)?;
    Ok(stream_files(None, vec![(record.dat, record.range)], Some(replicator.rate)))
}

/// Repairs all known corrupt needles of a volume, and `suspect` if it proves corrupt.
pub(super) async fn repair_needles(
    replicator: Replicator,
    id: VolumeId,
    suspect: Option<NeedleKey>,
) {
    if let (Some(volume), Some(key)) = (replicator.store.volume(id), suspect) {
        // Checking the needle marks it if it is corrupt, so a repair that is already running finds
        // it too.
        drop(on_blocking_pool(move || Ok(bad_record(&volume, key))).await);
    }
    if suspect.is_some() {
        replicator.store.shared().outbox.release_suspect();
    }
    // A single replica has no source for a repair, but its heartbeats now report the corruption.
    let has_others =
        replicator.store.volume(id).is_some_and(|it| it.config().placement.copies() > 1);
    if !has_others || !replicator.repairing.begin(id) {
        return;
    }
    let mut pause = FIRST_PAUSE;
    for _ in 0..ATTEMPTS {
        let Some(volume) = replicator.store.volume(id) else { break };
        for key in volume.scrubbed().bad_keys() {
            repair_needle(&replicator, &volume, key).await;
        }
        if !volume.scrubbed().has_bad_needles() {
            break;
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => pause *= 2,
            () = replicator.tasks.stopped() => break,
        }
    }
    replicator.repairing.end(id);
}

/// Tries to repair a needle from every present and former replica, because an old one may still
/// have what the present ones lost.
async fn repair_needle(replicator: &Replicator, volume: &Arc<Volume>, key: NeedleKey) {
    for other in replicator.store.neighbours().all() {
        match fetch(replicator, volume, key, &other).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(
                    volume = %volume.id(), %key,
                    "cannot repair the needle from {}: {error}",
                    other.url
                );
            }
        }
    }
}

/// Repairs a needle from one server. Returns whether it is intact now.
async fn fetch(
    replicator: &Replicator,
    volume: &Arc<Volume>,
    key: NeedleKey,
    from: &Neighbour,
) -> io::Result<bool> {
    let here = volume.clone();
    let Some(bad) = on_blocking_pool(move || Ok(bad_record(&here, key))).await? else {
        return Ok(true);
    };
    let BadRecord { len, ts, epoch, .. } = bad;
    let path = format!(
        "/replica/needle?volume={}&key={}&len={len}&epoch={}{}",
        volume.id(),
        key.as_u64(),
        epoch.0,
        ts.map_or_else(String::new, |ts| format!("&ts={}", ts.0))
    );
    let body =
        replicator.peers.download(&from.cluster_url, &path).await.map_err(io::Error::other)?;
    let record = Frames::new(body.into_data_stream()).records(volume.dir(), len).await?;
    let here = volume.clone();
    let is_repaired = on_blocking_pool(move || log::repair_record(&here, &bad, &record)).await?;
    if is_repaired {
        tracing::info!(
            volume = %volume.id(), %key,
            "repaired a corrupt needle from the replica on {}",
            from.url
        );
    }
    Ok(is_repaired)
}
