//! Chunked files: a manifest needle that lists the needles with the file's parts.
//!
//! Chunks are requested through this server's own routes, which forward to other servers where
//! necessary. An invalid manifest fails a read, since no client wants it in place of the file, but
//! it can be deleted.

use std::{
    fmt::Display,
    io,
    ops::Range,
    sync::{Arc, LazyLock},
};

use axum::{
    body::{Body, to_bytes},
    http::{
        HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header, request::Parts,
    },
    response::Response,
};
use bytes::Bytes;
use dulse_shared::{
    id::{Fid, VolumeId},
    memory::FifoCache,
    net::token::TokenKey,
    wire::{Chunk, ChunkList, Code, Problem, ProblemBody},
};
use futures_util::{Stream, StreamExt, TryStreamExt, future::BoxFuture, stream};

use super::{manifest_json, router, source::NeedleSource, state::PublicPort};
use crate::{
    config::ReadMode,
    format::{MAX_NAME_LEN, NeedleMeta},
    io::{
        gunzip, large_needle::LargeNeedle, reader::Found, response_memory::ResponseMemory,
        stored_needle::VersionId,
    },
};

/// The maximum size of a stored chunk manifest that is read. It far exceeds the upload limit,
/// because earlier releases and SeaweedFS stored any length.
pub(super) const MAX_STORED_BYTES: usize = 16 << 20;
/// The maximum size of an error about a chunk, and of the response to its deletion.
const MAX_RESPONSE_BYTES: usize = 4 << 10;

/// A cache of parsed chunk manifests. Range requests need the same manifest repeatedly, and a long
/// one takes milliseconds to parse.
static PARSED: LazyLock<FifoCache<VersionId, Manifest>> = LazyLock::new(FifoCache::in_half_of_pool);

/// A parsed chunk manifest: the list of a file's chunks, in order.
#[derive(Debug)]
pub(super) struct Manifest {
    name: Option<String>,
    mime: Option<String>,
    chunks: Vec<Chunk>,
}

impl Manifest {
    /// Parses the chunk manifest in a needle of `volume`, or returns it from the cache.
    pub(super) async fn of(volume: VolumeId, found: &Found) -> Result<Arc<Self>, Problem> {
        let version = found.version(volume);
        if let Some(manifest) = PARSED.find(&version) {
            return Ok(manifest);
        }
        let data = match found {
            Found::Whole(needle) => needle.data.clone(),
            // Boxed, or the future of every other read would be as large.
            Found::Large(needle) => Box::pin(read_data(needle.clone())).await?,
        };
        let manifest = Arc::new(Self::parse(found.meta(), &data)?);
        PARSED.insert(version, manifest.clone(), manifest.memory_bytes());
        Ok(manifest)
    }

    fn memory_bytes(&self) -> usize {
        let texts = [&self.name, &self.mime].into_iter().flatten().map(String::len);
        self.chunks.capacity() * size_of::<Chunk>() + texts.sum::<usize>()
    }

    pub(super) fn parse(meta: &NeedleMeta, data: &Bytes) -> Result<Self, Problem> {
        let plain = decompressed(meta, data)?;
        let list = manifest_json::parse_stored(&plain).map_err(|why| unusable(&why))?;
        let ChunkList { name, mime, chunks, .. } = list;
        let chunks = chunks.unwrap_or_default();
        Ok(Self { name, mime, chunks })
    }

    /// The length of the whole chunked file, in bytes.
    pub(super) fn len(&self) -> u64 {
        self.chunks.last().map_or(0, |last| last.offset + last.size)
    }

    pub(super) fn chunks(&self) -> &[Chunk] {
        &self.chunks
    }

    /// The fids of the chunks, in order.
    pub(super) fn fids(&self) -> Vec<Fid> {
        self.chunks.iter().map(|chunk| chunk.fid).collect()
    }

    /// The chunked file's metadata: the `meta` of the manifest's needle, overridden by the name and
    /// type in the manifest.
    pub(super) fn describe(&self, meta: &NeedleMeta) -> NeedleMeta {
        let or = |own: &Option<String>, else_: &Option<Bytes>| match own.as_deref() {
            None | Some("") => else_.clone(),
            // Apply the same length limit as to a needle's name.
            Some(own) if own.len() > MAX_NAME_LEN => None,
            Some(own) => Some(Bytes::copy_from_slice(own.as_bytes())),
        };
        let name = or(&self.name, &meta.name);
        let mime = or(&self.mime, &meta.mime);
        NeedleMeta { name, mime, is_gzipped: false, ..meta.clone() }
    }

    /// Streams a byte range of the chunked file, by reading the chunks that overlap it.
    pub(super) fn stream<S: NeedleSource>(
        &self,
        source: &S,
        range: Range<u64>,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + use<S> {
        let first = self.chunks.partition_point(|chunk| chunk.offset + chunk.size <= range.start);
        let wanted = self.chunks[first..].iter().take_while(|chunk| chunk.offset < range.end);
        let wanted: Vec<_> = wanted.copied().collect();
        // Count the chunk list as response memory, because a stalled client keeps it alive.
        let held = ResponseMemory::new(size_of_val(&wanted[..]));
        let source = source.clone();
        let parts = wanted.into_iter().filter_map(move |chunk| {
            let _until_the_end = &held;
            let part = overlap(&range, chunk.offset, chunk.offset + chunk.size);
            (!part.is_empty()).then_some((chunk, part))
        });
        stream::iter(parts)
            .then(move |(chunk, part)| read_chunk(source.clone(), chunk, part))
            .try_flatten()
    }
}

/// The code for an error in a manifest or a chunk. Unless a chunk no longer exists, the read then
/// tries another replica.
pub(super) fn code_of(error: &io::Error) -> Code {
    match error.kind() {
        io::ErrorKind::InvalidData => Code::Corrupt,
        io::ErrorKind::PermissionDenied => Code::Forbidden,
        _ if error.get_ref().is_some_and(|cause| cause.is::<ChunkGone>()) => Code::NotFound,
        _ => Code::VolumeUnavailable,
    }
}

#[derive(Debug, thiserror::Error)]
#[error("chunk {0} of this file has expired or was deleted")]
struct ChunkGone(Fid);

pub(super) async fn read_data(needle: LargeNeedle) -> Result<Bytes, Problem> {
    if needle.data_len() > MAX_STORED_BYTES as u64 {
        return Err(too_long());
    }
    let data: Result<Vec<Bytes>, _> = needle.stream().try_collect().await;
    let unreadable = |error: io::Error| {
        let text = format!(
            "cannot read the chunk manifest: {error}; retry, or delete it alone with ?cm=false"
        );
        Problem::new(code_of(&error), text)
    };
    Ok(data.map_err(unreadable)?.concat().into())
}

fn decompressed(meta: &NeedleMeta, data: &Bytes) -> Result<Bytes, Problem> {
    if !meta.is_gzipped || !gunzip::is_gzip(data) {
        return Ok(data.clone());
    }
    gunzip::collect(data, MAX_STORED_BYTES).map_err(|error| unusable(&error))?.ok_or_else(too_long)
}

/// The chunks that a stored manifest names, even if it is invalid in other ways.
pub(super) async fn listed_fids(needle: LargeNeedle) -> Result<Vec<Fid>, Problem> {
    let meta = needle.meta().clone();
    fids_in(&meta, &read_data(needle).await?)
}

/// Like [`listed_fids`], for a manifest's stored data.
pub(super) fn fids_in(meta: &NeedleMeta, data: &Bytes) -> Result<Vec<Fid>, Problem> {
    Ok(manifest_json::listed_fids(&decompressed(meta, data)?))
}

async fn read_chunk(
    source: impl NeedleSource,
    chunk: Chunk,
    part: Range<u64>,
) -> io::Result<impl Stream<Item = io::Result<Bytes>> + Send + 'static> {
    let Chunk { fid, size, .. } = chunk;
    let mut headers = HeaderMap::new();
    let is_part = part != (0..size);
    if is_part {
        let range = format!("bytes={}-{}", part.start, part.end - 1);
        headers.insert(header::RANGE, HeaderValue::try_from(range).map_err(io::Error::other)?);
    }
    let cannot = move |code: Option<Code>, why: String| {
        let kind = match code {
            Some(Code::NotFound | Code::VolumeNotFound) => return io::Error::other(ChunkGone(fid)),
            Some(Code::Corrupt) => io::ErrorKind::InvalidData,
            Some(Code::Unauthorized) => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, format!("chunk {fid} cannot be read: {why}"))
    };
    let response = source.read_chunk(fid, headers).await;
    let response = response.map_err(|problem| cannot(Some(problem.code), problem.message))?;
    let sent = match response.status() {
        StatusCode::PARTIAL_CONTENT if is_part => part.clone(),
        // A compressed chunk does not support ranges.
        StatusCode::OK => 0..size,
        StatusCode::NOT_FOUND => return Err(io::Error::other(ChunkGone(fid))),
        other => return Err(cannot(outcome_of(response).await.err(), other.to_string())),
    };
    let data = response.into_body().into_data_stream().map_err(io::Error::other);
    Ok(stream::try_unfold((data, sent.start), move |(mut data, at)| {
        let part = part.clone();
        async move {
            let piece = data.try_next().await?;
            let next = at + piece.as_ref().map_or(0, |piece| piece.len() as u64);
            // A chunk with an unexpected length would shift all following data.
            if next > sent.end || (piece.is_none() && next < sent.end) {
                return Err(cannot(None, "its length differs from the manifest".to_owned()));
            }
            let wanted = |piece: Bytes| {
                let wanted = overlap(&part, at, next);
                piece.slice(wanted.start as usize..wanted.end as usize)
            };
            Ok(piece.map(|piece| (wanted(piece), (data, next))))
        }
    }))
}

/// The part of `range` that lies between `start` and `end`, relative to `start`.
fn overlap(range: &Range<u64>, start: u64, end: u64) -> Range<u64> {
    range.start.clamp(start, end) - start..range.end.clamp(start, end) - start
}

fn too_long() -> Problem {
    unusable(&format_args!("it is longer than {} MiB", MAX_STORED_BYTES >> 20))
}

fn unusable(why: &dyn Display) -> Problem {
    let text = format!(
        "invalid chunk manifest: {why}; use ?cm=false to read or delete the manifest itself"
    );
    Problem::new(Code::BadRequest, text)
}

/// The short body of a response about a chunk, or its error code.
pub(super) async fn outcome_of(response: Response) -> Result<Bytes, Code> {
    // An error from this server is still in the extensions, and not yet in the body.
    let local = response.extensions().get::<Problem>().map(|problem| problem.code);
    let body = to_bytes(response.into_body(), MAX_RESPONSE_BYTES).await.unwrap_or_default();
    let remote = serde_json::from_slice::<ProblemBody>(&body).ok().map(|problem| problem.code);
    local.or(remote).map_or(Ok(body), Err)
}

/// Builds a request for a needle's own bytes, even if it is a chunk manifest. It carries the token
/// that another server may require.
pub(super) fn request(
    method: Method,
    fid: Fid,
    key: Option<&TokenKey>,
    port: &PublicPort,
) -> io::Result<Parts> {
    let mut request = unsigned_request(method, fid)?;
    let token: Option<(HeaderName, HeaderValue)> =
        key.and_then(|key| key.header(fid, port.settings.clock.wall_secs()));
    request.headers.extend(token);
    Ok(request)
}

pub(super) fn unsigned_request(method: Method, fid: Fid) -> io::Result<Parts> {
    let request = Request::builder().method(method).uri(format!("/{fid}?cm=false"));
    Ok(request.body(()).map_err(io::Error::other)?.into_parts().0)
}

/// Serves an internal request through this server's own routes. The future is boxed, because the
/// call may recurse.
pub(super) fn ask(
    mut port: PublicPort,
    request: Parts,
) -> BoxFuture<'static, Result<Response, Problem>> {
    port.settings.read_mode = ReadMode::Proxy;
    Box::pin(async move { router::serve(&port, &request, Body::empty()).await })
}
