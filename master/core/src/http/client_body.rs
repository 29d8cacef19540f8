//! The client's body in a relayed upload, with limits on its length and its minimum transfer rate.
//!
//! Every chunk is copied before it is passed on, so the upload can restart at another volume while
//! the client is still sending. Without space for the copy, the body is still passed on, but only
//! once.

use std::{
    io,
    sync::{Arc, Weak},
};

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use dulse_shared::{
    net::incoming::{Incoming, Pace, max_body_bytes, too_large},
    wire::{Code, Problem},
};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;

use super::{body_copy::BodyCopy, spool::SpoolDir};

pub struct ClientBody {
    incoming: Incoming,
    /// The body's length according to `Content-Length`.
    length: Option<u64>,
    max_needle_bytes: u64,
    pace: Pace,
    received_bytes: u64,
    has_ended: bool,
    /// A copy of all received chunks except `uncopied`. `None` if no complete copy is kept.
    copy: Option<BodyCopy>,
    /// The last received chunk, held until it is in the copy, because a send can be cancelled at
    /// any time.
    uncopied: Option<Bytes>,
}

impl ClientBody {
    pub(super) fn new(headers: &HeaderMap, incoming: Incoming, max_needle_bytes: u64) -> Self {
        Self {
            incoming,
            length: content_length(headers),
            max_needle_bytes,
            pace: Pace::default(),
            received_bytes: 0,
            has_ended: false,
            copy: None,
            uncopied: None,
        }
    }

    /// Returns the length from `Content-Length`, if any. Fails if it is too large for one needle.
    pub(super) fn length(&self) -> Result<Option<u64>, Problem> {
        if self.length.is_some_and(|length| length > max_body_bytes(self.max_needle_bytes)) {
            return Err(too_large(self.max_needle_bytes));
        }
        Ok(self.length)
    }

    /// The length from `Content-Length`, however large.
    pub(super) fn announced_length(&self) -> Option<u64> {
        self.length
    }

    /// Reads and discards the rest of the body for a limited time, so that the client can read the
    /// response.
    pub async fn discard(mut self) {
        self.copy = None;
        if !self.has_ended {
            self.incoming.discard().await;
        }
    }

    /// Reads a body of up to `max_bytes` into `whole`, which keeps what a cancelled call has read. A
    /// body that arrives in one chunk is returned instead, without a copy.
    pub(super) async fn read_whole(
        &mut self,
        whole: &mut Vec<u8>,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, Problem> {
        while let Some(chunk) = self.receive().await? {
            if whole.is_empty() && !self.incoming.is_being_sent() {
                self.has_ended = true;
                return Ok(Some(chunk));
            }
            whole.reserve_exact(max_bytes.saturating_sub(whole.len()));
            whole.extend_from_slice(&chunk);
        }
        Ok(None)
    }

    /// Starts keeping a copy of the body, so that it can be sent again. The caller must give the copy
    /// whatever it has read so far.
    pub(super) async fn begin_copy(
        &mut self,
        dir: &Arc<SpoolDir>,
        memory: Arc<Semaphore>,
    ) -> &mut BodyCopy {
        self.copy.insert(BodyCopy::new(dir, memory, self.length.unwrap_or(0)).await)
    }

    /// Returns a weak reference that stays alive for as long as a complete copy of the body exists.
    pub(super) fn copy_token(&self) -> Weak<()> {
        self.copy.as_ref().map_or_else(Weak::new, |copy| Arc::downgrade(&copy.token))
    }

    /// Prepares another call of [`Self::chunks`]. Returns whether that can start at the first byte.
    pub(super) async fn rewind(&mut self) -> bool {
        self.copy_last_chunk().await;
        self.copy.is_some() || self.received_bytes == 0
    }

    /// Streams the body from its start: the copied chunks, and then those still arriving. The
    /// stream fails if the client is too slow, sends too much or disconnects.
    pub fn chunks(&mut self) -> impl Stream<Item = Result<Bytes, Problem>> {
        let copied = stream::iter(self.copy.as_ref().map(BodyCopy::read)).flatten();
        let arriving = stream::try_unfold(self, async |body| {
            let Some(chunk) = body.receive().await? else { return Ok(None) };
            body.uncopied = Some(chunk.clone());
            body.copy_last_chunk().await;
            // Checked only now, so that the copy is complete if the body is then split.
            if body.received_bytes > max_body_bytes(body.max_needle_bytes) {
                return Err(too_large(body.max_needle_bytes));
            }
            Ok(Some((chunk, body)))
        });
        copied.map_err(|error| unreadable_spool(&error)).chain(arriving)
    }

    /// Like [`Self::chunks`], for the last time: the rest is not copied, and has no size limit.
    pub(super) fn last_pass(&mut self) -> impl Stream<Item = Result<Bytes, Problem>> {
        // The copy frees its space once it has been read.
        let copied = stream::iter(self.copy.take()).flat_map(|copy| {
            copy.read().inspect(move |_| {
                let _until_the_end = &copy;
            })
        });
        let arriving = stream::try_unfold(self, async |body| {
            Ok(body.receive().await?.map(|chunk| (chunk, body)))
        });
        copied.map_err(|error| unreadable_spool(&error)).chain(arriving)
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Problem> {
        if self.has_ended {
            return Ok(None);
        }
        let Some(chunk) = self.pace.next_chunk(&mut self.incoming).await? else {
            self.has_ended = true;
            return Ok(None);
        };
        self.received_bytes = self.received_bytes.saturating_add(chunk.len() as u64);
        Ok(Some(chunk))
    }

    async fn copy_last_chunk(&mut self) {
        if let (Some(copy), Some(chunk)) = (&mut self.copy, &self.uncopied)
            && !copy.append(chunk).await
        {
            self.copy = None;
        }
        self.uncopied = None;
    }
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

fn unreadable_spool(error: &io::Error) -> Problem {
    let message = format!(
        "cannot read the upload back from the master's disk: {error}; nothing was stored: retry \
         the upload"
    );
    Problem::new(Code::Internal, message)
}

#[cfg(test)]
mod tests {
    use std::{path::Path, pin::pin};

    use axum::body::Body;
    use futures_util::FutureExt;

    use super::*;

    fn digits() -> ClientBody {
        let chunks = stream::iter(["01", "23", "45", "67", "89"]).map(Ok::<_, io::Error>);
        let headers = HeaderMap::new();
        ClientBody::new(&headers, Incoming::new(&headers, Body::from_stream(chunks)), 100)
    }

    async fn copied_digits(dir: &Path, memory_bytes: usize) -> ClientBody {
        let mut body = digits();
        let dir = SpoolDir::new(dir.into(), Default::default());
        body.begin_copy(&dir, Semaphore::new(memory_bytes).into()).await;
        body
    }

    async fn whole(body: &mut ClientBody) -> Vec<u8> {
        body.chunks().try_collect::<Vec<_>>().await.unwrap().concat()
    }

    #[tokio::test]
    async fn a_body_starts_over_wherever_its_send_was_cancelled() {
        let scratch = tempfile::tempdir().unwrap();
        let places = [(scratch.path().to_owned(), 0), (scratch.path().join("missing"), 10_000)];
        for (taken, (dir, memory_bytes)) in
            (0..=5).flat_map(|n| places.iter().map(move |at| (n, at)))
        {
            let mut body = copied_digits(dir, *memory_bytes).await;
            {
                let mut chunks = pin!(body.chunks());
                assert_eq!(chunks.by_ref().take(taken).count().await, taken);
                // Cancelled while the next chunk is written to the spool.
                chunks.next().now_or_never();
            }
            for _ in 0..2 {
                assert!(body.rewind().await);
                assert_eq!(whole(&mut body).await, b"0123456789", "after {taken} chunks");
            }
        }
    }

    #[tokio::test]
    async fn without_a_spool_or_enough_memory_a_body_is_sent_once() {
        let scratch = tempfile::tempdir().unwrap();
        let mut body = copied_digits(&scratch.path().join("missing"), 1_000).await;
        assert!(body.rewind().await, "nothing was read yet");
        assert_eq!(whole(&mut body).await, b"0123456789");
        assert!(!body.rewind().await);
    }
}
