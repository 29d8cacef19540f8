//! Describes an object version apart from its bytes, in a form that can be compared across stores.
//! This file does no I/O.

use std::borrow::Cow;

use http::{HeaderMap, HeaderValue};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::error::{RemoteError, RemoteResult};
use crate::{
    data::checksums::ALGORITHMS,
    metadata::rows::{Checksums, Object, ObjectMetadata, Retention},
    protocol::{
        headers::{
            DEFAULT_CONTENT_TYPE, LEGAL_HOLD, LOCK_MODE, METADATA_PREFIX, RETAIN_UNTIL,
            STORED_HEADERS, TAGGING, decoded_words, encoded_words, text_of,
        },
        query::{Query, canonical},
    },
};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Description {
    pub size: u64,
    /// The ETag, without quotes.
    pub etag: String,
    pub checksums: Checksums,
    /// The version's metadata, without its ACL and owner, which mean nothing in another store.
    pub metadata: ObjectMetadata,
    /// Whether the version is encrypted, in which case its ETag need not be derived from its bytes.
    pub is_encrypted: bool,
}

/// An aspect in which two versions differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Difference {
    #[error("size")]
    Size,
    #[error("ETag")]
    Etag,
    #[error("checksum")]
    Checksum,
    #[error("metadata")]
    Metadata,
    #[error("tags")]
    Tags,
    #[error("retention")]
    Retention,
    #[error("legal hold")]
    LegalHold,
}

impl Description {
    pub fn of_object(object: &Object) -> Self {
        let mut metadata = object.metadata.clone();
        (metadata.acl, metadata.owner) = Default::default();
        Self {
            size: object.size,
            etag: object.etag.clone(),
            checksums: object.checksums.clone(),
            metadata: with_content_type(metadata),
            is_encrypted: object.encryption.is_some(),
        }
    }

    /// Builds a description from the response headers of a GET or HEAD of a whole version. Only
    /// some stores include the tags.
    pub fn of_headers(headers: &HeaderMap) -> RemoteResult<Self> {
        let size = text(headers, "content-length").and_then(|size| size.parse().ok());
        let checksum = |algorithm: &str| {
            Some((algorithm.to_owned(), text(headers, &format!("x-amz-checksum-{algorithm}"))?))
        };
        Ok(Self {
            size: size.ok_or_else(|| RemoteError::invalid_response("no Content-Length"))?,
            etag: text(headers, "etag").unwrap_or_default().trim_matches('"').to_owned(),
            checksums: ALGORITHMS.into_iter().filter_map(checksum).collect(),
            metadata: with_content_type(metadata_of(headers)?),
            is_encrypted: headers.contains_key("x-amz-server-side-encryption"),
        })
    }

    /// Returns the headers that set this version's metadata, tags and locks in PutObject or
    /// CreateMultipartUpload.
    pub fn to_headers(&self) -> RemoteResult<Vec<(String, String)>> {
        let metadata = &self.metadata;
        let mut headers: Vec<_> = metadata.headers.clone().into_iter().collect();
        for (name, value) in &metadata.user_defined {
            headers.push(([METADATA_PREFIX, name].concat(), encoded_words(value).into_owned()));
        }
        if !metadata.tags.is_empty() {
            let pairs = metadata.tags.iter().map(|(key, value)| (&**key, &**value));
            headers.push((TAGGING.to_owned(), canonical(pairs)));
        }
        if let Some(retention) = metadata.retention {
            headers.push((LOCK_MODE.to_owned(), retention.mode().to_owned()));
            headers.push((RETAIN_UNTIL.to_owned(), format_time(retention.until_ms)?));
        }
        if metadata.has_legal_hold {
            headers.push((LEGAL_HOLD.to_owned(), "ON".to_owned()));
        }
        Ok(headers)
    }

    /// Returns the aspects in which two versions differ. ETags and checksums count only if both
    /// versions have comparable ones. Retention is compared in whole seconds, as in headers.
    pub fn differences(&self, other: &Self) -> Vec<Difference> {
        let ours = &self.metadata;
        let theirs = &other.metadata;
        let retention = |metadata: &ObjectMetadata| {
            metadata.retention.map(|it| (it.until_ms / 1_000, it.is_compliance))
        };
        let has_other_checksum = self.checksums.iter().any(|(algorithm, checksum)| {
            let found = other.checksums.get(algorithm);
            found.is_some_and(|it| part_count(it) == part_count(checksum) && it != checksum)
        });
        let aspects = [
            (Difference::Size, self.size != other.size),
            (
                Difference::Etag,
                !self.is_encrypted && !other.is_encrypted && self.etag != other.etag,
            ),
            (Difference::Checksum, has_other_checksum),
            (
                Difference::Metadata,
                ours.headers != theirs.headers || ours.user_defined != theirs.user_defined,
            ),
            (Difference::Tags, ours.tags != theirs.tags),
            (Difference::Retention, retention(ours) != retention(theirs)),
            (Difference::LegalHold, ours.has_legal_hold != theirs.has_legal_hold),
        ];
        aspects.into_iter().filter_map(|(aspect, differs)| differs.then_some(aspect)).collect()
    }
}

/// Returns the part count at the end of a multipart ETag or a composite checksum.
pub fn part_count(digest: &str) -> Option<u32> {
    digest.split_once('-')?.1.parse().ok()
}

/// Parses an RFC 3339 time to milliseconds since 1970. An earlier time gives 0.
pub(crate) fn parse_time(text: &str) -> RemoteResult<u64> {
    let time = OffsetDateTime::parse(text, &Rfc3339);
    let time = time.map_err(|_| RemoteError::invalid_response(format!("the time {text:?}")))?;
    Ok(u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or_default())
}

pub(crate) fn format_time(ms: u64) -> RemoteResult<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).ok();
    time.and_then(|time| time.format(&Rfc3339).ok())
        .ok_or_else(|| RemoteError::Invalid("a date lies after the year 9999".to_owned()))
}

fn with_content_type(mut metadata: ObjectMetadata) -> ObjectMetadata {
    metadata
        .headers
        .entry("content-type".to_owned())
        .or_insert_with(|| DEFAULT_CONTENT_TYPE.to_owned());
    metadata
}

/// Returns a header's value as text. The values of a repeated header are joined with commas, as S3
/// does.
fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    let values: Vec<Cow<'_, str>> =
        headers.get_all(name).iter().map(|value| text_of(value.as_bytes())).collect();
    (!values.is_empty()).then(|| values.join(","))
}

fn metadata_of(headers: &HeaderMap) -> RemoteResult<ObjectMetadata> {
    let filled = |name: &str| text(headers, name).filter(|value| !value.is_empty());
    let user_defined = headers.keys().filter_map(|header| {
        let name = header.as_str().strip_prefix(METADATA_PREFIX)?;
        let value = text(headers, header.as_str())?;
        let decoded =
            decoded_words(&value).filter(|it| HeaderValue::from_bytes(it.as_bytes()).is_ok());
        Some((name.to_owned(), decoded.unwrap_or(value)))
    });
    let retention = match (filled(LOCK_MODE), filled(RETAIN_UNTIL)) {
        (Some(mode), Some(until)) => Some(Retention {
            until_ms: parse_time(&until)?,
            is_compliance: mode.eq_ignore_ascii_case("COMPLIANCE"),
        }),
        _ => None,
    };
    let tags = filled(TAGGING).and_then(|tags| Query::parse(&tags)).unwrap_or_default();
    Ok(ObjectMetadata {
        headers: STORED_HEADERS
            .into_iter()
            .filter_map(|name| Some((name.to_owned(), filled(name)?)))
            .collect(),
        user_defined: user_defined.collect(),
        tags: tags.0.into_iter().collect(),
        retention,
        has_legal_hold: filled(LEGAL_HOLD).is_some_and(|hold| hold.eq_ignore_ascii_case("ON")),
        ..ObjectMetadata::default()
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_description_is_read_from_the_headers_that_it_writes(
            note in "[a-z%_é€😀][ -~é€😀]{0,70}",
            until_ms in 0..4_000_000_000_000_u64,
            is_compliance: bool,
            has_legal_hold: bool,
        ) {
            let metadata = ObjectMetadata {
                user_defined: [("note".into(), note.clone())].into(),
                tags: [(note.clone(), note)].into(),
                retention: Some(Retention { until_ms, is_compliance }),
                has_legal_hold,
                ..ObjectMetadata::default()
            };
            let written = Description::of_object(&Object { metadata, ..Object::default() });
            let mut headers = HeaderMap::new();
            headers.insert("content-length", 0.into());
            for (name, value) in written.to_headers().unwrap() {
                headers.insert(http::HeaderName::try_from(name).unwrap(), value.parse().unwrap());
            }
            prop_assert_eq!(Description::of_headers(&headers).unwrap(), written);
        }
    }
}
