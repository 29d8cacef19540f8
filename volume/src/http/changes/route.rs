//! Authorizes a request for the change feed, and serves it here or on the volume's primary.
//!
//! The feed reveals fids, and a fid grants access to its file, so the feed has its own token. A JWT
//! would not suffice, because the master signs one for anybody.

use std::time::Duration;

use axum::{
    Json,
    http::{StatusCode, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    id::VolumeId,
    net::{gateway::fid_api_closed, routes, token::bearer_in},
    wire::{Code, Inventory, Problem},
};
use serde_json::json;

use super::{
    cursor::Cursor,
    page::{self, FeedError},
};
use crate::{
    config::FeedToken,
    http::{error::volume_not_here, forward, query::Query, state::PublicPort},
    replica::Reads,
};

/// The timeout for fetching the list of volumes, which the leader serves from memory.
const INVENTORY_LIMIT: Duration = Duration::from_secs(3);
/// The timeout for a page that is requested from the primary, which may need hundreds of seeks.
const PAGE_LIMIT: Duration = Duration::from_secs(20);

pub(in crate::http) async fn serve(
    state: &PublicPort,
    request: &Parts,
) -> Result<Response, Problem> {
    admit(state, request)?;
    let query = Query::new(request.uri.query());
    match (query.parsed::<VolumeId>("volume")?, query.parsed::<Cursor>("cursor")?) {
        (id, Some(cursor)) if id != Some(cursor.volume) => Err(Problem::new(
            Code::BadRequest,
            format!("this cursor requires volume={}", cursor.volume),
        )),
        (Some(id), cursor) => match forward::towards_primary(state, request, id).await? {
            Some(server) => forward::forward_read(state, request, &server, PAGE_LIMIT).await,
            None => read_here(state, request, id, cursor).await,
        },
        (None, _) => list_volumes(state).await,
    }
}

fn admit(state: &PublicPort, request: &Parts) -> Result<(), Problem> {
    if state.s3_only {
        return Err(fid_api_closed());
    }
    let server = &state.settings.url;
    let expected = state.feed_token.ok_or_else(|| {
        let message =
            format!("the change feed is disabled: start {server} with --changes-token-file");
        Problem::new(Code::Forbidden, message)
    })?;
    if bearer_in(&request.headers).map(FeedToken::new) != Some(expected) {
        let message = format!(
            "the change feed requires `Authorization: Bearer` with the token in the --changes-token-file of {server}"
        );
        return Err(Problem::new(Code::Unauthorized, message));
    }
    if request.method.is_safe() {
        Ok(())
    } else {
        Err(Problem::new(Code::MethodNotAllowed, "/changes is read-only: use GET"))
    }
}

/// Lists the volumes that have a change feed. The list comes from the leader and must be complete,
/// because a consumer drops the files of a volume that is not listed.
async fn list_volumes(state: &PublicPort) -> Result<Response, Problem> {
    let peers = &state.settings.links.peers;
    for master in state.settings.masters.reachable() {
        let response = peers.post(&master.cluster(), routes::INVENTORY, &(), INVENTORY_LIMIT).await;
        let Ok(Inventory { volumes, unknown, .. }) = response else { continue };
        if !unknown.is_empty() {
            let message =
                "cannot list the volumes, because the masters have lost some: see `dulse status`";
            return Err(Problem::new(Code::NotReady, message));
        }
        let volumes = volumes.iter().filter(|volume| !volume.collection.is_s3());
        let volumes: Vec<_> =
            volumes.map(|it| json!({ "id": it.id, "collection": it.collection })).collect();
        return Ok(Json(json!({ "volumes": volumes })).into_response());
    }
    Err(Problem::new(Code::NoLeader, "cannot list the volumes without a leader: try again"))
}

async fn read_here(
    state: &PublicPort,
    request: &Parts,
    id: VolumeId,
    cursor: Option<Cursor>,
) -> Result<Response, Problem> {
    let store = &state.settings.store;
    let not_current = || {
        Problem::new(
            Code::NotReady,
            format!("this server has no current replica of volume {id}: try again"),
        )
    };
    let (volume, cluster) = match store.volume(id).zip(store.cluster()) {
        Some(found) => found,
        // The volume has just moved. A consumer would take 404 to mean that it was deleted.
        None if forward::forward_count(request) > 0 => return Err(not_current()),
        None => return Err(volume_not_here(store, id)),
    };
    if volume.collection().is_s3() {
        let message = format!("volume {id} belongs to S3: use bucket notifications");
        return Err(Problem::new(Code::Forbidden, message));
    }
    let reads = match volume.reads(false) {
        Reads::Refused => volume.reads(state.settings.links.confirm(&volume).await == Some(true)),
        reads => reads,
    };
    if reads == Reads::Refused {
        return Err(not_current());
    }
    match page::read(cluster, &volume, reads, cursor).await {
        Ok(page) => Ok(Json(page).into_response()),
        Err(FeedError::Failed(problem)) => Err(problem),
        Err(FeedError::Missed(reason)) => {
            let error = format!(
                "changes of volume {id} were missed ({reason}): start again without a cursor, which lists its files"
            );
            let body = json!({ "error": error, "code": "changes_missed", "reason": reason });
            Ok((StatusCode::GONE, Json(body)).into_response())
        }
    }
}
