//! The receiving side of replication: the `/replica` routes, which other members and the leading
//! master call.

use std::{
    convert::Infallible,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{
    Json, Router,
    body::Body,
    extract::{Query, State},
    response::Response,
};
use dulse_shared::{
    disk::progress::DiskStatus,
    id::{Fid, ServerId, VolumeId},
    net::{json_request::JsonRequest, route::TypedRouter, routes},
    wire::{
        Code, CopyNeedles, DescribedNeedles, Discard, Epoch, Problem,
        queries::{EpochQuery, NeedlesQuery},
        replicas::{ConfigureReplicas, ReplicaStatus},
    },
};
use futures_util::StreamExt;

use super::{
    ahead::{self, AheadQuery},
    disposal, exhausted,
    frame::Frames,
    intact_records,
    send::{LOG_ROUTE, LogStreamQuery, Replicator},
    staging, transfer,
};
use crate::{
    engine::{
        log::{Incoming, deliver, report_receiving},
        volume::Volume,
    },
    erasure::UNAVAILABLE,
    io::{
        blocking::on_blocking_pool,
        reader::{ReadError, describe},
    },
    replica::MessageBody,
    store::{Store, configure_replicas},
};

/// How long a message waits for its epoch's configuration, and for space in the volume's queue.
const READY_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the sender of a message is told that it is still arriving.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The page size of `/replica/described`.
const MAX_DESCRIBED: usize = 1_000;
/// The interval at which a waiting message polls for its configuration and for space in the queue.
const PAUSE: Duration = Duration::from_millis(1);

pub(crate) fn routes(replicator: Replicator) -> Router {
    Router::new()
        .post(LOG_ROUTE, receive_log)
        .post(ahead::ROUTE, receive_ahead)
        .post(routes::CONFIGURE_REPLICA, configure)
        .get(routes::REPLICA_EPOCH, epoch)
        .get(transfer::ROUTE, send_file)
        .get(staging::ROUTE, staging::send_committed)
        .get(routes::REPLICA_RECORD, intact_records::send_record)
        .get(routes::REPLICA_NEEDLES, needles)
        .get(routes::DESCRIBED_NEEDLES, described)
        .post(routes::DISCARD_REPLICA, discard)
        .post(routes::CHOOSE_REPLICA, disposal::choose)
        .post(routes::TRASH_REPLICA, disposal::trash)
        .post(routes::SET_ASIDE_REPLICA, disposal::set_aside)
        .post(exhausted::ROUTE, exhausted::pause_uploads)
        .post(routes::REPLICA_TAIL, super::backup::send_tail)
        .post(routes::RESTORE_REPLICA, super::restore::restore)
        .with_state(replicator)
}

/// Fails if the request is for another server, whose address this one has taken over. This one may
/// have the volume too, or be the sender.
fn check_recipient(store: &Store, to: Option<ServerId>) -> Result<(), Problem> {
    match to.filter(|to| *to != store.server()) {
        Some(to) => Err(Problem::new(Code::Conflict, format!("this is not server {to}"))),
        None => Ok(()),
    }
}

/// Passes a stream of messages to the volume's writer thread, in order.
async fn receive_log(
    State(replicator): State<Replicator>,
    Query(LogStreamQuery { volume: id, from, to }): Query<LogStreamQuery>,
    body: Body,
) -> Result<(), Problem> {
    check_recipient(&replicator.store, to)?;
    let has_news = AtomicBool::new(false);
    let chunks = body.into_data_stream().inspect(|_| has_news.store(true, Ordering::Relaxed));
    let mut frames = Frames::new(chunks);
    let broken = |error: io::Error| Problem::new(Code::BadRequest, error.to_string());
    let store = &replicator.store;
    // Only the directory is kept: the volume's open files would hold their space after a move to
    // the trash.
    let dir = find(store, id)?.dir.clone();
    loop {
        let next = tokio::select! {
            next = frames.next(&dir, &replicator.buffers) => next,
            () = replicator.stopped() => return Ok(()),
            never = report_progress(store, id, from, &has_news) => match never {},
        };
        let Some((message, records)) = next.map_err(broken)? else { return Ok(()) };
        let volume = find(store, id)?;
        let is_ready = || volume.config().epoch >= message.epoch && volume.has_room_to_hear();
        while let Err(error) = until(is_ready).await {
            // Keep waiting while the disk is busy, because a slow disk can take longer than the
            // timeout to store a configuration.
            if !volume.is_writing() || dir.liveness().hangs() {
                return Err(broken(error));
            }
        }
        let begins_log = matches!(message.word, MessageBody::Parted { at: Some(_), .. });
        if begins_log && transfer::claim_for_log(&replicator, &volume, from).await.is_err() {
            // Fall back to a file transfer, as after any failed repair. The transfer is refused for
            // lack of space too, and reports that to the masters.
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

/// Runs while one message is awaited, and tells its sender whenever more of it has arrived. A
/// replica that waits for a slow disk reports progress too, so that it stays in the epoch unless
/// that disk hangs.
async fn report_progress(
    store: &Store,
    id: VolumeId,
    from: ServerId,
    has_news: &AtomicBool,
) -> Infallible {
    loop {
        has_news.store(false, Ordering::Relaxed);
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let Some(volume) = store.volume(id) else { continue };
        let is_slow =
            volume.is_writing() && volume.dir().liveness().status() == DiskStatus::Stalled;
        if is_slow || has_news.load(Ordering::Relaxed) {
            report_receiving(&volume, from);
        }
    }
}

async fn receive_ahead(
    State(replicator): State<Replicator>,
    Query(AheadQuery { volume, len }): Query<AheadQuery>,
    body: Body,
) -> Result<Response, Problem> {
    let dir = find(&replicator.store, volume)?.dir.clone();
    let owned = replicator.clone();
    let stopped = async move { owned.stopped().await };
    tokio::select! {
        response = replicator.buffers.receive(&dir, len, body, stopped) => response,
        () = replicator.stopped() => Err(Problem::new(Code::NotReady, "the server is stopping")),
    }
}

pub(super) fn find(store: &Store, id: VolumeId) -> Result<Arc<Volume>, Problem> {
    let gone =
        || Problem::new(Code::VolumeNotFound, format!("volume {id} not found on this server"));
    store.volume(id).ok_or_else(gone)
}

/// The newest epoch that this replica has accepted.
async fn epoch(
    State(Replicator { store, .. }): State<Replicator>,
    Query(query): Query<EpochQuery>,
) -> Result<Json<Epoch>, Problem> {
    check_recipient(&store, query.to)?;
    Ok(Json(find(&store, query.volume)?.config().epoch))
}

/// Streams a whole volume.
async fn send_file(
    State(replicator): State<Replicator>,
    Query(query): Query<transfer::FileQuery>,
) -> Result<Body, Problem> {
    let volume = find(&replicator.store, query.volume)?;
    let body = on_blocking_pool(move || transfer::stream_volume(replicator, &volume, &query)).await;
    body.map_err(|error| Problem::new(Code::Internal, error.to_string()))
}

/// Lists live needles.
async fn needles(
    State(Replicator { store, .. }): State<Replicator>,
    Query(NeedlesQuery { volume, first }): Query<NeedlesQuery>,
) -> Result<Json<CopyNeedles>, Problem> {
    let volume = find(&store, volume)?;
    let (needles, next) = volume.published().needles_from(first);
    Ok(Json(CopyNeedles { needles, next, condition: volume.condition() }))
}

/// Lists live needles with their metadata. Corrupt ones are skipped: a scrub reports them.
async fn described(
    State(Replicator { store, .. }): State<Replicator>,
    Query(NeedlesQuery { volume, first }): Query<NeedlesQuery>,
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
            // Fail, because the needle exists, and a list without it would look complete.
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

/// Moves a replica to the trash on an operator's order.
async fn discard(
    State(Replicator { store, .. }): State<Replicator>,
    JsonRequest(Discard { cluster, volume: id, epoch }): JsonRequest<Discard>,
) -> Result<Json<()>, Problem> {
    let discarded = on_blocking_pool(move || {
        store.discard_surplus(cluster, &[(id, epoch)]);
        // A replica of a later epoch was created since, and stays.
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

/// Polls `condition` until it holds, or fails after `READY_TIMEOUT`.
async fn until(condition: impl Fn() -> bool) -> io::Result<()> {
    let wait = async {
        while !condition() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(READY_TIMEOUT, wait).await.map_err(io::Error::other)
}

/// Accepts configurations from the leading master, and reports each log's position.
async fn configure(
    State(replicator): State<Replicator>,
    JsonRequest(request): JsonRequest<ConfigureReplicas>,
) -> Result<Json<Vec<ReplicaStatus>>, Problem> {
    let ConfigureReplicas { cluster, servers, volumes, marks, staging: orders } = request;
    replicator.store.neighbours().meet(servers);
    let configured = on_blocking_pool(move || {
        let mut statuses = configure_replicas(&replicator.store, cluster, &volumes, &marks);
        staging::apply_orders(&replicator, cluster, &volumes, &orders, &mut statuses);
        Ok(statuses)
    });
    configured.await.map(Json).map_err(|error| Problem::new(Code::Internal, error.to_string()))
}
