//! Decides who besides its client may see a response of the public port: pages of other origins, and
//! shared caches.
//!
//! It applies to every response, also to an error, a redirect or one that another server has built.

use axum::http::{HeaderMap, HeaderValue, Method, header, request::Parts};
use dulse_shared::net::caching::{default_to_no_store, make_private};

use super::{forward::fid_of, needle_path, state::PublicPort};

const ANY: HeaderValue = HeaderValue::from_static("*");
/// The methods that CORS allows.
const VERBS: HeaderValue = HeaderValue::from_static("PUT, POST, GET, DELETE, OPTIONS");

pub(super) fn set(port: &PublicPort, request: &Parts, response: &mut HeaderMap) {
    if !needle_path::begins_with_volume(request.uri.path()) && fid_of(request).is_none() {
        default_to_no_store(response);
        return;
    }
    allow_every_origin(request, response);
    if port.settings.tokens.read.is_some() && request.method.is_safe() {
        make_private(response);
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
