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
use quick_xml::events::Event;
use tokio::time::timeout;

use super::{
    error::{RemoteError, RemoteResult},
    operation::Operation,
};
use crate::{metadata::xml::Element, protocol::connection::describe};

/// How long a transfer may make no progress before it fails. Its total time is not limited.
pub(super) const STALL_LIMIT: Duration = Duration::from_secs(60);
/// The maximum size of a response document. A listing of 1,000 of the longest keys,
/// percent-encoded, takes a quarter of this.
const MAX_DOCUMENT_BYTES: usize = 16 << 20;

const WRONG_REGION_CODES: [&str; 3] =
    ["AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "InvalidRegion"];
/// The root element of a listing of keys.
const LISTING: &str = "ListBucketResult";

pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    body: Incoming,
    operation: Option<Operation>,
}

impl Response {
    /// Wraps a successful response, and converts any other status into an error.
    pub(super) async fn accept(response: http::Response<Incoming>) -> RemoteResult<Self> {
        let (head, body) = response.into_parts();
        let response = Self { status: head.status, headers: head.headers, body, operation: None };
        if head.status.is_success() {
            return Ok(response);
        }
        let is_marker = response.header("x-amz-delete-marker") == Some("true");
        let marker = response.header("x-amz-version-id").filter(|_| is_marker).map(str::to_owned);
        let region = response.header("x-amz-bucket-region").map(str::to_owned);
        let document = Element::parse(&response.bytes().await?).unwrap_or_default();
        let error = RemoteError::refused(head.status, &document, marker);
        // Stores also name the region in errors that have nothing to do with it.
        let is_misdirected = head.status.is_redirection()
            || WRONG_REGION_CODES.iter().any(|code| error.has_code(code));
        Err(match document.text_of("Region").or(region.as_deref()) {
            Some(region) if is_misdirected => error.with_note(&format!("the region is {region}")),
            _ => error,
        })
    }

    pub(super) fn of_operation(self, operation: Option<Operation>) -> Self {
        Self { operation, ..self }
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
        let operation = self.operation;
        chunks.map_err(move |error: RemoteError| error.of_operation(operation.as_ref())).boxed()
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
        let operation = self.operation.clone();
        let bytes = if root == LISTING { self.bytes().await? } else { self.subresource().await? };
        let error = match Element::parse(&bytes) {
            Ok(document) if document.name == root => return Ok(document),
            Ok(document) if document.name == "Error" => {
                RemoteError::refused(status, &document, None)
            }
            Ok(Element { name, .. }) => {
                RemoteError::invalid_response(format!("expected {root}, found {name}"))
            }
            Err(cause) => RemoteError::invalid_response(cause),
        };
        Err(error.of_operation(operation.as_ref()))
    }

    /// Reads the body of a subresource. Ceph, Google and older SeaweedFS ignore a query parameter
    /// that they do not know, and list the bucket: that counts as status 501.
    pub(super) async fn subresource(self) -> RemoteResult<Vec<u8>> {
        let operation = self.operation.clone();
        let bytes = self.bytes().await?;
        if root_name(&bytes).as_deref() == Some(LISTING) {
            return Err(RemoteError::unsupported().of_operation(operation.as_ref()));
        }
        Ok(bytes)
    }
}

/// The name of an XML document's root element. The rest is not read, and need not be valid.
fn root_name(xml: &[u8]) -> Option<String> {
    let mut reader = quick_xml::Reader::from_reader(xml);
    loop {
        match reader.read_event().ok()? {
            Event::Start(root) | Event::Empty(root) => {
                return Some(root.local_name().as_ref().to_owned());
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

pub(super) fn stalled() -> RemoteError {
    RemoteError::Connection(format!("no progress for {} seconds", STALL_LIMIT.as_secs()))
}
