//! PATCH, which cuts its body into chunks and commits each. A broken body keeps what has arrived.
//!
//! The first chunk of a PATCH has at least the *least piece*, and only its last is shorter than a whole
//! one. So a file has at most 2,000 chunks.

use std::{pin::pin, time::Duration};

use axum::{
    http::{HeaderValue, StatusCode, request::Parts},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use dulse_shared::{
    net::{
        incoming::{Incoming, Pace, piped},
        upload_link::MAX_NEEDLES,
    },
    wire::{Chunk, Code, Problem, chunk_mark::UploadId},
};
use futures_util::{StreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::{
    chunks,
    draft::{Stored, Upload, overtaken},
    headers::{OFFSET, byte_count, invalid},
};
use crate::http::manifest_locks::ManifestLock;

/// A chunk is an eighth of the largest needle, which makes 32 MiB.
const CHUNKS_PER_NEEDLE: u64 = 8;
/// The least piece of a small file is this fraction of the largest needle, which makes 256 KiB.
const PIECES_PER_NEEDLE: u64 = 1_024;
/// One chunk arrives while the one before it is written to disk.
const CONCURRENCY: usize = 2;
/// How far a client may fall behind the minimum rate. A chunk's server waits longer, and so keeps what
/// has arrived.
const PATIENCE: Duration = Duration::from_secs(45);

/// The sizes by which one file is cut.
#[derive(Clone, Copy)]
struct Sizes {
    length: u64,
    least_piece: u64,
    chunk: u64,
}

impl Sizes {
    fn of(length: u64, max_needle_bytes: u64) -> Self {
        let least_piece = length.div_ceil(MAX_NEEDLES).max(max_needle_bytes / PIECES_PER_NEEDLE);
        Self { length, least_piece, chunk: least_piece.max(max_needle_bytes / CHUNKS_PER_NEEDLE) }
    }

    /// Fails unless a PATCH may bring the bytes from `start` to `end`.
    fn check(self, start: u64, end: u64) -> Result<(), Problem> {
        if end > self.length {
            let text = format!("the data goes past the upload's length of {} bytes", self.length);
            return Err(Problem::new(Code::TooLarge, text));
        }
        if end < self.length && end - start < self.least_piece {
            return Err(invalid(format!(
                "this PATCH is too short, and nothing of it was stored: use a chunkSize of at least {}",
                self.least_piece
            )));
        }
        Ok(())
    }
}

/// A chunk whose data is arriving.
struct Arriving {
    offset: u64,
    /// The chunk's data, piece by piece. `None` marks its end.
    pieces: mpsc::Receiver<Option<Bytes>>,
    /// The chunk's size, which is sent once all of its data has arrived.
    size: oneshot::Receiver<u64>,
}

pub(super) async fn patch(
    upload: Upload,
    request: &Parts,
    mut body: Incoming,
) -> Result<Response, Problem> {
    let offset = byte_count(&request.headers, &OFFSET);
    let (sender, outcome) = oneshot::channel();
    // The task outlives a client that goes away, and so commits what it has sent.
    upload.port.settings.tasks.clone().spawn_contained(async move {
        let write = upload.port.settings.links.begin_write();
        let outcome = async { receive(&upload, offset?, &mut body).await }.await;
        drop(write);
        // A proxy takes a server that closes in mid-request for dead.
        if outcome.is_err() {
            body.discard().await;
        }
        drop(sender.send(outcome));
    });
    let offset = outcome.await.unwrap_or_else(|_| Err(interrupted("the server is stopping")))?;
    Ok((StatusCode::NO_CONTENT, [(OFFSET, HeaderValue::from(offset))]).into_response())
}

/// Stores the body, and returns the offset after it.
async fn receive(upload: &Upload, offset: u64, body: &mut Incoming) -> Result<u64, Problem> {
    let lock = upload.lock().await;
    let (id, stored_bytes, length) = match upload.read().await?.ok_or_else(|| upload.not_found())? {
        Stored::Draft(draft) => (draft.mark.upload, draft.offset(), draft.mark.length),
        // No byte fits, so no chunk gets this id.
        Stored::File { length, .. } => (UploadId::random(), length, length),
    };
    if offset != stored_bytes {
        let text = format!(
            "the upload's offset is {stored_bytes}, and not {offset}: resume it from there"
        );
        return Err(Problem::new(Code::Conflict, text));
    }
    let sizes = Sizes::of(length, upload.port.settings.max_needle_bytes);
    let end = body.announced_len().map(|len| offset.saturating_add(len));
    end.map_or(Ok(()), |end| sizes.check(offset, end))?;
    upload.require_writable()?;

    let has_failed = CancellationToken::new();
    let (sender, receiver) = mpsc::channel(1);
    let input = Input { lock: &lock, body, pace: Pace::with_patience(PATIENCE) };
    // A stopping server could store the rest of a chunk, but might not get to commit it.
    let cut_until_stop = async {
        tokio::select! {
            biased;
            () = upload.port.settings.tasks.stopped() => Err(interrupted("the server is stopping")),
            outcome = cut(input, sizes, offset, sender) => outcome,
        }
    };
    let (cut, stored) = tokio::join!(
        has_failed.run_until_cancelled(cut_until_stop),
        store(upload, id, sizes, receiver, &has_failed)
    );
    match (cut, stored) {
        // A chunk fails too if its data breaks off, so that is the cause.
        (Some(Err(problem)), _) | (_, Err(problem)) => Err(problem),
        (_, Ok(end)) => Ok(end.unwrap_or(offset)),
    }
}

/// A PATCH's body, which ends early for another request.
struct Input<'a> {
    lock: &'a ManifestLock,
    body: &'a mut Incoming,
    pace: Pace,
}

impl Input<'_> {
    /// The next piece, which is never empty.
    async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        loop {
            let piece = tokio::select! {
                biased;
                () = self.lock.wanted() => return Err(overtaken()),
                piece = self.pace.next_chunk(self.body) => piece,
            };
            // Clients resume after 503, but not after 400 or 408.
            let piece = piece.map_err(|_| interrupted("its data broke off, or was too slow"))?;
            if piece.as_ref().is_none_or(|piece| !piece.is_empty()) {
                return Ok(piece);
            }
        }
    }
}

/// Cuts the input into chunks, and passes each on as it arrives. A chunk that it does not end is not stored.
async fn cut(
    mut input: Input<'_>,
    sizes: Sizes,
    start: u64,
    chunks: mpsc::Sender<Arriving>,
) -> Result<(), Problem> {
    let mut position = start;
    let mut next = input.next().await;
    while let Ok(Some(_)) = next {
        // There is at least one more byte.
        if position == sizes.length {
            return sizes.check(start, position + 1);
        }
        let offset = position;
        let end = sizes.length.min(offset + sizes.chunk);
        let (pieces, receiver) = mpsc::channel(1);
        let (size_sender, size) = oneshot::channel();
        // A receiver is gone only after an error of its own, which then ends the PATCH.
        drop(chunks.send(Arriving { offset, pieces: receiver, size }).await);
        while position < end
            && let Ok(Some(piece)) = &mut next
        {
            let part = piece.split_to(piece.len().min((end - position) as usize));
            position += part.len() as u64;
            let is_used_up = piece.is_empty();
            if pieces.send(Some(part)).await.is_err() {
                return Ok(());
            }
            if is_used_up {
                next = input.next().await;
            }
        }
        let has_surplus = position == sizes.length && matches!(next, Ok(Some(_)));
        if let Err(problem) = sizes.check(start, position + u64::from(has_surplus)) {
            return Err(next.err().unwrap_or(problem));
        }
        let _ = size_sender.send(position - offset);
        drop(pieces.send(None).await);
    }
    next.and_then(|_| sizes.check(start, position))
}

/// Stores the chunks, commits them in order, and returns the end of the last. After a failure it deletes those that are stored in vain.
async fn store(
    upload: &Upload,
    id: UploadId,
    sizes: Sizes,
    mut arriving: mpsc::Receiver<Arriving>,
    has_failed: &CancellationToken,
) -> Result<Option<u64>, Problem> {
    let store_chunk = async |Arriving { offset, pieces, size }| {
        let fid = chunks::store(upload, id, sizes.chunk.min(sizes.length - offset), piped(pieces))
            .await?;
        // The body has ended, and its size was sent before that.
        Ok(Chunk { fid, offset, size: size.await.unwrap_or_default() })
    };
    let chunks = stream::poll_fn(|context| arriving.poll_recv(context)).map(store_chunk);
    let mut chunks = pin!(chunks.buffered(CONCURRENCY));
    let mut outcome = Ok(None);
    while let Some(stored) = chunks.next().await {
        match (stored, &outcome) {
            (Ok(chunk), Ok(_)) => {
                outcome = upload.commit(chunk).await.map(|()| Some(chunk.offset + chunk.size));
                if outcome.as_ref().is_err_and(|problem| problem.code != Code::WriteUnknown) {
                    chunks::discard(&upload.port, chunk.fid);
                }
            }
            (Ok(chunk), Err(_)) => chunks::discard(&upload.port, chunk.fid),
            (Err(problem), _) => outcome = outcome.and(Err(problem)),
        }
        if outcome.is_err() {
            has_failed.cancel();
        }
    }
    outcome
}

fn interrupted(cause: &str) -> Problem {
    Problem::new(Code::NotReady, format!("the upload was interrupted, because {cause}: resume it"))
}
