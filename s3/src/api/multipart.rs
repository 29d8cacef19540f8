//! The operations of multipart uploads.

use dulse_catalog::FeatureLevel;
use s3s::{S3Result, dto::*, s3_error};

use super::{
    checksums::{checksum_type, checksums_of, parse_algorithm, set_checksums, type_of},
    condition_keys::upload_headers,
    conditions::preconditions,
    context::Context,
    encryption::{self, ResponseHeaders},
    fields::{MAX_PARTS, initiator, limit, owner, part_number, path_of, time_of},
    headers::metadata_of,
    lifecycle::add_expiration,
    put::copy_source,
    quota,
    request::payload::MAX_BODY_BYTES,
    xml_body::document,
};
use crate::{
    data::{
        completion::{self, Completion, Expected, ListedPart},
        encryption::{completion::unlock, read::read_plaintext},
        ingest::Payload,
        write::put_part,
    },
    metadata::{
        encryption::{
            digests,
            envelope::{DataKey, Sse},
        },
        keys,
        objects::{Purpose, read_history},
        rows::{self, Upload},
        store::Store,
        uploads,
    },
};

pub(super) async fn create(
    cx: &Context,
    input: CreateMultipartUploadInput,
) -> S3Result<CreateMultipartUploadOutput> {
    let metadata = metadata_of(cx, input.metadata, input.object_lock_retain_until_date).await?;
    let initiator = cx.principal.user_name().unwrap_or_default().to_owned();
    let checksum = requested_checksum(cx)?;
    let sse = encryption::requested(&cx.head)?;
    // MinIO's clients send their conditions here, for the moment at which the upload begins.
    if cx.member("if-match").or(cx.member("if-none-match")).is_some() {
        let history = read_history(&mut cx.store().begin(), cx.path(), Purpose::Put).await?;
        preconditions(&cx.head).check(history.current.as_ref(), &cx.store().keyring)?;
    }
    let checksum_type = checksum.as_ref().map(|(_, is_composite)| checksum_type(*is_composite));
    let mut upload = Upload { initiator, metadata, checksum, ..Upload::default() };
    if cx.store().has_level(FeatureLevel::ACCESS_CONTROL) {
        upload.condition_headers = upload_headers(cx);
    }
    let (id, upload) = uploads::create(cx.store(), path_of!(input), upload, sse.as_ref()).await?;
    ResponseHeaders::new(&cx.head).add(&cx.additions, upload.encryption.as_deref())?;
    Ok(CreateMultipartUploadOutput {
        upload_id: Some(id),
        bucket: Some(input.bucket),
        key: Some(input.key),
        checksum_algorithm: input.checksum_algorithm,
        checksum_type,
        ..CreateMultipartUploadOutput::default()
    })
}

/// The algorithm, and whether the checksum is composite.
fn requested_checksum(cx: &Context) -> S3Result<Option<(String, bool)>> {
    let algorithm = cx.member("x-amz-checksum-algorithm").map(parse_algorithm).transpose()?;
    let is_composite = match (algorithm.as_deref(), cx.member("x-amz-checksum-type")) {
        (None, Some(_)) => {
            return Err(s3_error!(
                InvalidRequest,
                "x-amz-checksum-type requires x-amz-checksum-algorithm"
            ));
        }
        (Some("SHA1" | "SHA256"), Some(ChecksumType::FULL_OBJECT)) => {
            return Err(s3_error!(
                InvalidRequest,
                "a FULL_OBJECT checksum requires a CRC algorithm"
            ));
        }
        (_, Some(kind)) => kind == ChecksumType::COMPOSITE,
        (algorithm, None) => algorithm != Some("CRC64NVME"),
    };
    Ok(algorithm.map(|algorithm| (algorithm, is_composite)))
}

pub(super) async fn upload_part(
    cx: &Context,
    input: UploadPartInput,
) -> S3Result<UploadPartOutput> {
    let (storage, mut payload) = (&cx.gateway.storage, cx.take_payload()?);
    payload.sse = encryption::continue_upload(cx, &input.upload_id).await?;
    quota::check_part(cx, payload.size).await?;
    let part = put_part(
        storage,
        path_of!(input),
        &input.upload_id,
        part_number(input.part_number)?,
        payload,
    )
    .await?;
    let mut output =
        UploadPartOutput { e_tag: Some(ETag::Strong(part.etag)), ..UploadPartOutput::default() };
    set_checksums!(part.checksums, output);
    Ok(output)
}

pub(super) async fn copy_part(
    cx: &Context,
    input: UploadPartCopyInput,
) -> S3Result<UploadPartCopyOutput> {
    let storage = &cx.gateway.storage;
    let (from, source, key) = copy_source(cx, &input.copy_source).await?;
    let range = match input.copy_source_range.as_deref().map(Range::parse) {
        None => 0..source.size,
        Some(Ok(Range::Int { first, last: Some(last) })) if last < source.size => first..last + 1,
        Some(Ok(_)) => {
            return Err(s3_error!(
                InvalidRange,
                "x-amz-copy-source-range lies outside the source object"
            ));
        }
        Some(Err(_)) => {
            return Err(s3_error!(
                InvalidArgument,
                "x-amz-copy-source-range must be bytes=FIRST-LAST"
            ));
        }
    };
    let size = range.end - range.start;
    if size > MAX_BODY_BYTES {
        return Err(s3_error!(InvalidRequest, "a multipart upload part must not exceed 5 GiB"));
    }
    quota::check_part(cx, size).await?;
    let sse = encryption::continue_upload(cx, &input.upload_id).await?;
    let body = read_plaintext(storage, from, &source, key.as_ref(), range).await?;
    let payload = Payload { sse, ..Payload::new(body, size) };
    cx.additions.accept(None)?;
    let part = put_part(
        storage,
        path_of!(input),
        &input.upload_id,
        part_number(input.part_number)?,
        payload,
    )
    .await?;
    let mut result = CopyPartResult {
        e_tag: Some(ETag::Strong(part.etag)),
        last_modified: Some(time_of(part.stored_ms)),
        ..CopyPartResult::default()
    };
    set_checksums!(part.checksums, result);
    Ok(UploadPartCopyOutput { copy_part_result: Some(result), ..UploadPartCopyOutput::default() })
}

pub(super) async fn complete(
    cx: &Context,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let CompletedMultipartUpload { parts } = document(cx, input.multipart_upload)?;
    let listed = |part: CompletedPart| ListedPart {
        number: part.part_number.unwrap_or(0).cast_unsigned(),
        etag: part.e_tag.as_ref().map(|etag| etag.value().to_owned()),
        checksums: checksums_of!(part),
    };
    let sse = encryption::continue_upload(cx, &input.upload_id).await?;
    let completion = Completion {
        path: path_of!(input),
        upload_id: &input.upload_id,
        parts: parts.into_iter().flatten().map(listed).collect(),
        preconditions: preconditions(&cx.head),
        customer_key: sse.as_ref().and_then(Sse::customer_key).cloned(),
        expected: Expected {
            checksums: checksums_of!(input),
            is_composite: input.checksum_type.map(|kind| kind.as_str() == ChecksumType::COMPOSITE),
            size: input.mpu_object_size.map(i64::unsigned_abs),
        },
    };
    if completion.parts.is_empty() {
        return Err(s3_error!(MalformedXML, "CompleteMultipartUpload requires at least one part"));
    }
    let bucket = &cx.grounds.rules.bucket;
    let object = completion::complete(&cx.gateway.storage, &completion).await?;
    add_expiration(&cx.additions, &cx.gateway.lifecycle_rules, bucket, &input.key, &object)?;
    ResponseHeaders::new(&cx.head).add(&cx.additions, object.encryption.as_deref())?;
    let mut output = CompleteMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        location: Some(cx.head.url(cx.origin.is_tls)),
        e_tag: Some(ETag::Strong(object.etag.clone())),
        checksum_type: type_of(&object.checksums),
        version_id: object.version_id(),
        ..CompleteMultipartUploadOutput::default()
    };
    set_checksums!(object.checksums, output);
    Ok(output)
}

/// One page of an upload's parts, with their numbers.
pub(super) struct PartsPage {
    pub(super) parts: Vec<(i32, rows::Part)>,
    pub(super) is_truncated: bool,
}

pub(super) async fn parts_page(
    store: &Store,
    upload_id: &str,
    key: Option<&DataKey>,
    after: i32,
    max: i32,
) -> S3Result<PartsPage> {
    let first = keys::part(upload_id, after.clamp(0, MAX_PARTS).unsigned_abs() + 1);
    let mut walk = store.walk(keys::parts(upload_id)).starting_at(first);
    let mut rows = walk.take(max.unsigned_abs() as usize).await?;
    rows.iter_mut().try_for_each(|row| digests::reveal_part(&mut row.value, key))?;
    let parts =
        rows.into_iter().map(|row| (keys::part_of(&row.key).1.cast_signed(), row.value)).collect();
    Ok(PartsPage { parts, is_truncated: walk.peek().await?.is_some() })
}

pub(super) async fn list_parts(cx: &Context, input: ListPartsInput) -> S3Result<ListPartsOutput> {
    let (store, customer_key) = (cx.store(), encryption::key_for_read(&cx.head)?);
    let upload = uploads::find(store, path_of!(input), &input.upload_id).await?.value;
    let key = match unlock(store, cx.path(), upload.encryption.as_deref(), customer_key.as_ref()) {
        // Like every listing, it works without the master key.
        Err(crate::error::Error::MasterKeyUnavailable(_)) => None,
        key => key?,
    };
    let (after, max) = (input.part_number_marker.unwrap_or(0), limit(input.max_parts)?);
    let PartsPage { parts, is_truncated } =
        parts_page(store, &input.upload_id, key.as_ref(), after, max).await?;
    Ok(ListPartsOutput {
        owner: Some(owner(cx.grounds.rules.bucket.owner_of_upload(&upload))),
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        next_part_number_marker: Some(parts.last().map_or(0, |(number, _)| *number)),
        parts: Some(parts.into_iter().map(entry).collect()),
        is_truncated: Some(is_truncated),
        max_parts: Some(max),
        part_number_marker: Some(after),
        checksum_type: upload
            .checksum
            .as_ref()
            .map(|(_, is_composite)| checksum_type(*is_composite)),
        checksum_algorithm: upload.checksum.map(|(algorithm, _)| algorithm.into()),
        initiator: Some(initiator(&upload.initiator)),
        storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
        ..ListPartsOutput::default()
    })
}

fn entry((number, part): (i32, rows::Part)) -> Part {
    let mut entry = Part {
        part_number: Some(number),
        size: Some(part.size.cast_signed()),
        e_tag: Some(ETag::Strong(part.etag)),
        last_modified: Some(time_of(part.stored_ms)),
        ..Part::default()
    };
    set_checksums!(part.checksums, entry);
    entry
}
