//! Keeps the bytes of a needle in memory while they stream to its volume, so that a failed write
//! can be retried.
//!
//! The chunks are shared with the connection, not copied. They are charged to [`Pool::Relay`] as
//! they arrive, without waiting: if the pool has no memory left, the needle is sent only once.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use dulse_shared::memory::Pool;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The minimum size of a chunk that is kept without copying. Shorter chunks, which only slow
/// clients send, are copied, because each would keep a whole read buffer alive.
const SHARED_FROM_BYTES: usize = 4 << 10;
/// The memory that is charged for a copied chunk in addition to its bytes.
const CHUNK_OVERHEAD_BYTES: usize = 128;
/// The relay pool's size divided by this is left free for the small bodies of `/submit`.
const SPARED_DIVISOR: u64 = 8;

/// The body of one needle, kept in memory so that it can be sent again. Dropping it frees the
/// memory, even if a connection still holds an attempt's body.
pub(super) struct RetainedBody(Arc<Mutex<Shared>>);

struct Shared {
    source: Body,
    size: u64,
    /// All chunks read from the source so far. `None` once a chunk could not be kept, or the source
    /// has failed.
    kept: Option<Vec<(Bytes, OwnedSemaphorePermit)>>,
    memory: Arc<Semaphore>,
    spared_bytes: usize,
    /// The number of the current attempt, which is the only one that may read.
    current: u32,
    awaits_source: bool,
}

/// The body of one write attempt, which replays the kept chunks and then reads the rest of the
/// source.
struct Attempt {
    shared: Arc<Mutex<Shared>>,
    number: u32,
    chunks_sent: usize,
    remaining: u64,
}

impl RetainedBody {
    /// Wraps `source`, which must have exactly `size` bytes.
    pub(super) fn new(source: Body, size: u64) -> Self {
        let spared_bytes = (Pool::Relay.bytes() / SPARED_DIVISOR) as usize;
        Self::within(source, size, Pool::relay_permits(), spared_bytes)
    }

    fn within(source: Body, size: u64, memory: Arc<Semaphore>, spared_bytes: usize) -> Self {
        let kept = Some(Vec::new());
        let shared =
            Shared { source, size, kept, memory, spared_bytes, current: 0, awaits_source: false };
        Self(Arc::new(Mutex::new(shared)))
    }

    /// Cancels the previous attempt, and returns the body from its first byte. Returns `None` if
    /// not all bytes read so far were kept.
    pub(super) fn next_attempt(&self) -> Option<Body> {
        let mut shared = self.0.lock();
        shared.current += 1;
        shared.awaits_source = false;
        shared.kept.as_ref()?;
        Some(Body::new(Attempt {
            shared: self.0.clone(),
            number: shared.current,
            chunks_sent: 0,
            remaining: shared.size,
        }))
    }

    /// Whether the current attempt may be abandoned for another volume: it is not waiting for the
    /// client, and the body can be replayed.
    pub(super) fn may_leave(&self) -> bool {
        let shared = self.0.lock();
        shared.kept.is_some() && !shared.awaits_source
    }
}

impl Drop for RetainedBody {
    fn drop(&mut self) {
        let mut shared = self.0.lock();
        shared.current += 1;
        shared.kept = None;
    }
}

impl Shared {
    fn poll_source(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let polled = Pin::new(&mut self.source).poll_frame(context);
        self.awaits_source = polled.is_pending();
        let chunk = match ready!(polled) {
            Some(Ok(frame)) => Ok(frame.into_data().unwrap_or_default()),
            Some(Err(error)) => Err(io::Error::other(error)),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        };
        if chunk.as_ref().ok().and_then(|chunk| self.keep(chunk)).is_none() {
            self.kept = None;
        }
        Poll::Ready(chunk)
    }

    /// Keeps a chunk for a later attempt, or returns `None` if there is no memory for it. A shared
    /// chunk is charged for the read buffer that it arrived in, whose size is a power of two.
    fn keep(&mut self, chunk: &Bytes) -> Option<()> {
        let kept = self.kept.as_mut()?;
        let is_shared = chunk.len() >= SHARED_FROM_BYTES;
        let cost = if is_shared {
            chunk.len().next_power_of_two()
        } else {
            chunk.len() + CHUNK_OVERHEAD_BYTES
        };
        if self.memory.available_permits() < cost + self.spared_bytes {
            return None;
        }
        let permit = self.memory.clone().try_acquire_many_owned(cost.try_into().ok()?).ok()?;
        kept.push((if is_shared { chunk.clone() } else { Bytes::copy_from_slice(chunk) }, permit));
        Some(())
    }
}

impl HttpBody for Attempt {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let attempt = self.get_mut();
        if attempt.remaining == 0 {
            return Poll::Ready(None);
        }
        let mut shared = attempt.shared.lock();
        if shared.current != attempt.number {
            return Poll::Ready(Some(Err(io::Error::other("the attempt was cancelled"))));
        }
        let kept = shared.kept.as_ref().and_then(|kept| kept.get(attempt.chunks_sent));
        let chunk = match kept.map(|(chunk, _)| chunk.clone()) {
            Some(chunk) => chunk,
            None => ready!(shared.poll_source(context))?,
        };
        attempt.chunks_sent += 1;
        attempt.remaining -= chunk.len() as u64;
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;

    const MEMORY_BYTES: usize = 64 << 10;

    fn chunks() -> Vec<Bytes> {
        [(1, 8 << 10), (2, 100), (3, 5_000)].map(|(byte, len)| vec![byte; len].into()).into()
    }

    fn retained(chunks: &[Bytes], memory: &Arc<Semaphore>) -> RetainedBody {
        let source = stream::iter(chunks.to_vec()).map(io::Result::Ok);
        RetainedBody::within(
            Body::from_stream(source),
            chunks.concat().len() as u64,
            memory.clone(),
            0,
        )
    }

    #[tokio::test]
    async fn a_body_starts_again_wherever_its_attempt_ended_and_is_not_copied() {
        let memory = Arc::new(Semaphore::new(MEMORY_BYTES));
        let chunks = chunks();
        for taken in 0..chunks.len() {
            let body = retained(&chunks, &memory);
            let mut first = body.next_attempt().unwrap().into_data_stream();
            assert_eq!(first.by_ref().take(taken).count().await, taken);
            let second = body.next_attempt().unwrap();
            assert!(first.next().await.unwrap().is_err(), "the first attempt still reads");
            assert!(to_bytes(second, usize::MAX).await.unwrap() == chunks.concat());
            let mut third = body.next_attempt().unwrap().into_data_stream();
            assert_eq!(third.next().await.unwrap().unwrap().as_ptr(), chunks[0].as_ptr());
            drop(body);
            assert_eq!(memory.available_permits(), MEMORY_BYTES);
        }
    }

    #[tokio::test]
    async fn without_memory_a_body_is_sent_once() {
        let memory = Arc::new(Semaphore::new(10 << 10));
        let body = retained(&chunks(), &memory);
        let sent = to_bytes(body.next_attempt().unwrap(), usize::MAX).await.unwrap();
        assert!(sent == chunks().concat());
        assert_eq!(memory.available_permits(), 10 << 10);
        assert!(!body.may_leave() && body.next_attempt().is_none());
    }

    #[tokio::test]
    async fn a_client_that_is_slow_or_fails_causes_no_other_attempt() {
        let slow = RetainedBody::new(Body::from_stream(stream::pending::<io::Result<Bytes>>()), 1);
        assert!(to_bytes(slow.next_attempt().unwrap(), 1).now_or_never().is_none());
        assert!(!slow.may_leave());
        let short = RetainedBody::new(Body::empty(), 1);
        to_bytes(short.next_attempt().unwrap(), 1).await.unwrap_err();
        assert!(short.next_attempt().is_none());
    }
}
