//! Authorizes a tus request, and takes it to the primary of its fid's volume.

use axum::{
    body::Body,
    http::{HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    net::{gateway::ServerPorts, incoming::Incoming},
    wire::{Code, Problem},
};

use super::{
    create::create,
    draft::{Stored, Upload},
    headers::{self, LENGTH, METHOD_OVERRIDE, OFFSET, PATCH_TYPE, RESUMABLE, VERSION, invalid},
    patch::patch,
};
use crate::http::{
    epoch_change::EpochWait, error::volume_not_here, forward, hung_disk, link, query::Query,
    state::PublicPort,
};

const METHODS: [Method; 3] = [Method::POST, Method::PATCH, Method::HEAD];

/// Attaches the request's upload link, without which there is no tus.
pub(in crate::http) fn authorize(port: &PublicPort, request: &mut Parts) -> Result<(), Problem> {
    if let Some(method) = request.headers.remove(METHOD_OVERRIDE) {
        let method = Method::from_bytes(method.as_bytes());
        request.method = method.map_err(|_| invalid("X-HTTP-Method-Override names no method"))?;
    }
    if !METHODS.contains(&request.method) {
        let text = "tus takes POST, PATCH and HEAD: an upload that is given up ends with its link";
        return Err(Problem::new(Code::MethodNotAllowed, text));
    }
    if !link::attach_for(&METHODS, port, request)? {
        let text = "a tus request needs an upload link: get one from /dir/assign?maxSize=SIZE";
        return Err(Problem::new(Code::Unauthorized, text));
    }
    port.settings.store.level().active().require_links("tus")
}

pub(in crate::http) async fn serve(
    port: &PublicPort,
    request: &Parts,
    body: Body,
) -> Result<Response, Problem> {
    if let Some((status, problem)) = protocol_error(request) {
        Incoming::new(&request.headers, body).discard().await;
        return Ok((status, problem).into_response());
    }
    let _write = port.settings.links.begin_write();
    let upload = match locate(port, request).await {
        Ok(Primary::Here(upload)) => *upload,
        // The link goes on unchanged, because its expiry reaches the reminder.
        Ok(Primary::Elsewhere(server)) => {
            return forward::forward_write(port, request, body, &server).await;
        }
        Err(problem) => {
            Incoming::new(&request.headers, body).discard().await;
            return Err(problem);
        }
    };
    let body = Incoming::new(&request.headers, body);
    match request.method {
        Method::POST => create(&upload, request, body).await,
        Method::PATCH => patch(upload, request, body).await,
        _ => head(&upload).await,
    }
}

enum Primary {
    Here(Box<Upload>),
    Elsewhere(ServerPorts),
}

async fn locate(port: &PublicPort, request: &Parts) -> Result<Primary, Problem> {
    let link = link::of(request).ok_or_else(|| invalid("the request has no link"))?;
    let fid = link.fid;
    let location = link.location.clone();
    EpochWait::new(port, Some(fid.volume)).begin_attempt().await;
    if let Some(server) = forward::write_target(port, request).await? {
        return Ok(Primary::Elsewhere(server));
    }
    hung_disk::admit(port, request).await?;
    let store = &port.settings.store;
    let volume = store.volume(fid.volume).ok_or_else(|| {
        let problem = volume_not_here(store, fid.volume);
        // A client takes 404 for the end of its upload, but the volume has only just moved.
        let is_forwarded = forward::forward_count(request) > 0;
        if is_forwarded { Problem { code: Code::VolumeUnavailable, ..problem } } else { problem }
    })?;
    Ok(Primary::Here(Box::new(Upload { port: port.for_trusted_clients(), volume, fid, location })))
}

/// The flaws of a request that tus gives a status of its own, or that no method may have.
fn protocol_error(request: &Parts) -> Option<(StatusCode, Problem)> {
    let headers = &request.headers;
    if headers.get(RESUMABLE) != Some(&VERSION) {
        return Some((
            StatusCode::PRECONDITION_FAILED,
            invalid("the header Tus-Resumable must be 1.0.0"),
        ));
    }
    if request.method == Method::PATCH
        && headers.get(header::CONTENT_TYPE).is_none_or(|it| it != PATCH_TYPE)
    {
        let problem = invalid(format!("the Content-Type of a PATCH must be {PATCH_TYPE}"));
        return Some((StatusCode::UNSUPPORTED_MEDIA_TYPE, problem));
    }
    let has_time = Query::new(request.uri.query()).value("ts").is_some();
    let problem = headers::refuse_extensions(headers).err();
    let problem = problem.or_else(|| has_time.then(|| invalid("a tus upload cannot have ts")))?;
    Some((StatusCode::BAD_REQUEST, problem))
}

async fn head(upload: &Upload) -> Result<Response, Problem> {
    let _lock = upload.lock().await;
    let (offset, length) = match upload.read().await?.ok_or_else(|| upload.not_found())? {
        Stored::Draft(draft) => {
            upload.require_writable()?;
            (draft.offset(), draft.mark.length)
        }
        Stored::File { length, .. } => (length, length),
    };
    Ok([(OFFSET, HeaderValue::from(offset)), (LENGTH, length.into())].into_response())
}
