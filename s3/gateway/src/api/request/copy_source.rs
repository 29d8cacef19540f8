//! The headers that name the source of a copy, and the part of it to copy. Pure.

use std::ops::Range;

use dulse_s3_store::metadata::keys::ObjectPath;
use percent_encoding::percent_decode_str;
use serde::Serialize;

use super::head::{MAX_KEY_BYTES, check_bucket_name};
use crate::api::errors::{S3Result, s3_error};

pub(crate) const SOURCE: &str = "x-amz-copy-source";
pub(crate) const SOURCE_RANGE: &str = "x-amz-copy-source-range";

#[derive(PartialEq, Debug, Serialize)]
pub(crate) struct CopySource {
    pub(crate) bucket: String,
    pub(crate) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version_id: Option<String>,
}

impl CopySource {
    /// Parses a copy source of the form `[/]BUCKET/KEY[?versionId=ID]`, percent-encoded. Any other
    /// `?` is part of the key.
    pub(crate) fn parse(header: &str) -> S3Result<Self> {
        if header.is_empty() {
            return Err(s3_error!(InvalidRequest, "{SOURCE} must not be empty"));
        }
        let invalid = || {
            s3_error!(InvalidArgument, "{SOURCE} must be BUCKET/KEY, in percent-encoded UTF-8")
                .with_argument(SOURCE, header)
        };
        let decode = |text| percent_decode_str(text).decode_utf8().map_err(|_| invalid());
        let (path, version_id) = match header.split_once("?versionId=") {
            Some((path, id)) => (decode(path)?, Some(decode(id)?.into_owned())),
            None => (decode(header)?, None),
        };
        let path = path.strip_prefix('/').unwrap_or(&path);
        if path.starts_with("arn:") && path.contains("/object/") {
            return Err(s3_error!(NotImplemented, "the copy source must be BUCKET/KEY"));
        }
        let (bucket, key) = path.split_once('/').ok_or_else(invalid)?;
        if check_bucket_name(bucket).is_err() || key.len() > MAX_KEY_BYTES {
            return Err(invalid());
        }
        Ok(Self { bucket: bucket.to_owned(), key: key.to_owned(), version_id })
    }

    pub(crate) fn path(&self) -> ObjectPath<'_> {
        ObjectPath { bucket: &self.bucket, key: &self.key }
    }
}

/// Parses `x-amz-copy-source-range`. Unlike the range of a read, it must have both ends and lie
/// within the object's `size`.
pub(crate) fn parse_range(header: &str, size: u64) -> S3Result<Range<u64>> {
    // Outer None: invalid. Inner None: omitted.
    let position = |text: &str| match text {
        "" => Some(None),
        _ if text.starts_with('+') => None,
        _ => text.parse::<u64>().ok().map(Some),
    };
    let ends = header.strip_prefix("bytes=").and_then(|range| range.split_once('-'));
    match ends.and_then(|(first, last)| position(first).zip(position(last))) {
        Some((Some(first), Some(last))) if first <= last && last < size => Ok(first..last + 1),
        Some((first, last))
            if first.or(last).is_some() && last.is_none_or(|it| first <= Some(it)) =>
        {
            Err(s3_error!(InvalidRange, "{SOURCE_RANGE} lies outside the source object"))
        }
        _ => Err(s3_error!(InvalidArgument, "{SOURCE_RANGE} must be bytes=FIRST-LAST")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_decoded_once_and_only_a_version_id_ends_its_key() {
        let source = CopySource::parse("/bucket%2Fa+b?c%2541é?versionId=%31").unwrap();
        let bucket = "bucket".to_owned();
        let key = "a+b?c%41é".to_owned();
        assert_eq!(source, CopySource { bucket, key, version_id: Some("1".to_owned()) });
        for header in ["bucket", "//bucket/key", "Bucket/key", "bucket/%ff"] {
            assert_eq!(CopySource::parse(header).unwrap_err().code().as_str(), "InvalidArgument");
        }
    }

    #[test]
    fn a_range_needs_both_ends_within_the_object() {
        let parse = |header| parse_range(header, 10).map_err(|error| error.code().as_str());
        assert_eq!(parse("bytes=2-9"), Ok(2..10));
        for header in ["bytes=2-10", "bytes=2-", "bytes=-2"] {
            assert_eq!(parse(header), Err("InvalidRange"), "{header}");
        }
        for header in ["2-3", "bytes=3-2", "bytes=-", "bytes=+1-2", "bytes=0-1,3-4", "bytes=a-2"] {
            assert_eq!(parse(header), Err("InvalidArgument"), "{header}");
        }
    }
}
