//! The metadata of a new object, validated from the headers of its request.

use std::collections::BTreeMap;

use dulse_s3_store::{
    metadata::rows::ObjectMetadata,
    protocol::{
        headers::{
            LEGAL_HOLD, LOCK_MODE, METADATA_PREFIX, REDIRECT, RETAIN_UNTIL, STORED_HEADERS,
            TAGGING, decoded_words_in, text_of,
        },
        timestamp::Timestamp,
    },
};
use http::HeaderValue;

use super::{
    object_lock::{parse_legal_hold, parse_retention},
    tagging,
};
use crate::api::{
    authorization::grants,
    context::Context,
    errors::{S3Result, s3_error},
    request::head::Head,
    website::redirects,
};

const MAX_METADATA_BYTES: usize = 2 << 10;
const MAX_STORED_HEADER_BYTES: usize = 8 << 10;

/// Validates and collects a new object's metadata from the headers of PutObject, CopyObject or
/// CreateMultipartUpload.
pub(super) async fn metadata_of(cx: &Context) -> S3Result<ObjectMetadata> {
    let head = &cx.head;
    let parse_time = |text| {
        Timestamp::parse(text).ok_or_else(|| {
            s3_error!(InvalidArgument, "{RETAIN_UNTIL} must be a time such as 2030-01-31T12:00:00Z")
                .with_argument(RETAIN_UNTIL, text)
        })
    };
    let retain_until = head.header(RETAIN_UNTIL).map(parse_time).transpose()?;
    let user_defined = user_defined(head);
    check_user_defined(&user_defined)?;
    let retention = match (head.header(LOCK_MODE), retain_until) {
        (Some(mode), Some(until)) => Some(parse_retention(mode, until)?),
        (None, None) => None,
        _ => {
            return Err(s3_error!(
                InvalidRequest,
                "x-amz-object-lock-mode and x-amz-object-lock-retain-until-date must be set together"
            ));
        }
    };
    let (acl, owner) = grants::for_new_object(cx).await?;
    Ok(ObjectMetadata {
        headers: stored_headers(head)?,
        user_defined,
        tags: tagging::parse_header(head.header(TAGGING).unwrap_or_default())?,
        retention,
        has_legal_hold: head.header(LEGAL_HOLD).map_or(Ok(false), parse_legal_hold)?,
        acl,
        owner,
    })
}

/// Collects the `x-amz-meta-*` headers. A value made of RFC 2047 encoded words is stored decoded,
/// as on AWS. If the words are not UTF-8, the value is stored as sent, as on MinIO.
fn user_defined(head: &Head) -> BTreeMap<String, String> {
    let mut entries = BTreeMap::new();
    for (header, value) in &head.headers {
        let name = header.as_str().strip_prefix(METADATA_PREFIX);
        let Some(name) = name.filter(|name| !name.is_empty()) else { continue };
        let text = text_of(value.as_bytes());
        let text = match text.trim() {
            words if words.starts_with("=?") && words.ends_with("?=") => {
                decoded_words_in(words, |_| true).unwrap_or_else(|| words.to_owned())
            }
            plain => plain.to_owned(),
        };
        entries.insert(name.to_owned(), text);
    }
    entries
}

pub(in crate::api) fn check_user_defined(user_defined: &BTreeMap<String, String>) -> S3Result<()> {
    let size = size_of_entries(user_defined);
    if size > MAX_METADATA_BYTES {
        let error = s3_error!(MetadataTooLarge, "user-defined metadata must not exceed 2 KiB");
        return Err(error
            .with_element("Size", size)
            .with_element("MaxSizeAllowed", MAX_METADATA_BYTES));
    }
    if user_defined.values().any(|text| HeaderValue::from_bytes(text.as_bytes()).is_err()) {
        return Err(s3_error!(InvalidArgument, "metadata must not contain control characters"));
    }
    Ok(())
}

fn stored_headers(head: &Head) -> S3Result<BTreeMap<String, String>> {
    let stored = |name: &str| {
        // `aws-chunked` describes the transfer, not the object.
        let is_kept = |item: &&str| name != "content-encoding" || item.trim() != "aws-chunked";
        let value = head.header(name)?.split(',').filter(is_kept).collect::<Vec<_>>().join(",");
        (!value.is_empty()).then(|| (name.to_owned(), value.trim_ascii().to_owned()))
    };
    head.header(REDIRECT).map_or(Ok(()), redirects::check_stored)?;
    let headers = STORED_HEADERS.into_iter().filter_map(stored).collect();
    check_stored(&headers)?;
    Ok(headers)
}

pub(in crate::api) fn check_stored(headers: &BTreeMap<String, String>) -> S3Result<()> {
    if size_of_entries(headers) > MAX_STORED_HEADER_BYTES {
        return Err(s3_error!(
            MetadataTooLarge,
            "Content-Type and the other stored headers must not exceed 8 KiB"
        ));
    }
    Ok(())
}

fn size_of_entries(entries: &BTreeMap<String, String>) -> usize {
    entries.iter().map(|(name, value)| name.len() + value.len()).sum()
}
