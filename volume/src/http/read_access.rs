//! Decides what a public read may see under a read key.
//!
//! The first server checks the token. If some collections are public, it lets a read without a valid
//! token pass, marked as [`PublicOnly`]. Only a server that has the volume knows its collection.

use axum::http::request::Parts;
use dulse_image::link_query;
use dulse_shared::{
    net::{
        download_link::DownloadLink,
        token::{TokenKey, ValidLink, shown_token},
    },
    wire::{Code, Problem},
};

use super::{
    needle_path::{self, NeedlePath},
    query::Query,
    state::PublicPort,
    tokens::check_token,
};
use crate::engine::volume::Volume;

/// Marks a read without a valid token, and has its error for a private file.
#[derive(Clone)]
pub(super) struct PublicOnly(pub(super) Problem);

/// Marks a read by a download link, and has the link's expiry in seconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct LinkExpiry(pub(super) u64);

pub(super) fn admit(port: &PublicPort, request: &mut Parts) -> Result<(), Problem> {
    let tokens = &port.settings.tokens;
    let Some(key) = &tokens.read else { return Ok(()) };
    let checked = follow_link(port, key, request)
        .and_then(|is_link| if is_link { Ok(()) } else { check_token(port, request) });
    match checked {
        Err(refusal) if !tokens.public_collections.is_empty() => {
            request.extensions.insert(PublicOnly(refusal));
            Ok(())
        }
        checked => checked,
    }
}

/// Fails if the request may not read from `volume`. It precedes the search for the needle, whose
/// existence is private too.
pub(super) fn check_volume(
    port: &PublicPort,
    request: &Parts,
    volume: &Volume,
) -> Result<(), Problem> {
    match request.extensions.get() {
        Some(PublicOnly(refusal)) if !is_listed(port, volume) => Err(refusal.clone()),
        _ => Ok(()),
    }
}

/// Whether the volume's collection is among the public ones.
pub(super) fn is_listed(port: &PublicPort, volume: &Volume) -> bool {
    port.settings.tokens.public_collections.contains(volume.collection())
}

/// Replaces the request's target by that of its download link. Returns whether it shows one.
fn follow_link(port: &PublicPort, key: &TokenKey, request: &mut Parts) -> Result<bool, Problem> {
    let jwt = Query::new(request.uri.query()).value("jwt");
    let Some(token) = shown_token(jwt.as_deref(), &request.headers) else { return Ok(false) };
    let Some(link) = key.download_link(token, port.settings.clock.wall_secs())? else {
        return Ok(false);
    };
    let ValidLink { claims: DownloadLink { fid, query }, expires_at_secs } = link;
    if NeedlePath::parse(&needle_path::decode(request.uri.path())?)?.fid != fid {
        return Err(Problem::new(Code::Unauthorized, "the download link is for another file"));
    }
    let mut target = format!("/{fid}?jwt={token}");
    if !query.is_empty() {
        target = format!("{target}&{}", link_query(form_urlencoded::parse(query.as_bytes()))?);
    }
    if request.uri.path_and_query().is_none_or(|asked| asked.as_str() != target) {
        let invalid =
            |_| Problem::new(Code::Unauthorized, "the download link is not valid in a URL");
        request.uri = target.parse().map_err(invalid)?;
    }
    request.extensions.insert(LinkExpiry(expires_at_secs));
    Ok(true)
}
