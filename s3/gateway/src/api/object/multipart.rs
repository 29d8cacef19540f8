//! The operations of multipart uploads.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    data::{
        completion::{self, Completion, ExpectedObject, ListedPart},
        copy::SourceNeedles,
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
        object::{
            objects::{Purpose, read_history},
            uploads,
        },
        rows::{self, Upload},
        store::Store,
        xml::Element,
    },
};
use http::StatusCode;

use super::{
    checksums::{
        COMPOSITE, FULL_OBJECT, checksum_header, checksum_type, collect_checksums, parse_algorithm,
        type_of,
    },
    conditions::preconditions,
    encryption::{self, ResponseHeaders},
    headers::metadata_of,
    put::{named_source, read_source},
};
use crate::api::{
    authorization::condition_keys::upload_headers,
    bucket::{
        lifecycle::{add_expiration, with_abort_rule},
        quota,
    },
    context::Context,
    documents::{
        schema::{Schema, int32, parent, text},
        xml_body::{document, malformed, parse_etag},
    },
    errors::{S3Result, s3_error},
    fields::{MAX_PARTS, limit, part_number},
    request::{
        copy_source::{SOURCE_RANGE, parse_range},
        payload::MAX_BODY_BYTES,
    },
    response::{
        object_headers::{insert, insert_checksums, insert_etag, insert_version_id},
        xml::respond,
    },
};

const PART: Schema = parent(
    "Part",
    &[
        int32("PartNumber"),
        text("ETag"),
        text("ChecksumCRC32"),
        text("ChecksumCRC32C"),
        text("ChecksumCRC64NVME"),
        text("ChecksumSHA1"),
        text("ChecksumSHA256"),
    ],
);
const COMPLETION: Schema = parent("CompleteMultipartUpload", &[PART.repeated()]);

pub(in crate::api) async fn create(cx: &Context) -> S3Result<Response> {
    let metadata = metadata_of(cx).await?;
    let initiator = cx.principal.user_name().unwrap_or_default().to_owned();
    let checksum = requested_checksum(cx)?;
    let sse = encryption::requested(&cx.head)?;
    // MinIO's clients send their preconditions with CreateMultipartUpload, to be checked when the
    // upload begins.
    if cx.declared_header("if-match").or(cx.declared_header("if-none-match")).is_some() {
        let history = read_history(&mut cx.store().begin(), cx.path(), Purpose::Put).await?;
        preconditions(&cx.head).check(history.current.as_ref(), &cx.store().keyring)?;
    }
    let upload = Upload {
        initiator,
        condition_headers: upload_headers(cx),
        initiator_generation: cx.principal.generation(),
        metadata,
        checksum,
        ..Upload::default()
    };
    let (id, upload) = uploads::create(cx.store(), cx.path(), upload, sse.as_ref()).await?;
    ResponseHeaders::new(&cx.head).add(&cx.additions, upload.encryption.as_deref())?;
    let mut response = respond("InitiateMultipartUploadResult", |xml| {
        xml.text("Bucket", &cx.head.bucket).text("Key", &cx.head.key).text("UploadId", &id);
    });
    if let Some((algorithm, is_composite)) = &upload.checksum {
        insert(response.headers_mut(), "x-amz-checksum-algorithm", algorithm)?;
        insert(response.headers_mut(), "x-amz-checksum-type", checksum_type(*is_composite))?;
    }
    with_abort_rule(cx, upload.initiated_ms, response)
}

/// The checksum algorithm that CreateMultipartUpload requests, and whether the checksum is
/// composite instead of full-object.
fn requested_checksum(cx: &Context) -> S3Result<Option<(String, bool)>> {
    let algorithm =
        cx.declared_header("x-amz-checksum-algorithm").map(parse_algorithm).transpose()?;
    let is_composite = match (algorithm.as_deref(), cx.declared_header("x-amz-checksum-type")) {
        (None, Some(_)) => {
            return Err(s3_error!(
                InvalidRequest,
                "x-amz-checksum-type requires x-amz-checksum-algorithm"
            ));
        }
        (Some("SHA1" | "SHA256"), Some(FULL_OBJECT)) => {
            return Err(s3_error!(
                InvalidRequest,
                "a FULL_OBJECT checksum requires a CRC algorithm"
            ));
        }
        (_, Some(kind)) => kind == COMPOSITE,
        (algorithm, None) => algorithm != Some("CRC64NVME"),
    };
    Ok(algorithm.map(|algorithm| (algorithm, is_composite)))
}

pub(in crate::api) async fn upload_part(cx: &Context, mut payload: Payload) -> S3Result<Response> {
    let number = cx.integer("partNumber")?.unwrap_or(0);
    payload.sse = encryption::continue_upload(cx, cx.upload_id()).await?;
    quota::check_part(cx, payload.size).await?;
    let storage = &cx.gateway.storage;
    let part = put_part(storage, cx.path(), cx.upload_id(), part_number(number)?, payload).await?;
    let mut response = Response::default();
    insert_etag(response.headers_mut(), &part.etag)?;
    insert_checksums(response.headers_mut(), &part.checksums)?;
    Ok(response)
}

pub(in crate::api) async fn copy_part(cx: &Context) -> S3Result<Response> {
    let named = named_source(cx)?;
    let number = cx.integer("partNumber")?.unwrap_or(0);
    let (source, key) = read_source(cx, &named).await?;
    let range = match cx.declared_header(SOURCE_RANGE) {
        Some(header) => parse_range(header, source.size)?,
        None => 0..source.size,
    };
    let size = range.end - range.start;
    if size > MAX_BODY_BYTES {
        return Err(s3_error!(InvalidRequest, "a multipart upload part must not exceed 5 GiB"));
    }
    quota::check_part(cx, size).await?;
    if let Some(sse) = source.encryption.as_ref().and_then(|envelope| envelope.managed_mode()) {
        uploads::inherit_encryption(cx.store(), cx.path(), cx.upload_id(), &sse).await?;
    }
    let sse = encryption::continue_upload(cx, cx.upload_id()).await?;
    let storage = &cx.gateway.storage;
    let source_needles = SourceNeedles::find(storage, named.path(), &source, &range).await?;
    let body = read_plaintext(storage, named.path(), &source, key.as_ref(), range).await?;
    let payload = Payload { sse, source_needles, ..Payload::new(body, size) };
    cx.additions.accept(None)?;
    let part = put_part(storage, cx.path(), cx.upload_id(), part_number(number)?, payload).await?;
    Ok(respond("CopyPartResult", |xml| {
        xml.time("LastModified", part.stored_ms).etag(&part.etag).checksums(&part.checksums);
    }))
}

fn listed_part(part: &Element) -> S3Result<ListedPart> {
    let etag = part.text_of("ETag").map(parse_etag).transpose().map_err(malformed)?;
    let number: Option<i32> = part.value("PartNumber").map_err(malformed)?;
    Ok(ListedPart {
        number: number.unwrap_or(0).cast_unsigned(),
        etag: etag.map(str::to_owned),
        checksums: collect_checksums(|algorithm| part.text_of(&["Checksum", algorithm].concat())),
    })
}

pub(in crate::api) async fn complete(cx: &Context) -> S3Result<Response> {
    let size = cx.integer("x-amz-mp-object-size")?;
    let parts =
        document(cx, &COMPLETION)?.children.iter().map(listed_part).collect::<S3Result<_>>()?;
    let sse = encryption::continue_upload(cx, cx.upload_id()).await?;
    let completion = Completion {
        path: cx.path(),
        upload_id: cx.upload_id(),
        parts,
        preconditions: preconditions(&cx.head),
        customer_key: sse.as_ref().and_then(Sse::customer_key).cloned(),
        expected: ExpectedObject {
            checksums: collect_checksums(|algorithm| {
                cx.declared_header(&checksum_header(algorithm))
            }),
            is_composite: cx.declared_header("x-amz-checksum-type").map(|kind| kind == COMPOSITE),
            size,
        },
    };
    if completion.parts.is_empty() {
        return Err(s3_error!(MalformedXML, "CompleteMultipartUpload requires at least one part"));
    }
    let bucket = &cx.auth_state.rules.bucket;
    let object = completion::complete(&cx.gateway.storage, &completion).await?;
    add_expiration(&cx.additions, &cx.gateway.lifecycle_rules, bucket, &cx.head.key, &object)?;
    ResponseHeaders::new(&cx.head).add(&cx.additions, object.encryption.as_deref())?;
    let mut response = respond("CompleteMultipartUploadResult", |xml| {
        xml.text("Location", &cx.head.url(cx.origin.is_tls))
            .text("Bucket", &cx.head.bucket)
            .text("Key", &cx.head.key)
            .etag(&object.etag)
            .checksums(&object.checksums)
            .optional("ChecksumType", type_of(&object.checksums));
    });
    insert_version_id(response.headers_mut(), &object)?;
    Ok(response)
}

pub(in crate::api) async fn abort(cx: &Context) -> S3Result<Response> {
    uploads::abort(cx.store(), cx.path(), cx.upload_id()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// One page of an upload's parts, with their numbers.
pub(in crate::api) struct PartsPage {
    pub(in crate::api) parts: Vec<(i32, rows::Part)>,
    pub(in crate::api) is_truncated: bool,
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

pub(in crate::api) async fn list_parts(cx: &Context) -> S3Result<Response> {
    let after = cx.integer("part-number-marker")?.unwrap_or(0);
    let max = cx.integer("max-parts")?;
    let store = cx.store();
    let customer_key = encryption::key_for_read(&cx.head)?;
    let upload = uploads::find(store, cx.path(), cx.upload_id()).await?.value;
    let key = match unlock(store, cx.path(), upload.encryption.as_deref(), customer_key.as_ref()) {
        // Like every listing, ListParts works without the master key.
        Err(dulse_s3_store::error::Error::MasterKeyUnavailable(_)) => None,
        key => key?,
    };
    let max = limit(max)?;
    let PartsPage { parts, is_truncated } =
        parts_page(store, cx.upload_id(), key.as_ref(), after, max).await?;
    let response = respond("ListPartsResult", |xml| {
        xml.text("Bucket", &cx.head.bucket)
            .text("Key", &cx.head.key)
            .text("UploadId", cx.upload_id())
            .user("Initiator", &upload.initiator)
            .user("Owner", cx.auth_state.rules.bucket.owner_of_upload(&upload))
            .storage_class();
        if let Some((algorithm, is_composite)) = &upload.checksum {
            xml.text("ChecksumAlgorithm", algorithm)
                .text("ChecksumType", checksum_type(*is_composite));
        }
        xml.value("PartNumberMarker", after)
            .value("NextPartNumberMarker", parts.last().map_or(0, |(number, _)| *number))
            .value("MaxParts", max)
            .value("IsTruncated", is_truncated);
        for (number, part) in &parts {
            xml.open("Part")
                .value("PartNumber", number)
                .time("LastModified", part.stored_ms)
                .etag(&part.etag)
                .value("Size", part.size)
                .checksums(&part.checksums)
                .close("Part");
        }
    });
    with_abort_rule(cx, upload.initiated_ms, response)
}
