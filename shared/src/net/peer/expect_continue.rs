//! Holds back the body of a request with `Expect: 100-continue` until the peer asks for it.
//!
//! hyper's client sends a body at once. A peer that refuses the request then closes the connection
//! in mid-body: its response is lost, and the partly consumed body cannot go to another server.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, StatusCode, header};
use hyper::body::{Frame, SizeHint};
use tokio::time::{error::Elapsed, timeout};
use tokio_util::sync::CancellationToken;

/// The largest body that is sent without waiting for `100 Continue`. It is not worth the round
/// trip, and S3 gateways can resend it.
const MAX_EAGER_BODY_BYTES: u64 = 64 << 10;
/// How long to wait for `100 Continue`. A peer decides from the request head alone, so one that
/// takes this long is frozen.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn hold_back_body(mut request: Request<Body>) -> Request<Body> {
    let expect = request.headers().get(header::EXPECT);
    if !expect.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"))
        || request.body().size_hint().upper().is_some_and(|len| len <= MAX_EAGER_BODY_BYTES)
    {
        return request;
    }
    let hold = CancellationToken::new();
    let released = hold.clone().cancelled_owned();
    hyper::ext::on_informational(&mut request, move |response| {
        if response.status() == StatusCode::CONTINUE {
            hold.cancel();
        }
    });
    let released = Box::pin(async move { timeout(CONTINUE_TIMEOUT, released).await });
    request.map(|body| Body::new(HeldBack { body, released: Some(released) }))
}

/// A request body that yields nothing until the peer sends `100 Continue`. After a refusal it stays
/// pending until the peer closes the connection, because an error would abort the response.
struct HeldBack {
    body: Body,
    released: Option<BoxFuture<'static, Result<(), Elapsed>>>,
}

impl HttpBody for HeldBack {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(released) = &mut self.released {
            let outcome = ready!(released.as_mut().poll(context));
            self.released = None;
            outcome.map_err(|_| axum::Error::new("timed out waiting for 100 Continue"))?;
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
