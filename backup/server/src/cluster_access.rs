//! The two ways in which a restore of fids reaches a cluster's needles.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    http::{self, HeaderMap, Method, Request, StatusCode},
    response::Response,
};
use dulse_client::{Client, ClientError};
use dulse_process::one_line;
use dulse_protocol::needle_restore::{self, RestoreMode};
use dulse_s3::HttpTransport;
use dulse_shared::{
    clock::Clock,
    id::Fid,
    net::{
        peer::PeerError,
        public_url::direct_address,
        token::{Claim, TokenKeys},
    },
    wire::{Code, Problem, ProblemBody},
};

use super::upload::NeedleRequest;

/// The timeout of a request, before time is added for its body. A server may queue an upload for a
/// minute before it reports that it is overloaded.
const BASE_TIMEOUT: Duration = Duration::from_secs(90);
/// The lowest upload rate that a request's timeout allows for.
const MIN_BYTES_PER_SEC: u64 = 128 << 10;
/// The maximum size of an error's body, which is one message.
const MAX_PROBLEM_BYTES: usize = 64 << 10;

pub(crate) enum ClusterAccess {
    /// As a client. Writes are unconditional, and a full volume refuses them.
    Public { client: Box<Client>, tokens: Box<TokenKeys> },
    /// Through the volume servers' cluster ports, which have a call for restores.
    ClusterPort(Arc<dyn HttpTransport>),
}

/// Why a request for a needle has failed.
pub(crate) struct Refusal {
    /// The error's code. It is `NotFound` if the needle's volume exists and lacks the needle.
    pub(crate) code: Option<Code>,
    pub(crate) message: String,
    /// Whether repeating the request may succeed.
    pub(crate) is_transient: bool,
}

impl ClusterAccess {
    /// Sends a backup's needle. Only the cluster port enforces `mode`.
    pub(crate) async fn put(
        &self,
        fid: Fid,
        mut upload: NeedleRequest,
        mode: RestoreMode,
    ) -> Result<Response, Refusal> {
        if matches!(self, Self::ClusterPort(_)) {
            upload.query =
                format!("{}&{}={}", upload.query, needle_restore::PARAMETER, mode.word());
        }
        self.send(Method::PUT, fid, upload).await
    }

    /// Sends a request once, to any replica. A server forwards what it cannot serve itself.
    pub(crate) async fn send(
        &self,
        method: Method,
        fid: Fid,
        request: NeedleRequest,
    ) -> Result<Response, Refusal> {
        let NeedleRequest { query, mut headers, body, body_bytes } = request;
        let timeout = BASE_TIMEOUT + Duration::from_secs(body_bytes / MIN_BYTES_PER_SEC);
        let uri = format!("/{fid}?{query}");
        match self {
            Self::Public { client, tokens } => {
                let locations = client.lookup(fid.volume).await?;
                let server = locations.first().ok_or(ClientError::NotFound(fid))?;
                // Sign the token here, because no master issues one that lets an existing fid become
                // a chunk manifest.
                let key = if method.is_safe() { &tokens.read } else { &tokens.write };
                let claim = Claim { may_list: true, ..fid.into() };
                headers.extend(
                    key.as_ref().and_then(|key| key.header(claim, Clock::System.wall_secs())),
                );
                let address = direct_address(&server.url, &server.public_url);
                let sent = client.http().send(address, build(method, &uri, headers, body), timeout);
                Ok(sent.await.map_err(ClientError::from)?)
            }
            Self::ClusterPort(volumes) => {
                let request = build(method, &uri, headers, body)
                    .map_err(|error| Problem::new(Code::BadRequest, error.to_string()))?;
                let response = tokio::time::timeout(timeout, volumes.ask(request)).await;
                let timed_out = |_| Problem::new(Code::VolumeUnavailable, "the request timed out");
                Ok(successful(response.map_err(timed_out)?).await?)
            }
        }
    }
}

fn build(method: Method, uri: &str, headers: HeaderMap, body: Body) -> http::Result<Request<Body>> {
    let mut request = Request::builder().method(method).uri(uri).body(body)?;
    *request.headers_mut() = headers;
    Ok(request)
}

async fn successful(response: Response) -> Result<Response, Problem> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    // An error from this process is an extension, and has no body yet.
    if let Some(problem) = response.extensions().get::<Problem>() {
        return Err(problem.clone());
    }
    let body = to_bytes(response.into_body(), MAX_PROBLEM_BYTES).await;
    Err(match body.as_deref().map(serde_json::from_slice::<ProblemBody>) {
        Ok(Ok(problem)) => Problem::new(problem.code, problem.error),
        Ok(Err(_)) if status == StatusCode::NOT_FOUND => {
            Problem::new(Code::NotFound, "no such needle")
        }
        _ => Problem::new(Code::VolumeUnavailable, format!("a volume server returned {status}")),
    })
}

impl From<Problem> for Refusal {
    fn from(Problem { code, message, .. }: Problem) -> Self {
        Self { code: Some(code), message, is_transient: code.status() >= 500 }
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        let code = match error {
            ClientError::Peer(PeerError::Refused { status: 404, code: None, .. }) => {
                Some(Code::NotFound)
            }
            // This error is also that of a volume without a replica.
            ClientError::NotFound(_) => None,
            _ => error.code(),
        };
        Self { code, message: one_line(&error), is_transient: error.is_passing() }
    }
}
