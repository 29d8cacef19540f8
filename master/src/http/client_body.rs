//! The client's body in a relayed upload, with limits on its length and its pace.
//!
//! The relay shares it with the handler, which drains the rest if the upload is refused.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{
    net::incoming::{self, Incoming, Pace, max_body_bytes, too_large},
    wire::Problem,
};
use futures_util::{Stream, stream};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A shared request body. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct ClientBody(Arc<Mutex<Incoming>>);

impl ClientBody {
    pub(super) fn new(incoming: Incoming) -> Self {
        Self(Arc::new(Mutex::new(incoming)))
    }

    /// Drains the rest for a limited time, so that the client gets to read the response.
    pub(super) async fn discard(self) {
        let is_being_sent = self.with(|incoming| incoming.is_being_sent());
        if is_being_sent {
            incoming::read_on(self).await;
        }
    }

    /// The body's chunks. The stream fails if the client is too slow, sends too much or
    /// disconnects, and `passage` records which.
    pub(super) fn chunks(
        &self,
        max_needle_bytes: u64,
        passage: Arc<Passage>,
    ) -> impl Stream<Item = Result<Bytes, std::io::Error>> + Send + 'static {
        let begun = (self.clone(), Pace::default(), 0_u64);
        stream::try_unfold((begun, passage), move |(state, passage)| async move {
            let (mut body, mut pace, mut taken) = state;
            let problem = match pace.next_chunk(&mut body).await {
                Ok(None) => return Ok(None),
                Ok(Some(chunk)) => {
                    taken = taken.saturating_add(chunk.len() as u64);
                    if taken <= max_body_bytes(max_needle_bytes) {
                        passage.moved();
                        return Ok(Some((chunk, ((body, pace, taken), passage))));
                    }
                    too_large(max_needle_bytes)
                }
                Err(problem) => problem,
            };
            let error = std::io::Error::other(problem.clone());
            // The first fault ends the stream, so none was set before.
            let _ = passage.fault.set(problem);
            Err(error)
        })
    }

    fn with<T>(&self, act: impl FnOnce(&mut Incoming) -> T) -> T {
        let Self(body) = self;
        act(&mut body.lock())
    }
}

impl Stream for ClientBody {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.with(|incoming| Pin::new(incoming).poll_next(context))
    }
}

/// The progress of a relayed upload: the client's fault, if any, and when the last chunk was
/// forwarded.
#[derive(Debug)]
pub(super) struct Passage {
    fault: OnceLock<Problem>,
    last_moved: Mutex<Instant>,
}

impl Passage {
    pub(super) fn begin() -> Arc<Self> {
        let last_moved = Mutex::new(Instant::now());
        Arc::new(Self { fault: OnceLock::new(), last_moved })
    }

    pub(super) fn fault(&self) -> Option<Problem> {
        self.fault.get().cloned()
    }

    /// Returns once no chunk has been forwarded for `limit`.
    pub(super) async fn stalled(&self, limit: Duration) {
        loop {
            let until = *self.last_moved.lock() + limit;
            if Instant::now() >= until {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }

    fn moved(&self) {
        *self.last_moved.lock() = Instant::now();
    }
}
