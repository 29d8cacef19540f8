//! Keeps the connection of a long copy alive: the headers are sent early, followed by spaces until
//! the result is ready.
//!
//! Some clients take status 200 for success, disconnect, and delete the source. So once the status
//! is sent, the copy finishes whatever the client does, and only clients known to read the result
//! get the status quickly. A later failure closes the connection, because clients also mistake an
//! error document with status 200 for success.

use std::{io, time::Duration};

use axum::{
    body::{Body, to_bytes},
    response::Response,
};
use bytes::Bytes;
use dulse_shared::net::tasks::Tasks;
use futures_util::{StreamExt, future::BoxFuture, stream};
use http::{HeaderValue, header};
use tokio::{sync::oneshot, time::timeout};

use super::{additions::ExtraHeaders, xml::XML_DECLARATION};
use crate::api::{errors::S3Result, request::head::Head};

const INTERVAL: Duration = Duration::from_millis(500);
/// The longest time for which a copy sends nothing. It is below the usual read timeouts of clients
/// and proxies.
const LONGEST_SILENCE: Duration = Duration::from_secs(20);

type Outcome = oneshot::Receiver<S3Result<Response>>;

/// How long a copy waits for its real status before it sends 200 early. The wait is short for
/// current AWS SDKs, which send `amz-sdk-invocation-id` and are known to read the result.
pub(crate) fn silence_for(head: &Head) -> Duration {
    if head.headers.contains_key("amz-sdk-invocation-id") { INTERVAL } else { LONGEST_SILENCE }
}

pub(crate) async fn respond(
    mut work: BoxFuture<'static, S3Result<Response>>,
    mut silence: Duration,
    additions: &ExtraHeaders,
    tasks: &Tasks,
) -> S3Result<Response> {
    let mut headers = loop {
        if let Ok(result) = timeout(silence, &mut work).await {
            return result;
        }
        if let Some(headers) = additions.send_headers() {
            break headers;
        }
        silence = INTERVAL;
    };
    let (finish, outcome) = oneshot::channel();
    tasks.spawn_contained(async move {
        if let Err(Err(error)) = finish.send(work.await) {
            tracing::error!(
                "an S3 copy failed after the client had received status 200 and disconnected: \
                 {error}"
            );
        }
    });
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    // Otherwise nginx buffers the spaces.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    let start = stream::iter([Ok(Bytes::from(XML_DECLARATION))]);
    let mut response =
        Response::new(Body::from_stream(start.chain(stream::try_unfold(Some(outcome), next))));
    *response.headers_mut() = headers;
    Ok(response)
}

async fn next(outcome: Option<Outcome>) -> io::Result<Option<(Bytes, Option<Outcome>)>> {
    let Some(mut outcome) = outcome else { return Ok(None) };
    let Ok(result) = timeout(INTERVAL, &mut outcome).await else {
        return Ok(Some((Bytes::from(" "), Some(outcome))));
    };
    let result = result.map_err(|_| {
        io::Error::other(
            "the S3 copy was aborted on the server before it returned a result: retry the request",
        )
    })?;
    let response = result.map_err(|error| io::Error::other(error.message()))?;
    let xml = to_bytes(response.into_body(), usize::MAX).await.map_err(io::Error::other)?;
    Ok(Some((xml.slice_ref(xml.strip_prefix(XML_DECLARATION.as_bytes()).unwrap_or(&xml)), None)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_copy_sends_spaces_and_never_ends_cleanly_after_a_failure() {
        for succeeds in [true, false] {
            let (finish, finished) = oneshot::channel();
            let additions = ExtraHeaders::default();
            additions.accept(Some("promised")).unwrap();
            let response = respond(
                Box::pin(async { finished.await.unwrap() }),
                INTERVAL,
                &additions,
                &Tasks::new(),
            )
            .await
            .unwrap();
            assert_eq!(response.headers()["x-amz-version-id"], "promised");
            assert!(
                additions.accept(Some("other")).is_err()
                    && additions.accept(Some("promised")).is_ok()
            );
            let mut body = response.into_body().into_data_stream();
            assert_eq!(body.next().await.unwrap().unwrap(), XML_DECLARATION);
            assert_eq!(body.next().await.unwrap().unwrap(), " ");
            let result =
                succeeds.then(|| Response::new(format!("{XML_DECLARATION}<Done/>").into()));
            finish.send(result.ok_or(crate::api::errors::s3_error!(SlowDown))).unwrap();
            assert_eq!(body.next().await.unwrap().ok(), succeeds.then(|| "<Done/>".into()));
        }
    }
}
