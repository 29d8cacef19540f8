//! The error response for an S3 client that connects to a port other than the S3 port.
//!
//! Such a client would mistake a web page for a listing and a 404 for a missing bucket, and it
//! displays only errors in S3's own format.

use crate::net::address::DEFAULT_S3_PORT;
use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};

/// Whether a request has an AWS signature in its `Authorization` header.
pub fn is_s3_request(headers: &HeaderMap) -> bool {
    headers.get(header::AUTHORIZATION).is_some_and(|value| value.as_bytes().starts_with(b"AWS"))
}

/// Returns the S3-style error for an S3 request that reached the port of `role`. `s3_port` is this
/// process's S3 port, if known.
pub fn refuse_s3(role: &str, s3_port: Option<u16>) -> Response {
    let port = s3_port.map_or_else(|| format!("{DEFAULT_S3_PORT} by default"), |it| it.to_string());
    let error = format!(
        "<Error><Code>InvalidArgument</Code><Message>this is the {role}'s port: S3 listens on \
         {port}</Message></Error>"
    );
    (StatusCode::BAD_REQUEST, [(header::CONTENT_TYPE, "application/xml")], error).into_response()
}
