//! The conditional headers of reads and writes, as in RFC 9110, except that S3 clients may omit an
//! ETag's quotes. Does no I/O.

use dulse_s3_store::metadata::{
    object::history::{EtagPattern, Preconditions},
    rows::Object,
};
use dulse_shared::net::{
    caching::headers_of_304,
    conditional::{Conditions, Validators, Verdict, parse_http_date},
};
use http::HeaderMap;

use crate::api::{
    errors::{S3Error, S3Result, s3_error},
    request::head::Head,
    response::object_headers::insert_version_id,
};

const SOURCE_PREFIX: &str = "x-amz-copy-source-";

/// The `If-Match` and `If-None-Match` conditions of a write or delete, which its commit must
/// satisfy.
pub(super) fn preconditions(head: &Head) -> Preconditions {
    let pattern = |list: &str| match list {
        "*" | "\"*\"" => EtagPattern::Any,
        _ => EtagPattern::OneOf(
            list.split(',').map(|tag| tag.trim().trim_matches('"').to_owned()).collect(),
        ),
    };
    Preconditions {
        if_match: head.header("if-match").map(pattern),
        // Only `If-None-Match` uses weak comparison.
        if_none_match: head.header("if-none-match").map(|list| pattern(&list.replace("W/", ""))),
    }
}

/// Evaluates the conditions of a read. `headers` are those that it gets if they hold.
pub(super) fn check_read(head: &Head, object: &Object, headers: &HeaderMap) -> S3Result<()> {
    match evaluate(head, "", object) {
        Verdict::Proceed => Ok(()),
        verdict @ Verdict::Failed => Err(failure(head, "", verdict)),
        Verdict::NotModified => {
            let mut not_modified = s3_error!(NotModified);
            *not_modified.headers_mut() = headers_of_304(headers);
            insert_version_id(not_modified.headers_mut(), object)?;
            Err(not_modified)
        }
    }
}

/// Evaluates the `x-amz-copy-source-if-*` headers. Unlike a read, a copy rejects an invalid date,
/// because ignoring it would overwrite the target unconditionally.
pub(super) fn check_source(head: &Head, source: &Object) -> S3Result<()> {
    for name in ["x-amz-copy-source-if-modified-since", "x-amz-copy-source-if-unmodified-since"] {
        if let Some(date) = head.header(name).filter(|date| parse_http_date(date).is_none()) {
            let error = s3_error!(InvalidArgument, "the header {name} must be an HTTP date");
            return Err(error.with_argument(name, date));
        }
    }
    match evaluate(head, SOURCE_PREFIX, source) {
        Verdict::Proceed => Ok(()),
        verdict => Err(failure(head, SOURCE_PREFIX, verdict)),
    }
}

/// A PreconditionFailed error that names the header behind `verdict`. An ETag condition takes
/// precedence over a date condition.
fn failure(head: &Head, prefix: &str, verdict: Verdict) -> S3Error {
    let [on_etag, on_date] = match verdict {
        Verdict::Failed => ["If-Match", "If-Unmodified-Since"],
        _ => ["If-None-Match", "If-Modified-Since"],
    }
    .map(|name| [prefix, name].concat());
    let condition = if head.header(&on_etag).is_some() { on_etag } else { on_date };
    s3_error!(PreconditionFailed).with_element("Condition", condition)
}

/// Whether the `Range` header applies: `If-Range` is absent or matches the object.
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
