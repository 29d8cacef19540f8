//! Incoming request bodies: the minimum transfer rate, and draining the body of a rejected request.
//!
//! Only time spent waiting for the client counts against the minimum rate, not time in which the
//! server was not reading. Content and size limits are enforced by the caller.

use std::{
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, poll, stream};
use http::{HeaderMap, header};
use tokio::{sync::mpsc, time::Instant};

use crate::{
    size::ByteSize,
    wire::{Code, Problem},
};

/// The minimum average upload rate, which several uploads that share a 2G link still reach. A
/// memory budget bounds what a slow upload holds, and evicts the upload when others need the space.
const MIN_BYTES_PER_SEC: u32 = 1 << 10;
/// How far an upload may fall behind the minimum rate, to tolerate a stalled pipe or mobile
/// network. It is bounded because a stalled upload holds resources.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// The allowance for a multipart body's other parts and headers, in addition to the needle.
const FORM_BYTES: u64 = 1 << 20;
/// How long to drain the body of a rejected request, so that the client gets to read the response.
const DISCARD: Duration = Duration::from_secs(10);

/// A request's body, as a stream of chunks.
#[derive(Debug)]
pub struct Incoming {
    body: Body,
    /// Whether the client sent `Expect`, and has not received `100 Continue` yet.
    awaits_continue: bool,
}

impl Incoming {
    pub fn new(headers: &HeaderMap, body: Body) -> Self {
        Self { body, awaits_continue: headers.contains_key(header::EXPECT) }
    }

    /// The declared length of the body, if any. Valid only before the first chunk is read.
    pub fn announced_len(&self) -> Option<u64> {
        self.body.size_hint().exact()
    }

    /// Calls `observe` with the number of bytes received so far, after each chunk.
    pub fn observe(&mut self, mut observe: impl FnMut(u64) + Send + 'static) {
        let mut received_bytes = 0;
        let chunks = std::mem::take(&mut self.body).into_data_stream().inspect(move |chunk| {
            received_bytes += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
            observe(received_bytes);
        });
        self.body = Body::from_stream(chunks);
    }

    /// Drains the body for a limited time. A client that is still sending does not read the response, and
    /// would report a connection error instead. A client that awaits `100 Continue` needs no draining.
    pub async fn discard(&mut self) {
        if self.is_being_sent() {
            read_on(self).await;
        }
    }

    /// Whether the client may still be sending, and so would miss an early response.
    pub fn is_being_sent(&self) -> bool {
        !self.awaits_continue && !self.body.is_end_stream()
    }
}

/// Reads and discards the rest of a body, for a limited time.
pub async fn read_on(body: impl Stream<Item = Result<Bytes, axum::Error>> + Unpin) {
    read_on_for(DISCARD, body).await;
}

async fn read_on_for(
    limit: Duration,
    mut body: impl Stream<Item = Result<Bytes, axum::Error>> + Unpin,
) {
    let rest = async {
        while let Some(Ok(_)) = body.next().await {
            // Yield, or a client that always has data ready would starve the timeout.
            tokio::task::coop::consume_budget().await;
        }
    };
    // The response is sent even if draining times out.
    let _ = tokio::time::timeout(limit, rest).await;
}

impl Stream for Incoming {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.awaits_continue = false;
        loop {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)) else {
                return Poll::Ready(None);
            };
            // Trailers are ignored.
            if let Some(chunk) = frame.map(|frame| frame.into_data().ok()).transpose() {
                return Poll::Ready(Some(chunk));
            }
        }
    }
}

/// Enforces the minimum rate on one upload. Waiting consumes time credit, and received bytes refill it up to a cap.
#[derive(Debug)]
pub struct Pace {
    left: Duration,
    patience: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self::with_patience(PATIENCE)
    }
}

impl Pace {
    /// Creates a rate check whose time credit starts at `patience`, and never exceeds it.
    pub fn with_patience(patience: Duration) -> Self {
        Self { left: patience, patience }
    }

    /// Awaits `next`, and fails with [`Code::TooSlow`] when the credit runs out.
    pub async fn wait<T>(&mut self, next: impl Future<Output = T>) -> Result<T, Problem> {
        let mut next = pin!(next);
        // Fast path: the data is usually ready, so avoid reading the clock.
        if let Poll::Ready(here) = poll!(next.as_mut()) {
            return Ok(here);
        }
        let begun = Instant::now();
        let waited = tokio::time::timeout(self.left, next).await;
        self.left = self.left.saturating_sub(begun.elapsed());
        waited.map_err(|_| too_slow(self.patience))
    }

    /// Adds the credit for received bytes.
    pub fn earn(&mut self, bytes: usize) {
        let earned = Duration::from_secs_f64(bytes as f64 / f64::from(MIN_BYTES_PER_SEC));
        self.left = self.left.saturating_add(earned).min(self.patience);
    }

    /// Waits for the body's next chunk, and enforces the minimum rate. Returns `None` at the end of
    /// the body.
    pub async fn next_chunk(
        &mut self,
        body: &mut (impl Stream<Item = Result<Bytes, axum::Error>> + Unpin),
    ) -> Result<Option<Bytes>, Problem> {
        let next = self.wait(body.next()).await?;
        let chunk = next.transpose().map_err(|error| broke_off(&error))?;
        self.earn(chunk.as_ref().map_or(0, Bytes::len));
        Ok(chunk)
    }
}

/// Builds a body from a channel of chunks, in which `None` marks the end. The body fails if the
/// sender is dropped earlier, so that a partial upload is never taken for a complete one.
pub fn piped(mut receiver: mpsc::Receiver<Option<Bytes>>) -> Body {
    Body::from_stream(stream::poll_fn(move |context| {
        receiver.poll_recv(context).map(|message| match message {
            Some(chunk) => chunk.map(Ok),
            None => Some(Err(io::Error::other("the upload was cancelled"))),
        })
    }))
}

/// The size limit of a request body, including multipart overhead.
pub fn max_body_bytes(max_needle_bytes: u64) -> u64 {
    max_needle_bytes.saturating_add(FORM_BYTES)
}

/// The error for an upload that exceeds the needle size limit.
pub fn too_large(max_needle_bytes: u64) -> Problem {
    let text = format!(
        "the upload exceeds the fixed needle size limit of {}; nothing was stored: send the \
         file to a master's /submit without gzip, or use `dulse put`; both split it into chunks",
        ByteSize(max_needle_bytes)
    );
    Problem::new(Code::TooLarge, text)
}

/// The error for an incomplete body.
pub fn broke_off(cause: &dyn std::fmt::Display) -> Problem {
    let text = format!("incomplete request body: {cause}; nothing was stored: retry the upload");
    Problem::new(Code::BadRequest, text)
}

fn too_slow(patience: Duration) -> Problem {
    let text = format!(
        "the upload timed out: the body fell {} seconds behind the minimum rate of {} KiB/s; \
         nothing was stored: retry over a faster connection or with smaller files",
        patience.as_secs(),
        MIN_BYTES_PER_SEC >> 10
    );
    Problem::new(Code::TooSlow, text)
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    /// A body of `pieces` pieces of `bytes` bytes, one every `pause`.
    fn trickle(pieces: usize, bytes: usize, pause: Duration) -> Incoming {
        let pieces = stream::iter(0..pieces).then(move |_| async move {
            tokio::time::sleep(pause).await;
            Ok::<_, std::io::Error>(vec![0; bytes])
        });
        Incoming::new(&HeaderMap::new(), Body::from_stream(pieces))
    }

    const SHORT: Duration = Duration::from_millis(300);

    async fn receive(mut body: Incoming) -> Result<Duration, (Duration, Problem)> {
        let begun = Instant::now();
        let mut pace = Pace::with_patience(SHORT);
        loop {
            match pace.next_chunk(&mut body).await {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(begun.elapsed()),
                Err(problem) => return Err((begun.elapsed(), problem)),
            }
        }
    }

    #[tokio::test]
    async fn only_an_upload_below_the_minimum_rate_times_out() {
        let (after, problem) = receive(trickle(1000, 1, SHORT / 6)).await.unwrap_err();
        assert_eq!(problem.code, Code::TooSlow);
        assert!(after >= SHORT && after < 5 * SHORT, "{after:?}");
        let (_, problem) = receive(trickle(1, 1, 2 * SHORT)).await.unwrap_err();
        assert_eq!(problem.code, Code::TooSlow);
        // Above the minimum rate, for three times the allowed lag.
        let took = receive(trickle(18, 32 << 10, SHORT / 6)).await.unwrap();
        assert!(took >= 3 * SHORT, "{took:?}");
        // A fast start earns no credit beyond the cap.
        let fast = trickle(1, 20 << 20, Duration::ZERO).chain(trickle(1000, 1, SHORT / 6));
        let body = Incoming::new(&HeaderMap::new(), Body::from_stream(fast));
        let (after, _) = receive(body).await.unwrap_err();
        assert!(after < 5 * SHORT, "{after:?}");
    }

    #[tokio::test]
    async fn an_upload_at_4_kib_per_second_does_not_time_out() {
        receive(trickle(12, 410, Duration::from_millis(100))).await.unwrap();
    }

    #[tokio::test]
    async fn time_in_which_the_server_is_not_reading_does_not_count() {
        let mut body = trickle(3, 1, Duration::from_millis(1));
        let mut pace = Pace::with_patience(SHORT);
        while pace.next_chunk(&mut body).await.unwrap().is_some() {
            tokio::time::sleep(SHORT).await;
        }
    }

    #[tokio::test]
    async fn a_rejected_body_is_drained_unless_the_client_awaits_100_continue() {
        let long = || trickle(5, 1, Duration::from_millis(1));
        let mut body = long();
        body.discard().await;
        assert!(body.next().await.is_none(), "all of it was read");
        let mut asking = Incoming { awaits_continue: true, ..long() };
        asking.discard().await;
        assert!(asking.next().await.is_some(), "nothing was read");
        asking.discard().await;
        assert!(asking.next().await.is_none(), "it was told to send");
    }

    #[tokio::test]
    async fn draining_an_endless_body_times_out() {
        let endless = Incoming::new(
            &HeaderMap::new(),
            Body::from_stream(stream::repeat("x").map(Ok::<_, std::io::Error>)),
        );
        read_on_for(Duration::from_millis(20), endless).await;
    }
}
