//! What a member hears: from other members, and from the leading master.

use std::{io, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::Body,
    extract::{Query, State},
    routing::{get, post},
};
use dulse_shared::{
    id::{Fid, NeedleKey, ServerId, VolumeId},
    wire::{Code, Configure, CopyNeedles, CopyReport, DescribedNeedles, Discard, Epoch, Problem},
};
use serde::Deserialize;

use super::{exhausted, frame::Frames, repair::send_record, send::Replicator, transfer};
use crate::{
    engine::{
        log::{Incoming, deliver},
        volume::Volume,
    },
    erasure::UNAVAILABLE,
    io::{
        blocking::on_blocking_pool,
        reader::{ReadError, describe},
    },
    replica::MessageBody,
    store::Store,
};

/// A message waits so long for the masters to tell its epoch, and for those before it.
const READY_TIMEOUT: Duration = Duration::from_secs(5);
/// Needles that are described at a time.
const MAX_DESCRIBED: usize = 1_000;
/// Between two looks whether a volume has come to an epoch, or has room for more.
const PAUSE: Duration = Duration::from_millis(1);

/// What the servers of a volume are asked.
pub(crate) fn routes(replicator: Replicator) -> Router {
    Router::new()
        .route("/replica/log", post(receive_log))
        .route("/replica/configure", post(configure))
        .route("/replica/epoch", get(epoch))
        .route("/replica/file", get(send_file))
        .route("/replica/needle", get(send_record))
        .route("/replica/needles", get(needles))
        .route("/replica/described", get(described))
        .route("/replica/discard", post(discard))
        .route(exhausted::ROUTE, post(exhausted::pause_uploads))
        .route("/replica/restore", post(super::restore::restore))
        .with_state(replicator)
}

#[derive(Deserialize)]
struct Sender {
    volume: VolumeId,
    from: ServerId,
}

/// Takes messages for as long as they come.
async fn receive_log(
    State(replicator): State<Replicator>,
    Query(Sender { volume: id, from }): Query<Sender>,
    body: Body,
) -> Result<(), Problem> {
    let mut frames = Frames::new(body.into_data_stream());
    let broken = |error: io::Error| Problem::new(Code::BadRequest, error.to_string());
    let store = &replicator.store;
    // Not the volume: its open files would keep their space after a move to the trash.
    let dir = find(store, id)?.dir.clone();
    loop {
        let next = tokio::select! {
            next = frames.next(&dir) => next,
            () = replicator.stopped() => return Ok(()),
        };
        let Some((message, records)) = next.map_err(broken)? else { return Ok(()) };
        let volume = find(store, id)?;
        let is_ready = || volume.config().epoch >= message.epoch && volume.has_room_to_hear();
        until(is_ready).await.map_err(broken)?;
        let begins_log = matches!(message.word, MessageBody::Parted { at: Some(_), .. });
        if begins_log && transfer::claim_for_log(&replicator, &volume, from).await.is_err() {
            // As after any failure of a repair. The copy is refused in turn, and tells the masters.
            replicator.tasks.spawn_in_background(transfer::transfer_volume(
                replicator.clone(),
                id,
                from,
            ));
            continue;
        }
        let delivered = deliver(&volume, Incoming { from, message, records });
        delivered.map_err(|error| broken(io::Error::other(error)))?;
    }
}

/// The volume that is asked about.
#[derive(Deserialize)]
struct VolumeQuery {
    volume: VolumeId,
    /// The first needle that is listed.
    first: Option<NeedleKey>,
}

pub(super) fn find(store: &Store, id: VolumeId) -> Result<Arc<Volume>, Problem> {
    let gone =
        || Problem::new(Code::VolumeNotFound, format!("volume {id} not found on this server"));
    store.volume(id).ok_or_else(gone)
}

/// The newest epoch that the copy here accepted.
async fn epoch(
    State(Replicator { store, .. }): State<Replicator>,
    Query(query): Query<VolumeQuery>,
) -> Result<Json<Epoch>, Problem> {
    Ok(Json(find(&store, query.volume)?.config().epoch))
}

/// Sends a whole volume.
async fn send_file(
    State(replicator): State<Replicator>,
    Query(query): Query<transfer::FileQuery>,
) -> Result<Body, Problem> {
    let volume = find(&replicator.store, query.volume)?;
    let body =
        on_blocking_pool(move || transfer::stream_volume(&volume, &query, replicator.rate)).await;
    body.map_err(|error| Problem::new(Code::Internal, error.to_string()))
}

/// Lists live needles.
async fn needles(
    State(Replicator { store, .. }): State<Replicator>,
    Query(VolumeQuery { volume, first }): Query<VolumeQuery>,
) -> Result<Json<CopyNeedles>, Problem> {
    let volume = find(&store, volume)?;
    let (needles, next) = volume.published().needles_from(first);
    Ok(Json(CopyNeedles { needles, next, condition: volume.condition() }))
}

/// Tells what is stored with live needles. One that is corrupt is passed over: a scrub reports it.
async fn described(
    State(Replicator { store, .. }): State<Replicator>,
    Query(VolumeQuery { volume, first }): Query<VolumeQuery>,
) -> Result<Json<DescribedNeedles>, Problem> {
    let volume = find(&store, volume)?;
    let (mut found, mut next) = volume.published().needles_from(first);
    next = found.get(MAX_DESCRIBED).map(|(key, _)| *key).or(next);
    found.truncate(MAX_DESCRIBED);
    let mut needles = Vec::new();
    for (key, _) in found {
        match describe(&volume, key).await {
            Ok(needle) => {
                let fid = Fid { volume: volume.id(), key, cookie: needle.cookie() };
                let pairs = String::from_utf8_lossy(&needle.meta().pairs).into_owned();
                needles.push((fid, needle.data_len(), pairs));
            }
            // The needle exists, and a list without it would be taken for complete.
            Err(ReadError::Io { source, .. }) if source.kind() == UNAVAILABLE => {
                let message =
                    format!("cannot list the needles of volume {}: {source}", volume.id());
                return Err(Problem::new(Code::VolumeUnavailable, message));
            }
            Err(_) => {}
        }
    }
    Ok(Json(DescribedNeedles { needles, next }))
}

/// Takes a copy out of use that an operator decided against.
async fn discard(
    State(Replicator { store, .. }): State<Replicator>,
    Json(Discard { cluster, volume: id, epoch }): Json<Discard>,
) -> Result<Json<()>, Problem> {
    let discarded = on_blocking_pool(move || {
        store.discard_surplus(cluster, &[(id, epoch)]);
        // A newer one was made since then.
        Ok(store.open_volume(id).is_none_or(|volume| volume.config().epoch > epoch))
    });
    match discarded.await {
        Ok(true) => Ok(Json(())),
        Ok(false) => {
            let message = format!(
                "cannot move volume {id} to the trash: see the volume server's log for the cause"
            );
            Err(Problem::new(Code::Conflict, message))
        }
        Err(error) => Err(Problem::new(Code::Internal, error.to_string())),
    }
}

/// Waits until something is so; an error if that takes too long.
async fn until(condition: impl Fn() -> bool) -> io::Result<()> {
    let wait = async {
        while !condition() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(READY_TIMEOUT, wait).await.map_err(io::Error::other)
}

async fn configure(
    State(Replicator { store, .. }): State<Replicator>,
    Json(Configure { cluster, servers, volumes }): Json<Configure>,
) -> Result<Json<Vec<CopyReport>>, Problem> {
    store.neighbours().meet(servers);
    let configured = on_blocking_pool(move || Ok(store.configure_all(cluster, &volumes)));
    configured.await.map(Json).map_err(|error| Problem::new(Code::Internal, error.to_string()))
}
