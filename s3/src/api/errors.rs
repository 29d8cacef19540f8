//! The one mapping from the gateway's errors to S3's error codes.

use dulse_shared::wire::Code;
use http::{HeaderMap, HeaderValue};
use s3s::{S3Error, S3ErrorCode};

use crate::error::Error;

impl From<Error> for S3Error {
    fn from(error: Error) -> Self {
        let code = code_of(&error);
        if code == S3ErrorCode::InternalError {
            tracing::error!("S3: {error}");
        }
        let mut mapped = Self::with_message(code, error.to_string());
        if let Error::NoSuchKey { delete_marker: Some(id) } | Error::DeleteMarker(id) = &error
            && let Ok(id) = HeaderValue::try_from(id)
        {
            let mut headers = HeaderMap::new();
            headers.insert(http::header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
            headers.insert("x-amz-delete-marker", HeaderValue::from_static("true"));
            headers.insert("x-amz-version-id", id);
            mapped.set_headers(headers);
        }
        mapped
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
        Error::InvalidPart => S3ErrorCode::InvalidPart,
        Error::InvalidPartOrder => S3ErrorCode::InvalidPartOrder,
        Error::PartTooSmall => S3ErrorCode::EntityTooSmall,
        Error::BadDigest { .. } => S3ErrorCode::BadDigest,
        Error::IncompleteBody(_) => S3ErrorCode::IncompleteBody,
        Error::Contention | Error::CompletionSuperseded => S3ErrorCode::OperationAborted,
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
