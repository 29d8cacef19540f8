//! Passes a delete or an upload to a volume server, for the master itself or for a client that
//! only a master can tell to be trusted. The volume server never gets that client's credentials.

use std::time::Duration;

use axum::{
    body::{Body, HttpBody, to_bytes},
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header},
    response::Response,
};
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    net::{
        gateway::{Caller, ClusterPortClient, ServerPorts},
        peer::PeerError,
        refusals::OTHER_WAYS_TO_DELETE,
        token::bearer_in,
    },
    wire::{Code, PeerLocation, Problem, ProblemBody, UploadResponse},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{
    lookup::{self, fid_in},
    params::bad_request,
    relay::is_relayed,
    render::Reply,
    state::HttpState,
};

/// The maximum size of a body that is buffered, which is that of a chunk manifest.
const MAX_BODY_BYTES: usize = 1 << 20;
/// The maximum size of the response to a write.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// The timeout of a relayed write. Deleting a large file takes a request for each chunk.
const LIMIT: Duration = Duration::from_secs(120);

/// Serves `/{fid}` on the public port. A DELETE with the admin token is relayed, and any other request
/// is redirected.
pub(super) async fn relay_or_redirect(State(state): State<HttpState>, request: Request) -> Reply {
    let is_delete = request.method() == Method::DELETE;
    let (head, body) = request.into_parts();
    // A client that means to send the admin token expects no redirect, and could take one for a success.
    let is_jwt = |token: &str| state.tokens.write.is_some() && token.matches('.').count() == 2;
    // A shell turns an unset variable into the scheme alone.
    let is_empty =
        |value: &HeaderValue| value.as_bytes().trim_ascii().eq_ignore_ascii_case(b"bearer");
    let means_admin_token = state.has_admin_token(&head.headers)
        || bearer_in(&head.headers).is_some_and(|token| !is_jwt(token))
        || head.headers.get(header::AUTHORIZATION).is_some_and(is_empty);
    if !(is_delete && means_admin_token) {
        return lookup::redirect(&state, &head.uri, &head.headers).await;
    }
    let action = match state.admin_key {
        Some(_) => "the admin token is wrong, so deleting a file",
        None => "this master has no --admin-token-file, so deleting a file",
    };
    state.require_trust_or(&head, action, OTHER_WAYS_TO_DELETE)?;
    relay(State(state), Request::from_parts(head, body)).await
}

/// Relays the DELETE or PUT of a trusted client, and returns the volume server's response.
pub(super) async fn relay(State(state): State<HttpState>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let fid = fid_in(head.uri.path())?;
    let relayed = head
        .headers
        .iter()
        .filter(|(name, _)| is_relayed(name) || name.as_str().starts_with("if-"));
    let headers = relayed.map(|(name, value)| (name.clone(), value.clone())).collect();
    let write = FidWrite { fid, method: head.method, uri: head.uri, headers, body: Bytes::new() };
    if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
        return write.stream(&state, body).await;
    }
    let body = to_bytes(body, MAX_BODY_BYTES).await;
    let body =
        body.map_err(|error| bad_request(format!("cannot read a body of up to 1 MiB: {error}")))?;
    FidWrite { body, ..write }.send(&state).await
}

/// Deletes a file for an administrator. Returns whether it existed.
pub async fn delete(state: &HttpState, fid: Fid) -> Result<bool, Problem> {
    delete_with(state, fid, "").await
}

/// Like [`delete`], but leaves the chunks of a manifest.
pub(super) async fn delete_needle(state: &HttpState, fid: Fid) -> Result<bool, Problem> {
    delete_with(state, fid, "cm=false").await
}

async fn delete_with(state: &HttpState, fid: Fid, query: &str) -> Result<bool, Problem> {
    let (headers, body) = Default::default();
    let write = FidWrite { fid, method: Method::DELETE, uri: uri_of(fid, query)?, headers, body };
    match write.outcome(state).await?.0 {
        StatusCode::ACCEPTED => Ok(true),
        StatusCode::NOT_FOUND => Ok(false),
        status => Err(unknown_outcome(format_args!("the volume server returned status {status}"))),
    }
}

/// Stores a chunk manifest that this master has made. `stamp` is the parameter `ts`.
pub(super) async fn put_manifest(
    state: &HttpState,
    fid: Fid,
    stamp: Option<&str>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<UploadResponse, Problem> {
    let stamp = utf8_percent_encode(stamp.unwrap_or_default(), NON_ALPHANUMERIC);
    let uri = uri_of(fid, &format!("cm=true&ts={stamp}"))?;
    let (_, body) =
        FidWrite { fid, method: Method::PUT, uri, headers, body }.outcome(state).await?;
    serde_json::from_slice(&body).map_err(unknown_outcome)
}

fn uri_of(fid: Fid, query: &str) -> Result<Uri, Problem> {
    Uri::try_from(format!("/{fid}?{query}")).map_err(|error| bad_request(error.to_string()))
}

struct FidWrite {
    fid: Fid,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
}

impl FidWrite {
    /// Sends the write, and returns the status and body of the response, unless that is an error.
    async fn outcome(&self, state: &HttpState) -> Result<(StatusCode, Bytes), Problem> {
        let response = self.send(state).await?;
        let status = response.status();
        let body = to_bytes(response.into_body(), MAX_RESPONSE_BYTES).await.unwrap_or_default();
        match serde_json::from_slice::<ProblemBody>(&body) {
            Ok(problem) => Err(Problem::new(problem.code, problem.error)),
            Err(_) => Ok((status, body)),
        }
    }

    /// Sends the write to the first replica that accepts a connection.
    async fn send(&self, state: &HttpState) -> Reply {
        state.check_fid_api(Caller::Trusted)?;
        let mut failures = Vec::new();
        for server in lookup::peer_locations(&state.cluster, self.fid.volume).await? {
            let sent =
                tokio::time::timeout(LIMIT, self.send_to(state, server, self.body.clone().into()))
                    .await;
            match sent.map_err(|_| unknown_outcome("the volume server did not respond in time"))? {
                Ok(response) => return Ok(response),
                Err(PeerError::Unreachable { url, source }) if source.is_connect() => {
                    failures.push(format!("{url}: {source}"));
                }
                Err(error) => return Err(unknown_outcome(error)),
            }
        }
        Err(self.unreachable(&failures.join("; ")))
    }

    /// Sends a large `body` as it arrives, and so only to the primary. The client has the timeout,
    /// because its link decides how long that takes.
    async fn stream(&self, state: &HttpState, body: Body) -> Reply {
        state.check_fid_api(Caller::Trusted)?;
        let servers = lookup::peer_locations(&state.cluster, self.fid.volume).await?;
        let primary =
            servers.into_iter().next().ok_or_else(|| self.unreachable("none is running"))?;
        self.send_to(state, primary, body).await.map_err(|error| match error {
            PeerError::Unreachable { url, source } if source.is_connect() => {
                self.unreachable(&format!("{url}: {source}"))
            }
            error => unknown_outcome(error),
        })
    }

    fn unreachable(&self, cause: &str) -> Problem {
        let volume = self.fid.volume;
        let message = format!(
            "no replica of volume {volume} is reachable ({cause}); nothing was changed: try again"
        );
        Problem::new(Code::VolumeUnavailable, message)
    }

    async fn send_to(
        &self,
        state: &HttpState,
        server: PeerLocation,
        body: Body,
    ) -> Result<Response, PeerError> {
        let mut request = Request::new(body);
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = self.headers.clone();
        let server = ServerPorts { public: server.public.url, cluster: server.cluster_url };
        ClusterPortClient::for_trusted_clients(state.peers.clone()).send(&server, request).await
    }
}

fn unknown_outcome(cause: impl std::fmt::Display) -> Problem {
    let message = format!("{cause}, so the outcome is unknown: repeat the request");
    Problem::new(Code::WriteUnknown, message)
}
