//! S3 as a benchmark target: path-style requests without retries, all within one new bucket.

use std::{
    str::FromStr,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use axum::body::{Body, Bytes, to_bytes};
use dulse_s3::{Keys, signed_request};
use dulse_shared::{
    net::peer::{CallError, PeerClient, PeerError},
    process::one_line,
    wire::bounded_sentence,
};
use futures_util::StreamExt;
use http::{Method, StatusCode, Uri};
use tokio::time::timeout;

use super::{
    payload::Verifier,
    target::{Deletion, ObjectLocation, Target},
};

/// The timeout for creating or deleting the empty bucket, which takes one catalog commit.
const BUCKET_LIMIT: Duration = Duration::from_secs(10);
/// The base timeout of an object request. An overloaded gateway may delay a request for a minute
/// before rejecting it.
const OBJECT_LIMIT: Duration = Duration::from_secs(90);
/// The slowest assumed upload rate. An upload's timeout grows by the time that its body takes at
/// this rate.
const SLOWEST_BYTES_PER_SEC: u64 = 128 << 10;
/// The maximum size of an S3 error document to read. A real one has only a few short elements.
const MAX_ERROR_BYTES: usize = 16 << 10;

/// The address of a gateway.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    pub is_https: bool,
    /// The gateway's `host` or `host:port`.
    host: String,
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const INVALID: &str =
            "expected http://HOST[:PORT] or https://HOST[:PORT], without a path or credentials";
        let uri: Uri = text.parse().map_err(|_| INVALID)?;
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"));
        let (scheme, name) =
            scheme.zip(uri.host().filter(|name| !name.is_empty())).ok_or(INVALID)?;
        let host = uri.port_u16().map_or_else(|| name.to_owned(), |port| format!("{name}:{port}"));
        // Reject any text beyond the scheme, host and port, such as an invalid port, which would
        // otherwise be ignored.
        if text.trim_end_matches('/') != format!("{scheme}://{host}") {
            return Err(INVALID);
        }
        Ok(Self { is_https: scheme == "https", host })
    }
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error(transparent)]
    NoResponse(#[from] PeerError),
    #[error("{request} returned {status}: {reason}")]
    Rejected { request: String, status: StatusCode, reason: String },
}

pub struct S3Target {
    http: PeerClient,
    host: String,
    keys: Keys,
    bucket: String,
    bucket_may_exist: AtomicBool,
}

impl S3Target {
    /// Creates a target that uses `bucket`. The name must be random, because creating a bucket that
    /// the caller already owns succeeds.
    pub fn new(http: PeerClient, endpoint: Endpoint, keys: Keys, bucket: String) -> Self {
        Self { http, host: endpoint.host, keys, bucket, bucket_may_exist: AtomicBool::new(false) }
    }

    async fn send_to_bucket(&self, method: Method) -> Result<(), RequestError> {
        let path = format!("/{}", self.bucket);
        self.send(method, &path, Bytes::new(), BUCKET_LIMIT).await.map(drop)
    }

    async fn send_to_object(&self, method: Method, key: u32, body: Bytes) -> Result<Body, String> {
        let path = format!("/{}/{key}", self.bucket);
        let limit = OBJECT_LIMIT + Duration::from_secs(body.len() as u64 / SLOWEST_BYTES_PER_SEC);
        self.send(method, &path, body, limit).await.map_err(|error| one_line(&error))
    }

    /// Sends a signed request, and returns the body of a successful response. The response head
    /// must arrive within `limit`.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Body, RequestError> {
        let unreachable = |source| PeerError::Unreachable { url: self.host.clone(), source };
        let request = signed_request(&self.keys, method.clone(), &self.host, path, body)
            .map_err(|cause| unreachable(CallError::Request(cause)))?;
        let exchange = async {
            let response = self.http.forward(&self.host, request).await?;
            let status = response.status();
            let body = Body::new(response.into_body());
            if status.is_success() {
                return Ok(body);
            }
            let document = to_bytes(body, MAX_ERROR_BYTES).await.unwrap_or_default();
            let request = format!("{method} {}", self.http.url(&self.host, path));
            let reason = error_reason(&String::from_utf8_lossy(&document));
            Err(RequestError::Rejected { request, status, reason })
        };
        timeout(limit, exchange).await.map_err(|_| unreachable(CallError::Slow(limit)))?
    }
}

impl Target for S3Target {
    type Key = u32;

    const API: &'static str = "s3";

    async fn prepare(&self) -> Result<(), String> {
        self.bucket_may_exist.store(true, Ordering::Relaxed);
        let Err(error) = self.send_to_bucket(Method::PUT).await else { return Ok(()) };
        let (may_exist, advice) = match &error {
            RequestError::NoResponse(error) => (
                matches!(error, PeerError::Unreachable { source, .. } if !source.is_connect()),
                "check that the gateway is running, or specify its address with --endpoint",
            ),
            RequestError::Rejected { status, .. } if status.is_server_error() => {
                (true, "see `dulse status`")
            }
            RequestError::Rejected { .. } => {
                (false, "check the endpoint, and that the access key can create buckets")
            }
        };
        self.bucket_may_exist.store(may_exist, Ordering::Relaxed);
        Err(format!("cannot create a bucket: {}; {advice}", one_line(&error)))
    }

    async fn write(
        &self,
        index: u32,
        content: Bytes,
        on_attempt: impl Fn(u32) + Send + Sync,
    ) -> Result<u32, String> {
        on_attempt(index);
        self.send_to_object(Method::PUT, index, content).await.map(|_| index)
    }

    async fn read(&self, key: u32, verifier: &mut Verifier) -> Result<(), String> {
        let mut body =
            self.send_to_object(Method::GET, key, Bytes::new()).await?.into_data_stream();
        let stalled = |_| format!("the download stalled for {OBJECT_LIMIT:?}");
        while let Some(chunk) = timeout(OBJECT_LIMIT, body.next()).await.map_err(stalled)? {
            verifier.check(&chunk.map_err(|error| one_line(&error))?)?;
        }
        Ok(())
    }

    /// Deletes an object. Success is always `Deleted`, because S3 does not report whether the
    /// object existed.
    async fn delete(&self, key: u32) -> Result<Deletion, String> {
        self.send_to_object(Method::DELETE, key, Bytes::new()).await.map(|_| Deletion::Deleted)
    }

    async fn tear_down(&self) -> Result<(), String> {
        if !self.bucket_may_exist.load(Ordering::Relaxed) {
            return Ok(());
        }
        match self.send_to_bucket(Method::DELETE).await {
            Ok(()) | Err(RequestError::Rejected { status: StatusCode::NOT_FOUND, .. }) => {
                self.bucket_may_exist.store(false, Ordering::Relaxed);
                Ok(())
            }
            Err(error) => Err(format!("cannot delete the bucket: {}", one_line(&error))),
        }
    }

    fn location(&self, _keys: &[u32]) -> Option<ObjectLocation> {
        let may_exist = self.bucket_may_exist.load(Ordering::Relaxed);
        may_exist.then(|| ObjectLocation::Bucket(self.bucket.clone()))
    }
}

/// Extracts the code and message from an S3 error document.
fn error_reason(document: &str) -> String {
    let element = |tag| Some(document.split_once(tag)?.1.split_once('<')?.0);
    match (element("<Code>"), element("<Message>")) {
        (Some(code), Some(message)) => bounded_sentence(&format!("{code}: {message}")),
        (Some(code), None) => bounded_sentence(code),
        (None, _) => "the response is not an S3 error document".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_scheme_a_host_and_a_port() {
        for (text, is_https, host) in
            [("http://a:8333/", false, "a:8333"), ("https://[::1]", true, "[::1]")]
        {
            assert_eq!(text.parse(), Ok(Endpoint { is_https, host: host.to_owned() }));
        }
        for text in [
            "",
            "a:1",
            "ftp://a",
            "http://",
            "http://a/b",
            "http://a?b",
            "http://u:p@a",
            "http://a:99999",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }
}
