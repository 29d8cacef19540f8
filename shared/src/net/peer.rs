//! The HTTP client for calls to other servers, mostly with JSON bodies and a timeout.
//!
//! With a cluster identity, every call uses mutual TLS, and a secret mismatch is reported separately from an
//! unreachable peer. Calls to public ports use TLS if CA certificates are configured.

mod connector;
mod error;
mod expect_continue;
mod pools;
mod resolution;
#[cfg(test)]
mod tests;

use std::{error::Error, fmt, sync::Arc, time::Duration};

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode, Uri, header, uri::PathAndQuery};
use http_body_util::{BodyExt, Collected, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use self::{
    connector::Connector,
    error::{innermost, unreachable},
    pools::{Destinations, Pools},
};
pub use self::{
    connector::connect_patiently,
    error::{CallError, PeerError},
    resolution::Resolution,
};
pub use super::cluster_trust::Distrust;
use super::{
    cluster_identity::ClusterIdentity,
    cluster_trust::causes,
    public_tls::Authorities,
    route::{Get, Post, Stream},
};
use crate::wire::{FeatureLevel, ProblemBody, bounded_sentence};

/// The request header with the highest feature level that the caller supports.
pub(super) const LEVEL_HEADER: &str = "dulse-feature-level";

/// The timeout for the response headers of a streaming download.
const HEAD_LIMIT: Duration = Duration::from_secs(60);

/// The maximum size of a buffered response, which bounds memory. No valid response is larger.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// An HTTP client for other servers. Cheap to clone; clones share the connection pools.
#[derive(Clone, Debug)]
pub struct PeerClient {
    http: Arc<Destinations>,
    scheme: &'static str,
}

impl PeerClient {
    /// A client for cluster ports. It uses mutual TLS with `identity`, and plain HTTP without one.
    pub fn new(identity: Option<&ClusterIdentity>) -> Self {
        Self::with(Connector::to_members(identity), identity.is_some())
    }

    /// A client for public ports. It uses TLS if CA certificates are given.
    pub fn for_public_ports(authorities: Option<&Authorities>) -> Self {
        Self::with(Connector::to_public(authorities), authorities.is_some())
    }

    fn with(connector: Connector, is_secure: bool) -> Self {
        let http = Arc::new(Destinations::new(connector));
        Self { http, scheme: if is_secure { "https" } else { "http" } }
    }

    /// Whether this client uses TLS.
    pub fn is_secure(&self) -> bool {
        self.scheme == "https"
    }

    /// Returns the URL of `path` at `address`, with this client's scheme. `path` must be empty or
    /// start with a slash.
    pub fn url(&self, address: &str, path: impl fmt::Display) -> String {
        format!("{}://{address}{path}", self.scheme)
    }

    /// Calls `route` on the peer at `address`.
    pub async fn fetch<A: DeserializeOwned>(
        &self,
        address: &str,
        route: Get<A>,
        limit: Duration,
    ) -> Result<A, PeerError> {
        self.fetch_api(address, route.target(), limit).await
    }

    /// Like [`Self::fetch`], for a path of the public HTTP API, whose types OpenAPI describes.
    pub async fn fetch_api<A: DeserializeOwned>(
        &self,
        address: &str,
        path: &str,
        limit: Duration,
    ) -> Result<A, PeerError> {
        self.call(address, Request::get(path).body(Body::empty()), limit).await
    }

    /// Calls `route` on the peer at `address`.
    pub async fn post<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        address: &str,
        route: Post<Q, A>,
        body: &Q,
        limit: Duration,
    ) -> Result<A, PeerError> {
        self.call(address, json_post(route.target(), body), limit).await
    }

    /// Like [`Self::post`], but streams the response. `limit` applies until its headers arrive.
    pub async fn post_for_stream<Q: Serialize + Sync>(
        &self,
        address: &str,
        route: Post<Q, Stream>,
        body: &Q,
        limit: Duration,
    ) -> Result<Body, PeerError> {
        self.send(address, json_post(route.target(), body), limit).await.map(Response::into_body)
    }

    /// Posts a streaming body. Returns when the peer responds, the connection fails or `limit` ends.
    pub async fn stream<A>(
        &self,
        address: &str,
        route: Post<Stream, A>,
        body: Body,
        limit: Duration,
    ) -> Result<Response<Body>, PeerError> {
        self.send(address, Request::post(route.target()).body(body), limit).await
    }

    /// Like [`Self::fetch`], but streams the response. Only its headers have a timeout.
    pub async fn download(&self, address: &str, route: Get<Stream>) -> Result<Body, PeerError> {
        let request = Request::get(route.target()).body(Body::empty());
        self.send(address, request, HEAD_LIMIT).await.map(Response::into_body)
    }

    /// Sends a request and parses the JSON response. `limit` covers the whole exchange.
    pub async fn call<A: DeserializeOwned>(
        &self,
        address: &str,
        request: http::Result<Request<Body>>,
        limit: Duration,
    ) -> Result<A, PeerError> {
        let answer = async {
            let body = read_body(address, self.accepted(address, request).await?).await?;
            serde_json::from_slice(&body).map_err(|error| unreadable(address, &error))
        };
        within(limit, address, answer).await
    }

    /// Sends a request and streams the response. `limit` applies only until the response headers arrive.
    pub async fn send(
        &self,
        address: &str,
        request: http::Result<Request<Body>>,
        limit: Duration,
    ) -> Result<Response<Body>, PeerError> {
        let answer = within(limit, address, self.accepted(address, request)).await;
        answer.map(|answer| answer.map(Body::new))
    }

    /// Sends a request, and fails unless the status is 2xx or an upgrade. The future is boxed, so
    /// that it is not compiled again in each caller.
    fn accepted<'a>(
        &'a self,
        address: &'a str,
        request: http::Result<Request<Body>>,
    ) -> BoxFuture<'a, Result<Response<Incoming>, PeerError>> {
        Box::pin(self.send_and_check_status(address, request))
    }

    async fn send_and_check_status(
        &self,
        address: &str,
        request: http::Result<Request<Body>>,
    ) -> Result<Response<Incoming>, PeerError> {
        let request = request.map_err(|error| no_request(address, &error))?;
        let path = request.uri().clone();
        let answer = self.forward(address, request).await?;
        let status = answer.status();
        if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(answer);
        }
        let body = read_body(address, answer).await.unwrap_or_default();
        let (code, message) = match serde_json::from_slice::<ProblemBody>(&body) {
            Ok(problem) => (Some(problem.code), problem.error),
            Err(_) if body.is_empty() => (None, "the response has no error message".to_owned()),
            // Not a dulse error body, so report the raw text.
            Err(_) => (None, bounded_sentence(&String::from_utf8_lossy(&body))),
        };
        let url = self.url(address, path);
        Err(PeerError::Refused { url, status: status.as_u16(), code, message })
    }

    /// Sends a request without a timeout, and returns the response whatever its status.
    pub async fn forward(
        &self,
        address: &str,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, PeerError> {
        let pools = self.http.pools(address);
        let response = self.start_request(&pools, address, request)?;
        let response = response.await.map_err(|error| self.no_response(address, &error))?;
        match pools.resolution() {
            Some(resolution) if may_be_misdirected(&response) => resolution.note_refusal(),
            Some(resolution) => resolution.note_request(),
            None => {}
        }
        Ok(response)
    }

    /// Tells the owner of an upgraded connection to `address` when to replace it. Call this before
    /// the connection is opened. `None` for an IP address.
    pub fn resolution(&self, address: &str) -> Option<Arc<Resolution>> {
        self.http.pools(address).resolution().cloned()
    }

    /// Starts sending a request. This function is not async, so that hyper's client is compiled
    /// only in this crate.
    fn start_request(
        &self,
        pools: &Pools,
        address: &str,
        mut request: Request<Body>,
    ) -> Result<legacy::ResponseFuture, PeerError> {
        let path = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
        let uri = Uri::try_from(self.url(address, path));
        *request.uri_mut() = uri.map_err(|error| no_request(address, &error))?;
        request.headers_mut().insert(LEVEL_HEADER, FeatureLevel::HIGHEST.0.into());
        Ok(pools.request(expect_continue::hold_back_body(request)))
    }

    fn no_response(&self, address: &str, error: &legacy::Error) -> PeerError {
        if let Some(error) = causes(error).find_map(|cause| cause.downcast_ref::<PeerError>()) {
            return error.clone();
        }
        let judge = if self.is_secure() { Distrust::of_secure } else { Distrust::of_plain };
        match judge(error) {
            Some(distrust) => PeerError::Distrust { address: address.to_owned(), distrust },
            None => unreachable(address, CallError::Broken(innermost(error))),
        }
    }
}

fn json_post(target: &str, body: &impl Serialize) -> http::Result<Request<Body>> {
    // Wire types contain only strings, numbers and lists, so serialization cannot fail.
    let body = serde_json::to_vec(body).unwrap_or_default();
    Request::post(target).header(header::CONTENT_TYPE, "application/json").body(body.into())
}

/// Whether a response is one that a server gives to a request for another: it lacks the volume, has
/// another id, or is not the primary or the leader. The 404 for a missing needle has no body.
fn may_be_misdirected(response: &Response<Incoming>) -> bool {
    match response.status() {
        StatusCode::NOT_FOUND => response.headers().contains_key(header::CONTENT_TYPE),
        StatusCode::CONFLICT | StatusCode::SERVICE_UNAVAILABLE => true,
        _ => false,
    }
}

async fn within<T>(
    limit: Duration,
    address: &str,
    answer: impl Future<Output = Result<T, PeerError>>,
) -> Result<T, PeerError> {
    let slow = |_| unreachable(address, CallError::Slow(limit));
    timeout(limit, answer).await.map_err(slow).flatten()
}

fn read_body(address: &str, answer: Response<Incoming>) -> BoxFuture<'_, Result<Bytes, PeerError>> {
    Box::pin(async move {
        let body = Limited::new(answer.into_body(), MAX_RESPONSE_BYTES).collect().await;
        body.map(Collected::to_bytes).map_err(|error| {
            match error.downcast_ref::<LengthLimitError>() {
                Some(error) => unreadable(address, error),
                None => unreachable(address, CallError::Broken(innermost(&*error))),
            }
        })
    })
}

fn no_request(address: &str, error: &dyn Error) -> PeerError {
    unreachable(address, CallError::Request(error.to_string()))
}

fn unreadable(address: &str, error: &dyn Error) -> PeerError {
    PeerError::Unreadable { url: address.to_owned(), reason: error.to_string() }
}
