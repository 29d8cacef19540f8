//! Retries a read that this server's replica may not serve, until a replica here or elsewhere does.

use std::time::Duration;

use axum::{
    http::{HeaderName, StatusCode, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    net::gateway::Caller,
    wire::{PeerLocation, Problem},
};
use tokio::time::{Instant, sleep};

use super::{
    forward::{
        LookupError, ask, fid_of, forward_count, holder_ports, lacks_volume, look_up,
        read_from_other_replica,
    },
    state::PublicPort,
};

/// How long a read waits for a replica to serve again. It allows for an election, a lease and a new
/// epoch, on busy disks.
const FAILOVER_LIMIT: Duration = Duration::from_secs(20);
/// How long such a read waits without a majority of the masters. A master that has just resumed or
/// started counts as unreachable until its next heartbeat.
const RECONNECT_LIMIT: Duration = Duration::from_secs(1);
const FAILOVER_PAUSE: Duration = Duration::from_millis(100);
/// The header by which a holder tells the server that has forwarded a read that too few shards are
/// reachable. The response to a HEAD has no body that could say so.
const LACKS_SHARDS: HeaderName = HeaderName::from_static("dulse-lacks-shards");

/// Refuses a read whose data this server cannot reach. If the volume is erasure-coded, a server that
/// has forwarded the read learns that no failover would help.
pub(super) fn refuse_unavailable(
    state: &PublicPort,
    request: &Parts,
    problem: Problem,
) -> Result<Response, Problem> {
    let volume = fid_of(request).and_then(|fid| state.settings.store.volume(fid.volume));
    if forward_count(request) > 0 && volume.is_some_and(|it| it.config().has_stubs()) {
        Ok(([(LACKS_SHARDS, "true")], problem).into_response())
    } else {
        Err(problem)
    }
}

/// Serves a needle that this server's replica may not serve at the moment.
pub(super) async fn read_around_failover(state: &PublicPort, request: &Parts) -> Option<Response> {
    // A public read has already tried the other members.
    if state.caller == Caller::Gateway
        && let Some(response) = read_from_other_replica(state, request).await
    {
        return Some(response);
    }
    await_failover(state, request).await
}

/// Serves a needle although this server's replica is stale. Such a replica may have missed a move,
/// so the members that it knows need not have the volume any longer.
pub(super) async fn read_around_stale_replica(
    state: &PublicPort,
    request: &Parts,
) -> Option<Response> {
    match read_from_other_replica(state, request).await {
        Some(response) => Some(response),
        None => await_failover(state, request).await,
    }
}

/// Retries a read at the volume's servers, including this one, for as long as a failover can be
/// expected: a master lists a current replica, and a majority of the masters is reachable to grant
/// it a lease.
pub(super) async fn await_failover(state: &PublicPort, request: &Parts) -> Option<Response> {
    let fid = fid_of(request).filter(|_| forward_count(request) == 0)?;
    let settings = &state.settings;
    let began = Instant::now();
    let limit = || {
        let masters = &settings.masters;
        let has_majority = 2 * masters.reachable().len() > masters.reported_to().len();
        if has_majority { FAILOVER_LIMIT } else { RECONNECT_LIMIT }
    };
    while began.elapsed() < limit() && !settings.tasks.is_stopping() {
        let holders = match look_up(state, request, fid.volume).await {
            Ok(holders) if !holders.is_empty() => holders,
            Ok(_) | Err(LookupError::Unavailable(_)) => return None,
            Err(LookupError::NoMaster(_)) => Vec::new(),
        };
        if let Some(response) = final_response(state, request, holders).await {
            return Some(response);
        }
        sleep(FAILOVER_PAUSE).await;
    }
    None
}

/// Asks the holders in turn, and returns a response that no failover would change. That is the
/// first one that is no server error, or an error if every holder has failed to read the needle.
async fn final_response(
    state: &PublicPort,
    request: &Parts,
    holders: Vec<PeerLocation>,
) -> Option<Response> {
    let mut failure = None;
    let mut may_recover = false;
    for holder in holders {
        match ask(state, request, &holder_ports(holder)).await {
            // The status of `corrupt` and of an I/O error. The response to a HEAD names no code.
            Some(response) if response.status() == StatusCode::INTERNAL_SERVER_ERROR => {
                failure = Some(response);
            }
            Some(mut response) if response.headers().contains_key(LACKS_SHARDS) => {
                response.headers_mut().remove(LACKS_SHARDS);
                failure = Some(response);
            }
            Some(response) if !response.status().is_server_error() && !lacks_volume(&response) => {
                return Some(response);
            }
            _ => may_recover = true,
        }
    }
    failure.filter(|_| !may_recover)
}
