//! A shared handle to a request's body stream.
//!
//! The port keeps a handle while an operation reads the body, to learn why reading failed and to
//! discard whatever a rejected request still sends.

use std::{future::poll_fn, io, sync::Arc, time::Duration};

use axum::body::{Body, BodyDataStream, HttpBody};
use bytes::Bytes;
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
    received_bytes: u64,
    failure: Option<S3Error>,
}

impl RequestBody {
    pub(crate) fn new(body: Body) -> Self {
        let length = body.size_hint().exact();
        let state = State { stream: body.into_data_stream(), received_bytes: 0, failure: None };
        Self { length, state: Arc::new(Mutex::new(state)) }
    }

    pub async fn next(&self) -> S3Result<Option<Bytes>> {
        let next = poll_fn(|context| self.state.lock().stream.poll_next_unpin(context)).await;
        let next = next
            .transpose()
            .map_err(|cause| s3_error!(IncompleteBody, "cannot read the request body: {cause}"))?;
        self.state.lock().received_bytes += next.as_ref().map_or(0, |bytes| bytes.len() as u64);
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
