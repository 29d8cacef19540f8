//! GET and HEAD of a needle.
//!
//! A small needle is verified before its first byte is sent. The response for a corrupt large one
//! continues from another replica, or breaks off. HEAD always reports the uncompressed length.

use axum::{
    http::{Method, header, request::Parts},
    response::Response,
};
use dulse_image::Transform;
use dulse_shared::{
    net::gateway::Caller,
    wire::{Code, Problem},
};

use super::{
    charset,
    content_headers::{self, etag},
    error::{read_problem, require_current, volume_not_here},
    forward::{forward_count, read_from_other_replica},
    manifest::Manifest,
    needle_path::{self, NeedlePath},
    query::Query,
    read_access,
    read_retry::read_around_stale_replica,
    responder::Responder,
    s3_guard::S3Guard,
    source::{NeedleSource, PublicManifest},
    state::PublicPort,
    thumbnail,
};
use crate::io::{
    large_needle::LargeNeedle,
    reader::{Found, ReadError, ReadOptions, find_needle},
};

/// Serves the needle that the path names.
pub(super) async fn read(state: &PublicPort, request: &Parts) -> Result<Response, Problem> {
    let path = needle_path::decode(request.uri.path())?;
    let path = NeedlePath::parse(&path)?;
    let query = Query::new(request.uri.query());
    content_headers::check_query(query)?;
    let wants_raw_manifest = query.wants_raw_manifest()?;
    let wants_deleted = query.flag("readDeleted")?;
    let id = path.fid.volume;
    let store = &state.settings.store;
    let volume = store.volume(id).ok_or_else(|| volume_not_here(store, id))?;
    read_access::check_volume(state, request, &volume)?;
    let key = path.fid.key;
    let cookie = path.fid.cookie;
    let options = ReadOptions {
        is_confirmed: false,
        is_whole: is_whole_read(request),
        fails_over: forward_count(request) == 0 && volume.config().is_shared(),
    };
    let mut found = find_needle(&volume, key, cookie, options).await;
    // Rare branches are boxed, so that they do not enlarge the future of every read.
    let mut reaches_others = true;
    if matches!(found, Err(ReadError::NoLease(_))) {
        if let Err(problem) = require_current(&volume) {
            return Box::pin(read_around_stale_replica(state, request)).await.ok_or(problem);
        }
        let is_confirmed = Box::pin(state.settings.links.confirm(&volume)).await;
        if is_confirmed == Some(true) {
            let options = ReadOptions { is_confirmed: true, ..options };
            found = Box::pin(find_needle(&volume, key, cookie, options)).await;
        }
        reaches_others = is_confirmed.is_some();
    }
    // Try another replica: this one may learn late of commits and epochs if its disk is slow, and a
    // redirected client knows no other server.
    if matches!(found, Err(ReadError::NoLease(_) | ReadError::Undecided(_)))
        && reaches_others
        && state.caller != Caller::Gateway
        && let Some(response) = Box::pin(read_from_other_replica(state, request)).await
    {
        return Ok(response);
    }
    if wants_deleted == Some(true) && matches!(found, Err(ReadError::NotFound)) {
        let text = "readDeleted is not supported: bring the file back with `dulse undelete`";
        return Err(Problem::new(Code::BadRequest, text));
    }
    let found =
        found.and_then(Found::unless_draft).map_err(|error| read_problem(path.fid, &error))?;
    if let Some(guard) = S3Guard::of(state, &volume, path.fid) {
        guard.check_stored(found.meta())?;
    }
    let mut response = if found.meta().is_chunk_manifest
        && state.caller == Caller::Public
        && read_access::is_listed(state, &volume)
    {
        let source = Box::new(PublicManifest(state.clone()));
        Box::pin(serve_found(&*source, request, path, found, wants_raw_manifest)).await?
    } else {
        serve_found(state, request, path, found, wants_raw_manifest).await?
    };
    if charset::is_missing(request, &response) {
        charset::add_utf8(response.headers_mut());
    }
    Ok(response)
}

fn is_whole_read(request: &Parts) -> bool {
    let may_shorten = [header::RANGE, header::IF_NONE_MATCH, header::IF_MODIFIED_SINCE];
    request.method == Method::GET && !may_shorten.iter().any(|it| request.headers.contains_key(it))
}

/// Serves a needle that the caller may read. If `wants_raw_manifest` is set, a chunk manifest is served as
/// it is stored, instead of the chunked file.
pub(super) async fn serve_found(
    source: &impl NeedleSource,
    request: &Parts,
    path: NeedlePath<'_>,
    found: Found,
    wants_raw_manifest: bool,
) -> Result<Response, Problem> {
    let checksum = match &found {
        Found::Whole(needle) => needle.checksum,
        Found::Large(needle) => needle.checksum(),
    };
    if let Some(transform) = Transform::parse(request.uri.query().unwrap_or_default())? {
        let etag = etag(transform.checksum(checksum));
        return Box::pin(thumbnail::serve(source, request, path, found, &etag, transform)).await;
    }
    let etag = etag(checksum);
    if found.meta().is_chunk_manifest && !wants_raw_manifest {
        let manifest = Box::pin(Manifest::of(path.fid.volume, &found)).await?;
        let meta = manifest.describe(found.meta());
        return Box::pin(Responder::new(request, path, &meta, &etag).with_chunks(source, manifest))
            .await;
    }
    match found {
        Found::Large(needle) if needle.table().is_some() => {
            Box::pin(serve_compressed(source, request, path, needle, &etag)).await
        }
        Found::Whole(needle) => {
            Responder::new(request, path, &needle.meta, &etag).with_data(needle.data).await
        }
        Found::Large(needle) => {
            let meta = needle.meta().clone();
            Box::pin(Responder::new(request, path, &meta, &etag).with_stream(source, needle)).await
        }
    }
}

/// Serves a needle that dulse has compressed, and decompresses only what the response needs.
async fn serve_compressed(
    source: &impl NeedleSource,
    request: &Parts,
    path: NeedlePath<'_>,
    needle: LargeNeedle,
    plain_etag: &str,
) -> Result<Response, Problem> {
    let meta = needle.meta().clone();
    let stored_etag = etag(needle.stored_checksum());
    let plain = Responder::new(request, path, &meta, plain_etag).also_known_as(&stored_etag);
    if plain.wants_stored() {
        let stored = Responder::new(request, path, &meta, &stored_etag).also_known_as(plain_etag);
        return Box::pin(stored.with_stored(source, needle)).await;
    }
    if let Some(response) = plain.unmet_condition() {
        return Ok(response);
    }
    let found = if plain.needs_all_data(needle.data_len()) {
        Found::Large(needle).into_whole_if_small().await
    } else {
        Ok(Found::Large(needle))
    };
    match found.map_err(|error| read_problem(path.fid, &error))? {
        Found::Whole(needle) => plain.with_data(needle.data).await,
        Found::Large(needle) => Box::pin(plain.with_stream(source, needle)).await,
    }
}
