//! Deletes a file that is stored in chunks.
//!
//! The manifest's tombstone commits the delete, so a refusal leaves the file whole. A chunk that cannot be
//! deleted after that stays as a leftover, which an erase removes.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use axum::{
    http::{Method, request::Parts},
    response::Response,
};
use dulse_shared::{
    id::{Cookie, Fid, NeedleKey, Ts, VolumeId},
    wire::{Code, DeleteResponse, Problem},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::{sync::oneshot, time::timeout};

use super::{
    error::write_problem,
    manifest::{ask, outcome_of, request},
    manifest_locks::ManifestLock,
    state::PublicPort,
};
use crate::{
    engine::{log::WriteError, volume::Volume},
    io::writer,
};

/// The number of chunks that are deleted concurrently.
const DELETED_AT_ONCE: usize = 8;
/// How long the response waits for the deletes of the chunks, which then go on without it.
const CHUNKS_WAIT: Duration = Duration::from_secs(10);

/// Deletes the manifest `own`, whose `lock` is held, and then its `chunks`. Returns the manifest's size. With a
/// `stamp`, only that version of the manifest is deleted.
pub(super) async fn delete_file(
    port: &PublicPort,
    volume: Arc<Volume>,
    own: Fid,
    stamp: Option<Ts>,
    mut chunks: Vec<Fid>,
    lock: ManifestLock,
) -> Result<u64, Problem> {
    chunks.retain(|chunk| *chunk != own);
    volume.check_takes_deletes().map_err(|refusal| write_problem(own, &refusal.into()))?;
    let volumes: BTreeSet<VolumeId> = chunks.iter().map(|chunk| chunk.volume).collect();
    let checks = stream::iter(volumes).map(|id| check_takes_deletes(port.clone(), id));
    checks.buffer_unordered(DELETED_AT_ONCE).try_collect::<()>().await?;

    let (committed, outcome) = oneshot::channel();
    let (ending, ended) = oneshot::channel::<()>();
    let port = port.clone();
    // The task outlives a client that goes away.
    port.settings.tasks.clone().spawn_contained(async move {
        let _until_the_end = (lock, ending, port.settings.links.begin_write());
        let deleted = match stamp {
            Some(stamp) => writer::delete_version(&volume, own.key, own.cookie, stamp).await,
            None => writer::delete(&volume, own.key, own.cookie).await,
        };
        let is_deleted = deleted.is_ok();
        drop(committed.send(deleted));
        if is_deleted {
            delete_chunks(&port, own, chunks).await;
        }
    });
    let deleted = outcome.await.unwrap_or(Err(WriteError::Unknown(own.volume)));
    drop(timeout(CHUNKS_WAIT, ended).await);
    deleted.map_err(|error| write_problem(own, &error))
}

/// Tests a volume by the delete of a needle that does not exist, which takes the path of a real one.
async fn check_takes_deletes(port: PublicPort, volume: VolumeId) -> Result<(), Problem> {
    let Some(key) = NeedleKey::new(rand::random()) else { return Ok(()) };
    delete_chunk(port, Fid { volume, key, cookie: Cookie(rand::random()) }).await.map_err(|why| {
        let text = format!(
            "volume {volume} has chunks of this file, and takes no deletes now ({why}); nothing was \
             deleted: retry, or delete only the manifest with ?cm=false"
        );
        Problem::new(Code::VolumeUnavailable, text)
    })
}

/// Tries each chunk once.
async fn delete_chunks(port: &PublicPort, own: Fid, chunks: Vec<Fid>) {
    let deletes = stream::iter(chunks).map(|chunk| delete_chunk(port.clone(), chunk));
    let outcomes: Vec<_> = deletes.buffer_unordered(DELETED_AT_ONCE).collect().await;
    let failures: Vec<String> = outcomes.into_iter().filter_map(Result::err).collect();
    if let Some(why) = failures.first() {
        let count = failures.len();
        tracing::warn!(volume = %own.volume, "{count} chunks of a deleted file remain until an erase: {why}");
    }
}

/// A chunk that is already gone is not an error.
pub(super) async fn delete_chunk(port: PublicPort, fid: Fid) -> Result<(), String> {
    let request = request(Method::DELETE, fid, port.settings.tokens.write.as_ref(), &port);
    send_delete(port, request.map_err(|error| error.to_string())?).await
}

/// Sends a DELETE through this server's routes. A needle that is already gone is not an error.
pub(super) async fn send_delete(port: PublicPort, request: Parts) -> Result<(), String> {
    let response = match ask(port, request).await {
        Ok(response) => response,
        // The chunk was deleted with its volume.
        Err(problem) if problem.code == Code::VolumeNotFound => return Ok(()),
        Err(problem) => return Err(format!("status {}", problem.code.status())),
    };
    let status = response.status();
    if is_chunk_gone(response).await { Ok(()) } else { Err(format!("status {}", status.as_u16())) }
}

/// Whether the response to a chunk's deletion shows that the chunk no longer exists.
async fn is_chunk_gone(response: Response) -> bool {
    match outcome_of(response).await {
        // A needle with a different cookie is not the listed chunk.
        Err(code) => code == Code::CookieMismatch,
        // Deleted now or earlier.
        Ok(body) => serde_json::from_slice::<DeleteResponse>(&body).is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use axum::{http::StatusCode, response::IntoResponse};
    use dulse_shared::wire::ProblemBody;

    use super::*;

    #[tokio::test]
    async fn a_refused_deletion_counts_as_done_only_for_a_wrong_cookie() {
        for (code, is_gone) in [(Code::CookieMismatch, true), (Code::BadRequest, false)] {
            let mut local = Problem::new(code, "refused").into_response();
            *local.status_mut() = StatusCode::BAD_REQUEST;
            assert_eq!(is_chunk_gone(local).await, is_gone, "{code:?}");

            let body = ProblemBody { error: "refused".to_owned(), code, request_id: None };
            let remote = (StatusCode::BAD_REQUEST, axum::Json(body)).into_response();
            assert_eq!(is_chunk_gone(remote).await, is_gone, "{code:?}");
        }
        assert!(!is_chunk_gone(StatusCode::BAD_REQUEST.into_response()).await);
        assert!(is_chunk_gone((StatusCode::NOT_FOUND, r#"{"size":0}"#).into_response()).await);
    }
}
