//! Dispatches the requests of the public port. There is one handler for all, because no router
//! matches a needle's path faster than a test of its first character.
//!
//! `audience` adds the headers for CORS and for caches. The listener adds request ids, error bodies
//! and metrics.

use axum::{
    body::{Body, HttpBody},
    extract::Request,
    http::{HeaderMap, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    clock::BootTime,
    net::{
        address::ServerAddress,
        gateway::{Caller, fid_api_closed},
        incoming::Incoming,
        server::Answer,
        wrong_port::{is_s3_request, refuse_s3},
    },
    wire::{Code, Problem},
};
use futures_util::FutureExt;

use super::{
    audience, changes, delete,
    epoch_change::{self, EpochWait, FailedWrite},
    forward, hung_disk, link, pages, read, read_access,
    read_retry::{self, read_around_failover},
    state::{HttpSettings, PublicPort},
    tokens::{check_token, with_new_token},
    trust, tus, write,
};

impl Answer for PublicPort {
    const CHECKS_READERS: bool = false;

    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        self.respond(request).boxed()
    }
}

impl PublicPort {
    async fn respond(&self, request: Request) -> Response {
        let (mut parts, body) = request.into_parts();
        let routed = route(self, &mut parts, body).await;
        let mut response = if is_misdirected_s3(&parts, &routed) {
            refuse_s3("volume server", None)
        } else {
            routed.unwrap_or_else(Problem::into_response)
        };
        tus::add_headers(&parts, response.headers_mut());
        if self.caller == Caller::Public {
            audience::set(self, &parts, &mut response);
        }
        response
    }
}

/// Whether an S3 client has sent this request to the volume server by mistake. Only a request
/// without a fid counts, because a proxy may pass an S3 signature on with a fid.
fn is_misdirected_s3(request: &Parts, routed: &Result<Response, Problem>) -> bool {
    let lacks_fid = match routed {
        Ok(_) => request.uri.path() == "/",
        Err(problem) => matches!(problem.code, Code::BadFid | Code::Forbidden),
    };
    lacks_fid && is_s3_request(&request.headers)
}

async fn route(state: &PublicPort, request: &mut Parts, body: Body) -> Result<Response, Problem> {
    if request.method == Method::OPTIONS {
        return Ok(StatusCode::OK.into_response());
    }
    if let Some(response) = pages::serve(state, request) {
        return response;
    }
    if request.uri.path() == "/startupz" && request.method.is_safe() {
        return Box::pin(state.startup.check(&state.settings))
            .await
            .map(IntoResponse::into_response);
    }
    if request.uri.path() == "/changes" {
        return Box::pin(changes::serve(state, request)).await;
    }
    let begun = state.settings.clock.boot();
    let is_tus = state.caller != Caller::Gateway && tus::is_tus(request);
    let permitted = match state.caller {
        Caller::Gateway => Ok(()),
        _ if state.s3_only => Err(fid_api_closed()),
        _ if is_tus => tus::authorize(state, request),
        Caller::Trusted => link::attach(state, request).map(drop),
        Caller::Public => check_public(state, request),
    };
    let mut response = match permitted.and_then(|()| state.settings.masters.require_accepted()) {
        Ok(()) if is_tus => Box::pin(tus::serve(state, request, body)).await,
        Ok(()) if is_write(&request.method) && trust::is_untrusted(state) => {
            Box::pin(change_as_client(state, request, body)).await
        }
        Ok(()) => serve(state, request, body).await,
        Err(problem) => refuse(request, body, problem).await,
    };
    // A forwarded request is counted by the server that forwarded it.
    if forward::forward_count(request) == 0 {
        count(state, request, begun, &response);
    } else if let Err(problem) = &mut response
        && (state.caller, problem.code) == (Caller::Gateway, Code::VolumeNotFound)
    {
        // The volume has just moved. A gateway would take 404 to mean that the needle is gone.
        problem.code = Code::VolumeUnavailable;
    }
    response
}

fn check_public(state: &PublicPort, request: &mut Parts) -> Result<(), Problem> {
    refuse_master_route(state, request)?;
    state.settings.masters.access.require_protections(request.method.is_safe())?;
    if request.method.is_safe() {
        return read_access::admit(state, request);
    }
    if link::attach(state, request)? { Ok(()) } else { check_token(state, request) }
}

fn count(
    state: &PublicPort,
    request: &Parts,
    begun: BootTime,
    response: &Result<Response, Problem>,
) {
    let status =
        response.as_ref().map_or_else(|problem| problem.code.status(), |a| a.status().as_u16());
    let is_read = request.method.is_safe();
    let length =
        |headers: &HeaderMap| headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    let bytes = match response {
        _ if request.method == Method::HEAD => None,
        Ok(response) if is_read => {
            response.body().size_hint().exact().or_else(|| length(response.headers()))
        }
        _ => length(&request.headers),
    };
    let HttpSettings { traffic, clock, .. } = &state.settings;
    traffic.note(is_read, status >= 500, bytes.unwrap_or(0), clock.since(begun));
}

/// Discards the request body, then returns the error. A client that is still sending would
/// otherwise not see the response.
async fn refuse(request: &Parts, body: Body, problem: Problem) -> Result<Response, Problem> {
    Box::pin(Incoming::new(&request.headers, body).discard()).await;
    Err(problem)
}

/// Serves an authorized request for a needle.
pub(super) async fn serve(
    state: &PublicPort,
    request: &Parts,
    body: Body,
) -> Result<Response, Problem> {
    // Rare branches are boxed, because a future is as large as its largest branch, and is copied
    // whole.
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Box::pin(change(state, request, body)).await;
    }
    match read::read(state, request).await {
        Err(problem) if problem.code == Code::VolumeNotFound => {
            Box::pin(forward::read_from_holder(state, request)).await?.ok_or(problem)
        }
        Err(problem) if matches!(problem.code, Code::Corrupt | Code::Internal) => {
            Box::pin(forward::read_around_corruption(state, request)).await.ok_or(problem)
        }
        // Another member may reach more shards, or still be a full replica.
        Err(problem) if problem.code == Code::VolumeUnavailable => {
            match Box::pin(forward::read_from_other_replica(state, request)).await {
                Some(response) => Ok(response),
                None => read_retry::refuse_unavailable(state, request, problem),
            }
        }
        Err(problem) if problem.code == Code::NotReady => {
            Box::pin(read_around_failover(state, request)).await.ok_or(problem)
        }
        // Respond without a body, because some clients take any body for the file.
        Err(problem) if problem.code == Code::NotFound => Ok(StatusCode::NOT_FOUND.into_response()),
        response => response,
    }
}

fn is_write(method: &Method) -> bool {
    matches!(*method, Method::PUT | Method::POST | Method::DELETE)
}

/// Serves a write that has reached the public port, with the rights of its client.
async fn change_as_client(
    state: &PublicPort,
    request: &mut Parts,
    body: Body,
) -> Result<Response, Problem> {
    let trusted;
    let state = match trust::decide(state, request) {
        Ok(Some(client)) => {
            request.extensions.insert(client);
            state
        }
        Ok(None) => {
            trusted = state.for_trusted_clients();
            &trusted
        }
        Err(problem) => return refuse(request, body, problem).await,
    };
    change(state, request, body).await
}

async fn change(state: &PublicPort, request: &Parts, body: Body) -> Result<Response, Problem> {
    let method = &request.method;
    if !is_write(method) {
        let text = format!("unsupported method {method}: use GET, HEAD, PUT, POST or DELETE");
        return Err(Problem::new(Code::BadRequest, text));
    }
    // Keeps replication running until this write has its response, even if the server is stopping.
    let _write = state.settings.links.begin_write();
    let conditions = [header::IF_MATCH, header::IF_NONE_MATCH, header::IF_UNMODIFIED_SINCE];
    if let Some(name) = conditions.iter().find(|name| request.headers.contains_key(*name)) {
        let text = format!("{name} is not supported on a write to a fid: omit it, or use S3");
        return refuse(request, body, Problem::new(Code::BadRequest, text)).await;
    }
    change_at_primary(state, request, body).await
}

/// Performs or forwards a write, and does so again if a change of epoch interrupts it here.
async fn change_at_primary(
    state: &PublicPort,
    original: &Parts,
    mut body: Body,
) -> Result<Response, Problem> {
    let mut wait = EpochWait::new(state, forward::fid_of(original).map(|fid| fid.volume));
    let mut repeated: Option<Box<Parts>> = None;
    loop {
        let request = repeated.as_deref().unwrap_or(original);
        wait.begin_attempt().await;
        let changed = match forward::write_target(state, request).await {
            Ok(None) => change_here(state, request, body).await,
            Ok(Some(server)) => {
                let renewed = with_new_token(state, request);
                let request = renewed.as_deref().unwrap_or(request);
                let response =
                    Box::pin(forward::forward_write(state, request, body, &server)).await?;
                return Box::pin(trust::name_refused_client(state, request, response)).await;
            }
            Err(problem) => return refuse(request, body, problem).await,
        };
        body = match changed {
            Err(FailedWrite { problem, body: Some(body) }) if wait.was_interrupted(&problem) => {
                body
            }
            changed => return changed.map_err(|failed| failed.problem),
        };
        repeated = Some(Box::new(epoch_change::repeated(original)));
    }
}

async fn change_here(
    state: &PublicPort,
    request: &Parts,
    body: Body,
) -> Result<Response, FailedWrite> {
    if let Err(problem) = state.settings.store.level().active().require_lowest() {
        return refuse(request, body, problem).await.map_err(FailedWrite::from);
    }
    if let Err(problem) = hung_disk::admit(state, request).await {
        return Ok(refuse(request, body, problem).await?);
    }
    let changed = async {
        match request.method {
            Method::DELETE => Box::pin(delete::delete(state, request))
                .await
                .map_err(|problem| FailedWrite { problem, body: Some(Body::empty()) }),
            _ => write::write(state, request, body).await,
        }
    };
    tokio::select! {
        biased;
        response = changed => response,
        problem = hung_disk::interruption(state, request) => Err(problem.into()),
    }
}

/// Refuses a path that belongs to the master's API, with an error that gives the master's address.
fn refuse_master_route(port: &PublicPort, request: &Parts) -> Result<(), Problem> {
    let path = request.uri.path();
    let first = path.trim_start_matches('/').split('/').next().unwrap_or_default();
    if !matches!(first, "submit" | "dir" | "vol" | "col" | "collection" | "cluster") {
        return Ok(());
    }
    let masters = &port.settings.masters;
    let master = masters.reachable().first().map(ServerAddress::public);
    let master = master.or_else(|| masters.reported_to().pop_first()).unwrap_or_default();
    let text = format!(
        "{path} is served by the master, and this is a volume server: send the request to {}",
        port.http.url(&master, path)
    );
    Err(Problem::new(Code::BadFid, text))
}
