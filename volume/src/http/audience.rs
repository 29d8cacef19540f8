//! Decides who besides its client may see a response of the public port: pages of other origins, and
//! shared caches.
//!
//! It applies to every response, also to an error, a redirect or one that another server has built.

use axum::{
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::Response,
};
use dulse_shared::net::caching::{default_to_no_store, make_private};

use super::{
    forward::fid_of,
    needle_path,
    read_access::{LinkExpiry, PublicOnly},
    state::PublicPort,
};

const ANY: HeaderValue = HeaderValue::from_static("*");
/// The methods that CORS allows.
const VERBS: HeaderValue = HeaderValue::from_static("PUT, POST, GET, DELETE, OPTIONS, HEAD, PATCH");

pub(super) fn set(port: &PublicPort, request: &Parts, response: &mut Response) {
    let has_file = response.status().is_success() || response.status() == StatusCode::NOT_MODIFIED;
    let response = response.headers_mut();
    if !needle_path::begins_with_volume(request.uri.path()) && fid_of(request).is_none() {
        default_to_no_store(response);
        return;
    }
    allow_every_origin(request, response);
    if port.settings.tokens.read.is_none() || !request.method.is_safe() {
        return;
    }
    if has_file && let Some(LinkExpiry(at_secs)) = request.extensions.get() {
        make_private(response, Some(at_secs.saturating_sub(port.settings.clock.wall_secs())));
    } else if !has_file || request.extensions.get::<PublicOnly>().is_none() {
        // A file that was served without a valid token is public.
        make_private(response, None);
    }
}

/// Lets the scripts of any page read a response. A request without `Origin` gets these headers too,
/// because a browser caches the response to an `<img>`, and gives it to a later `fetch`.
fn allow_every_origin(request: &Parts, response: &mut HeaderMap) {
    response.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, ANY);
    response.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, ANY);
    if request.headers.contains_key(header::ORIGIN) {
        response.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    if request.method == Method::OPTIONS {
        response.insert(header::ACCESS_CONTROL_ALLOW_METHODS, VERBS);
        response.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, ANY);
    }
}
