//! Forwards requests between volume servers: a write to the primary, a read to an intact replica,
//! and either to a server that has the volume if this one does not.
//!
//! The receiver of a forwarded request does not search again, so requests cannot loop. A request
//! keeps its caller's permissions: a public one goes to public ports only.

use std::{fmt::Display, time::Duration};

use axum::{
    body::{Body, HttpBody},
    http::{HeaderValue, Request, StatusCode, header, request::Parts, uri::PathAndQuery},
    response::{IntoResponse, Response},
};
use dulse_image::Transform;
use dulse_shared::{
    id::{Fid, VolumeId},
    net::{
        gateway::{Caller, ServerPorts},
        peer::{CallError, PeerError},
        public_url::{HOST_PLACEHOLDER, host_of, request_host},
        route::Get,
        routes,
        trust::FORWARDED,
    },
    wire::{Code, Neighbour, PeerLocation, Problem, queries::LookupQuery},
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use http_body_util::BodyExt;
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use super::{
    error::require_current,
    manifest,
    needle_path::{self, NeedlePath},
    read_retry::await_failover,
    state::PublicPort,
};
use crate::config::ReadMode;

/// The maximum number of times that a request is forwarded: once to a server that has the volume,
/// from there to the primary, and from there to its successor if the volume has just moved.
const MAX_FORWARDS: u8 = 3;
/// The timeout of a volume lookup. A master serves lookups from memory, but waits a second if it
/// has just started.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a forwarded read waits for the response to begin before it tries the next server.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The base timeout for a forwarded write's response, counted from its last byte. More time is
/// added for a long body.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of times that a forwarded write's timeout runs. It restarts while the server
/// is not silent, because the write may be queued.
const MAX_WRITE_TIMEOUTS: u32 = 8;
/// How often a forwarded write without a response asks the masters whether its server is alive.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(400);
const SLOWEST_BYTES_A_SECOND: u64 = 16 << 20;

/// How many servers are asked concurrently for a volume that no master can locate.
const SEARCH_WIDTH: usize = 16;

/// Why the servers of a volume are unknown.
pub(super) enum LookupError {
    /// A master reports that no replica is available.
    Unavailable(Problem),
    NoMaster(VolumeId),
}

impl From<LookupError> for Problem {
    fn from(error: LookupError) -> Self {
        match error {
            LookupError::Unavailable(problem) => problem,
            LookupError::NoMaster(id) => Self::new(
                Code::VolumeUnavailable,
                format!(
                    "volume {id} is not on this server, and no master is reachable: retry later"
                ),
            ),
        }
    }
}

/// The server to forward a write to, or `None` if this one handles it.
pub(super) async fn write_target(
    state: &PublicPort,
    request: &Parts,
) -> Result<Option<ServerPorts>, Problem> {
    let Some(fid) = fid_of(request) else { return Ok(None) };
    check_replication_runs(state, fid.volume)?;
    towards_primary(state, request, fid.volume).await
}

/// Refuses a write to a replicated volume while the server is stopping. Replication then runs only
/// until the earlier writes have finished, so a later one, such as the next needle of an S3 upload,
/// would wait until it times out.
fn check_replication_runs(state: &PublicPort, id: VolumeId) -> Result<(), Problem> {
    let settings = &state.settings;
    if settings.tasks.is_stopping()
        && settings.store.volume(id).is_some_and(|volume| volume.config().members.len() > 1)
    {
        let message = format!(
            "a server with a replica of volume {id} is shutting down: try again, or request a new \
             fid from the master"
        );
        return Err(Problem::new(Code::NotReady, message));
    }
    Ok(())
}

/// The next server to forward to in order to reach a volume's primary. `None` if this server should
/// handle the request.
pub(super) async fn towards_primary(
    state: &PublicPort,
    request: &Parts,
    id: VolumeId,
) -> Result<Option<ServerPorts>, Problem> {
    let store = &state.settings.store;
    match store.volume(id) {
        Some(_) if forward_count(request) >= MAX_FORWARDS => Ok(None),
        Some(volume) => match store.neighbours().primary(&volume) {
            Some(primary) => Ok(Some(neighbour_ports(primary))),
            None if volume.config().is_shared() => Ok(None),
            None => require_current(&volume).map(|()| None),
        },
        None => Ok(Box::pin(find(state, request, id)).await?.into_iter().next().map(holder_ports)),
    }
}

/// Forwards a write and returns the response. It is never retried, because it could take effect
/// twice.
pub(super) async fn forward_write(
    state: &PublicPort,
    request: &Parts,
    body: Body,
    server: &ServerPorts,
) -> Result<Response, Problem> {
    let url = &server.public;
    let len = body.size_hint().exact().unwrap_or(state.settings.max_needle_bytes);
    let limit = WRITE_TIMEOUT + Duration::from_secs(len / SLOWEST_BYTES_A_SECOND);
    // The timeout starts when the body is dropped, which happens once it is fully sent.
    let (sent, is_sent) = oneshot::channel::<()>();
    let body = Body::new(body.map_frame(move |frame| (frame, &sent).0));
    let response = send(state, server, forwarded(request, body));
    let deadline = async {
        drop(is_sent.await);
        // Keep waiting while the server is alive, because it ends the write itself if its volume
        // makes no progress.
        for _ in 0..MAX_WRITE_TIMEOUTS {
            sleep(limit).await;
            if is_silent(state, url, READ_TIMEOUT).await {
                return;
            }
        }
    };
    tokio::select! {
        response = response => response.map_err(|error| problem(url, &error)),
        () = deadline => Err(unknown(&format!("the request to {url} timed out"))),
        () = await_death(state, request, server) => Err(unknown(&format!("{url} became unreachable"))),
    }
}

/// Resolves once two lookups in a row no longer list `server` for the request's volume, and it is
/// silent. A single such lookup could come from a master that has just started. A server that is not
/// silent may have passed the write on, at the end of a move.
async fn await_death(state: &PublicPort, request: &Parts, server: &ServerPorts) {
    let mut misses = 0;
    while misses < 2 {
        sleep(LIVENESS_INTERVAL).await;
        let Some(fid) = fid_of(request) else { continue };
        let is_missing = match find(state, request, fid.volume).await {
            Ok(holders) => {
                !holders.is_empty() && holders.iter().all(|it| it.public.url != server.public)
            }
            Err(LookupError::Unavailable(_)) => true,
            Err(LookupError::NoMaster(_)) => false,
        };
        let is_dead = is_missing && is_silent(state, &server.public, LIVENESS_INTERVAL).await;
        misses = if is_dead { misses + 1 } else { 0 };
    }
}

/// Whether the server's machine neither responds nor refuses a connection. A stopping server closes
/// its port but finishes its requests, and one that has exited resets their connections.
async fn is_silent(state: &PublicPort, url: &str, limit: Duration) -> bool {
    let probe = timeout(limit, state.http.download(url, Get::new("/healthz"))).await;
    !matches!(
        probe,
        Ok(Ok(_) | Err(PeerError::Unreachable { source: CallError::NobodyListens(_), .. }))
    )
}

/// Forwards a read to one server, and returns its response, even if that is an error.
pub(super) async fn forward_read(
    state: &PublicPort,
    request: &Parts,
    server: &ServerPorts,
    limit: Duration,
) -> Result<Response, Problem> {
    let cause = match timeout(limit, send(state, server, forwarded(request, Body::empty()))).await {
        Ok(Ok(response)) => return Ok(response),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("{} does not respond", server.public),
    };
    Err(Problem::new(Code::VolumeUnavailable, format!("cannot forward the request: {cause}")))
}

/// Proxies or redirects a read of a volume that this server lacks. `None` means that the caller
/// reports it as not found.
pub(super) async fn read_from_holder(
    state: &PublicPort,
    request: &Parts,
) -> Result<Option<Response>, Problem> {
    let mode = state.settings.read_mode;
    if mode == ReadMode::Proxy
        && let Some(response) = read_from_last_holder(state, request).await
    {
        return Ok(Some(response));
    }
    let found = match fid_of(request).filter(|_| mode != ReadMode::Local) {
        Some(fid) => find(state, request, fid.volume).await,
        None => Ok(Vec::new()),
    };
    if let (ReadMode::Proxy, Err(LookupError::NoMaster(volume))) = (mode, &found) {
        if let Some(response) = search(state, request, *volume).await {
            return Ok(Some(response));
        }
        if let Some(response) = await_failover(state, request).await {
            return Ok(Some(response));
        }
    }
    let holders = found?;
    let Some(first) = holders.first() else {
        return Ok(None);
    };
    if mode == ReadMode::Redirect {
        let path = request.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let host = request_host(&request.headers).unwrap_or(host_of(&first.public.url));
        let server = first.public.public_url.replace(HOST_PLACEHOLDER, host);
        let target = HeaderValue::from_bytes(state.http.url(&server, path).as_bytes());
        let target = target.map(|target| [(header::LOCATION, target)]);
        return Ok(target.ok().map(|to| (StatusCode::TEMPORARY_REDIRECT, to).into_response()));
    }
    let response = ask_others(state, request, holders.into_iter().map(holder_ports)).await;
    let Some((server, response)) = response.filter(|(_, it)| !lacks_volume(it)) else {
        let text = "no replica of this volume is reachable: retry later";
        let response = await_failover(state, request).await;
        return response.map(Some).ok_or_else(|| Problem::new(Code::VolumeUnavailable, text));
    };
    if let Some(fid) = fid_of(request).filter(|_| has_found(&response)) {
        state.holders.note(fid.volume, server, state.settings.clock.boot());
    }
    Ok(Some(response))
}

/// Forwards a read to the server that last served this volume. Only a success is returned, because
/// the volume may have moved since.
async fn read_from_last_holder(state: &PublicPort, request: &Parts) -> Option<Response> {
    let volume = fid_of(request).filter(|_| forward_count(request) == 0)?.volume;
    let server = state.holders.find(volume, state.settings.clock.boot())?;
    let response = first_success(state, request, [server].into_iter()).await;
    if response.is_none() {
        state.holders.forget(volume);
    }
    response
}

/// Searches for a volume without the masters: asks the server that last served it, and then all
/// others. Only a success is returned.
async fn search(state: &PublicPort, request: &Parts, volume: VolumeId) -> Option<Response> {
    let last = state.holders.last(volume);
    let all = state.directory.servers();
    for servers in std::iter::once(last.as_slice()).chain(all.chunks(SEARCH_WIDTH)) {
        let mut responses = FuturesUnordered::new();
        for server in servers {
            responses.push(ask_others(state, request, std::iter::once(server.clone())));
        }
        while let Some(response) = responses.next().await {
            if let Some((server, response)) = response.filter(|(_, it)| has_found(it)) {
                state.holders.note(volume, server, state.settings.clock.boot());
                return Some(response);
            }
        }
    }
    None
}

/// The timeout for a forwarded read's response to begin. An image transformation gets longer,
/// because it may have to wait for a worker.
fn read_timeout(request: &Parts) -> Duration {
    match Transform::parse(request.uri.query().unwrap_or_default()) {
        Ok(Some(_)) => READ_TIMEOUT + dulse_image::WAIT_LIMIT,
        _ => READ_TIMEOUT,
    }
}

/// Asks the masters which other servers have the volume.
async fn find(
    state: &PublicPort,
    request: &Parts,
    id: VolumeId,
) -> Result<Vec<PeerLocation>, LookupError> {
    let settings = &state.settings;
    if settings.store.unserved_reason(id).is_some() || forward_count(request) > 0 {
        return Ok(Vec::new());
    }
    let mut holders = look_up(state, request, id).await?;
    let is_known = !holders.is_empty();
    holders.retain(|at| at.public.url != settings.url);
    if is_known && holders.is_empty() {
        let text = format!("volume {id} has no available replica: see `dulse status`");
        return Err(LookupError::Unavailable(Problem::new(Code::VolumeUnavailable, text)));
    }
    Ok(holders)
}

/// Asks the masters for the servers that have the volume, including this one. The list is empty if
/// the volume does not exist.
pub(super) async fn look_up(
    state: &PublicPort,
    request: &Parts,
    id: VolumeId,
) -> Result<Vec<PeerLocation>, LookupError> {
    let settings = &state.settings;
    let route = routes::LOOKUP.with(&LookupQuery { volume: id, write: !request.method.is_safe() });
    for master in settings.masters.reachable() {
        let response =
            settings.links.peers.fetch(&master.cluster(), route.clone(), LOOKUP_TIMEOUT).await;
        match response {
            Ok(found) => return Ok(found.locations),
            Err(PeerError::Refused { code: Some(Code::VolumeNotFound), .. }) => {
                return Ok(Vec::new());
            }
            Err(PeerError::Refused { code: Some(Code::VolumeUnavailable), message, .. }) => {
                let problem = Problem::new(Code::VolumeUnavailable, message);
                return Err(LookupError::Unavailable(problem));
            }
            Err(error) => tracing::debug!("lookup of volume {id} failed: {error}"),
        }
    }
    Err(LookupError::NoMaster(id))
}

/// Whether a response says that the volume has left that server since the lookup. The 404 for a
/// missing needle differs by having no body.
pub(super) fn lacks_volume(response: &Response) -> bool {
    response.status() == StatusCode::NOT_FOUND
        && response.headers().contains_key(header::CONTENT_TYPE)
}

/// Whether a response to a read is a success, or the verdict on a condition or a range.
fn has_found(response: &Response) -> bool {
    matches!(response.status().as_u16(), 200..300 | 304 | 412 | 416)
}

/// Serves a needle that is corrupt or unreadable here from another replica. If none responds, this one
/// is read again, and then does not give up at its first error.
pub(super) async fn read_around_corruption(
    state: &PublicPort,
    request: &Parts,
) -> Option<Response> {
    let fid = fid_of(request)?;
    let store = &state.settings.store;
    let volume = store.volume(fid.volume)?;
    if forward_count(request) > 0 {
        return None;
    }
    let others = store.neighbours().others(&volume).0;
    match ask_others(state, request, others.into_iter().map(neighbour_ports)).await {
        Some((_, response)) => Some(response),
        None if volume.config().is_shared() => {
            let (mut again, _) = forwarded(request, Body::empty()).into_parts();
            again.extensions = request.extensions.clone();
            manifest::ask(state.clone(), again).await.ok().filter(has_found)
        }
        None => None,
    }
}

/// Serves a needle from another replica while this replica may not serve it, for example during its
/// transfer.
pub(super) async fn read_from_other_replica(
    state: &PublicPort,
    request: &Parts,
) -> Option<Response> {
    let store = &state.settings.store;
    let volume = store.volume(fid_of(request).filter(|_| forward_count(request) == 0)?.volume)?;
    let others = store.neighbours().others(&volume).0;
    first_success(state, request, others.into_iter().map(neighbour_ports)).await
}

/// Tries the servers in turn, and returns the first response only if it is a success. These servers
/// may have lost the volume, so their 404 says nothing about the needle.
async fn first_success(
    state: &PublicPort,
    request: &Parts,
    servers: impl Iterator<Item = ServerPorts>,
) -> Option<Response> {
    let (_, response) = ask_others(state, request, servers).await?;
    has_found(&response).then_some(response)
}

/// Tries the servers in turn. Returns the first response that is not a server error, and its
/// sender.
async fn ask_others(
    state: &PublicPort,
    request: &Parts,
    servers: impl Iterator<Item = ServerPorts>,
) -> Option<(ServerPorts, Response)> {
    for server in servers {
        let response = ask(state, request, &server).await;
        if let Some(response) = response.filter(|it| !it.status().is_server_error()) {
            return Some((server, response));
        }
    }
    None
}

/// Forwards a read to one server. Returns its response of any status, if one arrives in time.
pub(super) async fn ask(
    state: &PublicPort,
    request: &Parts,
    server: &ServerPorts,
) -> Option<Response> {
    let response = send(state, server, forwarded(request, Body::empty()));
    let response = timeout(read_timeout(request), response).await.ok()?;
    let log = |error: &_| tracing::warn!("cannot forward a read to another volume server: {error}");
    response.inspect_err(log).ok()
}

async fn send(
    state: &PublicPort,
    server: &ServerPorts,
    request: Request<Body>,
) -> Result<Response, PeerError> {
    let cluster_ports = match state.caller {
        Caller::Gateway => Some(&state.gateway),
        Caller::Trusted => Some(&state.trusted),
        Caller::Public => None,
    };
    match cluster_ports {
        // Boxed, or the future of every request would be as large.
        Some(client) => Box::pin(client.send(server, request)).await,
        None => Ok(state.http.forward(&server.public, request).await?.into_response()),
    }
}

pub(super) fn neighbour_ports(server: Neighbour) -> ServerPorts {
    ServerPorts { public: server.url, cluster: server.cluster_url }
}

pub(super) fn holder_ports(server: PeerLocation) -> ServerPorts {
    ServerPorts { public: server.public.url, cluster: server.cluster_url }
}

pub(super) fn fid_of(request: &Parts) -> Option<Fid> {
    let path = needle_path::decode(request.uri.path()).ok()?;
    Some(NeedlePath::parse(&path).ok()?.fid)
}

pub(super) fn forward_count(request: &Parts) -> u8 {
    let times = request.headers.get(FORWARDED).map(|times| times.to_str().map(str::parse));
    times.map_or(0, |times| times.ok().and_then(Result::ok).unwrap_or(MAX_FORWARDS))
}

fn forwarded(request: &Parts, body: Body) -> Request<Body> {
    let mut forwarded = Request::new(body);
    *forwarded.method_mut() = request.method.clone();
    *forwarded.uri_mut() = request.uri.clone();
    forwarded.headers_mut().clone_from(&request.headers);
    forwarded
        .headers_mut()
        .insert(FORWARDED, HeaderValue::from(u16::from(forward_count(request)) + 1));
    forwarded
}

fn problem(url: &str, error: &PeerError) -> Problem {
    if let PeerError::Unreachable { source, .. } = error
        && source.is_connect()
    {
        let text = format!(
            "cannot forward the write to volume server {url} ({source}); nothing was stored: \
             retry, or for a new file, assign a new fid"
        );
        return Problem::new(Code::VolumeReadOnly, text);
    }
    unknown(error)
}

fn unknown(why: &dyn Display) -> Problem {
    Problem::new(Code::WriteUnknown, format!("{why}: the write may or may not have been stored"))
}
