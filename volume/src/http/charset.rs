//! Tells a browser that a text file is UTF-8 if its uploader named no charset.
//!
//! A browser would otherwise assume a legacy encoding. Only the response to a navigation changes, so
//! programs get the type that they stored.

use axum::{
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::Response,
};

use super::query::Query;

/// Whether `response` shows a browser a text of which nothing states the charset.
pub(super) fn is_missing(request: &Parts, response: &Response) -> bool {
    let text_of = |headers: &HeaderMap, name| {
        let value = headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        value.unwrap_or_default().to_ascii_lowercase()
    };
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let start = content_type.and_then(|value| value.as_bytes().get(..5));
    if !start.is_some_and(|start| start.eq_ignore_ascii_case(b"text/")) {
        return false;
    }
    let content_type = text_of(response.headers(), header::CONTENT_TYPE);
    // HTML and XML declare their own charset, which a header would override.
    let is_open = !["html", "xml", "charset", ","].iter().any(|word| content_type.contains(word));
    is_open
        && (&request.method, response.status()) == (&Method::GET, StatusCode::OK)
        && text_of(&request.headers, header::ACCEPT).contains("text/html")
        && Query::new(request.uri.query()).value("response-content-type").is_none()
}

pub(super) fn add_utf8(headers: &mut HeaderMap) {
    if let Some(stored) = headers.get(header::CONTENT_TYPE)
        && let Ok(declared) =
            HeaderValue::try_from([stored.as_bytes(), b"; charset=utf-8"].concat())
    {
        headers.insert(header::CONTENT_TYPE, declared);
        headers.append(header::VARY, HeaderValue::from_static("Accept"));
    }
}
