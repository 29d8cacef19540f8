//! The operations GetObject and HeadObject.

use std::ops::Range;

use http::{HeaderMap, HeaderValue};
use s3s::{
    S3Error, S3ErrorCode, S3Request, S3Result,
    dto::{self, ETag, GetObjectInput, GetObjectOutput, HeadObjectInput, HeadObjectOutput},
    s3_error,
};

use super::{
    access::find_readable,
    checksums::{set_checksums, type_of},
    conditions::read_conditions,
    fields::{access_key, path_of, time_of},
    object_lock::mode_of,
};
use crate::gateway::Gateway;
use crate::{
    data::{
        read::{locate_part, read},
        storage::Storage,
    },
    metadata::rows::{Checksums, Object},
};

/// The requested bytes of an object.
struct Selection {
    range: Range<u64>,
    has_content_range: bool,
    checksums: Checksums,
}

/// Sets the fields that both responses have.
macro_rules! describe {
    ($object:expr, $selection:expr, $input:expr, $output:expr) => {
        let (object, metadata) = (&$object, &$object.metadata);
        let Selection { range, has_content_range, checksums } = &$selection;
        let header = |name: &str| metadata.headers.get(name).cloned();
        $output.content_type =
            header("content-type").or_else(|| Some("binary/octet-stream".to_owned()));
        $output.cache_control = header("cache-control");
        $output.content_disposition = header("content-disposition");
        $output.content_encoding = header("content-encoding");
        $output.content_language = header("content-language");
        $output.expires = header("expires")
            .and_then(|date| dto::Timestamp::parse(dto::TimestampFormat::HttpDate, &date).ok());
        $output.metadata = Some(metadata.user_defined.clone().into_iter().collect());
        $output.object_lock_mode = metadata.retention.map(|retention| mode_of(retention).into());
        $output.object_lock_retain_until_date =
            metadata.retention.map(|retention| time_of(retention.until_ms));
        $output.object_lock_legal_hold_status =
            metadata.has_legal_hold.then(|| "ON".to_owned().into());
        $output.accept_ranges = Some("bytes".to_owned());
        $output.content_length = Some((range.end - range.start).cast_signed());
        $output.content_range = has_content_range
            .then(|| format!("bytes {}-{}/{}", range.start, range.end - 1, object.size));
        $output.e_tag = Some(ETag::Strong(object.etag.clone()));
        $output.last_modified = Some(time_of(object.stored_ms()));
        $output.version_id = object.version_id();
        $output.parts_count = object.upload.as_ref().map(|upload| upload.count.cast_signed());
        if $input.checksum_mode.is_some() {
            set_checksums!(checksums, $output);
            $output.checksum_type = type_of(&object.checksums);
        }
    };
}

pub(super) async fn get(
    gateway: &Gateway,
    request: S3Request<GetObjectInput>,
) -> S3Result<GetObjectOutput> {
    let input = &request.input;
    let storage = &gateway.storage;
    let object =
        find_readable(gateway, access_key(&request), path_of!(input), input.version_id.as_deref())
            .await?;
    read_conditions!(input,).check(&object)?;
    let selection = select(storage, &object, input.range, input.part_number).await?;
    let body = read(storage, path_of!(input), &object, selection.range.clone()).await?;
    let body = Some(s3s::Body::http_body_unsync(body).into());
    let mut output = GetObjectOutput { body, ..GetObjectOutput::default() };
    describe!(object, selection, input, output);
    output.tag_count = i32::try_from(object.metadata.tags.len()).ok().filter(|count| *count > 0);
    Ok(output)
}

pub(super) async fn head(
    gateway: &Gateway,
    request: S3Request<HeadObjectInput>,
) -> S3Result<HeadObjectOutput> {
    let input = &request.input;
    let storage = &gateway.storage;
    let object =
        find_readable(gateway, access_key(&request), path_of!(input), input.version_id.as_deref())
            .await?;
    read_conditions!(input,).check(&object)?;
    let selection = select(storage, &object, input.range, input.part_number).await?;
    let mut output = HeadObjectOutput::default();
    describe!(object, selection, input, output);
    Ok(output)
}

async fn select(
    storage: &Storage,
    object: &Object,
    range: Option<dto::Range>,
    part: Option<i32>,
) -> S3Result<Selection> {
    match (range, part) {
        (Some(_), Some(_)) => {
            Err(s3_error!(InvalidRequest, "Range and partNumber cannot be combined"))
        }
        (None, Some(number)) => {
            let (range, checksums) = locate_part(storage, object, number.cast_unsigned()).await?;
            Ok(Selection {
                has_content_range: object.upload.is_some() && !range.is_empty(),
                range,
                checksums,
            })
        }
        (Some(range), None) => {
            let range = range.check(object.size).ok().filter(|range| !range.is_empty());
            let range = range.ok_or_else(|| unsatisfiable(object.size))?;
            Ok(Selection { range, has_content_range: true, checksums: Checksums::new() })
        }
        (None, None) => Ok(Selection {
            range: 0..object.size,
            has_content_range: false,
            checksums: object.checksums.clone(),
        }),
    }
}

fn unsatisfiable(size: u64) -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::InvalidRange);
    let mut headers = HeaderMap::new();
    headers.insert(http::header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    if let Ok(range) = HeaderValue::try_from(format!("bytes */{size}")) {
        headers.insert(http::header::CONTENT_RANGE, range);
    }
    error.set_headers(headers);
    error
}
