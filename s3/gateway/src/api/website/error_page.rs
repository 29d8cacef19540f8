//! The default HTML error page, for errors that a website has no error document for. Pure.

use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, header};

use crate::api::{
    error_codes::ErrorCode,
    errors::S3Error,
    response::{access_log::Entry, error_messages::message_of, xml::Xml},
};

/// The header with the S3 error code, which AWS's website endpoints also send.
pub(super) const ERROR_CODE: HeaderName = HeaderName::from_static("x-amz-error-code");

pub(super) fn respond(error: &S3Error, request: &Entry) -> Response {
    let mut response = match error.code() {
        ErrorCode::NotModified => Response::default(),
        _ => page(error, request),
    };
    *response.status_mut() = error.status();
    response.headers_mut().extend(error.headers().clone());
    response
}

fn page(error: &S3Error, request: &Entry) -> Response {
    let title = error.status().to_string();
    let facts = [
        ("Code", error.code().as_str()),
        ("Message", &message_of(error)),
        ("BucketName", &request.bucket),
        ("Key", &request.key),
        ("RequestId", &request.request_id),
    ];
    // XML escaping is also valid for HTML.
    let mut html = Xml::default();
    html.open("html").open("head").text("title", &title).close("head");
    html.open("body").text("h1", &title).open("ul");
    for (name, text) in facts.into_iter().filter(|(_, text)| !text.is_empty()) {
        html.text("li", &format!("{name}: {text}"));
    }
    html.close("ul").close("body").close("html");
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
        (ERROR_CODE, error.code().as_str()),
    ];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    (headers, format!("<!DOCTYPE html>\n{}\n", html.into_text())).into_response()
}
