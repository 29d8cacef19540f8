//! The server side of a connection for framed calls.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use crate::{
    net::{connection_threads::note_request, tasks::Tasks},
    wire::{Code, Problem},
};
use axum::{
    extract::Request,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
    stream,
};
use hyper::upgrade::{self, OnUpgrade};
use tokio::time::timeout;

use super::frame::{Frame, FrameCodec, Head, MAX_RESPONSE_BYTES, PROTOCOL};

/// The maximum number of calls in progress on one connection. Further requests stay in the socket
/// until a call finishes.
const MAX_CONCURRENT_CALLS: usize = 512;
/// How long a connection may go without a request before the server closes it.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// How long a client has to read the last frame.
const CLOSE_LIMIT: Duration = Duration::from_millis(250);

type Handler = dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Problem>> + Send + Sync;

/// Upgrades the connection of `request`, and serves its calls on the caller's runtime until `tasks` stop.
pub fn serve_calls(
    request: Request,
    max_request_bytes: usize,
    tasks: &Tasks,
    handler: Arc<Handler>,
) -> Response {
    if request.headers().get(header::UPGRADE).is_none_or(|protocol| protocol != PROTOCOL) {
        let message = format!("this route requires an upgrade to {PROTOCOL}");
        return Problem::new(Code::MethodNotAllowed, message).into_response();
    }
    let codec = FrameCodec::new(max_request_bytes);
    let serving = serve(upgrade::on(request), codec, tasks.clone(), handler);
    tasks.spawn_contained(async move {
        if let Err(error) = serving.await {
            tracing::debug!("a connection for calls ended: {error}");
        }
    });
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, PROTOCOL)];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

async fn serve(
    upgrade: OnUpgrade,
    codec: FrameCodec,
    tasks: Tasks,
    handler: Arc<Handler>,
) -> io::Result<()> {
    let (mut reader, writer) = codec.attach(upgrade.await.map_err(io::Error::other)?);
    let was_called = AtomicBool::new(false);
    let ending = async {
        while tasks.pause(IDLE_LIMIT).await && was_called.swap(false, Ordering::Relaxed) {}
    };
    let calls = reader.by_ref().take_until(ending).map_ok(|request| {
        was_called.store(true, Ordering::Relaxed);
        // Count the call as a request, or another connection would be taken for this thread's only
        // busy one, and could block the thread.
        note_request(0);
        respond(handler.clone(), request)
    });
    let closing = Frame { head: Head::Closing, body: Bytes::new() };
    let responses = calls.try_buffer_unordered(MAX_CONCURRENT_CALLS);
    responses.chain(stream::once(ready(Ok(closing)))).forward(writer).await?;
    // Closing a socket with unread requests sends a reset, which can discard the last frames at the client.
    timeout(CLOSE_LIMIT, reader.try_for_each(|_| ready(Ok(())))).await?
}

async fn respond(handler: Arc<Handler>, request: Frame) -> io::Result<Frame> {
    let Head::Request { id } = request.head else {
        return Err(io::Error::other("the client sent a frame that is no request"));
    };
    let Problem { code, message } = match handler(request.body).await {
        Ok(body) if body.len() <= MAX_RESPONSE_BYTES => {
            return Ok(Frame { head: Head::Response { id }, body });
        }
        Ok(_) => Problem::new(Code::Internal, "the response to a call exceeds the size limit"),
        Err(problem) => problem,
    };
    Ok(Frame { head: Head::Error { id, code, message }, body: Bytes::new() })
}
