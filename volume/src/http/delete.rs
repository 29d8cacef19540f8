//! Handles the DELETE of a needle.
//!
//! A successful response reports the needle's size, which is never 0. The response for a missing
//! needle has only a size of 0, because some clients read nothing else.

use std::sync::Arc;

use axum::{
    Json,
    http::{StatusCode, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    id::Fid,
    wire::{Code, DeleteResponse, Problem},
};

use super::{
    chunk_deletes,
    error::{read_problem, volume_not_here, write_problem},
    manifest,
    needle_path::{self, NeedlePath},
    query::Query,
    replaced::{check_cookie, intact_copy},
    s3_guard::S3Guard,
    state::PublicPort,
    write::refuse_replica_traffic,
};
use crate::{
    engine::{log::WriteError, volume::Volume},
    io::{
        large_needle::LargeNeedle,
        reader::{ReadError, read_ends},
        writer,
    },
};

/// The flag by which a reminder deletes a fid only if its upload has not finished.
pub(super) const ONLY_DRAFT: &str = "onlyDraft";

/// Deletes the needle that the path names. If it is a chunk manifest, then deletes the chunks that
/// it lists.
pub(super) async fn delete(state: &PublicPort, request: &Parts) -> Result<Response, Problem> {
    let path = needle_path::decode(request.uri.path())?;
    let path = NeedlePath::parse(&path)?;
    let query = Query::new(request.uri.query());
    refuse_replica_traffic(query)?;
    query.parsed::<u64>("ts")?;
    let id = path.fid.volume;
    let store = &state.settings.store;
    let volume = store.volume(id).ok_or_else(|| volume_not_here(store, id))?;
    let copy = intact_copy(state, &volume, path.fid).await?;
    if let Some(guard) = S3Guard::of(state, &volume, path.fid)
        && let Err(problem) = guard.check_change(copy.as_ref()).await
    {
        return refused(problem);
    }
    if let Err(problem) = check_cookie(copy.as_ref(), path.fid) {
        return refused(problem);
    }
    let deleted = if query.is_true(ONLY_DRAFT) {
        delete_draft(state, volume, path.fid).await
    } else if !query.wants_raw_manifest()? && manifest_at(&volume, path.fid, copy).await?.is_some()
    {
        delete_chunked(state, volume, path.fid).await
    } else {
        let deleted = writer::delete(&volume, path.fid.key, path.fid.cookie).await;
        deleted.map_err(|error| write_problem(path.fid, &error))
    };
    match deleted {
        Ok(size) => Ok((StatusCode::ACCEPTED, Json(DeleteResponse { size })).into_response()),
        Err(problem) => refused(problem),
    }
}

async fn delete_chunked(state: &PublicPort, volume: Arc<Volume>, fid: Fid) -> Result<u64, Problem> {
    let lock = state.manifest_locks.lock(fid).await;
    // The needle may have changed while this request waited for the lock.
    let copy = intact_copy(state, &volume, fid).await?;
    let chunks = match manifest_at(&volume, fid, copy).await? {
        Some(needle) => manifest::listed_fids(needle).await?,
        None => Vec::new(),
    };
    chunk_deletes::delete_file(state, volume, fid, None, chunks, lock).await
}

async fn delete_draft(state: &PublicPort, volume: Arc<Volume>, fid: Fid) -> Result<u64, Problem> {
    let lock = state.manifest_locks.lock(fid).await;
    // Only a volume that takes deletes is known to be current.
    volume.check_takes_deletes().map_err(|refusal| write_problem(fid, &refusal.into()))?;
    let copy = intact_copy(state, &volume, fid).await?;
    let draft = manifest_at(&volume, fid, copy).await?.filter(|it| it.meta().is_draft());
    let draft = draft.ok_or_else(|| write_problem(fid, &WriteError::NotFound))?;
    let stamp = draft.version().ts;
    if volume.clock().wall_secs() < stamp.0 / 1_000_000_000 + super::tus::GRACE_SECS {
        return Err(Problem::new(Code::NotReady, "the upload was written to lately"));
    }
    let chunks = manifest::listed_fids(draft).await?;
    chunk_deletes::delete_file(state, volume, fid, Some(stamp), chunks, lock).await.map_err(
        |problem| {
            let code = if problem.code == Code::NotFound { Code::NotReady } else { problem.code };
            // The draft has changed meanwhile, and its successor may be a draft too.
            Problem { code, ..problem }
        },
    )
}

/// The needle, if it is a manifest. Another replica's `copy` stands for a damaged record.
async fn manifest_at(
    volume: &Arc<Volume>,
    fid: Fid,
    copy: Option<LargeNeedle>,
) -> Result<Option<LargeNeedle>, Problem> {
    let needle = match copy {
        Some(copy) => Ok(copy),
        None => read_ends(volume, fid.key, fid.cookie).await,
    };
    match needle {
        Ok(needle) if needle.meta().is_chunk_manifest => Ok(Some(needle)),
        // A corrupt needle can be deleted too.
        Ok(_) | Err(ReadError::NotFound | ReadError::Corrupt { .. }) => Ok(None),
        Err(error) => Err(read_problem(fid, &error)),
    }
}

fn refused(problem: Problem) -> Result<Response, Problem> {
    match problem.code {
        Code::NotFound => {
            Ok((StatusCode::NOT_FOUND, Json(DeleteResponse { size: 0 })).into_response())
        }
        Code::CookieMismatch => {
            // This code maps to 403, which suits a write, but clients expect 400 on a delete.
            let mut response = problem.into_response();
            *response.status_mut() = StatusCode::BAD_REQUEST;
            Ok(response)
        }
        _ => Err(problem),
    }
}
