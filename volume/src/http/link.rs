//! Holds a request with an upload link to what the link permits, whoever sends it.
//!
//! The link travels in the request's extensions. `upload` checks the size as the body arrives.

use axum::http::{Method, request::Parts};
use bytes::Bytes;
use dulse_shared::{
    form::{FileInfo, Metadata, excerpt},
    net::{
        token::{ValidLink, shown_token},
        upload_link::UploadLink,
        upload_query::UploadQuery,
    },
    wire::{Code, Problem},
};

use super::{
    needle_path::{self, NeedlePath},
    query::Query,
    state::{HttpSettings, PublicPort},
};
use crate::engine::volume::Volume;

/// Checks the head of a write that shows a link, and attaches the link to it. Returns whether it does.
pub(super) fn attach(port: &PublicPort, request: &mut Parts) -> Result<bool, Problem> {
    if request.method.is_safe() {
        return Ok(false);
    }
    attach_for(&[Method::PUT, Method::POST], port, request)
}

/// Like [`attach`], for a request that may have any of these `methods`.
pub(super) fn attach_for(
    methods: &[Method],
    port: &PublicPort,
    request: &mut Parts,
) -> Result<bool, Problem> {
    let HttpSettings { tokens, clock, store, .. } = &port.settings;
    let Some(key) = &tokens.write else { return Ok(false) };
    let query = Query::new(request.uri.query());
    let jwt = query.value("jwt");
    let Some(token) = shown_token(jwt.as_deref(), &request.headers) else { return Ok(false) };
    let Some(valid) = key.upload_link(token, clock.wall_secs())? else { return Ok(false) };
    let ValidLink { claims: link, expires_at_secs } = valid;
    let fid = NeedlePath::parse(&needle_path::decode(request.uri.path())?)?.fid;
    if fid != link.fid || !methods.contains(&request.method) {
        let text =
            format!("this link permits only one upload to {}, by PUT, POST or tus", link.fid);
        return Err(Problem::new(Code::Unauthorized, text));
    }
    let asked = UploadQuery::parse(query, false)?;
    let permitted = UploadQuery { modified_secs: asked.modified_secs, ..UploadQuery::default() };
    if asked != permitted || !Metadata::of(&request.headers).is_empty() {
        return Err(refusal("cannot have ttl, cm, chunkOf or a Seaweed- header"));
    }
    if !link.meta.is_empty() {
        store.level().active().require_links("an upload link with metadata")?;
    }
    let issued = Issued { token: token.to_owned(), expires_at_secs };
    request.extensions.insert(link);
    request.extensions.insert(issued);
    Ok(true)
}

/// The token of a request's link.
#[derive(Clone)]
pub(super) struct Issued {
    pub(super) token: String,
    pub(super) expires_at_secs: u64,
}

pub(super) fn of(request: &Parts) -> Option<&UploadLink> {
    request.extensions.get()
}

/// The pairs to store with an upload: those of its link, or else those of its headers.
pub(super) fn pairs(request: &Parts, volume: &Volume) -> Result<Bytes, Problem> {
    match of(request) {
        // The pairs could pass for the record of an S3 object.
        Some(link) if !link.meta.is_empty() && volume.collection().is_s3() => {
            Err(refusal("cannot have metadata in the collection s3"))
        }
        Some(link) => Ok(link.meta.to_pairs().into()),
        None => Ok(Metadata::of(&request.headers).to_pairs().into()),
    }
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
