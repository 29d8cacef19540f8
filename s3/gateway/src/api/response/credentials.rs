//! Keeps a cache from giving a response to a client that lacks the request's credentials. Pure.
//!
//! An object's `Cache-Control` stays as it is stored, because CDNs rely on it and copies store it. A
//! presigned URL needs no `Vary`, because it is its own cache key.

use axum::response::Response;
use dulse_shared::net::caching::Vary;
use http::{HeaderMap, HeaderName, header};

const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-key";

/// The credentials in a request's headers.
#[derive(Clone, Copy)]
pub(crate) struct Credentials {
    has_authorization: bool,
    has_customer_key: bool,
}

impl Credentials {
    pub(crate) fn of(request: &HeaderMap) -> Self {
        Self {
            has_authorization: request.contains_key(header::AUTHORIZATION),
            has_customer_key: request.contains_key(const { HeaderName::from_static(CUSTOMER_KEY) }),
        }
    }

    /// Names the credentials in the response's `Vary`. RFC 9111 forbids a shared cache to reuse most
    /// responses to a request with `Authorization`, but nginx does.
    pub(crate) fn bind(self, mut response: Response) -> Response {
        if self.has_authorization {
            const { Vary::by("Authorization") }.add_to(response.headers_mut());
        }
        if self.has_customer_key {
            const { Vary::by(CUSTOMER_KEY) }.add_to(response.headers_mut());
        }
        response
    }
}
