//! The conditional headers of reads and writes, by RFC 9110. S3 clients may omit an ETag's quotes. Pure.

use dulse_shared::net::conditional::{Conditions, Validators, Verdict, http_date, parse_http_date};
use s3s::{S3Result, s3_error};

use super::{errors::with_headers, request::head::Head};
use crate::metadata::{
    history::{EtagPattern, Preconditions},
    rows::Object,
};

/// Those of a write or a delete, which its commit depends on.
pub(super) fn preconditions(head: &Head) -> Preconditions {
    let pattern = |list: &str| match list {
        "*" | "\"*\"" => EtagPattern::Any,
        _ => EtagPattern::OneOf(
            list.split(',').map(|tag| tag.trim().trim_matches('"').to_owned()).collect(),
        ),
    };
    Preconditions {
        if_match: head.header("if-match").map(pattern),
        // Only this comparison is weak.
        if_none_match: head.header("if-none-match").map(|list| pattern(&list.replace("W/", ""))),
    }
}

pub(super) fn check_read(head: &Head, object: &Object) -> S3Result<()> {
    match evaluate(head, "", object) {
        Verdict::Proceed => Ok(()),
        Verdict::Failed => Err(s3_error!(
            PreconditionFailed,
            "precondition failed: the object does not meet the request's If-Match or \
             If-Unmodified-Since condition"
        )),
        Verdict::NotModified => {
            let stored = |name| (name, object.metadata.headers.get(name).cloned());
            let headers = [
                ("etag", Some(quoted(&object.etag))),
                ("last-modified", http_date(object.stored_ms() / 1_000)),
                stored("cache-control"),
                stored("expires"),
            ];
            let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?)));
            Err(with_headers(s3_error!(NotModified), headers))
        }
    }
}

/// A read ignores an invalid date, but a copy would overwrite its target unconditionally.
pub(super) fn check_source(head: &Head, source: &Object) -> S3Result<()> {
    for name in ["x-amz-copy-source-if-modified-since", "x-amz-copy-source-if-unmodified-since"] {
        if head.header(name).is_some_and(|date| parse_http_date(date).is_none()) {
            return Err(s3_error!(InvalidArgument, "the header {name} must be an HTTP date"));
        }
    }
    match evaluate(head, "x-amz-copy-source-", source) {
        Verdict::Proceed => Ok(()),
        _ => Err(s3_error!(
            PreconditionFailed,
            "the copy source does not meet an x-amz-copy-source-if-* condition"
        )),
    }
}

/// Whether If-Range holds, or is absent.
pub(super) fn range_applies(head: &Head, object: &Object) -> bool {
    head.header("if-range").is_none_or(|tag| tag == object.etag)
        || validators(&quoted(&object.etag), object).range_counts(&head.headers)
}

fn evaluate(head: &Head, prefix: &str, object: &Object) -> Verdict {
    let is_condition =
        |name: &str| name.strip_prefix(prefix).is_some_and(|it| it.starts_with("if-"));
    if !head.headers.keys().any(|name| is_condition(name.as_str())) {
        return Verdict::Proceed;
    }
    let header = |name| head.header(&[prefix, name].concat());
    let tags =
        |list: &str| list.split(',').map(str::trim).map(quoted).collect::<Vec<_>>().join(",");
    validators(&quoted(&object.etag), object).evaluate(&Conditions {
        if_match: header("if-match").map(tags),
        if_none_match: header("if-none-match").map(tags),
        if_modified_since: header("if-modified-since").and_then(parse_http_date),
        if_unmodified_since: header("if-unmodified-since").and_then(parse_http_date),
    })
}

fn validators<'a>(etag: &'a str, object: &Object) -> Validators<'a> {
    Validators { etag, last_modified_secs: Some(object.stored_ms() / 1_000) }
}

fn quoted(tag: &str) -> String {
    if tag == "*" || tag.ends_with('"') { tag.to_owned() } else { format!("\"{tag}\"") }
}
