//! The body of a request as it arrives.
//!
//! The port keeps a handle while an operation reads the body, to learn why reading failed and to discard
//! what a refused request still sends.

use std::{future::poll_fn, io, sync::Arc, time::Duration};

use axum::body::{Body, BodyDataStream, HttpBody};
use bytes::Bytes;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::api::errors::{S3Error, S3Result, s3_error};

/// Closing a connection with unread data resets it, and the client may then miss the response.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);
const BUFFERING_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub struct RequestBody {
    /// Its Content-Length.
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

    /// Keeps the error for the client, and returns one for layers that do not know S3.
    pub(crate) fn fail(&self, error: S3Error) -> io::Error {
        let plain = io::Error::other(error.message());
        self.state.lock().failure = Some(error);
        plain
    }

    pub(crate) fn take_failure(&self) -> Option<S3Error> {
        self.state.lock().failure.take()
    }

    /// Returns whether the end was reached.
    pub(crate) async fn discard(&self) -> bool {
        timeout(DISCARD_TIMEOUT, async { while let Ok(Some(_)) = self.next().await {} })
            .await
            .is_ok()
    }
}

/// Bounds the time for which a client can occupy a small buffer, which no budget counts.
pub async fn in_time<T>(reading: impl Future<Output = S3Result<T>>) -> S3Result<T> {
    let late = |_| s3_error!(RequestTimeout, "the request body did not arrive within 5 minutes");
    timeout(BUFFERING_TIMEOUT, reading).await.map_err(late)?
}
