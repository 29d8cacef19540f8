//! The error of an S3 request, and the one mapping from the gateway's errors to it.

use std::fmt;

use dulse_s3_store::error::{AccountFault, Error, TokenFault};
use dulse_shared::{net::conditional::http_date, wire::Code};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use super::error_codes::ErrorCode;

pub type S3Result<T> = Result<T, S3Error>;

/// An S3 error response. Boxed to keep results small, because every step of a request can return
/// it.
#[derive(Debug, thiserror::Error)]
#[error("{}: {}", self.code().as_str(), self.message())]
pub struct S3Error(Box<Details>);

#[derive(Debug)]
struct Details {
    code: ErrorCode,
    message: String,
    /// The position in `message` at which the cause begins, after its label.
    cause_start: usize,
    /// Whether `message` has AWS's own wording for this cause of a denial.
    is_worded_by_aws: bool,
    /// The extra XML elements of the error body that only the failing code can supply.
    /// `response::error_document` adds the elements that repeat the request.
    elements: Vec<(&'static str, String)>,
    headers: HeaderMap,
}

/// Creates an `S3Error` from a code and an optional format string. Omit the message if AWS's
/// standard message is enough.
#[macro_export]
macro_rules! s3_error {
    ($code:ident) => {
        $crate::api::errors::S3Error::new($crate::api::error_codes::ErrorCode::$code, String::new())
    };
    ($code:ident, $($message:tt)+) => {
        $crate::api::errors::S3Error::new(
            $crate::api::error_codes::ErrorCode::$code,
            format!($($message)+),
        )
    };
}

pub use s3_error;

impl S3Error {
    pub fn new(code: ErrorCode, message: String) -> Self {
        Self(Box::new(Details {
            code,
            message,
            cause_start: 0,
            is_worded_by_aws: false,
            elements: Vec::new(),
            headers: HeaderMap::new(),
        }))
    }

    /// Creates an error with the message `label: cause`.
    pub(crate) fn labelled(code: ErrorCode, label: &str, cause: impl fmt::Display) -> Self {
        let prefix = format!("{label}: ");
        let mut error = Self::new(code, format!("{prefix}{cause}"));
        error.0.cause_start = prefix.len();
        error
    }

    /// Creates an AccessDenied error with the message `access denied: cause`.
    pub fn denied(cause: impl fmt::Display) -> Self {
        Self::labelled(ErrorCode::AccessDenied, "access denied", cause)
    }

    /// Creates an AccessDenied error whose message has AWS's wording, and so is sent unchanged.
    pub fn denied_as_aws(message: impl Into<String>) -> Self {
        let mut error = Self::new(ErrorCode::AccessDenied, message.into());
        error.0.is_worded_by_aws = true;
        error
    }

    pub fn code(&self) -> ErrorCode {
        self.0.code
    }

    pub fn status(&self) -> StatusCode {
        self.0.code.status()
    }

    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The message without the label that [`S3Error::labelled`] put before it.
    pub(crate) fn cause(&self) -> &str {
        &self.0.message[self.0.cause_start..]
    }

    pub(crate) fn is_worded_by_aws(&self) -> bool {
        self.0.is_worded_by_aws
    }

    pub(crate) fn elements(&self) -> &[(&'static str, String)] {
        &self.0.elements
    }

    pub fn headers(&self) -> &HeaderMap {
        &self.0.headers
    }

    pub fn with_element(mut self, name: &'static str, text: impl ToString) -> Self {
        self.0.elements.push((name, text.to_string()));
        self
    }

    /// Adds the name and value of the input that an InvalidArgument error is about. The value must
    /// not be a secret.
    pub(crate) fn with_argument(self, name: &str, value: impl ToString) -> Self {
        self.with_element("ArgumentName", name).with_element("ArgumentValue", value)
    }

    pub(crate) fn with_headers(
        mut self,
        headers: impl IntoIterator<Item = (&'static str, String)>,
    ) -> Self {
        let header = |(name, value): (_, String)| {
            Some((HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).ok()?))
        };
        self.0.headers.extend(HeaderMap::from_iter(headers.into_iter().filter_map(header)));
        self
    }

    pub(crate) fn headers_mut(&mut self) -> &mut HeaderMap {
        &mut self.0.headers
    }
}

impl From<Error> for S3Error {
    fn from(error: Error) -> Self {
        let mapped = Self::new(code_of(&error), message_of(&error));
        match error {
            Error::NoSuchKey { delete_marker: Some(id) } => mapped.with_headers(marker_headers(id)),
            Error::DeleteMarker { version_id, stored_ms } => {
                let allow = ("allow", "DELETE".to_owned());
                let modified = http_date(stored_ms / 1_000).map(|date| ("last-modified", date));
                let headers = marker_headers(version_id).into_iter().chain([allow]).chain(modified);
                mapped.with_headers(headers).with_element("ResourceType", "DeleteMarker")
            }
            Error::Locked => {
                Self::denied_as_aws("Access Denied because object protected by object lock.")
            }
            Error::BlockedPublicAccess(cause) => Self::denied(cause),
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

/// The message for an error. Uses AWS's wording for the causes where that wording does not follow
/// from the error code alone.
fn message_of(error: &Error) -> String {
    match error {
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

/// The S3 error code for an error. Transient failures map to 503, which clients retry.
fn code_of(error: &Error) -> ErrorCode {
    match error {
        Error::NoSuchBucket => ErrorCode::NoSuchBucket,
        Error::NoSuchKey { .. } => ErrorCode::NoSuchKey,
        Error::NoSuchVersion => ErrorCode::NoSuchVersion,
        Error::DeleteMarker { .. } => ErrorCode::MethodNotAllowed,
        Error::NoSuchUpload => ErrorCode::NoSuchUpload,
        Error::BucketNotEmpty => ErrorCode::BucketNotEmpty,
        Error::BucketAlreadyExists => ErrorCode::BucketAlreadyExists,
        Error::BucketAlreadyOwned => ErrorCode::BucketAlreadyOwnedByYou,
        Error::PreconditionFailed(_) => ErrorCode::PreconditionFailed,
        Error::Locked => ErrorCode::AccessDenied,
        Error::InvalidArgument(_) | Error::EventSetting(_) => ErrorCode::InvalidArgument,
        Error::InvalidRequest(_) => ErrorCode::InvalidRequest,
        Error::InvalidBucketState(_) => ErrorCode::InvalidBucketState,
        Error::InvalidPart { .. } => ErrorCode::InvalidPart,
        Error::InvalidPartOrder => ErrorCode::InvalidPartOrder,
        Error::PartTooSmall { .. } => ErrorCode::EntityTooSmall,
        Error::BadDigest { .. } => ErrorCode::BadDigest,
        Error::IncompleteBody(_) => ErrorCode::IncompleteBody,
        Error::QuotaExceeded(_) => ErrorCode::QuotaExceeded,
        Error::BlockedPublicAccess(_) => ErrorCode::AccessDenied,
        Error::AclsDisabled => ErrorCode::AccessControlListNotSupported,
        Error::AclInUse => ErrorCode::InvalidBucketAclWithObjectOwnership,
        Error::MalformedPolicy(_) => ErrorCode::MalformedPolicy,
        Error::Account(AccountFault::NotFound, _) => ErrorCode::NoSuchEntity,
        Error::Account(AccountFault::Exists, _) => ErrorCode::EntityAlreadyExists,
        Error::Account(AccountFault::InUse, _) => ErrorCode::DeleteConflict,
        Error::Account(AccountFault::OverLimit, _) => ErrorCode::LimitExceeded,
        Error::Account(AccountFault::InvalidInput, _) => ErrorCode::ValidationError,
        Error::WebIdentity(TokenFault::Invalid, _) => ErrorCode::InvalidIdentityToken,
        Error::WebIdentity(TokenFault::Expired, _) => ErrorCode::ExpiredTokenException,
        Error::WebIdentity(TokenFault::ProviderUnreachable, _) => ErrorCode::IDPCommunicationError,
        Error::NoSuchMasterKey(_) => ErrorCode::KmsNotFound,
        Error::MasterKeyUnavailable(_) => ErrorCode::ServiceUnavailable,
        Error::Contention | Error::QueueFull | Error::TooManyListeners(_) => ErrorCode::SlowDown,
        Error::CompletionSuperseded => ErrorCode::OperationAborted,
        Error::BatchSealed | Error::OutcomeUnknown(_) => ErrorCode::ServiceUnavailable,
        Error::Corrupt(_) | Error::NewerFormat { .. } => ErrorCode::InternalError,
        Error::Cluster(problem) => match problem.code {
            Code::TooSlow => ErrorCode::RequestTimeout,
            Code::BadRequest => ErrorCode::IncompleteBody,
            Code::TooLarge => ErrorCode::EntityTooLarge,
            Code::Internal | Code::Corrupt => ErrorCode::InternalError,
            _ => ErrorCode::ServiceUnavailable,
        },
    }
}
