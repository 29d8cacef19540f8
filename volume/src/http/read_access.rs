//! Decides what a public read may see under a read key.
//!
//! The first server checks the token. If some collections are public, it lets a read without a valid
//! token pass, marked as [`PublicOnly`]. Only a server that has the volume knows its collection.

use axum::http::{Uri, request::Parts};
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

/// Marks a read without a valid token, and has the error of the token that it shows.
#[derive(Clone)]
pub(super) struct PublicOnly(pub(super) Option<Problem>);

/// Marks a read by a download link, and has the link's expiry in seconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct LinkExpiry(pub(super) u64);

pub(super) fn admit(port: &PublicPort, request: &mut Parts) -> Result<(), Problem> {
    let tokens = &port.settings.tokens;
    let Some(key) = &tokens.read else { return Ok(()) };
    let has_public_files = !tokens.public_collections.is_empty();
    let jwt = Query::new(request.uri.query()).value("jwt");
    let link = match shown_token(jwt.as_deref(), &request.headers) {
        Some(token) => follow_link(port, key, &request.uri, token),
        None if has_public_files => {
            request.extensions.insert(PublicOnly(None));
            return Ok(());
        }
        None => Ok(None),
    };
    let checked = link.and_then(|link| {
        let Some((target, expiry)) = link else { return check_token(port, request) };
        request.uri = target;
        request.extensions.insert(expiry);
        Ok(())
    });
    match checked {
        Err(refusal) if has_public_files => {
            request.extensions.insert(PublicOnly(Some(refusal)));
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
        Some(PublicOnly(refusal)) if !is_listed(port, volume) => {
            refusal.clone().map_or_else(|| check_token(port, request), Err)
        }
        _ => Ok(()),
    }
}

/// Whether the volume's collection is among the public ones.
pub(super) fn is_listed(port: &PublicPort, volume: &Volume) -> bool {
    port.settings.tokens.public_collections.contains(volume.collection())
}

/// The target that replaces `asked`, and its expiry. `None` if `token` is no download link.
fn follow_link(
    port: &PublicPort,
    key: &TokenKey,
    asked: &Uri,
    token: &str,
) -> Result<Option<(Uri, LinkExpiry)>, Problem> {
    let Some(link) = key.download_link(token, port.settings.clock.wall_secs())? else {
        return Ok(None);
    };
    let ValidLink { claims: DownloadLink { fid, query }, expires_at_secs } = link;
    if NeedlePath::parse(&needle_path::decode(asked.path())?)?.fid != fid {
        return Err(Problem::new(Code::Unauthorized, "the download link is for another file"));
    }
    let mut target = format!("/{fid}?jwt={token}");
    if !query.is_empty() {
        target = format!("{target}&{}", link_query(form_urlencoded::parse(query.as_bytes()))?);
    }
    let target = if asked.path_and_query().is_some_and(|asked| asked.as_str() == target) {
        asked.clone()
    } else {
        let invalid =
            |_| Problem::new(Code::Unauthorized, "the download link is not valid in a URL");
        target.parse().map_err(invalid)?
    };
    Ok(Some((target, LinkExpiry(expires_at_secs))))
}
