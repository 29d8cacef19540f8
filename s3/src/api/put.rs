//! The operations PutObject and CopyObject.

use s3s::{S3Error, S3ErrorCode, S3Result, dto::*, s3_error};

use super::{
    access,
    checksums::{parse_algorithm, set_checksums, type_of},
    conditions::{check_source, preconditions},
    context::Context,
    encryption::{self, ResponseHeaders},
    errors::ErrorElements,
    fields::time_of,
    headers::metadata_of,
    lifecycle::add_expiration,
    request::payload::MAX_BODY_BYTES,
};
use crate::{
    data::{
        amendment::{self, SelfCopy},
        encryption::read::read_plaintext,
        ingest::{Payload, VersionHook},
        write,
    },
    metadata::{
        encryption::bucket_default,
        encryption::envelope::{DataKey, Sse},
        keys::ObjectPath,
        rows::{Object, ObjectMetadata},
    },
    protocol::headers::REDIRECT,
};

/// An object up to this size is copied even for new metadata: an amendment would cost a second needle for
/// as long as the object lives, and the syncs of an anchor.
const MAX_REWRITTEN_BYTES: u64 = 256 << 10;

pub(super) async fn put_object(cx: &Context, input: PutObjectInput) -> S3Result<PutObjectOutput> {
    let metadata = metadata_of(cx, input.metadata, input.object_lock_retain_until_date).await?;
    let object = store(cx, cx.take_payload()?, &metadata).await?;
    let mut output = PutObjectOutput {
        e_tag: Some(ETag::Strong(object.etag)),
        checksum_type: type_of(&object.checksums),
        ..PutObjectOutput::default()
    };
    set_checksums!(object.checksums, output);
    Ok(output)
}

pub(super) async fn copy_object(
    cx: &Context,
    input: CopyObjectInput,
) -> S3Result<CopyObjectOutput> {
    let mut metadata = metadata_of(cx, input.metadata, input.object_lock_retain_until_date).await?;
    let (from, source, key) = copy_source(cx, &input.copy_source).await?;
    let replaces_metadata = cx.member("x-amz-metadata-directive") == Some("REPLACE");
    let replaces_tags = cx.replaces_tags();
    let has_effect = from != cx.path()
        || matches!(input.copy_source, CopySource::Bucket { version_id: Some(_), .. })
        || replaces_metadata
        || replaces_tags
        || encryption::requested(&cx.head)?.is_some()
        || key.as_ref().is_some_and(|key| key.is_customers)
        || [REDIRECT, "x-amz-checksum-algorithm", "x-amz-storage-class"]
            .iter()
            .any(|name| cx.head.header(name).is_some());
    if !has_effect {
        return Err(s3_error!(
            InvalidRequest,
            "This copy request is illegal because it is trying to copy an object to itself without \
             changing the object's metadata, storage class, website redirect location or \
             encryption attributes."
        ));
    }
    if source.size > MAX_BODY_BYTES {
        return Err(s3_error!(
            InvalidRequest,
            "the source object exceeds the CopyObject limit of 5 GiB: copy it with a multipart \
             upload"
        ));
    }
    if !replaces_tags {
        metadata.tags.clone_from(&source.metadata.tags);
    }
    if !replaces_metadata {
        // S3 never copies a redirect.
        metadata.headers.retain(|name, _| name == REDIRECT);
        metadata.headers.extend(
            source.metadata.headers.clone().into_iter().filter(|(name, _)| name != REDIRECT),
        );
        metadata.user_defined.clone_from(&source.metadata.user_defined);
    }
    let may_amend = from == cx.path() && (replaces_metadata || replaces_tags);
    let amended = match may_amend && source.size > MAX_REWRITTEN_BYTES {
        true => Box::pin(amend(cx, &source, &metadata)).await?,
        false => None,
    };
    let object = match amended {
        Some(object) => object,
        None => store(cx, copy_payload(cx, from, &source, key.as_ref()).await?, &metadata).await?,
    };
    let mut result = CopyObjectResult {
        e_tag: Some(ETag::Strong(object.etag.clone())),
        last_modified: Some(time_of(object.stored_ms())),
        checksum_type: type_of(&object.checksums),
        ..CopyObjectResult::default()
    };
    set_checksums!(object.checksums, result);
    Ok(CopyObjectOutput { copy_object_result: Some(result), ..CopyObjectOutput::default() })
}

/// Gives the request's own object new metadata. None if its bytes have to be copied.
async fn amend(
    cx: &Context,
    source: &Object,
    metadata: &ObjectMetadata,
) -> S3Result<Option<Object>> {
    if let Some(algorithm) = cx.member("x-amz-checksum-algorithm") {
        // A copy would have only this checksum, and not as a composite one.
        let known = source.checksums.get(&parse_algorithm(algorithm)?);
        if source.checksums.len() > 1 || known.is_none_or(|checksum| checksum.contains('-')) {
            return Ok(None);
        }
    }
    let sse = encryption::requested(&cx.head)?.or(inherited_sse(cx, source)?);
    let copy = SelfCopy {
        path: cx.path(),
        source,
        metadata,
        preconditions: preconditions(&cx.head),
        sse: sse.as_ref(),
        on_version: response_headers(cx),
    };
    Ok(amendment::amend(&cx.gateway.storage, copy).await?)
}

async fn copy_payload(
    cx: &Context,
    from: ObjectPath<'_>,
    source: &Object,
    key: Option<&DataKey>,
) -> S3Result<Payload> {
    let body = read_plaintext(&cx.gateway.storage, from, source, key, 0..source.size).await?;
    let mut payload = Payload::new(body, source.size);
    if from == cx.path() {
        payload.sse = inherited_sse(cx, source)?;
    }
    payload.algorithms = match cx.member("x-amz-checksum-algorithm") {
        Some(algorithm) => vec![parse_algorithm(algorithm)?],
        None => source.checksums.keys().cloned().collect(),
    };
    Ok(payload)
}

/// Changing an object's metadata must not decrypt it.
fn inherited_sse(cx: &Context, source: &Object) -> S3Result<Option<Sse>> {
    Ok(match bucket_default::of(&cx.grounds.rules.bucket)? {
        Some(_) => None,
        None => source.encryption.as_ref().and_then(|envelope| envelope.managed_mode()),
    })
}

/// Sets the response's version id, expiration and encryption.
fn response_headers(cx: &Context) -> VersionHook {
    let (additions, key) = (cx.additions.clone(), cx.head.key.clone());
    let rules = cx.gateway.lifecycle_rules.clone();
    let sse_headers = ResponseHeaders::new(&cx.head);
    Box::new(move |bucket, version| {
        add_expiration(&additions, &rules, bucket, &key, version)?;
        sse_headers.add(&additions, version.encryption.as_deref())?;
        additions.accept(version.version_id().as_deref())
    })
}

async fn store(cx: &Context, mut payload: Payload, metadata: &ObjectMetadata) -> S3Result<Object> {
    payload.authorized_rows = cx.grounds.rows.lock().take();
    payload.sse = encryption::requested(&cx.head)?.or(payload.sse);
    payload.on_version = Some(response_headers(cx));
    Ok(write::put_object(
        &cx.gateway.storage,
        cx.path(),
        payload,
        metadata,
        &preconditions(&cx.head),
    )
    .await?)
}

/// The source of a copy and its data key, if the caller may read it and its conditions hold.
pub(super) async fn copy_source<'a>(
    cx: &Context,
    source: &'a CopySource,
) -> S3Result<(ObjectPath<'a>, Object, Option<DataKey>)> {
    let CopySource::Bucket { bucket, key, version_id } = source else {
        return Err(s3_error!(NotImplemented, "the copy source must be BUCKET/KEY"));
    };
    let path = ObjectPath { bucket, key };
    let naming_source = |error: S3Error| {
        let error = error.with_element("Key", key).with_element("BucketName", bucket);
        match version_id.as_ref().filter(|_| *error.code() == S3ErrorCode::NoSuchVersion) {
            Some(id) => error.with_element("VersionId", id),
            None => error,
        }
    };
    let found = access::find_readable(cx, path, version_id.as_deref()).await;
    let mut object = found.map_err(naming_source)?.version.value;
    let data_key = encryption::unlock_source(cx, path, &mut object)?;
    check_source(&cx.head, &object).map_err(naming_source)?;
    cx.additions.set_header("x-amz-copy-source-version-id", object.version_id().as_deref())?;
    Ok((path, object, data_key))
}
