//! Sends a person who opens the S3 port in a browser to the console. No request that S3 would serve is redirected.

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header, uri::Authority};

use crate::api::request::head::Head;

/// Where browsers reach the console.
#[derive(Clone, Debug)]
pub enum ConsoleLocation {
    /// A port on the host that the browser requested.
    Port(u16),
    Url(String),
}

impl ConsoleLocation {
    /// The redirect to the console, or `None` unless the request is a browser's unsigned request
    /// for `/`.
    pub(in crate::api) fn redirect(&self, head: &Head, is_tls: bool) -> Option<Response> {
        let is_visit = head.bucket.is_empty()
            && matches!(head.method, Method::GET | Method::HEAD)
            && head.uri.query().is_none()
            && !head.headers.contains_key(header::AUTHORIZATION)
            && !head.headers.contains_key(header::ORIGIN)
            && head.header("user-agent").is_some_and(|agent| agent.contains("Mozilla"));
        if !is_visit {
            return None;
        }
        let url = match self {
            Self::Url(url) => url.clone(),
            Self::Port(port) => {
                let asked: Authority = head.header("host")?.parse().ok()?;
                let scheme = if is_tls { "https" } else { "http" };
                format!("{scheme}://{}:{port}/", asked.host())
            }
        };
        let location = [(header::LOCATION, HeaderValue::from_bytes(url.as_bytes()).ok()?)];
        Some((StatusCode::TEMPORARY_REDIRECT, location).into_response())
    }
}
