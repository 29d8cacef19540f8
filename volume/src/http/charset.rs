//! Tells a browser that a text file is UTF-8 if its uploader named no charset.
//!
//! A browser would otherwise assume a legacy encoding. Only the response to a navigation changes, so
//! programs get the type that they stored.

use axum::{
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::Response,
};

use super::query::Query;

/// Whether a browser gets this content type with a charset added.
pub(super) fn is_unstated_in(content_type: &[u8]) -> bool {
    // HTML and XML declare their own charset, which a header would override.
    content_type.get(..5).is_some_and(|start| start.eq_ignore_ascii_case(b"text/"))
        && !["html", "xml", "charset", ","].iter().any(|word| contains(content_type, word))
}

/// Whether `response` shows a browser a text of which nothing states the charset.
pub(super) fn is_missing(request: &Parts, response: &Response) -> bool {
    let content_type = response.headers().get(header::CONTENT_TYPE);
    request.headers.get(header::ACCEPT).is_some_and(|it| contains(it.as_bytes(), "text/html"))
        && content_type.is_some_and(|it| is_unstated_in(it.as_bytes()))
        && (&request.method, response.status()) == (&Method::GET, StatusCode::OK)
        && Query::new(request.uri.query()).value("response-content-type").is_none()
}

fn contains(text: &[u8], word: &str) -> bool {
    text.windows(word.len()).any(|window| window.eq_ignore_ascii_case(word.as_bytes()))
}

pub(super) fn add_utf8(headers: &mut HeaderMap) {
    if let Some(stored) = headers.get(header::CONTENT_TYPE)
        && let Ok(declared) =
            HeaderValue::try_from([stored.as_bytes(), b"; charset=utf-8"].concat())
    {
        headers.insert(header::CONTENT_TYPE, declared);
    }
}
