//! `/replica/needle`: a server's request for an intact copy of a corrupt record, and its response.
//!
//! Only `not_found` says that a current replica has no intact copy. A move gives a record up on
//! that response alone, so a replica that cannot tell yet responds with another code.

use std::io;

use axum::{
    body::Body,
    extract::{Query, State},
};
use dulse_shared::{
    id::VolumeId,
    net::{peer::PeerError, routes},
    wire::{Code, Neighbour, Problem, queries::RecordQuery},
};

use super::{frame::Frames, repair::examine, send::Replicator, transfer::stream_files};
use crate::{
    disk::DataDir,
    engine::{
        log::{BadRecord, RecordBytes, Records, intact_record, is_current_for},
        salvage::{Landmarks, Successor, former_record},
    },
    io::blocking::on_blocking_pool,
    store::Store,
};

/// Fetches the record `bad` of volume `id` from a server, into memory or a spool file of `dir`. The
/// error's kind is `NotFound` if that server's replica is current and has no intact copy, and
/// `WouldBlock` if it cannot tell yet.
pub(super) async fn fetch_record(
    replicator: &Replicator,
    from: &Neighbour,
    id: VolumeId,
    dir: &DataDir,
    bad: &BadRecord,
    landmarks: Landmarks,
) -> io::Result<RecordBytes> {
    let BadRecord { key, len, ts, epoch } = *bad;
    let Landmarks { successor, shared_end } = landmarks;
    let route = routes::REPLICA_RECORD.with(&RecordQuery {
        ts,
        next_key: successor.map(|next| next.key),
        next_ts: successor.map(|next| next.ts),
        shared_end,
        ..RecordQuery::new(id, epoch, key, len)
    });
    let body = replicator.peers.download(&from.cluster_url, route).await.map_err(|error| {
        let kind = match error {
            PeerError::Refused { code: Some(Code::NotFound), .. } => io::ErrorKind::NotFound,
            PeerError::Refused { code: Some(Code::NotReady), .. } => io::ErrorKind::WouldBlock,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    })?;
    // An error of the local disk must not pass for the other server's response.
    Frames::new(body.into_data_stream()).records(dir, len).await.map_err(io::Error::other)
}

/// Sends an intact copy of the record, from the replica here or from a former one.
pub(super) async fn send_record(
    State(replicator): State<Replicator>,
    Query(query): Query<RecordQuery>,
) -> Result<Body, Problem> {
    let store = replicator.store.clone();
    let is_unreadable = replicator.failed_reads.is_unreadable(query.volume);
    let found = on_blocking_pool(move || Ok(find_record(&store, query, is_unreadable))).await;
    let record = found.map_err(|error| Problem::new(Code::Internal, error.to_string()))??;
    Ok(stream_files(None, vec![(record.dat, record.range)], Some(replicator.rate), None, drop))
}

/// A read error is no reason to ask again if the replica `is_unreadable`.
fn find_record(store: &Store, query: RecordQuery, is_unreadable: bool) -> Result<Records, Problem> {
    let RecordQuery { volume: id, key, len, ts, epoch, next_key, next_ts, shared_end } = query;
    let bad = BadRecord { key, len, ts, epoch };
    let open = store.open_volume(id);
    let current = open.as_deref().filter(|volume| is_current_for(volume, key, epoch));
    let own = open.as_deref().map_or(Ok(None), |volume| intact_record(volume, &bad));
    if let Ok(Some(record)) = own {
        return Ok(record);
    }
    // This replica's copy may be corrupt too, although no read has found that. A former member
    // checks too, because its drain waits until it reports that it has no intact copy.
    let is_news = open.as_deref().is_some_and(|volume| examine(volume, key));
    if is_news && let Some(volume) = current {
        volume.ask_to_mend(None);
    }
    let successor = next_key.zip(next_ts).map(|(key, ts)| Successor { key, ts });
    let former = if current.is_some() { None } else { open.as_deref() };
    let landmarks = Landmarks { successor, shared_end };
    if let Some(record) = former_record(former, store.data_dirs(), id, &bad, landmarks) {
        return Ok(record);
    }
    if !is_unreadable {
        own.map_err(|error| Problem::new(Code::Corrupt, error.to_string()))?;
    }
    // The epoch or the needle may have changed during the search.
    let (code, reason) = match current.filter(|volume| is_current_for(volume, key, epoch)) {
        Some(_) => (Code::NotFound, "this replica has no intact copy of it"),
        None => (Code::NotReady, "this server has no current replica of it"),
    };
    Err(Problem::new(code, format!("cannot send the needle to repair another replica: {reason}")))
}
