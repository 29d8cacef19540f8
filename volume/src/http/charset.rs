//! Tells a browser that a text file is UTF-8, if its uploader named no charset.
//!
//! A browser would otherwise assume a legacy encoding. Only the response to a navigation changes, so
//! programs get the type that they stored.

use std::{io::Read, str};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::Response,
};
use flate2::read::GzDecoder;
use futures_util::{StreamExt, stream};

use super::query::Query;

/// How much of a client's gzip is decompressed to judge its text.
const GUNZIPPED_BYTES: u64 = 64 << 10;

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

/// Adds `charset=utf-8` to the content type, if the first chunk of the body shows that it is right.
/// A file up to a megabyte is normally one chunk.
pub(super) async fn add_if_utf8(response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    let mut rest = body.into_data_stream();
    let first = rest.next().await;
    if let Some(Ok(first)) = &first
        && begins_with_utf8(first, &parts.headers)
        && let Some(stored) = parts.headers.get(header::CONTENT_TYPE)
        && let Ok(declared) =
            HeaderValue::try_from([stored.as_bytes(), b"; charset=utf-8"].concat())
    {
        parts.headers.insert(header::CONTENT_TYPE, declared);
        parts.headers.append(header::VARY, HeaderValue::from_static("Accept"));
    }
    Response::from_parts(parts, Body::from_stream(stream::iter(first).chain(rest)))
}

fn begins_with_utf8(chunk: &[u8], headers: &HeaderMap) -> bool {
    if !headers.contains_key(header::CONTENT_ENCODING) {
        let len = headers.get(header::CONTENT_LENGTH);
        return is_utf8(chunk, len == Some(&chunk.len().into()));
    }
    let mut text = Vec::new();
    let read = GzDecoder::new(chunk).take(GUNZIPPED_BYTES).read_to_end(&mut text);
    is_utf8(&text, read.is_ok_and(|len| (len as u64) < GUNZIPPED_BYTES))
}

/// Whether `text` is UTF-8 and no other encoding. Unless it is whole, it may end within a character.
fn is_utf8(text: &[u8], is_whole: bool) -> bool {
    match str::from_utf8(text) {
        Ok(text) => !text.is_ascii(),
        Err(error) => {
            !is_whole && error.error_len().is_none() && !text[..error.valid_up_to()].is_ascii()
        }
    }
}
