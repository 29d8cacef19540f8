//! A shared handle to a request's body stream.
//!
//! The port keeps a handle while an operation reads the body, to learn why reading failed and to
//! discard whatever a rejected request still sends. Every body is read through it, so it enforces the
//! minimum upload rate.

use std::{future::poll_fn, io, mem, sync::Arc, time::Duration};

use axum::body::{Body, BodyDataStream, HttpBody};
use bytes::Bytes;
use dulse_shared::net::incoming::Pace;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::api::errors::{S3Error, S3Result, s3_error};

/// How long the unread body of a failed request is drained. Closing a connection with unread data
/// resets it, and the client may then miss the response.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);
const BUFFERING_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub struct RequestBody {
    /// The body's Content-Length, if it has one.
    pub length: Option<u64>,
    state: Arc<Mutex<State>>,
}

struct State {
    stream: BodyDataStream,
    pace: Pace,
    received_bytes: u64,
    failure: Option<S3Error>,
}

impl RequestBody {
    pub(crate) fn new(body: Body) -> Self {
        Self::with_pace(body, Pace::default())
    }

    pub(super) fn with_pace(body: Body, pace: Pace) -> Self {
        let length = body.size_hint().exact();
        let stream = body.into_data_stream();
        let state = State { stream, pace, received_bytes: 0, failure: None };
        Self { length, state: Arc::new(Mutex::new(state)) }
    }

    pub async fn next(&self) -> S3Result<Option<Bytes>> {
        let mut pace = mem::take(&mut self.state.lock().pace);
        let next = pace
            .wait(poll_fn(|context| self.state.lock().stream.poll_next_unpin(context)))
            .await
            .map_err(|too_slow| s3_error!(RequestTimeout, "{}", too_slow.message))?
            .transpose()
            .map_err(|cause| s3_error!(IncompleteBody, "cannot read the request body: {cause}"))?;
        let bytes = next.as_ref().map_or(0, Bytes::len);
        pace.earn(bytes);
        let mut state = self.state.lock();
        state.pace = pace;
        state.received_bytes += bytes as u64;
        Ok(next)
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.state.lock().received_bytes
    }

    /// Saves `error` for the response, and returns an I/O error to pass through the layers that do
    /// not know S3.
    pub(crate) fn fail(&self, error: S3Error) -> io::Error {
        let plain = io::Error::other(error.message());
        self.state.lock().failure = Some(error);
        plain
    }

    pub(crate) fn take_failure(&self) -> Option<S3Error> {
        self.state.lock().failure.take()
    }

    /// Drains the rest of the body for a short time. Returns whether the body ended in that time.
    pub(crate) async fn discard(&self) -> bool {
        timeout(DISCARD_TIMEOUT, async { while let Ok(Some(_)) = self.next().await {} })
            .await
            .is_ok()
    }
}

/// Runs `reading` with a timeout, so that a slow client cannot indefinitely hold a small buffer
/// that no memory budget counts.
pub async fn in_time<T>(reading: impl Future<Output = S3Result<T>>) -> S3Result<T> {
    let late = |_| s3_error!(RequestTimeout, "the request body did not arrive within 5 minutes");
    timeout(BUFFERING_TIMEOUT, reading).await.map_err(late)?
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;
    use crate::api::error_codes::ErrorCode;

    #[tokio::test]
    async fn a_sender_that_falls_silent_times_out() {
        let chunks = stream::iter([io::Result::Ok("begun")]).chain(stream::pending());
        let pace = Pace::with_patience(Duration::from_millis(10));
        let body = RequestBody::with_pace(Body::from_stream(chunks), pace);
        assert_eq!(body.next().await.unwrap().unwrap(), "begun");
        assert_eq!(body.next().await.unwrap_err().code(), ErrorCode::RequestTimeout);
    }
}
