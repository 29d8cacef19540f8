//! Stores an upload that is too large for one needle, as chunks and a manifest.
//!
//! Each chunk is buffered or spooled, relayed and retried like an upload of its own, so the master never
//! holds or assigns more than two chunks. The manifest is written last, so a partial file is never visible.

use std::{
    future::pending,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use axum::http::{HeaderMap, HeaderValue, header, request::Parts};
use bytes::Bytes;
use dulse_shared::{
    clock::BootTime,
    form::{FileInfo, OCTET_STREAM, boundary, disposition},
    net::incoming::{Incoming, max_body_bytes, piped, too_large},
    size::ByteSize,
    wire::{Chunk, ChunkList, Code, Problem, UploadResponse, chunk_mark::UploadId},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;

use super::{
    attempts::{Failures, Submission, send_to_any},
    file_stream::{FileStream, exceeds},
    leftovers::Leftovers,
};
use crate::{
    assign::{AssignRequest, Assignment},
    http::{client_body::ClientBody, fid_writes, params::bad_request},
    topology::free_shares,
};

/// A chunk is an eighth of the largest needle, which makes 32 MiB.
const CHUNKS_PER_NEEDLE: u64 = 8;
/// The most chunks of one file. Their list must fit the servers' limit for a manifest.
const MAX_CHUNKS: u64 = 10_000;
/// One chunk arrives while the one before it is written to disk.
const CONCURRENCY: usize = 2;
/// A chunk is buffered only if the last one was received and stored within this time. In a slower upload,
/// buffering saves little, delays a refusal, and blocks the client while two chunks are stored.
const FAST_CHUNK: Duration = Duration::from_secs(2);

/// The pieces of one chunk, which `None` ends.
type Pieces = mpsc::Receiver<Option<Bytes>>;

pub(super) async fn store(
    submission: Submission<'_>,
    request: &Parts,
    body: &mut ClientBody,
) -> Result<(Assignment, UploadResponse), Problem> {
    let state = submission.state;
    let chunk_bytes = state.max_needle_bytes / CHUNKS_PER_NEEDLE;
    let max_file_bytes = chunk_bytes * MAX_CHUNKS;
    if body.announced_length().is_some_and(|length| length > max_body_bytes(max_file_bytes)) {
        return Err(exceeds(max_file_bytes));
    }
    body.announced_length().map_or(Ok(()), |length| require_space(submission, length))?;
    let mut file = FileStream::open(request, body.last_pass().boxed(), max_file_bytes).await?;
    if file.info.is_gzipped {
        return Err(too_large(state.max_needle_bytes));
    }

    // The chunks carry the metadata too, so the first one already shows whether it is valid.
    let mut headers = custom_metadata(submission.headers);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(OCTET_STREAM));
    let wanted = &AssignRequest { data_bytes: chunk_bytes, ..submission.wanted.clone() };
    let chunk_of = Some(UploadId::random());
    let of_chunk = Submission { wanted, headers: &headers, chunk_of, ..submission };
    let leftovers = Leftovers::new(state);
    let began = state.cluster.clock.boot();
    let is_fast = AtomicBool::new(false);
    let (sender, mut receiver) = mpsc::channel(1);
    let stored = stream::poll_fn(|context| receiver.poll_recv(context))
        .map(|pieces| store_chunk(of_chunk, pieces, &leftovers, &is_fast))
        .buffered(CONCURRENCY)
        .map(|stored| require_unexpired(submission, began).and(stored))
        .try_collect::<Vec<Chunk>>();
    let ((), chunks) = tokio::try_join!(cut(&mut file, chunk_bytes, sender), stored)?;

    let list = list_of(chunks, &file.info);
    let (assignment, stored) = store_manifest(submission, &list, &file.info, &leftovers).await?;
    leftovers.keep(list.chunks.iter().flatten().map(|chunk| chunk.fid).chain([assignment.fid]));
    Ok((assignment, UploadResponse { size: list.size, ..stored }))
}

/// Fails if the replicas of a file cannot fit, so that it does not fill the disks in vain and purge their
/// trash. Too few servers get the error of the first chunk.
fn require_space(
    Submission { state, wanted, .. }: Submission<'_>,
    length: u64,
) -> Result<(), Problem> {
    let copies = wanted.key.placement.copies() as u64;
    let (servers, fitting_bytes) = state.cluster.read(|replicated, topology| {
        let shares = free_shares(topology.alive(), None);
        let is_known = !state.cluster.awaits_members(replicated, topology);
        // A server takes at most one replica of each chunk.
        let fitting = shares.iter().map(|(_, bytes)| length.min(*bytes)).sum::<u64>() / copies;
        (if is_known { shares.len() as u64 } else { 0 }, fitting)
    });
    if servers < copies || fitting_bytes >= length {
        return Ok(());
    }
    let message = format!(
        "the upload has {}, and the cluster has space for at most {}; nothing was stored: delete files or \
         add a disk",
        ByteSize(length),
        ByteSize(fitting_bytes)
    );
    Err(Problem::new(Code::VolumeFull, message))
}

/// Fails once an upload has outlasted its TTL, because its first chunk is about to expire.
fn require_unexpired(
    Submission { state, wanted, .. }: Submission<'_>,
    began: BootTime,
) -> Result<(), Problem> {
    let ttl = wanted.key.ttl;
    if ttl.duration().is_none_or(|lifetime| state.cluster.clock.since(began) < lifetime) {
        return Ok(());
    }
    Err(bad_request(format!(
        "the upload has outlasted its TTL of {ttl}, which counts from its start; nothing was stored: \
         use a longer `ttl`"
    )))
}

/// Cuts the file into chunks, and passes on each as it arrives. If a receiver has gone, its own error
/// ends the upload.
async fn cut(
    file: &mut FileStream<'_>,
    chunk_bytes: u64,
    chunks: mpsc::Sender<Pieces>,
) -> Result<(), Problem> {
    let mut next = file.next_piece().await?;
    while next.is_some() {
        let (pieces, receiver) = mpsc::channel(1);
        send_or_wait(&chunks, receiver).await;
        let mut room = usize::try_from(chunk_bytes).unwrap_or(usize::MAX);
        while room > 0
            && let Some(mut piece) = next.take()
        {
            let rest = piece.split_off(room.min(piece.len()));
            room -= piece.len();
            send_or_wait(&pieces, Some(piece)).await;
            next = if rest.is_empty() { file.next_piece().await? } else { Some(rest) };
        }
        send_or_wait(&pieces, None).await;
    }
    Ok(())
}

async fn send_or_wait<T>(sender: &mpsc::Sender<T>, item: T) {
    if sender.send(item).await.is_err() {
        pending::<()>().await;
    }
}

/// Returns the chunk without its offset. `is_fast` is whether the last chunk took less than [`FAST_CHUNK`].
async fn store_chunk(
    submission: Submission<'_>,
    pieces: Pieces,
    leftovers: &Leftovers<'_>,
    is_fast: &AtomicBool,
) -> Result<Chunk, Problem> {
    let Submission { state, wanted, .. } = submission;
    let began = state.cluster.clock.boot();
    let no_headers = HeaderMap::new();
    let incoming = Incoming::new(&no_headers, piped(pieces));
    let mut body = ClientBody::new(&no_headers, incoming, state.max_needle_bytes);
    let max_bytes = is_fast.load(Ordering::Relaxed).then_some(wanted.data_bytes);
    let mut upload = state.relay.receive_at_most(max_bytes, &mut body).await?;
    let (assignment, stored) = send_to_any(submission, &mut upload, leftovers).await?;
    is_fast.store(state.cluster.clock.since(began) < FAST_CHUNK, Ordering::Relaxed);
    Ok(Chunk { fid: assignment.fid, offset: 0, size: stored.size })
}

fn list_of(mut chunks: Vec<Chunk>, info: &FileInfo) -> ChunkList {
    let mut size = 0;
    for chunk in &mut chunks {
        chunk.offset = size;
        size += chunk.size;
    }
    // The needle itself keeps a name that is not UTF-8.
    let text = |bytes: &Bytes| Some(str::from_utf8(bytes).unwrap_or_default().to_owned());
    ChunkList { name: text(&info.name), mime: text(&info.mime), size, chunks: Some(chunks) }
}

async fn store_manifest(
    submission: Submission<'_>,
    list: &ChunkList,
    info: &FileInfo,
    leftovers: &Leftovers<'_>,
) -> Result<(Assignment, UploadResponse), Problem> {
    let Submission { state, stamp, .. } = submission;
    let json = serde_json::to_vec(list);
    let json = Bytes::from(json.map_err(|error| Problem::new(Code::Internal, error.to_string()))?);
    let mut headers = custom_metadata(submission.headers);
    if !info.mime.is_empty() {
        let mime = HeaderValue::from_maybe_shared(info.mime.clone());
        headers.insert(header::CONTENT_TYPE, mime.map_err(|error| bad_request(error.to_string()))?);
    }
    // A PUT cannot have the type of a form, and the manifest itself has the file's type.
    if boundary(&headers).is_some() {
        headers.remove(header::CONTENT_TYPE);
    }
    if !info.name.is_empty() {
        let named = HeaderValue::try_from(disposition("attachment", &info.name));
        let named = named.map_err(|error| bad_request(error.to_string()))?;
        headers.insert(header::CONTENT_DISPOSITION, named);
    }
    let wanted = AssignRequest { data_bytes: json.len() as u64, ..submission.wanted.clone() };
    let mut failures = Failures::default();
    loop {
        let assignment = failures.assign_next(state, &wanted).await?;
        let fid = assignment.fid;
        leftovers.note(fid);
        match fid_writes::put_manifest(state, fid, stamp, headers.clone(), json.clone()).await {
            Err(problem) if failures.allow_retry_after(&problem) => {
                failures.note(fid.volume, &problem).await;
            }
            stored => return Ok((assignment, stored?)),
        }
    }
}

fn custom_metadata(headers: &HeaderMap) -> HeaderMap {
    let custom = headers.iter().filter(|(name, _)| name.as_str().starts_with("seaweed-"));
    custom.map(|(name, value)| (name.clone(), value.clone())).collect()
}
