//! Checks an uploaded chunk manifest before it is stored, so that its file can be read.
//!
//! The checks are meant to find a client's mistakes. A chunk whose server does not respond in time
//! is not such a mistake, so it does not fail the upload.

use std::{io::Read, time::Duration};

use axum::http::{Method, StatusCode, header};
use dulse_shared::{
    id::Fid,
    wire::{Chunk, Code, Problem},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;

use super::{manifest, manifest_json, state::PublicPort, upload::Upload};
use crate::io::{blocking::on_blocking_pool, gunzip, reader::WHOLE_BODY_BYTES};

/// The maximum size of an uploaded chunk manifest, which fits about 15,000 chunks. A needle of this
/// size is still read in one piece.
const MAX_MANIFEST_BYTES: usize = WHOLE_BODY_BYTES as usize;
const CHECKED_AT_ONCE: usize = 16;
/// The time limit for checking that a manifest's chunks exist. It is well below the 15 s that a
/// server waits for a forwarded write.
const CHECK_LIMIT: Duration = Duration::from_secs(5);

/// Fails unless the upload to the fid `own` is a valid manifest of existing chunks.
pub(super) async fn check(port: &PublicPort, own: Fid, upload: &Upload) -> Result<(), Problem> {
    let chunks = parse(upload).await?;
    if chunks.iter().any(|chunk| (chunk.fid.volume, chunk.fid.key) == (own.volume, own.key)) {
        return Err(invalid(&format!("it lists its own fid {own} as a chunk: assign another one")));
    }
    let checks = stream::iter(chunks).map(|chunk| check_chunk(port.clone(), chunk));
    let checked = timeout(CHECK_LIMIT, checks.buffer_unordered(CHECKED_AT_ONCE).try_collect());
    checked.await.unwrap_or(Ok(()))
}

async fn parse(upload: &Upload) -> Result<Vec<Chunk>, Problem> {
    let data = upload.data.clone();
    let is_gzipped = upload.info.is_gzipped;
    let parsed = on_blocking_pool(move || {
        let mut bytes = Vec::new();
        data.reader().take(MAX_MANIFEST_BYTES as u64 + 1).read_to_end(&mut bytes)?;
        let json = if bytes.len() > MAX_MANIFEST_BYTES {
            None
        } else if is_gzipped {
            gunzip::collect(&bytes, MAX_MANIFEST_BYTES)?
        } else {
            Some(bytes.into())
        };
        Ok(json.map(|json| manifest_json::parse_upload(&json)))
    });
    let parsed = parsed.await.map_err(|error| {
        Problem::new(Code::Internal, format!("cannot read the uploaded chunk manifest: {error}"))
    })?;
    let parsed = parsed.ok_or_else(|| invalid("it is longer than 1 MiB: use larger chunks"))?;
    Ok(parsed.map_err(|why| invalid(&why))?.chunks.unwrap_or_default())
}

async fn check_chunk(port: PublicPort, Chunk { fid, size, .. }: Chunk) -> Result<(), Problem> {
    let missing = || invalid(&format!("chunk {fid} does not exist: upload the chunks first"));
    let forbidden = || Problem::new(Code::Forbidden, format!("access to chunk {fid} is denied"));
    let request = manifest::request(Method::HEAD, fid, port.settings.tokens.read.as_ref(), &port);
    let request = request.map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let response = match manifest::ask(port, request).await {
        Ok(response) => response,
        Err(problem) if problem.code == Code::VolumeNotFound => return Err(missing()),
        Err(problem) if problem.code == Code::Forbidden => return Err(forbidden()),
        Err(_) => return Ok(()),
    };
    let headers = response.headers();
    let len = headers.get(header::CONTENT_LENGTH).and_then(|len| len.to_str().ok()?.parse().ok());
    match (response.status(), len) {
        (StatusCode::OK, Some::<u64>(len)) if len != size => {
            Err(invalid(&format!("the size of chunk {fid} is {len}, not {size}")))
        }
        // A 404 with an error body comes from a server that the volume has just left.
        (StatusCode::NOT_FOUND, _) if !headers.contains_key(header::CONTENT_TYPE) => Err(missing()),
        (StatusCode::FORBIDDEN, _) => Err(forbidden()),
        _ => Ok(()),
    }
}

fn invalid(why: &str) -> Problem {
    Problem::new(Code::BadRequest, format!("invalid chunk manifest: {why}; nothing was stored"))
}
