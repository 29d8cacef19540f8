//! `/replica/tail`: sends a backup the records of a volume that it lacks.
//!
//! A replica responds only when it may serve reads, so the response includes every write that was
//! acknowledged before.

use std::{io, sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Query, State},
};
use dulse_shared::{
    net::json_request::JsonRequest,
    wire::{
        Code, Problem,
        mirror::{TailRequest, Tolerance},
    },
};

use super::{
    receive::find,
    send::Replicator,
    transfer::{length_prefixed, stream_files},
};
use crate::{
    engine::{
        log::{Committed, Increment},
        volume::Volume,
        wear::verify_index,
    },
    io::blocking::on_blocking_pool,
    replica::Reads,
};

/// How long a backup's request waits for the replica to be current. It is longer than a change of
/// epoch takes.
const CURRENT_LIMIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn send_tail(
    State(replicator): State<Replicator>,
    Query(tolerance): Query<Tolerance>,
    JsonRequest(request): JsonRequest<TailRequest>,
) -> Result<Body, Problem> {
    if replicator.store.cluster() != Some(request.cluster) {
        return Err(Problem::new(Code::Conflict, "this server belongs to another cluster"));
    }
    let volume = find(&replicator.store, request.volume)?;
    let unavailable = |error: io::Error| Problem::new(Code::VolumeUnavailable, error.to_string());
    let increment = increment(&replicator, &volume, request, tolerance).await;
    let increment = increment.map_err(unavailable)?;
    let header = length_prefixed(&increment.header).map_err(unavailable)?;
    Ok(stream_files(
        Some(header),
        increment.ranges.into_iter().rev().collect(),
        Some(replicator.rate),
        Some(volume.dir().reads.clone()),
        drop,
    ))
}

/// Works out what a backup lacks. The whole index is verified only if it is sent or is in doubt,
/// because a mirror asks for every volume in each round.
async fn increment(
    replicator: &Replicator,
    volume: &Arc<Volume>,
    request: TailRequest,
    tolerance: Tolerance,
) -> io::Result<Increment> {
    if !request.whole && !tolerance.rows {
        let committed = await_current(replicator, volume).await?;
        let increment = on_blocking_pool(move || committed.increment(&request, tolerance)).await?;
        if !increment.doubts_index {
            return Ok(increment);
        }
    }
    let unverified = volume.clone();
    let verified = on_blocking_pool(move || verify_index(&unverified)).await;
    let mut committed = await_current(replicator, volume).await?;
    if let Err(error) = verified {
        tracing::warn!(volume = %volume.id(), "a backup gets what is left of the index: {error}");
        if request.whole {
            committed.distrust_index();
        }
    }
    on_blocking_pool(move || committed.increment(&request, tolerance)).await
}

/// Waits until this replica has committed every acknowledged write, and returns its committed log.
/// A member other than the primary must assume that all its records were acknowledged.
async fn await_current(replicator: &Replicator, volume: &Arc<Volume>) -> io::Result<Committed> {
    let begun = volume.clock().boot();
    let mut needed = None;
    loop {
        let reads = match volume.reads(false) {
            Reads::Refused => volume.reads(replicator.confirm(volume).await == Some(true)),
            reads => reads,
        };
        if reads != Reads::Refused {
            let volume = volume.clone();
            let committed = on_blocking_pool(move || Committed::of(&volume)).await?;
            let needed = *needed.get_or_insert(committed.appended);
            if reads == Reads::Committed || committed.end() >= needed.min(committed.appended) {
                return Ok(committed);
            }
        }
        if volume.clock().since(begun) > CURRENT_LIMIT {
            return Err(io::Error::other("this replica may be out of date: see `dulse status`"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
