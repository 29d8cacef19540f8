//! The operations of multipart uploads.

use s3s::{S3Request, S3Result, dto::*, s3_error};

use super::{
    access,
    checksums::{checksum_type, checksums_of, set_checksums, type_of},
    conditions::{preconditions, read_conditions},
    fields::{access_key, initiator, limit, owner, path_of, time_of},
    headers::take_metadata,
    payload::{MAX_BODY_BYTES, take_payload},
    put::readable_source,
    xml_body::document,
};
use crate::{
    data::{
        completion::{self, Completion, ListedPart},
        ingest::Payload,
        read::read,
        storage::Storage,
        write::put_part,
    },
    gateway::Gateway,
    metadata::{
        keys,
        rows::{self, Upload},
        store::Store,
        uploads,
    },
};

const MAX_PARTS: i32 = 10_000;

pub(super) async fn create(
    store: &Store,
    mut request: S3Request<CreateMultipartUploadInput>,
) -> S3Result<CreateMultipartUploadOutput> {
    let metadata = take_metadata!(request.input).validate()?;
    let initiator = access_key(&request).unwrap_or_default().to_owned();
    let input = request.input;
    let checksum = input.checksum_algorithm.as_ref().map(|algorithm| {
        let is_composite = match &input.checksum_type {
            Some(kind) => kind.as_str() != ChecksumType::FULL_OBJECT,
            None => algorithm.as_str() != "CRC64NVME",
        };
        (algorithm.as_str().to_owned(), is_composite)
    });
    let checksum_type = checksum.as_ref().map(|(_, is_composite)| checksum_type(*is_composite));
    let upload = Upload { initiator, metadata, checksum, ..Upload::default() };
    Ok(CreateMultipartUploadOutput {
        upload_id: Some(uploads::create(store, path_of!(input), upload).await?),
        bucket: Some(input.bucket),
        key: Some(input.key),
        checksum_algorithm: input.checksum_algorithm,
        checksum_type,
        ..CreateMultipartUploadOutput::default()
    })
}

pub(super) async fn upload_part(
    storage: &Storage,
    mut request: S3Request<UploadPartInput>,
) -> S3Result<UploadPartOutput> {
    let payload = take_payload!(request)?;
    let input = &request.input;
    if input.sse_customer_algorithm.is_some() {
        return Err(s3_error!(NotImplemented, "server-side encryption is not implemented"));
    }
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
    gateway: &Gateway,
    request: S3Request<UploadPartCopyInput>,
) -> S3Result<UploadPartCopyOutput> {
    let (storage, input) = (&gateway.storage, &request.input);
    let (from, version) =
        readable_source(gateway, access_key(&request), &input.copy_source).await?;
    let source = access::find_readable(gateway, access_key(&request), from, version).await?;
    read_conditions!(input, copy_source_).check_source(&source)?;
    let range = match input.copy_source_range.as_deref().map(Range::parse) {
        None => 0..source.size,
        Some(Ok(Range::Int { first, last: Some(last) })) if last < source.size => first..last + 1,
        Some(Ok(_)) => return Err(s3_error!(InvalidRange, "the range exceeds the source")),
        Some(Err(_)) => {
            return Err(s3_error!(InvalidArgument, "the range must be bytes=FIRST-LAST"));
        }
    };
    let size = range.end - range.start;
    if size > MAX_BODY_BYTES {
        return Err(s3_error!(InvalidRequest, "a part must not exceed 5 GiB"));
    }
    let payload = Payload::new(read(storage, from, &source, range).await?, size);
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
    Ok(UploadPartCopyOutput {
        copy_part_result: Some(result),
        copy_source_version_id: source.version_id(),
        ..UploadPartCopyOutput::default()
    })
}

fn part_number(number: i32) -> S3Result<u32> {
    match number {
        1..=MAX_PARTS => Ok(number.unsigned_abs()),
        _ => Err(s3_error!(InvalidArgument, "partNumber must be between 1 and 10000")),
    }
}

pub(super) async fn complete(
    storage: &Storage,
    request: S3Request<CompleteMultipartUploadInput>,
) -> S3Result<CompleteMultipartUploadOutput> {
    let (input, CompletedMultipartUpload { parts }) = (&request.input, document(&request)?);
    let listed = |part: CompletedPart| ListedPart {
        number: part.part_number.unwrap_or(0).cast_unsigned(),
        etag: part.e_tag.as_ref().map(|etag| etag.value().to_owned()),
        checksums: checksums_of!(part),
    };
    let completion = Completion {
        path: path_of!(input),
        upload_id: &input.upload_id,
        parts: parts.into_iter().flatten().map(listed).collect(),
        preconditions: preconditions(&input.if_match, &input.if_none_match),
        checksums: checksums_of!(input),
    };
    if completion.parts.is_empty() {
        return Err(s3_error!(MalformedXML, "at least one part is required"));
    }
    let object = completion::complete(storage, &completion).await?;
    let mut output = CompleteMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        location: Some(format!("/{}/{}", input.bucket, input.key)),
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
    after: i32,
    max: i32,
) -> S3Result<PartsPage> {
    let first = keys::part(upload_id, after.clamp(0, MAX_PARTS).unsigned_abs() + 1);
    let mut walk = store.walk(keys::parts(upload_id)).starting_at(first);
    let rows = walk.take(max.unsigned_abs() as usize).await?;
    let parts =
        rows.into_iter().map(|row| (keys::part_of(&row.key).1.cast_signed(), row.value)).collect();
    Ok(PartsPage { parts, is_truncated: walk.peek().await?.is_some() })
}

pub(super) async fn list_parts(store: &Store, input: ListPartsInput) -> S3Result<ListPartsOutput> {
    let upload = uploads::find(store, path_of!(input), &input.upload_id).await?.value;
    let (after, max) = (input.part_number_marker.unwrap_or(0), limit(input.max_parts)?);
    let PartsPage { parts, is_truncated } = parts_page(store, &input.upload_id, after, max).await?;
    Ok(ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        next_part_number_marker: parts.last().map(|(number, _)| *number),
        parts: Some(parts.into_iter().map(entry).collect()),
        is_truncated: Some(is_truncated),
        max_parts: Some(max),
        part_number_marker: Some(after),
        checksum_type: upload
            .checksum
            .as_ref()
            .map(|(_, is_composite)| checksum_type(*is_composite)),
        checksum_algorithm: upload.checksum.map(|(algorithm, _)| algorithm.into()),
        owner: Some(owner(&upload.initiator)),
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
