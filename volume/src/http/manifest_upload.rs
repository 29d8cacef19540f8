//! Checks an uploaded chunk manifest before it is stored, so that its file can be read.
//!
//! The checks are meant to find a client's mistakes. A chunk whose server does not respond in time
//! is not such a mistake, so it does not fail the upload. A restored manifest may break today's limits, so
//! only its chunks are checked, but all of them must be found.

use std::{io::Read, time::Duration};

use axum::http::{Method, StatusCode, header};
use dulse_shared::{
    id::Fid,
    net::gateway::Caller,
    wire::{Chunk, Code, Problem},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;

use super::{
    manifest, manifest_json, manifest_locks::ManifestLock, state::PublicPort, upload::Upload,
};
use crate::io::{blocking::on_blocking_pool, gunzip, reader::WHOLE_BODY_BYTES};

/// The maximum size of an uploaded chunk manifest, which fits about 15,000 chunks. A needle of this
/// size is still read in one piece.
const MAX_MANIFEST_BYTES: usize = WHOLE_BODY_BYTES as usize;
pub(super) const CHECKED_AT_ONCE: usize = 16;
/// The time limit for checking that a manifest's chunks exist. It is well below the 15 s that a
/// server waits for a forwarded write.
const CHECK_LIMIT: Duration = Duration::from_secs(5);

/// Locks the fid `own` for an uploaded manifest, and fails unless that is valid and its chunks exist.
pub(super) async fn lock_and_check(
    port: &PublicPort,
    own: Fid,
    upload: &Upload,
    is_restore: bool,
) -> Result<ManifestLock, Problem> {
    let lock = port.manifest_locks.lock(own).await;
    if is_restore {
        check_restored(port, own, upload).await?;
    } else if port.caller != Caller::Gateway {
        // A gateway's manifest lists chunks that it has just written.
        check_new(port, own, upload).await?;
    }
    Ok(lock)
}

async fn check_new(port: &PublicPort, own: Fid, upload: &Upload) -> Result<(), Problem> {
    let parsed = parse(upload, MAX_MANIFEST_BYTES, manifest_json::parse_upload).await?;
    let parsed = parsed.ok_or_else(|| invalid("it is longer than 1 MiB: use larger chunks"))?;
    let chunks = parsed.map_err(|why| invalid(&why))?.chunks.unwrap_or_default();
    if chunks.iter().any(|chunk| (chunk.fid.volume, chunk.fid.key) == (own.volume, own.key)) {
        return Err(invalid(&format!("it lists its own fid {own} as a chunk: assign another one")));
    }
    let checks = stream::iter(chunks).map(|chunk| check_new_chunk(port.clone(), chunk));
    let checked = timeout(CHECK_LIMIT, checks.buffer_unordered(CHECKED_AT_ONCE).try_collect());
    checked.await.unwrap_or(Ok(()))
}

async fn check_restored(port: &PublicPort, own: Fid, upload: &Upload) -> Result<(), Problem> {
    let listed = parse(upload, manifest::MAX_STORED_BYTES, manifest_json::listed_fids).await?;
    let mut chunks = listed.unwrap_or_default();
    chunks.retain(|chunk| *chunk != own);
    let checks = stream::iter(chunks).map(|chunk| check_restored_chunk(port.clone(), chunk));
    checks.buffer_unordered(CHECKED_AT_ONCE).try_collect().await
}

/// Applies `parse` to the manifest's JSON. `None` if that is longer than `max_bytes`.
async fn parse<T: Send + 'static>(
    upload: &Upload,
    max_bytes: usize,
    parse: fn(&[u8]) -> T,
) -> Result<Option<T>, Problem> {
    let data = upload.data.clone();
    let is_gzipped = upload.info.is_gzipped;
    let parsed = on_blocking_pool(move || {
        let mut bytes = Vec::new();
        data.reader().take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
        let json = if bytes.len() > max_bytes {
            None
        } else if is_gzipped {
            gunzip::collect(&bytes, max_bytes)?
        } else {
            Some(bytes.into())
        };
        Ok(json.map(|json| parse(&json)))
    });
    parsed.await.map_err(|error| {
        Problem::new(Code::Internal, format!("cannot read the uploaded chunk manifest: {error}"))
    })
}

/// What a HEAD request has shown of a chunk.
pub(super) enum Probed {
    Exists { size: Option<u64> },
    Missing,
    Forbidden,
    Unknown,
}

pub(super) async fn probe(port: PublicPort, fid: Fid) -> Result<Probed, Problem> {
    let request = manifest::request(Method::HEAD, fid, port.settings.tokens.read.as_ref(), &port);
    let request = request.map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let response = match manifest::ask(port, request).await {
        Ok(response) => response,
        Err(problem) if problem.code == Code::VolumeNotFound => return Ok(Probed::Missing),
        Err(problem) if problem.code == Code::Forbidden => return Ok(Probed::Forbidden),
        Err(_) => return Ok(Probed::Unknown),
    };
    let headers = response.headers();
    let size = headers.get(header::CONTENT_LENGTH).and_then(|len| len.to_str().ok()?.parse().ok());
    Ok(match response.status() {
        StatusCode::OK => Probed::Exists { size },
        // A 404 with an error body comes from a server that the volume has just left.
        StatusCode::NOT_FOUND if !headers.contains_key(header::CONTENT_TYPE) => Probed::Missing,
        StatusCode::FORBIDDEN => Probed::Forbidden,
        _ => Probed::Unknown,
    })
}

async fn check_new_chunk(port: PublicPort, Chunk { fid, size, .. }: Chunk) -> Result<(), Problem> {
    match probe(port, fid).await? {
        Probed::Exists { size: Some(len) } if len != size => {
            Err(invalid(&format!("the size of chunk {fid} is {len}, not {size}")))
        }
        Probed::Missing => {
            Err(invalid(&format!("chunk {fid} does not exist: upload the chunks first")))
        }
        Probed::Forbidden => {
            Err(Problem::new(Code::Forbidden, format!("access to chunk {fid} is denied")))
        }
        Probed::Exists { .. } | Probed::Unknown => Ok(()),
    }
}

async fn check_restored_chunk(port: PublicPort, fid: Fid) -> Result<(), Problem> {
    let why = match probe(port, fid).await? {
        Probed::Exists { .. } => return Ok(()),
        Probed::Missing => "was deleted meanwhile",
        Probed::Forbidden | Probed::Unknown => "cannot be read",
    };
    Err(Problem::new(
        Code::VolumeUnavailable,
        format!("the file is not restored, because its chunk {fid} {why}"),
    ))
}

fn invalid(why: &str) -> Problem {
    Problem::new(Code::BadRequest, format!("invalid chunk manifest: {why}; nothing was stored"))
}
