//! The metadata of a new object, validated from the headers of its request.

use std::collections::BTreeMap;

use http::HeaderValue;
use s3s::{
    S3Result,
    dto::{self, Timestamp, TimestampFormat},
    s3_error,
};

use super::{
    acl,
    object_lock::{parse_legal_hold, parse_retention},
    tagging,
};
use crate::metadata::rows::ObjectMetadata;

const MAX_METADATA_BYTES: usize = 2 << 10;
/// Describes the transfer, not the object.
const CHUNKED: &str = "aws-chunked";

/// The fields that PutObject, CopyObject and CreateMultipartUpload share.
pub(super) struct MetadataFields {
    pub(super) headers: [(&'static str, Option<String>); 5],
    pub(super) expires: Option<Timestamp>,
    pub(super) metadata: Option<dto::Metadata>,
    pub(super) tagging: Option<String>,
    pub(super) lock: Option<dto::ObjectLockMode>,
    pub(super) until: Option<Timestamp>,
    pub(super) hold: Option<dto::ObjectLockLegalHoldStatus>,
    pub(super) acl: Option<dto::ObjectCannedACL>,
    pub(super) requests_encryption: bool,
}

macro_rules! take_metadata {
    ($input:expr) => {
        $crate::api::headers::MetadataFields {
            headers: [
                ("content-type", $input.content_type.take()),
                ("cache-control", $input.cache_control.take()),
                ("content-disposition", $input.content_disposition.take()),
                ("content-encoding", $input.content_encoding.take()),
                ("content-language", $input.content_language.take()),
            ],
            expires: $input.expires.take(),
            metadata: $input.metadata.take(),
            tagging: $input.tagging.take(),
            lock: $input.object_lock_mode.take(),
            until: $input.object_lock_retain_until_date.take(),
            hold: $input.object_lock_legal_hold_status.take(),
            acl: $input.acl.take(),
            requests_encryption: $input.server_side_encryption.is_some()
                || $input.sse_customer_algorithm.is_some()
                || $input.sse_customer_key.is_some()
                || $input.sse_customer_key_md5.is_some(),
        }
    };
}

pub(super) use take_metadata;

impl MetadataFields {
    pub(super) fn validate(self) -> S3Result<ObjectMetadata> {
        if self.requests_encryption {
            let text = "server-side encryption is not implemented: omit its headers";
            return Err(s3_error!(NotImplemented, "{text}"));
        }
        let metadata: BTreeMap<_, _> = self.metadata.unwrap_or_default().into_iter().collect();
        if metadata.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
            > MAX_METADATA_BYTES
        {
            return Err(s3_error!(MetadataTooLarge, "user-defined metadata must not exceed 2 KiB"));
        }
        let mut headers: BTreeMap<String, String> = BTreeMap::new();
        for (name, value) in self.headers {
            headers.extend(value.map(|value| (name.to_owned(), value)));
        }
        if let Some(encoding) = headers.remove("content-encoding") {
            let encodings = encoding.split(',').map(str::trim).filter(|one| *one != CHUNKED);
            let encoding = encodings.collect::<Vec<_>>().join(",");
            headers
                .extend((!encoding.is_empty()).then(|| ("content-encoding".to_owned(), encoding)));
        }
        let texts = headers.iter().chain(&metadata).flat_map(|(name, value)| [name, value]);
        if texts.map(|text| HeaderValue::from_str(text)).any(|text| text.is_err()) {
            return Err(s3_error!(
                InvalidArgument,
                "headers and metadata must not contain control characters"
            ));
        }
        let expires = self.expires.as_ref().map(http_date).transpose()?;
        headers.extend(expires.map(|expires| ("expires".to_owned(), expires)));
        let tags =
            self.tagging.as_deref().map(tagging::parse_header).transpose()?.unwrap_or_default();
        let retention = match (self.lock, self.until) {
            (Some(mode), Some(until)) => Some(parse_retention(mode.as_str(), until)?),
            (None, None) => None,
            _ => {
                return Err(s3_error!(
                    InvalidRequest,
                    "a retention requires both a mode and a date"
                ));
            }
        };
        let has_legal_hold = self.hold.map_or(Ok(false), |hold| parse_legal_hold(hold.as_str()))?;
        let acl = acl::parse(self.acl.as_ref().map(dto::ObjectCannedACL::as_str))?;
        Ok(ObjectMetadata { headers, user_defined: metadata, tags, retention, has_legal_hold, acl })
    }
}

fn http_date(date: &Timestamp) -> S3Result<String> {
    let mut text = Vec::new();
    date.format(TimestampFormat::HttpDate, &mut text)
        .map_err(|error| s3_error!(error, InvalidArgument))?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}
