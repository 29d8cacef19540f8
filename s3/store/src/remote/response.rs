//! A response from another store, whose body is read within limits on time and size.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;

use super::error::{RemoteError, RemoteResult};
use crate::{metadata::xml::Element, protocol::connection::describe};

/// How long a transfer may make no progress before it fails. Its total time is not limited.
pub(super) const STALL_LIMIT: Duration = Duration::from_secs(60);
/// The maximum size of a response document. A listing of 1,000 of the longest keys,
/// percent-encoded, takes a quarter of this.
const MAX_DOCUMENT_BYTES: usize = 16 << 20;

pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    body: Incoming,
}

impl Response {
    /// Wraps a successful response, and converts any other status into an error.
    pub(super) async fn accept(response: http::Response<Incoming>) -> RemoteResult<Self> {
        let (head, body) = response.into_parts();
        let response = Self { status: head.status, headers: head.headers, body };
        if head.status.is_success() {
            return Ok(response);
        }
        let is_marker = response.header("x-amz-delete-marker") == Some("true");
        let marker = response.header("x-amz-version-id").filter(|_| is_marker).map(str::to_owned);
        let document = Element::parse(&response.bytes().await?).unwrap_or_default();
        Err(RemoteError::refused(head.status, &document, marker))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub fn into_stream(self) -> BoxStream<'static, RemoteResult<Bytes>> {
        let chunks = stream::try_unfold(self.body.into_data_stream(), |mut body| async {
            let next = timeout(STALL_LIMIT, body.try_next()).await.map_err(|_| stalled())?;
            let next = next.map_err(|error| RemoteError::Connection(describe(&error)))?;
            Ok(next.map(|bytes| (bytes, body)))
        });
        chunks.boxed()
    }

    pub async fn bytes(self) -> RemoteResult<Vec<u8>> {
        let mut body = self.into_stream();
        let mut bytes = Vec::new();
        while let Some(chunk) = body.try_next().await? {
            if bytes.len() + chunk.len() > MAX_DOCUMENT_BYTES {
                return Err(RemoteError::invalid_response("the document exceeds 16 MiB"));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    /// Parses the XML body, whose root element must be `root`. An error document fails too, because
    /// S3 can send one with the status 200.
    pub async fn document(self, root: &str) -> RemoteResult<Element> {
        let status = self.status;
        let document =
            Element::parse(&self.bytes().await?).map_err(RemoteError::invalid_response)?;
        match document.name.as_str() {
            name if name == root => Ok(document),
            "Error" => Err(RemoteError::refused(status, &document, None)),
            name => Err(RemoteError::invalid_response(format!("expected {root}, found {name}"))),
        }
    }
}

pub(super) fn stalled() -> RemoteError {
    RemoteError::Connection(format!("no progress for {} seconds", STALL_LIMIT.as_secs()))
}
