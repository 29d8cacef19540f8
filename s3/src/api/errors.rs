//! The one mapping from the gateway's errors to S3's error codes, and what an error carries besides.

use dulse_shared::{net::conditional::http_date, wire::Code};
use http::{HeaderName, HeaderValue, StatusCode};
use s3s::{S3Error, S3ErrorCode};

use crate::{
    error::{AccountFault, Error},
    metadata::xml::Element,
};

/// The elements that AWS adds to an error body, of those that only the failing code knows.
/// `response::error_document` adds the ones that repeat the request.
#[derive(Clone, Debug, Default, thiserror::Error)]
#[error("{0:?}")]
struct Elements(Vec<(&'static str, String)>);

pub(super) trait ErrorElements: Sized {
    fn elements(&self) -> &[(&'static str, String)];

    fn with_element(self, name: &'static str, text: impl ToString) -> Self;

    /// Names the input that an InvalidArgument error is about. Its value must not be a secret.
    fn with_argument(self, name: &str, value: impl ToString) -> Self {
        self.with_element("ArgumentName", name).with_element("ArgumentValue", value)
    }
}

/// An `S3Error` has no other place for them than its source.
impl ErrorElements for S3Error {
    fn elements(&self) -> &[(&'static str, String)] {
        let elements = self.source().and_then(|source| source.downcast_ref::<Elements>());
        elements.map_or(&[], |elements| &elements.0)
    }

    fn with_element(mut self, name: &'static str, text: impl ToString) -> Self {
        let elements = [self.elements(), &[(name, text.to_string())]].concat();
        self.set_source(Box::new(Elements(elements)));
        self
    }
}

impl From<Error> for S3Error {
    fn from(error: Error) -> Self {
        let mut mapped = Self::with_message(code_of(&error), message_of(&error));
        status_of(&error).into_iter().for_each(|status| mapped.set_status_code(status));
        match error {
            Error::NoSuchKey { delete_marker: Some(id) } => {
                with_headers(mapped, marker_headers(id))
            }
            Error::DeleteMarker { version_id, stored_ms } => {
                let allow = ("allow", "DELETE".to_owned());
                let modified = http_date(stored_ms / 1_000).map(|date| ("last-modified", date));
                let headers = marker_headers(version_id).into_iter().chain([allow]).chain(modified);
                with_headers(mapped, headers).with_element("ResourceType", "DeleteMarker")
            }
            Error::PreconditionFailed(condition) => mapped.with_element("Condition", condition),
            Error::InvalidPart { number, .. } => mapped.with_element("PartNumber", number),
            Error::PartTooSmall { number, etag, size, min_size } => mapped
                .with_element("ProposedSize", size)
                .with_element("MinSizeAllowed", min_size)
                .with_element("PartNumber", number)
                .with_element("ETag", etag),
            Error::BadDigest { expected, computed, .. } => mapped
                .with_element("ExpectedDigest", expected)
                .with_element("CalculatedDigest", computed),
            _ => mapped,
        }
    }
}

/// For these causes AWS has words of its own, which the code alone does not determine.
fn message_of(error: &Error) -> String {
    match error {
        Error::Locked => "Access Denied because object protected by object lock.".to_owned(),
        Error::BadDigest { algorithm, .. } if algorithm == "Content-MD5" => {
            format!("The Content-MD5 you specified did not match what we received. ({error})")
        }
        Error::BadDigest { algorithm, .. } => {
            format!(
                "The {algorithm} you specified did not match the calculated checksum. ({error})"
            )
        }
        _ => error.to_string(),
    }
}

fn marker_headers(version_id: String) -> [(&'static str, String); 2] {
    [("x-amz-delete-marker", "true".to_owned()), ("x-amz-version-id", version_id)]
}

pub(super) fn with_headers(
    mut error: S3Error,
    headers: impl IntoIterator<Item = (&'static str, String)>,
) -> S3Error {
    let header = |(name, value): (_, String)| {
        Some((HeaderName::from_static(name), HeaderValue::try_from(value).ok()?))
    };
    error.set_headers(headers.into_iter().filter_map(header).collect());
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

/// `s3s` returns its own errors only as responses, and some without a message.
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
        Error::DeleteMarker { .. } => S3ErrorCode::MethodNotAllowed,
        Error::NoSuchUpload => S3ErrorCode::NoSuchUpload,
        Error::BucketNotEmpty => S3ErrorCode::BucketNotEmpty,
        Error::BucketAlreadyExists => S3ErrorCode::BucketAlreadyExists,
        Error::BucketAlreadyOwned => S3ErrorCode::BucketAlreadyOwnedByYou,
        Error::PreconditionFailed(_) => S3ErrorCode::PreconditionFailed,
        Error::Locked => S3ErrorCode::AccessDenied,
        Error::InvalidArgument(_) | Error::EventSetting(_) => S3ErrorCode::InvalidArgument,
        Error::InvalidRequest(_) => S3ErrorCode::InvalidRequest,
        Error::InvalidBucketState(_) => S3ErrorCode::InvalidBucketState,
        Error::InvalidPart { .. } => S3ErrorCode::InvalidPart,
        Error::InvalidPartOrder => S3ErrorCode::InvalidPartOrder,
        Error::PartTooSmall { .. } => S3ErrorCode::EntityTooSmall,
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
        Error::Contention | Error::QueueFull | Error::TooManyListeners(_) => S3ErrorCode::SlowDown,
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
