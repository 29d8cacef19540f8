//! The conditional headers of reads and writes. Pure.

use http::{HeaderMap, HeaderValue};
use s3s::{
    S3Error, S3ErrorCode, S3Result,
    dto::{ETagCondition, Timestamp},
    s3_error,
};

use super::fields::time_of;
use crate::metadata::{
    history::{EtagPattern, Preconditions},
    rows::Object,
};

pub(super) fn preconditions(
    if_match: &Option<ETagCondition>,
    if_none_match: &Option<ETagCondition>,
) -> Preconditions {
    Preconditions {
        if_match: if_match.as_ref().map(pattern),
        if_none_match: if_none_match.as_ref().map(pattern),
    }
}

/// Those of CopyObject, which `s3s` leaves in the headers.
pub(super) fn preconditions_in_headers(headers: &HeaderMap) -> S3Result<Preconditions> {
    let parse = |name| {
        let value = headers.get(name).map(HeaderValue::as_bytes);
        let condition = value.map(ETagCondition::parse_http_header).transpose();
        condition.map_err(|error| s3_error!(error, InvalidArgument, "{name} must be an ETag or *"))
    };
    Ok(preconditions(&parse("if-match")?, &parse("if-none-match")?))
}

#[derive(Clone, Debug, Default)]
pub(super) struct ReadConditions {
    pub(super) if_match: Option<ETagCondition>,
    pub(super) if_none_match: Option<ETagCondition>,
    pub(super) if_modified_since: Option<Timestamp>,
    pub(super) if_unmodified_since: Option<Timestamp>,
}

/// Those of a read, or of a copy's source.
macro_rules! read_conditions {
    ($input:expr,) => {
        $crate::api::conditions::ReadConditions {
            if_match: $input.if_match.clone(),
            if_none_match: $input.if_none_match.clone(),
            if_modified_since: $input.if_modified_since.clone(),
            if_unmodified_since: $input.if_unmodified_since.clone(),
        }
    };
    ($input:expr, copy_source_) => {
        $crate::api::conditions::ReadConditions {
            if_match: $input.copy_source_if_match.clone(),
            if_none_match: $input.copy_source_if_none_match.clone(),
            if_modified_since: $input.copy_source_if_modified_since.clone(),
            if_unmodified_since: $input.copy_source_if_unmodified_since.clone(),
        }
    };
}

pub(super) use read_conditions;

impl ReadConditions {
    /// In the order of RFC 9110, where tags count before times.
    pub(super) fn check(&self, object: &Object) -> S3Result<()> {
        let stored = time_of(object.stored_ms());
        let is_same = match (&self.if_match, &self.if_unmodified_since) {
            (Some(condition), _) => pattern(condition).matches(object),
            (None, Some(since)) => stored <= *since,
            (None, None) => true,
        };
        if !is_same {
            return Err(s3_error!(
                PreconditionFailed,
                "If-Match or If-Unmodified-Since does not hold"
            ));
        }
        let is_modified = match (&self.if_none_match, &self.if_modified_since) {
            (Some(condition), _) => !pattern(condition).matches(object),
            (None, Some(since)) => stored > *since,
            (None, None) => true,
        };
        if is_modified { Ok(()) } else { Err(not_modified(object)) }
    }

    /// For the source of a copy, where every failed condition is a 412.
    pub(super) fn check_source(&self, object: &Object) -> S3Result<()> {
        let refused =
            |_| s3_error!(PreconditionFailed, "a condition on the copy source does not hold");
        self.check(object).map_err(refused)
    }
}

fn not_modified(object: &Object) -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::NotModified);
    let mut headers = HeaderMap::new();
    if let Ok(etag) = HeaderValue::try_from(format!("\"{}\"", object.etag)) {
        headers.insert(http::header::ETAG, etag);
    }
    error.set_headers(headers);
    error
}

fn pattern(condition: &ETagCondition) -> EtagPattern {
    condition
        .as_etag()
        .map_or(EtagPattern::Any, |etag| EtagPattern::Exactly(etag.value().to_owned()))
}
