//! The operations PutObject and CopyObject.

use s3s::{S3Request, S3Result, dto::*, s3_error};

use super::{
    access::{self, Target},
    checksums::{set_checksums, type_of},
    conditions::{preconditions, preconditions_in_headers, read_conditions},
    fields::{access_key, path_of, time_of},
    headers::take_metadata,
    payload::{MAX_BODY_BYTES, take_payload},
};
use crate::{
    data::{ingest::Payload, read::read, write},
    gateway::Gateway,
    metadata::{access_keys::Permission, keys::ObjectPath},
};

pub(super) async fn put_object(
    gateway: &Gateway,
    mut request: S3Request<PutObjectInput>,
) -> S3Result<PutObjectOutput> {
    let payload = take_payload!(request)?;
    let input = &mut request.input;
    if input.write_offset_bytes.is_some() {
        return Err(s3_error!(NotImplemented, "appending to an object is not implemented"));
    }
    let metadata = take_metadata!(input).validate()?;
    let preconditions = preconditions(&input.if_match, &input.if_none_match);
    let object =
        write::put_object(&gateway.storage, path_of!(input), payload, &metadata, &preconditions)
            .await?;
    let mut output = PutObjectOutput {
        version_id: object.version_id(),
        e_tag: Some(ETag::Strong(object.etag)),
        checksum_type: type_of(&object.checksums),
        ..PutObjectOutput::default()
    };
    set_checksums!(object.checksums, output);
    Ok(output)
}

pub(super) async fn copy_object(
    gateway: &Gateway,
    mut request: S3Request<CopyObjectInput>,
) -> S3Result<CopyObjectOutput> {
    let mut metadata = take_metadata!(request.input).validate()?;
    let input = &request.input;
    let (from, version) =
        readable_source(gateway, access_key(&request), &input.copy_source).await?;
    let preconditions = preconditions_in_headers(&request.headers)?;
    let replaces_metadata =
        input.metadata_directive.as_ref().is_some_and(|it| it.as_str() == "REPLACE");
    let replaces_tags = input.tagging_directive.as_ref().is_some_and(|it| it.as_str() == "REPLACE");
    if from == path_of!(input) && version.is_none() && !replaces_metadata && !replaces_tags {
        return Err(s3_error!(
            InvalidRequest,
            "a copy of an object onto itself must replace its metadata or tags"
        ));
    }
    let source = access::find_readable(gateway, access_key(&request), from, version).await?;
    read_conditions!(input, copy_source_).check_source(&source)?;
    if source.size > MAX_BODY_BYTES {
        return Err(s3_error!(InvalidRequest, "use a multipart upload to copy more than 5 GiB"));
    }
    if !replaces_tags {
        metadata.tags.clone_from(&source.metadata.tags);
    }
    if !replaces_metadata {
        metadata.headers.clone_from(&source.metadata.headers);
        metadata.user_defined.clone_from(&source.metadata.user_defined);
    }
    let mut payload =
        Payload::new(read(&gateway.storage, from, &source, 0..source.size).await?, source.size);
    payload.algorithms = match &input.checksum_algorithm {
        Some(algorithm) => vec![algorithm.as_str().to_owned()],
        None => source.checksums.keys().cloned().collect(),
    };
    let object =
        write::put_object(&gateway.storage, path_of!(input), payload, &metadata, &preconditions)
            .await?;
    let mut result = CopyObjectResult {
        e_tag: Some(ETag::Strong(object.etag.clone())),
        last_modified: Some(time_of(object.stored_ms())),
        checksum_type: type_of(&object.checksums),
        ..CopyObjectResult::default()
    };
    set_checksums!(object.checksums, result);
    Ok(CopyObjectOutput {
        copy_object_result: Some(result),
        copy_source_version_id: source.version_id(),
        version_id: object.version_id(),
        ..CopyObjectOutput::default()
    })
}

/// The source of a copy and its version id, if the caller may read it.
pub(super) async fn readable_source<'a>(
    gateway: &Gateway,
    access_key: Option<&str>,
    source: &'a CopySource,
) -> S3Result<(ObjectPath<'a>, Option<&'a str>)> {
    let CopySource::Bucket { bucket, key, version_id } = source else {
        return Err(s3_error!(NotImplemented, "the copy source must be BUCKET/KEY"));
    };
    let (path, version) = (ObjectPath { bucket, key }, version_id.as_deref());
    access::require(gateway, access_key, Permission::Read, Target::Object(path, version)).await?;
    Ok((path, version))
}
