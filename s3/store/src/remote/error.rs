//! Why a request to another store failed, and whether repeating it can help.

use http::StatusCode;

use super::operation::Operation;
use crate::metadata::xml::Element;

/// The maximum length of the peer's text in an error, which is stored and printed.
const MAX_QUOTED_CHARS: usize = 300;
/// The S3 error codes that mean a transient failure, even with a status below 500.
const TRANSIENT_CODES: [&str; 5] =
    ["IncompleteBody", "InternalError", "OperationAborted", "RequestTimeout", "SlowDown"];
/// The S3 error codes with which AWS and MinIO refuse a version's metadata, tags or headers.
const ATTRIBUTE_CODES: [&str; 7] = [
    "BadRequest",
    "InvalidArgument",
    "InvalidRedirectLocation",
    "InvalidTag",
    "MalformedDate",
    "MetadataTooLarge",
    "RequestHeaderSectionTooLarge",
];

pub type RemoteResult<T> = Result<T, RemoteError>;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RemoteError {
    /// No complete response arrived, so the request may have been applied.
    #[error("{0}")]
    Connection(String),
    #[error("{text}")]
    Refused {
        status: StatusCode,
        /// The S3 error code. It is empty if the response has no error document.
        code: String,
        text: String,
        /// The version id of the delete marker that a read found in place of an object.
        delete_marker: Option<String>,
    },
    /// The request cannot be encoded, or the response is not a valid S3 response.
    #[error("{0}")]
    Invalid(String),
}

impl RemoteError {
    pub fn refused(status: StatusCode, document: &Element, delete_marker: Option<String>) -> Self {
        let [code, message] =
            ["Code", "Message"].map(|name| printable(document.text_of(name).unwrap_or_default()));
        let text = if code.is_empty() {
            status.to_string()
        } else {
            format!("{} {code}: {message}", status.as_u16())
        };
        Self::Refused { status, code, text, delete_marker }
    }

    /// The error for a request that the store does not implement, as it should have said itself.
    pub(super) fn unsupported() -> Self {
        Self::Refused {
            status: StatusCode::NOT_IMPLEMENTED,
            code: String::new(),
            text: "not supported: the response is a listing of the bucket".to_owned(),
            delete_marker: None,
        }
    }

    /// Adds the failed operation to the message, and its permission if that was denied.
    pub(super) fn of_operation(self, operation: Option<&Operation>) -> Self {
        let is_denied = self.status() == Some(StatusCode::FORBIDDEN)
            && (self.has_code("AccessDenied") || self.has_code(""));
        match operation {
            Some(Operation { name, action: Some(action) }) if is_denied => {
                self.with_note(&format!("{name}, which needs s3:{action}"))
            }
            Some(Operation { name, .. }) => self.with_note(name),
            None => self,
        }
    }

    pub(super) fn with_note(mut self, note: &str) -> Self {
        let (Self::Connection(text) | Self::Refused { text, .. } | Self::Invalid(text)) = &mut self;
        *text = format!("{text} ({})", printable(note));
        self
    }

    pub fn is_unsupported(&self) -> bool {
        self.status() == Some(StatusCode::NOT_IMPLEMENTED)
    }

    /// Whether the server does not allow the request's method on that resource.
    pub fn is_wrong_method(&self) -> bool {
        self.status() == Some(StatusCode::METHOD_NOT_ALLOWED)
    }

    pub fn invalid_response(cause: impl std::fmt::Display) -> Self {
        Self::Invalid(printable(&format!("invalid S3 response: {cause}")))
    }

    pub fn is_transient(&self) -> bool {
        match self {
            Self::Connection(_) => true,
            Self::Refused { status, code, .. } => {
                matches!(status.as_u16(), 408 | 429 | 500 | 502..)
                    || TRANSIENT_CODES.contains(&code.as_str())
            }
            Self::Invalid(_) => false,
        }
    }

    /// Whether this particular request is at fault, so that other requests to the store can still
    /// succeed.
    pub fn is_rejection(&self) -> bool {
        let status = self.status().map(|status| status.as_u16());
        matches!(self, Self::Invalid(_))
            || (matches!(status, Some(400 | 431 | 501)) && !self.is_transient())
    }

    pub fn refuses_attribute(&self) -> bool {
        self.status() == Some(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE)
            || ATTRIBUTE_CODES.iter().any(|code| self.has_code(code))
    }

    pub fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            Self::Connection(_) | Self::Invalid(_) => None,
        }
    }

    pub fn has_code(&self, expected: &str) -> bool {
        matches!(self, Self::Refused { code, .. } if code == expected)
    }

    /// Whether the error means that an object, version or setting does not exist. For a HEAD, a
    /// missing bucket looks the same.
    pub fn is_absence(&self) -> bool {
        self.status() == Some(StatusCode::NOT_FOUND) && !self.has_code("NoSuchBucket")
    }
}

fn printable(text: &str) -> String {
    text.chars().filter(|char| !char.is_control()).take(MAX_QUOTED_CHARS).collect()
}
