//! Error responses, and the one mapping from the gateway's errors to S3's error codes.

use axum::response::{IntoResponse, Response};
use dulse_catalog::PRIVATE_DETAIL;
use dulse_shared::wire::Code;
use http::{HeaderValue, StatusCode, header};
use quick_xml::escape::partial_escape;
use s3s::{S3Error, S3ErrorCode};

use super::{
    request::head::header_of,
    response::{access_log::Entry, additions::XML_DECLARATION},
};
use crate::{
    error::{AccountFault, Error},
    metadata::xml::Element,
};

/// MinIO's clients require it in the errors of the query APIs.
pub(super) const STS_NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

impl From<Error> for S3Error {
    fn from(error: Error) -> Self {
        let mut mapped = Self::with_message(code_of(&error), error.to_string());
        status_of(&error).into_iter().for_each(|status| mapped.set_status_code(status));
        match error {
            Error::NoSuchKey { delete_marker: Some(id) } | Error::DeleteMarker(id) => with_headers(
                mapped,
                [("x-amz-delete-marker", "true".to_owned()), ("x-amz-version-id", id)],
            ),
            _ => mapped,
        }
    }
}

pub(super) fn with_headers(
    mut error: S3Error,
    headers: impl IntoIterator<Item = (&'static str, String)>,
) -> S3Error {
    error.set_headers(
        headers.into_iter().flat_map(|(name, value)| header_of(name, &value)).collect(),
    );
    error
}

/// A 400 with a code that `s3s` does not know.
pub(super) fn bad_request(code: &'static str, message: String) -> S3Error {
    with_status(StatusCode::BAD_REQUEST, code, message)
}

pub(super) fn with_status(status: StatusCode, code: &'static str, message: String) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(status);
    error
}

/// `s3s` returns errors only as responses, and some of its own without a message.
pub(super) fn from_response(response: s3s::HttpResponse, operation: &str) -> S3Error {
    let (parts, body) = response.into_parts();
    let xml = Element::parse(&body.bytes().unwrap_or_default()).unwrap_or_default();
    let code = xml.text_of("Code").unwrap_or("InternalError");
    let message = match (xml.text_of("Message"), code) {
        (Some(message), _) => message.to_owned(),
        (None, "MissingRequestBodyError") => format!("{operation} requires an XML body"),
        (None, "MalformedXML") => format!(
            "invalid XML body for {operation}: an element is missing, repeated, misplaced or has an invalid value"
        ),
        (None, _) => format!("{operation} failed with {code}"),
    };
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(parts.status);
    error.set_headers(parts.headers);
    error
}

/// A database's errors name its hosts and users, which belong in the log alone.
fn public_message(error: &S3Error, status: StatusCode) -> &str {
    let message = error.message().unwrap_or_default();
    let parts = message.split_once(PRIVATE_DETAIL).filter(|_| status.is_server_error());
    parts.map_or(message, |(public, _)| public)
}

pub(super) fn to_response(error: &S3Error, request: &Entry) -> Response {
    let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut headers = error.headers().cloned().unwrap_or_default();
    if status == StatusCode::NOT_MODIFIED {
        return (status, headers).into_response();
    }
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    let fields = [
        ("Code", error.code().as_str()),
        ("Message", public_message(error, status)),
        ("BucketName", &request.bucket),
        ("Key", &request.key),
        ("RequestId", &request.request_id),
    ];
    // Parsers refuse these characters even as references, and the client would miss the code.
    let is_unreadable = |char| matches!(char, ..' ' | '\u{fffe}' | '\u{ffff}');
    let fields = fields.iter().filter(|(_, text)| !text.is_empty()).map(|(name, text)| {
        format!("<{name}>{}</{name}>", partial_escape(text.replace(is_unreadable, "\u{fffd}")))
    });
    let mut xml = format!("<Error>{}</Error>", fields.collect::<String>());
    if request.is_query_api {
        xml = format!("<ErrorResponse xmlns=\"{STS_NAMESPACE}\">{xml}</ErrorResponse>");
    }
    (status, headers, format!("{XML_DECLARATION}{xml}")).into_response()
}

/// For the codes that `s3s` does not know.
fn status_of(error: &Error) -> Option<StatusCode> {
    match error {
        Error::QuotaExceeded(_) => Some(StatusCode::FORBIDDEN),
        Error::NoSuchMasterKey(_) => Some(StatusCode::BAD_REQUEST),
        Error::Account(AccountFault::NotFound, _) => Some(StatusCode::NOT_FOUND),
        Error::Account(AccountFault::InvalidInput, _) => Some(StatusCode::BAD_REQUEST),
        Error::Account(..) => Some(StatusCode::CONFLICT),
        _ => None,
    }
}

/// Transient failures are 503, which clients retry.
fn code_of(error: &Error) -> S3ErrorCode {
    match error {
        Error::NoSuchBucket => S3ErrorCode::NoSuchBucket,
        Error::NoSuchKey { .. } => S3ErrorCode::NoSuchKey,
        Error::NoSuchVersion => S3ErrorCode::NoSuchVersion,
        Error::DeleteMarker(_) => S3ErrorCode::MethodNotAllowed,
        Error::NoSuchUpload => S3ErrorCode::NoSuchUpload,
        Error::BucketNotEmpty => S3ErrorCode::BucketNotEmpty,
        Error::BucketAlreadyExists => S3ErrorCode::BucketAlreadyExists,
        Error::BucketAlreadyOwned => S3ErrorCode::BucketAlreadyOwnedByYou,
        Error::PreconditionFailed(_) => S3ErrorCode::PreconditionFailed,
        Error::Locked => S3ErrorCode::AccessDenied,
        Error::InvalidArgument(_) => S3ErrorCode::InvalidArgument,
        Error::InvalidRequest(_) => S3ErrorCode::InvalidRequest,
        Error::InvalidBucketState(_) => S3ErrorCode::InvalidBucketState,
        Error::InvalidPart { .. } => S3ErrorCode::InvalidPart,
        Error::InvalidPartOrder => S3ErrorCode::InvalidPartOrder,
        Error::PartTooSmall => S3ErrorCode::EntityTooSmall,
        Error::BadDigest { .. } => S3ErrorCode::BadDigest,
        Error::IncompleteBody(_) => S3ErrorCode::IncompleteBody,
        Error::QuotaExceeded(_) => S3ErrorCode::Custom("QuotaExceeded".into()),
        Error::BlockedPublicAccess(_) => S3ErrorCode::AccessDenied,
        Error::AclsDisabled => S3ErrorCode::AccessControlListNotSupported,
        Error::AclInUse => S3ErrorCode::InvalidBucketAclWithObjectOwnership,
        Error::MalformedPolicy(_) => S3ErrorCode::MalformedPolicy,
        Error::Account(fault, _) => S3ErrorCode::Custom(
            match fault {
                AccountFault::NotFound => "NoSuchEntity",
                AccountFault::Exists => "EntityAlreadyExists",
                AccountFault::InUse => "DeleteConflict",
                AccountFault::OverLimit => "LimitExceeded",
                AccountFault::InvalidInput => "ValidationError",
            }
            .into(),
        ),
        Error::NoSuchMasterKey(_) => S3ErrorCode::Custom("KMS.NotFoundException".into()),
        Error::MasterKeyUnavailable(_) => S3ErrorCode::ServiceUnavailable,
        Error::Contention => S3ErrorCode::SlowDown,
        Error::CompletionSuperseded => S3ErrorCode::OperationAborted,
        Error::BatchSealed | Error::OutcomeUnknown(_) => S3ErrorCode::ServiceUnavailable,
        Error::Corrupt(_) | Error::NewerFormat { .. } => S3ErrorCode::InternalError,
        Error::Cluster(problem) => match problem.code {
            Code::TooSlow => S3ErrorCode::RequestTimeout,
            Code::BadRequest => S3ErrorCode::IncompleteBody,
            Code::TooLarge => S3ErrorCode::EntityTooLarge,
            Code::Internal | Code::Corrupt => S3ErrorCode::InternalError,
            _ => S3ErrorCode::ServiceUnavailable,
        },
    }
}
