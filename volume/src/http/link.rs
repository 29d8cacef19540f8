//! Holds a request with an upload link to what the link permits, whoever sends it.
//!
//! The link travels in the request's extensions. `upload` checks the size as the body arrives.

use axum::http::{Method, request::Parts};
use dulse_shared::{
    form::{FileInfo, excerpt},
    net::upload_link::UploadLink,
    protocol::upload_query::UploadQuery,
    wire::{Code, Problem},
};

use super::{
    needle_path::{self, NeedlePath},
    query::Query,
    state::{HttpSettings, PublicPort},
    upload,
};

/// Checks the head of a write that shows a link, and attaches the link to it. Returns whether it does.
pub(super) fn attach(port: &PublicPort, request: &mut Parts) -> Result<bool, Problem> {
    let HttpSettings { tokens, clock, .. } = &port.settings;
    let Some(key) = tokens.write.as_ref().filter(|_| !request.method.is_safe()) else {
        return Ok(false);
    };
    let query = Query::new(request.uri.query());
    let link = key.link(query.value("jwt").as_deref(), &request.headers, clock.wall_secs())?;
    let Some(link) = link else { return Ok(false) };
    let fid = NeedlePath::parse(&needle_path::decode(request.uri.path())?)?.fid;
    if fid != link.fid || !matches!(request.method, Method::PUT | Method::POST) {
        let text = format!("this link permits only one upload to {}, by PUT or POST", link.fid);
        return Err(Problem::new(Code::Unauthorized, text));
    }
    let asked = UploadQuery::parse(query, false)?;
    let permitted = UploadQuery { modified_secs: asked.modified_secs, ..UploadQuery::default() };
    if asked != permitted || !upload::pairs(&request.headers).is_empty() {
        return Err(refusal("cannot have ttl, cm, chunkOf or a Seaweed- header"));
    }
    request.extensions.insert(link);
    Ok(true)
}

pub(super) fn of(request: &Parts) -> Option<&UploadLink> {
    request.extensions.get()
}

/// Checks what would be stored. Gzip data could expand far past the link's size.
///
/// Drops a name of another type than the link's, because a browser saves a download under its name.
pub(super) fn check_file(request: &Parts, file: &mut FileInfo) -> Result<(), Problem> {
    let Some(link) = of(request) else { return Ok(()) };
    if file.is_gzipped {
        return Err(refusal("cannot have Content-Encoding: gzip"));
    }
    let Some(types) = &link.types else { return Ok(()) };
    if !types.admit(&String::from_utf8_lossy(&file.mime)) {
        let given = excerpt(&file.mime);
        return Err(refusal(&format!("must have the type {types}, and this has {given:?}")));
    }
    if !types.admit_name(&String::from_utf8_lossy(&file.name)) {
        file.name.clear();
    }
    Ok(())
}

pub(super) fn already_used() -> Problem {
    Problem::new(Code::Conflict, "this link has been used for another upload: ask for a new one")
}

fn refusal(rule: &str) -> Problem {
    Problem::new(Code::BadRequest, format!("an upload by this link {rule}; nothing was stored"))
}
