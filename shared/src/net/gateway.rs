//! Separates the callers of the fid API: the public, trusted clients, and S3 gateways, which alone
//! may access S3's needles.
//!
//! Cluster ports serve the fid API to the latter two, each under a prefix of its own.

use std::{path::Path, sync::Arc};

use axum::{Router, body::Body, extract::Request, response::Response, routing::any};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Uri, header, request::Parts, uri::PathAndQuery};

use super::{
    peer::{CallError, LEVEL_HEADER, PeerClient, PeerError},
    server::Answer,
};
use crate::{
    id::Fid,
    wire::{Code, FeatureLevel, Problem},
};

/// The path prefix under which cluster ports serve the fid API to S3 gateways.
pub const GATEWAY_PREFIX: &str = "/gateway";
/// The path prefix under which cluster ports serve the fid API to trusted clients.
pub const TRUSTED_PREFIX: &str = "/trusted";

/// The needle key bit that is set for plain fid API files in the collection `s3`, and never for a
/// gateway's needles. A volume server can therefore refuse public requests for a gateway's fids
/// even before they are written.
pub const PLAIN_KEY_BIT: u64 = 1 << 62;

/// On whose behalf a request is served. The port that received the request decides this, or its
/// connection, but never its content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caller {
    /// Any client of a public port.
    Public,
    /// A client that may change and delete files, and needs no token.
    Trusted,
    /// An S3 gateway, in this process or on a cluster port.
    Gateway,
}

impl Caller {
    /// The caller recorded in a request's extensions.
    pub fn of(request: &Parts) -> Self {
        request.extensions.get().copied().unwrap_or(Self::Public)
    }
}

/// The error that public fid routes return under `--s3-only`.
pub fn fid_api_closed() -> Problem {
    Problem::new(Code::Forbidden, "the fid API is disabled by --s3-only: use the S3 endpoint")
}

/// Returns the cluster port routes that pass the requests of [`ClusterPortClient::for_gateway`] to
/// `service`.
pub fn gateway_routes(service: impl Answer) -> Router {
    routes_under(GATEWAY_PREFIX, Caller::Gateway, service)
}

/// Returns the cluster port routes that pass the requests of trusted clients to `service`.
pub fn trusted_routes(service: impl Answer) -> Router {
    routes_under(TRUSTED_PREFIX, Caller::Trusted, service)
}

fn routes_under(prefix: &str, caller: Caller, service: impl Answer) -> Router {
    let service = Arc::new(service);
    let handler = async move |mut request: Request| {
        request.extensions_mut().insert(caller);
        let mut response = service.answer(request).await;
        response.headers_mut().insert(LEVEL_HEADER, FeatureLevel::HIGHEST.0.into());
        response
    };
    Router::new().nest_service(prefix, any(handler))
}

/// Direct access to the volume server in an S3 gateway's own process.
pub trait LocalVolumes: Send + Sync {
    /// The volume server's advertised `host:port`.
    fn url(&self) -> &str;

    /// Reads a needle of up to about a megabyte, verified as for a GET, without the cost of HTTP.
    /// Returns `None` in every other case, including errors, and the caller then sends the GET.
    fn read_whole(&self, fid: Fid) -> BoxFuture<'_, Option<WholeNeedle>>;

    /// Like [`Self::read_whole`], for a needle of `size` bytes that only other servers have.
    /// Concurrent reads of small needles share a connection.
    fn read_remote(&self, _fid: Fid, _size: u64) -> BoxFuture<'_, Option<WholeNeedle>> {
        Box::pin(async { None })
    }

    /// Returns space in a data directory for spooling a body that the gateway must receive in full
    /// before storing it. Returns `None` if no directory is usable.
    fn spool_space(&self) -> Option<Box<dyn SpoolSpace>> {
        None
    }
}

/// The disk space of one spool file, claimed as it grows.
pub trait SpoolSpace: Send {
    /// The directory in which to create the spool file.
    fn dir(&self) -> &Path;

    /// Claims space for `bytes` that are about to be written, and fails if they do not fit. May
    /// block on the disk.
    fn take(&mut self, bytes: u64) -> Result<(), Problem>;

    /// Resolves once the directory's disk is known to have stalled.
    fn stalled(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}

/// The full contents of a needle that is neither compressed nor a chunk manifest.
#[derive(Clone, Debug)]
pub struct WholeNeedle {
    /// The needle's name-value pairs, as a JSON object.
    pub pairs: Bytes,
    pub data: Bytes,
}

/// The two ports of a master or volume server, each as `host:port`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerPorts {
    pub public: String,
    pub cluster: String,
}

/// Sends fid API requests to cluster ports, on behalf of one kind of caller. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClusterPortClient {
    cluster: PeerClient,
    prefix: &'static str,
}

impl ClusterPortClient {
    pub fn for_gateway(cluster: PeerClient) -> Self {
        Self { cluster, prefix: GATEWAY_PREFIX }
    }

    pub fn for_trusted_clients(cluster: PeerClient) -> Self {
        Self { cluster, prefix: TRUSTED_PREFIX }
    }

    /// Sends a request at most once, and returns the server's response, whatever its status.
    pub async fn send(
        &self,
        server: &ServerPorts,
        mut request: Request,
    ) -> Result<Response, PeerError> {
        let address = &server.cluster;
        let path = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
        let uri = Uri::try_from(format!("{}{path}", self.prefix));
        *request.uri_mut() = uri.map_err(|error| not_delivered(address, error))?;
        request.headers_mut().remove(header::HOST);
        let response = self.cluster.forward(address, request).await?;
        let status = response.status();
        // The 404 of another program at that address must not be mistaken for a missing needle.
        if status.is_client_error() && !response.headers().contains_key(LEVEL_HEADER) {
            return Err(not_delivered(
                address,
                format!(
                    "the cluster port rejected the request with status {status}; check that the \
                     server runs the same dulse version, and without a cluster secret, as the same user"
                ),
            ));
        }
        Ok(response.map(Body::new))
    }
}

/// Creates the error for a request that certainly had no effect.
fn not_delivered(address: &str, cause: impl ToString) -> PeerError {
    PeerError::Unreachable {
        url: address.to_owned(),
        source: CallError::Connect(cause.to_string()),
    }
}
