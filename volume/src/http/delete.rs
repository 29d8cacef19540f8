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
    engine::volume::Volume,
    io::{
        large_needle::LargeNeedle,
        reader::{ReadError, read_ends},
        writer,
    },
};

/// Deletes the needle that the path names. If it is a chunk manifest, first deletes the chunks that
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
    if !query.wants_raw_manifest()?
        && let Some(chunks) = chunks(&volume, path.fid, copy).await?
    {
        let checked = volume.check_takes_deletes();
        checked.map_err(|refusal| write_problem(path.fid, &refusal.into()))?;
        manifest::delete_chunks(state, path.fid, chunks).await?;
    }
    match writer::delete(&volume, path.fid.key, path.fid.cookie).await {
        Ok(size) => Ok((StatusCode::ACCEPTED, Json(DeleteResponse { size })).into_response()),
        Err(error) => refused(write_problem(path.fid, &error)),
    }
}

/// The chunks that a needle lists, if it is a manifest. Another replica's `copy` stands for a
/// damaged record.
async fn chunks(
    volume: &Arc<Volume>,
    fid: Fid,
    copy: Option<LargeNeedle>,
) -> Result<Option<Vec<Fid>>, Problem> {
    let needle = match copy {
        Some(copy) => Ok(copy),
        None => read_ends(volume, fid.key, fid.cookie).await,
    };
    match needle {
        Ok(needle) if needle.meta().is_chunk_manifest => {
            manifest::listed_fids(needle).await.map(Some)
        }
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
