//! The response to a failed request: the one place that writes an error body.

use axum::{
    Json,
    response::{IntoResponse, Response},
};
use http::{HeaderValue, Method, StatusCode, Uri, header};
use percent_encoding::percent_decode_str;

use super::{
    access_log::{Api, Entry},
    error_messages::{explanation_of, message_of},
    xml::respond_in,
};
use crate::api::{
    bucket::buckets::REGION, error_codes::ErrorCode, errors::S3Error, request::query::Query,
};

/// The XML namespace of STS, which MinIO's clients require in IAM and STS error responses.
pub const STS_NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

/// The length at which an error element's text is truncated. Any key fits, and so does the
/// canonical request of an ordinary signature.
const MAX_ELEMENT_BYTES: usize = 8 << 10;

/// The request's method and URI, parts of which an error body repeats.
pub(crate) struct RequestLine {
    method: Method,
    uri: Uri,
}

impl RequestLine {
    pub(crate) fn of(request: &http::request::Parts) -> Self {
        Self { method: request.method.clone(), uri: request.uri.clone() }
    }

    fn parameter(&self, name: &str) -> String {
        let query = self.uri.query().and_then(Query::parse).unwrap_or_default();
        query.get(name).unwrap_or_default().to_owned()
    }
}

pub(crate) fn respond(error: &S3Error, line: &RequestLine, request: &Entry) -> Response {
    let mut response = match (error.code(), request.api) {
        (ErrorCode::NotModified, _) => Response::default(),
        (_, Api::Query) => query_api_error(error, request),
        (_, Api::MinioAdmin) => minio_admin_error(error, request),
        (_, Api::S3) => s3_error(error, line, request),
    };
    *response.status_mut() = error.status();
    response.headers_mut().extend(error.headers().clone());
    // The SDK for Go finds a bucket's region with a HeadBucket that it does not sign.
    if request.operation == "HeadBucket" && error.status() != StatusCode::NOT_FOUND {
        response.headers_mut().insert("x-amz-bucket-region", HeaderValue::from_static(REGION));
    }
    response
}

/// Makes text safe for an error body: truncates it if it is long, and replaces the characters that
/// XML forbids.
fn readable(text: &str) -> String {
    let (kept, rest) = text.split_at(text.floor_char_boundary(MAX_ELEMENT_BYTES));
    // XML parsers reject these characters even when escaped, and the client would then miss the
    // error code.
    let kept = kept.replace(|char| matches!(char, ..' ' | '\u{fffe}' | '\u{ffff}'), "\u{fffd}");
    if rest.is_empty() { kept } else { kept + "..." }
}

fn s3_error(error: &S3Error, line: &RequestLine, request: &Entry) -> Response {
    let code = error.code().as_str();
    let mut elements = vec![("Code", code.to_owned()), ("Message", message_of(error))];
    elements.extend_from_slice(error.elements());
    // As in MinIO, every error names the key and the bucket, unless a copy's error already names
    // its source.
    let target = [("Key", request.key.clone()), ("BucketName", request.bucket.clone())];
    let closing = [
        ("Resource", percent_decode_str(line.uri.path()).decode_utf8_lossy().into_owned()),
        ("RequestId", request.request_id.clone()),
        ("HostId", request.request_id.clone()),
    ];
    for (name, text) in target.into_iter().chain(repeated(code, line, request)).chain(closing) {
        if !text.is_empty() && elements.iter().all(|(present, _)| *present != name) {
            elements.push((name, text));
        }
    }
    respond_in(None, "Error", |xml| {
        for (name, text) in elements {
            xml.text(name, &readable(&text));
        }
    })
}

/// The error elements in which AWS repeats parts of the request, for this error code.
fn repeated(code: &str, line: &RequestLine, request: &Entry) -> Vec<(&'static str, String)> {
    match code {
        "NoSuchVersion" => vec![("VersionId", line.parameter("versionId"))],
        "NoSuchUpload" | "InvalidPart" | "InvalidPartOrder" => {
            vec![("UploadId", line.parameter("uploadId"))]
        }
        "MethodNotAllowed" | "AccessForbidden" => {
            let kind = if request.key.is_empty() { "BUCKET" } else { "OBJECT" };
            vec![("Method", line.method.to_string()), ("ResourceType", kind.to_owned())]
        }
        _ => Vec::new(),
    }
}

/// The error response of IAM and STS. Unlike S3 they have no standard messages, because AWS's also
/// name the user or parameter.
fn query_api_error(error: &S3Error, request: &Entry) -> Response {
    let mut response = respond_in(Some(STS_NAMESPACE), "ErrorResponse", |xml| {
        xml.open("Error")
            .text("Type", if error.status().is_server_error() { "Receiver" } else { "Sender" })
            .text("Code", error.code().as_str())
            .text("Message", &readable(explanation_of(error)))
            .close("Error")
            .text("RequestId", &request.request_id);
    });
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/xml"));
    response
}

/// The JSON error response of MinIO's admin API. If the error has a `Code` element, that overrides
/// its S3 error code.
fn minio_admin_error(error: &S3Error, request: &Entry) -> Response {
    let own = error.elements().iter().find(|(name, _)| *name == "Code");
    let code = own.map_or(error.code().as_str(), |(_, code)| code);
    let body = serde_json::json!({"Code": code, "Message": readable(explanation_of(error)), "RequestId": request.request_id});
    Json(body).into_response()
}
