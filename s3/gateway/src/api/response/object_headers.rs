//! Writes an object version's attributes as response headers. Pure.

use std::fmt::Display;

use dulse_s3_store::{
    error::{Error, Result},
    metadata::rows::{Checksums, Object, ObjectMetadata},
    protocol::{headers::encoded_words, timestamp::Timestamp},
};
use dulse_shared::net::conditional::http_date;
use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::api::{object::checksums::type_of, request::head::METADATA_PREFIX};

/// The usual number of headers in an object's response, including those that the port adds. Used as
/// the initial capacity.
const USUAL_HEADERS: usize = 12;
/// The type of an object that was uploaded without one.
pub(crate) const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// Sets a header. Its name and value were validated when they were received.
pub(crate) fn insert(
    headers: &mut HeaderMap,
    name: impl TryInto<HeaderName, Error: Display>,
    value: impl AsRef<[u8]>,
) -> Result<()> {
    let name = name.try_into().map_err(Error::internal)?;
    headers.insert(name, HeaderValue::from_bytes(value.as_ref()).map_err(Error::internal)?);
    Ok(())
}

/// The response headers of an object that do not depend on the request.
pub(crate) fn describe(object: &Object) -> Result<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
    headers.insert(header::ACCEPT_RANGES, const { HeaderValue::from_static("bytes") });
    headers.insert(header::CONTENT_TYPE, const { HeaderValue::from_static(DEFAULT_CONTENT_TYPE) });
    insert_etag(&mut headers, &object.etag)?;
    insert_last_modified(&mut headers, object)?;
    insert_version_id(&mut headers, object)?;
    if let Some(upload) = &object.upload {
        insert(&mut headers, "x-amz-mp-parts-count", upload.count.to_string())?;
    }
    add_metadata(&mut headers, &object.metadata)?;
    Ok(headers)
}

fn add_metadata(headers: &mut HeaderMap, metadata: &ObjectMetadata) -> Result<()> {
    for (name, value) in &metadata.headers {
        insert(headers, name, value)?;
    }
    for (name, value) in &metadata.user_defined {
        insert(headers, [METADATA_PREFIX, name].concat(), &*encoded_words(value))?;
    }
    if !metadata.tags.is_empty() {
        insert(headers, "x-amz-tagging-count", metadata.tags.len().to_string())?;
    }
    if let Some(retention) = metadata.retention {
        let date = Timestamp::from_ms(retention.until_ms).to_string();
        insert(headers, "x-amz-object-lock-mode", retention.mode())?;
        insert(headers, "x-amz-object-lock-retain-until-date", date)?;
    }
    if metadata.has_legal_hold {
        insert(headers, "x-amz-object-lock-legal-hold", "ON")?;
    }
    Ok(())
}

/// Adds the checksum headers. `selected` holds the checksums of the bytes that the response covers.
pub(crate) fn add_checksums(
    headers: &mut HeaderMap,
    object: &Object,
    selected: &Checksums,
) -> Result<()> {
    insert_checksums(headers, selected)?;
    type_of(&object.checksums).map_or(Ok(()), |kind| insert(headers, "x-amz-checksum-type", kind))
}

pub(crate) fn insert_checksums(headers: &mut HeaderMap, checksums: &Checksums) -> Result<()> {
    checksums.iter().try_for_each(|(algorithm, value)| {
        insert(headers, ["x-amz-checksum-", algorithm].concat(), value)
    })
}

pub(crate) fn insert_etag(headers: &mut HeaderMap, etag: &str) -> Result<()> {
    insert(headers, header::ETAG, ["\"", etag, "\""].concat())
}

pub(crate) fn insert_last_modified(headers: &mut HeaderMap, object: &Object) -> Result<()> {
    let date = http_date(object.stored_ms() / 1_000);
    date.map_or(Ok(()), |date| insert(headers, header::LAST_MODIFIED, date))
}

/// Adds `x-amz-version-id`, unless the object is in a bucket without versioning.
pub(crate) fn insert_version_id(headers: &mut HeaderMap, object: &Object) -> Result<()> {
    object.version_id().map_or(Ok(()), |id| insert(headers, "x-amz-version-id", id))
}

#[cfg(test)]
mod tests {
    use dulse_s3_store::metadata::rows::{CompletedUpload, Retention};

    use super::*;

    #[test]
    fn the_headers_are_spelled_as_on_aws() {
        let object = Object {
            stamp: 1_700_000_000_500_000_000,
            etag: "5d41-2".into(),
            checksums: [("CRC64NVME".into(), "AAAA-2".into())].into(),
            upload: Some(CompletedUpload { id: "upload".into(), count: 2 }),
            metadata: ObjectMetadata {
                user_defined: [("note".into(), "é".into())].into(),
                retention: Some(Retention { until_ms: 1_900_000_000_500, is_compliance: true }),
                has_legal_hold: true,
                ..ObjectMetadata::default()
            },
            ..Object::default()
        };
        let mut headers = describe(&object).unwrap();
        add_checksums(&mut headers, &object, &object.checksums).unwrap();
        let expected = [
            ("accept-ranges", "bytes"),
            ("content-type", "binary/octet-stream"),
            ("etag", "\"5d41-2\""),
            ("last-modified", "Tue, 14 Nov 2023 22:13:20 GMT"),
            ("x-amz-mp-parts-count", "2"),
            ("x-amz-meta-note", "=?UTF-8?B?w6k=?="),
            ("x-amz-object-lock-mode", "COMPLIANCE"),
            ("x-amz-object-lock-retain-until-date", "2030-03-17T17:46:40.500Z"),
            ("x-amz-object-lock-legal-hold", "ON"),
            ("x-amz-checksum-crc64nvme", "AAAA-2"),
            ("x-amz-checksum-type", "COMPOSITE"),
        ];
        let found = headers.iter().map(|(name, value)| (name.as_str(), value.to_str().unwrap()));
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
