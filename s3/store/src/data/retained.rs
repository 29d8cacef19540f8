//! Keeps the bytes of a needle in memory while they stream to its volume, so that a failed write
//! can be retried.
//!
//! The chunks are shared with the connection, not copied. They are charged to [`Pool::Relay`] as
//! they arrive, without waiting: if the pool has no memory left, the needle is sent only once.
//!
//! A volume server in this process usually takes [custody](BodyCustody) of a large body. The chunks
//! that it has copied are then freed at once, and a retry sends its copy, which stays charged to its
//! own pool.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use dulse_shared::{memory::Pool, net::body_custody::BodyCustody};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::needles::NeedleBody;

/// The minimum size of a chunk that is kept without copying. Shorter chunks, which only slow
/// clients send, are copied, because each would keep a whole read buffer alive.
const SHARED_FROM_BYTES: usize = 4 << 10;
/// The memory that is charged for a copied chunk in addition to its bytes.
const CHUNK_OVERHEAD_BYTES: usize = 128;
/// The relay pool's size divided by this is left free for the small bodies of `/submit`.
const SPARED_DIVISOR: u64 = 8;
/// The size of the chunks in which bytes that were in custody are sent again. A receiver's buffers
/// are sized for a connection's chunks, which are no longer.
const RETURNED_CHUNK_BYTES: usize = 128 << 10;

/// The body of one needle, kept in memory so that it can be sent again. Dropping it frees the
/// memory, even if a connection still holds an attempt's body.
pub(super) struct RetainedBody(Arc<Mutex<Shared>>);

struct Shared {
    source: Body,
    size: u64,
    /// The chunks read from the source so far, after the first `freed_bytes`. `None` once a chunk
    /// could not be kept, or the source has failed.
    kept: Option<VecDeque<KeptChunk>>,
    /// The number of `kept` chunks that the current attempt has sent.
    chunks_sent: usize,
    /// The custody that was offered to the receiver of the current attempt.
    custody: BodyCustody,
    /// The number of the body's first bytes that only the receiver holds.
    freed_bytes: usize,
    memory: Arc<Semaphore>,
    spared_bytes: usize,
    /// The number of the current attempt, which is the only one that may read.
    current: u32,
    awaits_source: bool,
}

struct KeptChunk {
    data: Bytes,
    /// The chunk's charge. `None` for a part of a buffer that a volume server has returned.
    _permit: Option<OwnedSemaphorePermit>,
}

/// The body of one write attempt, which replays the kept chunks and then reads the rest of the
/// source.
struct Attempt {
    shared: Arc<Mutex<Shared>>,
    number: u32,
    remaining: u64,
}

impl RetainedBody {
    /// Wraps `source`, which must have exactly `size` bytes.
    pub(super) fn new(source: Body, size: u64) -> Self {
        let spared_bytes = (Pool::Relay.bytes() / SPARED_DIVISOR) as usize;
        Self::within(source, size, Pool::relay_permits(), spared_bytes)
    }

    fn within(source: Body, size: u64, memory: Arc<Semaphore>, spared_bytes: usize) -> Self {
        Self(Arc::new(Mutex::new(Shared {
            source,
            size,
            kept: Some(VecDeque::new()),
            chunks_sent: 0,
            custody: BodyCustody::default(),
            freed_bytes: 0,
            memory,
            spared_bytes,
            current: 0,
            awaits_source: false,
        })))
    }

    /// Cancels the previous attempt, and returns the body from its first byte. Returns `None` if
    /// not all bytes read so far were kept. The previous attempt's request must have been dropped,
    /// which ends its receiver's custody.
    pub(super) fn next_attempt(&self) -> Option<NeedleBody> {
        let mut shared = self.0.lock();
        shared.current += 1;
        shared.awaits_source = false;
        shared.chunks_sent = 0;
        shared.kept = shared.take_all_chunks();
        shared.kept.as_ref()?;
        let attempt =
            Attempt { shared: self.0.clone(), number: shared.current, remaining: shared.size };
        Some(NeedleBody {
            data: Body::new(attempt),
            custody: Some(shared.custody.clone()),
            copied: None,
        })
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
        drop(shared.custody.take_back());
    }
}

impl Shared {
    /// Frees the sent chunks that the receiver holds too.
    fn free_held_chunks(&mut self) {
        let Some(kept) = &mut self.kept else { return };
        let held_bytes = self.custody.held_bytes();
        while self.chunks_sent > 0
            && let Some(first) = kept.front()
            && self.freed_bytes + first.data.len() <= held_bytes
        {
            self.freed_bytes += first.data.len();
            self.chunks_sent -= 1;
            kept.pop_front();
        }
    }

    /// Ends the receiver's custody, and returns the chunks from the body's first byte. `None` if any
    /// is missing.
    fn take_all_chunks(&mut self) -> Option<VecDeque<KeptChunk>> {
        let returned = std::mem::take(&mut self.custody).take_back().unwrap_or_default();
        let freed_bytes = std::mem::take(&mut self.freed_bytes);
        let mut kept = self.kept.take()?;
        for chunk in returned.get(..freed_bytes)?.rchunks(RETURNED_CHUNK_BYTES) {
            kept.push_front(KeptChunk { data: returned.slice_ref(chunk), _permit: None });
        }
        Some(kept)
    }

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
        let data = if is_shared { chunk.clone() } else { Bytes::copy_from_slice(chunk) };
        kept.push_back(KeptChunk { data, _permit: Some(permit) });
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
        shared.free_held_chunks();
        let kept = shared.kept.as_ref().and_then(|kept| kept.get(shared.chunks_sent));
        let chunk = match kept.map(|chunk| chunk.data.clone()) {
            Some(chunk) => chunk,
            None => ready!(shared.poll_source(context))?,
        };
        shared.chunks_sent += 1;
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
            let mut first = body.next_attempt().unwrap().data.into_data_stream();
            assert_eq!(first.by_ref().take(taken).count().await, taken);
            let second = body.next_attempt().unwrap().data;
            assert!(first.next().await.unwrap().is_err(), "the first attempt still reads");
            assert!(to_bytes(second, usize::MAX).await.unwrap() == chunks.concat());
            let mut third = body.next_attempt().unwrap().data.into_data_stream();
            assert_eq!(third.next().await.unwrap().unwrap().as_ptr(), chunks[0].as_ptr());
            drop(body);
            assert_eq!(memory.available_permits(), MEMORY_BYTES);
        }
    }

    /// Reads `count` chunks of an attempt into a buffer of which it takes custody, like a volume
    /// server, and returns the buffer without giving it back.
    async fn hold(attempt: NeedleBody, count: usize) -> (Bytes, BodyCustody) {
        let custody = attempt.custody.unwrap();
        let mut chunks = attempt.data.into_data_stream().take(count);
        let mut buffer = Vec::new();
        while let Some(chunk) = chunks.next().await {
            buffer.extend(chunk.unwrap());
            custody.hold(buffer.len());
        }
        (buffer.into(), custody)
    }

    #[tokio::test]
    async fn bytes_in_custody_need_no_memory_and_are_sent_again_by_any_later_attempt() {
        let memory = Arc::new(Semaphore::new(MEMORY_BYTES));
        let chunks: Vec<Bytes> = (0..9).map(|byte| vec![byte; 50_000].into()).collect();
        for counts in [[0, 9], [1, 1], [5, 1], [5, 4], [9, 2], [9, 9]] {
            let body = retained(&chunks, &memory);
            for count in counts {
                let (buffer, custody) = hold(body.next_attempt().unwrap(), count).await;
                custody.give_back(buffer);
                assert!(body.may_leave());
            }
            let sent = to_bytes(body.next_attempt().unwrap().data, usize::MAX).await.unwrap();
            assert!(sent == chunks.concat(), "{counts:?}");
            drop(body);
            assert_eq!(memory.available_permits(), MEMORY_BYTES);
        }
        let body = retained(&chunks, &memory);
        hold(body.next_attempt().unwrap(), 3).await;
        assert!(body.next_attempt().is_none(), "the bytes were not given back");
    }

    #[tokio::test]
    async fn without_memory_a_body_is_sent_once() {
        let memory = Arc::new(Semaphore::new(10 << 10));
        let body = retained(&chunks(), &memory);
        let sent = to_bytes(body.next_attempt().unwrap().data, usize::MAX).await.unwrap();
        assert!(sent == chunks().concat());
        assert_eq!(memory.available_permits(), 10 << 10);
        assert!(!body.may_leave() && body.next_attempt().is_none());
    }

    #[tokio::test]
    async fn a_client_that_is_slow_or_fails_causes_no_other_attempt() {
        let slow = RetainedBody::new(Body::from_stream(stream::pending::<io::Result<Bytes>>()), 1);
        assert!(to_bytes(slow.next_attempt().unwrap().data, 1).now_or_never().is_none());
        assert!(!slow.may_leave());
        let short = RetainedBody::new(Body::empty(), 1);
        to_bytes(short.next_attempt().unwrap().data, 1).await.unwrap_err();
        assert!(short.next_attempt().is_none());
    }
}
