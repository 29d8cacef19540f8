//! An object version as the response headers of GetObject and HeadObject. Pure.

use std::fmt::Display;

use dulse_shared::net::conditional::http_date;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use s3s::dto::TimestampFormat;

use crate::{
    api::{
        checksums::type_of, fields::time_of, object_lock::mode_of, request::head::METADATA_PREFIX,
    },
    error::{Error, Result},
    metadata::rows::{Checksums, Object, ObjectMetadata},
    protocol::headers::encoded_words,
};

/// With those that the port adds.
const USUAL_HEADERS: usize = 12;

/// Sets a header. Its name and value were validated when they were received.
pub(crate) fn insert(
    headers: &mut HeaderMap,
    name: impl TryInto<HeaderName, Error: Display>,
    value: impl TryInto<HeaderValue, Error: Display>,
) -> Result<()> {
    let name = name.try_into().map_err(Error::internal)?;
    headers.insert(name, value.try_into().map_err(Error::internal)?);
    Ok(())
}

/// The headers that do not depend on the request.
pub(crate) fn describe(object: &Object) -> Result<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
    headers.insert(header::ACCEPT_RANGES, const { HeaderValue::from_static("bytes") });
    headers.insert(header::CONTENT_TYPE, const { HeaderValue::from_static("binary/octet-stream") });
    insert(&mut headers, header::ETAG, ["\"", &object.etag, "\""].concat())?;
    if let Some(date) = http_date(object.stored_ms() / 1_000) {
        insert(&mut headers, header::LAST_MODIFIED, date)?;
    }
    if let Some(id) = object.version_id() {
        insert(&mut headers, "x-amz-version-id", id)?;
    }
    if let Some(upload) = &object.upload {
        insert(&mut headers, "x-amz-mp-parts-count", upload.count)?;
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
        insert(headers, "x-amz-tagging-count", metadata.tags.len())?;
    }
    if let Some(retention) = metadata.retention {
        let mut date = Vec::new();
        let until = time_of(retention.until_ms);
        until.format(TimestampFormat::DateTime, &mut date).map_err(Error::internal)?;
        insert(headers, "x-amz-object-lock-mode", mode_of(retention))?;
        insert(headers, "x-amz-object-lock-retain-until-date", date)?;
    }
    if metadata.has_legal_hold {
        insert(headers, "x-amz-object-lock-legal-hold", "ON")?;
    }
    Ok(())
}

/// `selected` are the checksums of the bytes that the response covers.
pub(crate) fn add_checksums(
    headers: &mut HeaderMap,
    object: &Object,
    selected: &Checksums,
) -> Result<()> {
    for (algorithm, value) in selected {
        insert(headers, ["x-amz-checksum-", algorithm].concat(), value)?;
    }
    match type_of(&object.checksums) {
        Some(kind) => insert(headers, "x-amz-checksum-type", kind.as_str()),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use futures_util::FutureExt;
    use proptest::prelude::*;
    use s3s::{
        S3, S3Request, S3Response, S3Result,
        dto::{ETag, HeadObjectInput, HeadObjectOutput},
        service::S3ServiceBuilder,
    };

    use super::*;
    use crate::metadata::rows::{CompletedUpload, Retention};

    /// Returns one output to every HeadObject.
    struct Fixed(HeadObjectOutput);

    #[async_trait]
    impl S3 for Fixed {
        async fn head_object(
            &self,
            _: S3Request<HeadObjectInput>,
        ) -> S3Result<S3Response<HeadObjectOutput>> {
            Ok(S3Response::new(self.0.clone()))
        }
    }

    proptest! {
        #[test]
        fn the_headers_are_those_that_the_protocol_crate_writes(
            note in "[ -~\té€😀]{0,70}",
            stamp in 0..4_000_000_000_000_000_000_u64,
            until_ms in 0..4_000_000_000_000_u64,
        ) {
            let object = Object {
                stamp,
                is_versioned: true,
                etag: "5d41-2".into(),
                checksums: [("CRC64NVME".into(), "AAAA-2".into())].into(),
                upload: Some(CompletedUpload { id: "upload".into(), count: 2 }),
                metadata: ObjectMetadata {
                    user_defined: [("note".into(), note.clone())].into(),
                    retention: Some(Retention { until_ms, is_compliance: true }),
                    has_legal_hold: true,
                    ..ObjectMetadata::default()
                },
                ..Object::default()
            };
            let output = HeadObjectOutput {
                accept_ranges: Some("bytes".into()),
                content_type: Some("binary/octet-stream".into()),
                e_tag: Some(ETag::Strong(object.etag.clone())),
                last_modified: Some(time_of(object.stored_ms())),
                version_id: object.version_id(),
                parts_count: Some(2),
                metadata: Some([("note".into(), note)].into()),
                object_lock_mode: Some("COMPLIANCE".to_owned().into()),
                object_lock_retain_until_date: Some(time_of(until_ms)),
                object_lock_legal_hold_status: Some("ON".to_owned().into()),
                checksum_crc64nvme: Some("AAAA-2".into()),
                checksum_type: Some("COMPOSITE".to_owned().into()),
                ..HeadObjectOutput::default()
            };
            let request = http::Request::head("/bucket/key").body(s3s::Body::empty()).unwrap();
            let service = S3ServiceBuilder::new(Fixed(output)).build();
            let expected = service.call(request).now_or_never().unwrap().unwrap();
            let mut headers = describe(&object).unwrap();
            add_checksums(&mut headers, &object, &object.checksums).unwrap();
            prop_assert_eq!(&headers, expected.headers());
        }
    }
}
