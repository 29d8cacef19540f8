//! Keeps the connection of a long copy alive: the headers are sent early, then spaces until the result.
//!
//! A later failure closes the connection. AWS sends an error document under status 200 instead, which some
//! clients take for success, and then delete the source.

use std::{io, time::Duration};

use axum::{
    body::{Body, to_bytes},
    response::Response,
};
use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture, stream};
use http::{HeaderValue, header};
use s3s::S3Result;
use tokio::time::timeout;

use super::additions::{Additions, XML_DECLARATION};

const INTERVAL: Duration = Duration::from_millis(500);

type Work = BoxFuture<'static, S3Result<Response>>;

pub(crate) async fn respond(mut work: Work, additions: &Additions) -> S3Result<Response> {
    let mut headers = loop {
        if let Ok(result) = timeout(INTERVAL, &mut work).await {
            return result;
        }
        if let Some(headers) = additions.send_headers() {
            break headers;
        }
    };
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    // Otherwise nginx holds the spaces back.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    let start = stream::iter([Ok(Bytes::from(XML_DECLARATION))]);
    let mut response =
        Response::new(Body::from_stream(start.chain(stream::try_unfold(Some(work), next))));
    *response.headers_mut() = headers;
    Ok(response)
}

async fn next(work: Option<Work>) -> io::Result<Option<(Bytes, Option<Work>)>> {
    let Some(mut work) = work else { return Ok(None) };
    let Ok(result) = timeout(INTERVAL, &mut work).await else {
        return Ok(Some((Bytes::from(" "), Some(work))));
    };
    let response = result.map_err(|error| io::Error::other(error.message().unwrap_or_default()))?;
    let xml = to_bytes(response.into_body(), usize::MAX).await.map_err(io::Error::other)?;
    Ok(Some((xml.slice_ref(xml.strip_prefix(XML_DECLARATION.as_bytes()).unwrap_or(&xml)), None)))
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_slow_copy_sends_spaces_and_never_ends_cleanly_after_a_failure() {
        for succeeds in [true, false] {
            let ((finish, finished), additions) = (oneshot::channel(), Additions::default());
            additions.accept(Some("promised")).unwrap();
            let response =
                respond(Box::pin(async { finished.await.unwrap() }), &additions).await.unwrap();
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
            finish.send(result.ok_or(s3s::s3_error!(SlowDown))).unwrap();
            assert_eq!(body.next().await.unwrap().ok(), succeeds.then(|| "<Done/>".into()));
        }
    }
}
