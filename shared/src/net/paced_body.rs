//! Bounds the memory of the response bodies that are being written to sockets.
//!
//! A connection reads ahead of a slow client. When more responses are streamed than
//! [`Pool::Responses`] has memory for, each produces its next piece only once the previous one is
//! written and dropped. No other code may wait for a buffer to be dropped, because any other
//! consumer may keep one piece while it asks for the next.

use std::{
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering},
    task::{Context, Poll, ready},
};

use axum::body::Body;
use bytes::Bytes;
use futures_util::FutureExt;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::oneshot;

use crate::memory::Pool;

/// The approximate amount of a response that a connection buffers while it reads ahead.
const READ_AHEAD_BYTES: u64 = 256 << 10;

static STREAMS: AtomicU64 = AtomicU64::new(0);

/// A response body that, when memory is short, yields its next piece only after the previous one is
/// dropped. Use it only for a connection of [`super::server`].
pub(super) struct PacedBody {
    body: Body,
    /// Whether this body is counted in [`STREAMS`]. A single-frame body never is.
    is_counted: bool,
    /// Resolves when the previous piece of the body is dropped.
    previous: Option<oneshot::Receiver<()>>,
}

impl PacedBody {
    pub(super) fn new(body: Body) -> Self {
        Self { body, is_counted: false, previous: None }
    }

    fn pace(&mut self, data: Bytes) -> Bytes {
        if self.body.is_end_stream() {
            return data;
        }
        if !std::mem::replace(&mut self.is_counted, true) {
            STREAMS.fetch_add(1, Ordering::Relaxed);
        }
        if STREAMS.load(Ordering::Relaxed) * READ_AHEAD_BYTES <= Pool::Responses.bytes() {
            return data;
        }
        let (sender, receiver) = oneshot::channel();
        self.previous = Some(receiver);
        Bytes::from_owner(Piece { data, _dropped: sender })
    }
}

impl HttpBody for PacedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if let Some(previous) = &mut self.previous {
            // Nothing is ever sent on this channel: it resolves when the sender is dropped.
            let _ = ready!(previous.poll_unpin(context));
            self.previous = None;
        }
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(|data| self.pace(data)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for PacedBody {
    fn drop(&mut self) {
        if self.is_counted {
            STREAMS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

struct Piece {
    data: Bytes,
    _dropped: oneshot::Sender<()>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt, stream};
    use http_body_util::BodyExt;

    use super::*;

    #[test]
    fn among_many_streams_each_holds_one_piece() {
        let begin = |_| {
            let pieces = stream::repeat("piece").map(Ok::<_, std::io::Error>);
            let mut body = PacedBody::new(Body::from_stream(pieces));
            let first = body.frame().now_or_never().unwrap();
            (body, first)
        };
        let mut streams: Vec<_> =
            (0..=Pool::Responses.bytes() / READ_AHEAD_BYTES).map(begin).collect();
        assert!(streams[0].0.frame().now_or_never().is_some(), "the first one began alone");
        let (mut last, piece) = streams.pop().unwrap();
        assert!(last.frame().now_or_never().is_none());
        drop(piece);
        assert!(last.frame().now_or_never().is_some());
    }
}
