//! The operations PutObject and CopyObject.

use axum::response::Response;
use dulse_s3_store::{
    data::{
        amendment::{self, SelfCopy},
        copy::SourceNeedles,
        encryption::read::read_plaintext,
        ingest::{Payload, VersionHook},
        write,
    },
    error::Error,
    metadata::{
        encryption::{
            bucket_default,
            envelope::{DataKey, Sse},
        },
        keys::ObjectPath,
        object::objects,
        rows::{Object, ObjectMetadata},
    },
    protocol::headers::REDIRECT,
};
use http::HeaderValue;

use super::{
    checksums::{parse_algorithm, type_of},
    conditions::{check_source, preconditions},
    encryption::{self, ResponseHeaders},
    headers::metadata_of,
};
use crate::api::{
    authorization::access,
    bucket::lifecycle::add_expiration,
    context::Context,
    error_codes::ErrorCode,
    errors::{S3Error, S3Result, s3_error},
    request::{
        copy_source::{CopySource, SOURCE},
        payload::MAX_BODY_BYTES,
    },
    response::{
        object_headers::{add_checksums, insert_etag},
        xml::respond,
    },
};

/// The largest object whose data is rewritten when a copy onto itself changes only metadata. A
/// larger one is amended instead, which costs a second needle for the object's lifetime and the
/// syncs of an anchor.
const MAX_REWRITTEN_BYTES: u64 = 256 << 10;

pub(in crate::api) async fn put_object(cx: &Context, payload: Payload) -> S3Result<Response> {
    let object = store(cx, payload, &metadata_of(cx).await?).await?;
    let mut response = Response::default();
    insert_etag(response.headers_mut(), &object.etag)?;
    add_checksums(response.headers_mut(), &object, &object.checksums)?;
    Ok(response)
}

pub(in crate::api) async fn copy_object(cx: &Context) -> S3Result<Response> {
    let named = named_source(cx)?;
    let mut metadata = metadata_of(cx).await?;
    let from = named.path();
    let (source, key) = read_source(cx, &named).await?;
    let replaces_metadata = cx.declared_header("x-amz-metadata-directive") == Some("REPLACE");
    let replaces_tags = cx.replaces_tags();
    let has_effect = from != cx.path()
        || named.version_id.is_some()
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
    let amended = if may_amend && source.size > MAX_REWRITTEN_BYTES {
        Box::pin(amend(cx, &source, &metadata)).await?
    } else {
        None
    };
    let object = match amended {
        Some(object) => object,
        None => store(cx, copy_payload(cx, from, &source, key.as_ref()).await?, &metadata).await?,
    };
    Ok(respond("CopyObjectResult", |xml| {
        xml.time("LastModified", object.stored_ms())
            .etag(&object.etag)
            .checksums(&object.checksums)
            .optional("ChecksumType", type_of(&object.checksums));
    }))
}

/// Replaces the object's metadata without copying its data. `None` if the data must be copied after
/// all.
async fn amend(
    cx: &Context,
    source: &Object,
    metadata: &ObjectMetadata,
) -> S3Result<Option<Object>> {
    if let Some(algorithm) = cx.declared_header("x-amz-checksum-algorithm") {
        // A real copy would have only the requested checksum, and not a composite one. Amend only
        // if the source is already like that.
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
    let whole = 0..source.size;
    payload.source_needles = SourceNeedles::find(&cx.gateway.storage, from, source, &whole).await?;
    payload.sse = inherited_sse(cx, source)?;
    payload.algorithms = match cx.declared_header("x-amz-checksum-algorithm") {
        Some(algorithm) => vec![parse_algorithm(algorithm)?],
        None => source.checksums.keys().cloned().collect(),
    };
    Ok(payload)
}

/// The encryption that a copy keeps, because copying an object must not decrypt it.
/// `None` if the bucket's default encryption applies instead.
fn inherited_sse(cx: &Context, source: &Object) -> S3Result<Option<Sse>> {
    Ok(match bucket_default::of(&cx.auth_state.rules.bucket)? {
        Some(_) => None,
        None => source.encryption.as_ref().and_then(|envelope| envelope.managed_mode()),
    })
}

/// A hook that sets the response's version id, expiration and encryption headers once the new
/// version is known.
fn response_headers(cx: &Context) -> VersionHook {
    let additions = cx.additions.clone();
    let key = cx.head.key.clone();
    let rules = cx.gateway.lifecycle_rules.clone();
    let sse_headers = ResponseHeaders::new(&cx.head);
    Box::new(move |bucket, version| {
        add_expiration(&additions, &rules, bucket, &key, version)?;
        sse_headers.add(&additions, version.encryption.as_deref())?;
        additions.accept(version.version_id().as_deref())
    })
}

async fn store(cx: &Context, mut payload: Payload, metadata: &ObjectMetadata) -> S3Result<Object> {
    payload.authorized_rows = cx.auth_state.rows.lock().take();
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

/// Decides whether `+` in the copy source means a space, and rewrites the header if so. Java's and
/// Go's encoders write a space as `+`, while other clients send a plus unencoded.
///
/// `+` means a space only if the literal key does not exist and the caller may copy the other one.
/// So a caller without that permission learns nothing about the other object.
pub(in crate::api) async fn resolve_plus_in_source(cx: &mut Context) -> S3Result<()> {
    let Some(sent) = cx.declared_header(SOURCE).filter(|it| it.contains('+')).map(str::to_owned)
    else {
        return Ok(());
    };
    let respelled = sent.replace('+', "%20");
    let (Ok(literal), Ok(spaced)) = (CopySource::parse(&sent), CopySource::parse(&respelled))
    else {
        return Ok(());
    };
    match objects::find(cx.store(), literal.path(), literal.version_id.as_deref()).await {
        Err(error) if error.is_absence() => {}
        Err(error @ Error::Cluster(_)) => return Err(error.into()),
        _ => return Ok(()),
    }
    cx.head
        .headers
        .insert(SOURCE, HeaderValue::from_bytes(respelled.as_bytes()).map_err(Error::internal)?);
    let attempt = async {
        access::check(cx).await?;
        access::find_readable(cx, spaced.path(), spaced.version_id.as_deref()).await
    };
    match attempt.await {
        Ok(_) => {}
        Err(error) if error.code().status().is_server_error() => return Err(error),
        Err(_) => {
            _ = cx
                .head
                .headers
                .insert(SOURCE, HeaderValue::from_bytes(sent.as_bytes()).map_err(Error::internal)?)
        }
    }
    Ok(())
}

pub(super) fn named_source(cx: &Context) -> S3Result<CopySource> {
    CopySource::parse(cx.declared_header(SOURCE).unwrap_or_default())
}

/// Finds the source of a copy and its data key, after checking that the caller may read it and that
/// the copy's preconditions hold.
pub(super) async fn read_source(
    cx: &Context,
    source: &CopySource,
) -> S3Result<(Object, Option<DataKey>)> {
    let CopySource { bucket, key, version_id } = source;
    let path = source.path();
    let naming_source = |error: S3Error| {
        let error = error.with_element("Key", key).with_element("BucketName", bucket);
        match version_id.as_ref().filter(|_| error.code() == ErrorCode::NoSuchVersion) {
            Some(id) => error.with_element("VersionId", id),
            None => error,
        }
    };
    let found = access::find_readable(cx, path, version_id.as_deref()).await;
    let mut object = found.map_err(naming_source)?.version.value;
    let data_key = encryption::unlock_source(cx, path, &mut object)?;
    check_source(&cx.head, &object).map_err(naming_source)?;
    cx.additions.set_header("x-amz-copy-source-version-id", object.version_id().as_deref())?;
    Ok((object, data_key))
}
