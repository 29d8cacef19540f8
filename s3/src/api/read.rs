//! The operations GetObject and HeadObject.

use std::ops::Range;

use dulse_shared::net::range::{self, content_range};
use s3s::{
    S3Result,
    dto::{ETag, GetObjectInput, GetObjectOutput, HeadObjectInput, HeadObjectOutput},
    s3_error,
};

use super::{
    access::find_readable,
    checksums::{set_checksums, type_of},
    conditions,
    context::Context,
    errors::with_headers,
    fields::{part_number, time_of},
    lifecycle::add_expiration,
    object_lock::mode_of,
    request::head::header_of,
};
use crate::{
    data::read::{locate_part, read},
    metadata::{
        objects::Found,
        rows::{Checksums, Object},
    },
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
        $output.metadata = Some(metadata.user_defined.clone().into_iter().collect());
        $output.object_lock_mode = metadata.retention.map(|retention| mode_of(retention).into());
        $output.object_lock_retain_until_date =
            metadata.retention.map(|retention| time_of(retention.until_ms));
        $output.object_lock_legal_hold_status =
            metadata.has_legal_hold.then(|| "ON".to_owned().into());
        $output.accept_ranges = Some("bytes".to_owned());
        $output.content_length = Some((range.end - range.start).cast_signed());
        $output.content_range = has_content_range.then(|| content_range(range, object.size));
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

pub(super) async fn get(cx: &Context, input: GetObjectInput) -> S3Result<GetObjectOutput> {
    let (object, selection) = prepare(cx, input.part_number).await?;
    let body = read(&cx.gateway.storage, cx.path(), &object, selection.range.clone()).await?;
    let body = Some(s3s::Body::http_body_unsync(body).into());
    let mut output = GetObjectOutput { body, ..GetObjectOutput::default() };
    describe!(object, selection, input, output);
    Ok(output)
}

pub(super) async fn head(cx: &Context, input: HeadObjectInput) -> S3Result<HeadObjectOutput> {
    let (object, selection) = prepare(cx, input.part_number).await?;
    let mut output = HeadObjectOutput::default();
    describe!(object, selection, input, output);
    Ok(output)
}

async fn prepare(cx: &Context, part: Option<i32>) -> S3Result<(Object, Selection)> {
    let Found { bucket, version } = find_readable(cx, cx.path(), cx.version_id()).await?;
    let object = version.value;
    add_headers(cx, &object)?;
    conditions::check_read(&cx.head, &object)?;
    if cx.version_id().is_none() {
        add_expiration(&cx.additions, &cx.gateway.lifecycle_rules, &bucket, &cx.head.key, &object)?;
    }
    let selection = select(cx, &object, part).await?;
    Ok((object, selection))
}

/// Stored headers are opaque text, and so are the `response-*` parameters that override them.
fn add_headers(cx: &Context, object: &Object) -> S3Result<()> {
    cx.additions.set_header("content-type", Some("binary/octet-stream"))?;
    for (name, value) in &object.metadata.headers {
        cx.additions.set_header(name, Some(value))?;
    }
    if !object.metadata.tags.is_empty() {
        cx.additions
            .set_header("x-amz-tagging-count", Some(&object.metadata.tags.len().to_string()))?;
    }
    for (parameter, value) in
        cx.head.query.pairs().filter(|(name, _)| cx.operation.takes_parameter(name))
    {
        let Some(name) = parameter.strip_prefix("response-") else { continue };
        if cx.principal.access_key().is_none() {
            return Err(s3_error!(
                InvalidRequest,
                "the query parameter {parameter} requires a signed request"
            ));
        }
        header_of(parameter, value)?;
        cx.additions.set_header(name, Some(value.trim_ascii()))?;
    }
    Ok(())
}

async fn select(cx: &Context, object: &Object, part: Option<i32>) -> S3Result<Selection> {
    let header = cx.head.header("range");
    if let Some(number) = part {
        if header.is_some() {
            return Err(s3_error!(InvalidRequest, "Range and partNumber cannot be combined"));
        }
        let (range, checksums) =
            locate_part(&cx.gateway.storage, object, part_number(number)?).await?;
        return Ok(Selection { has_content_range: !range.is_empty(), range, checksums });
    }
    let (header, size) =
        (header.filter(|_| conditions::range_applies(&cx.head, object)), object.size);
    match header.map(|header| range::select(header, size)) {
        Some(range::Selection::Unsatisfiable) => {
            let error = s3_error!(
                InvalidRange,
                "the requested byte range lies outside the object, which has {size} bytes"
            );
            Err(with_headers(error, [("content-range", format!("bytes */{size}"))]))
        }
        Some(range::Selection::Parts(parts)) if parts.len() == 1 => Ok(Selection {
            range: parts[0].clone(),
            has_content_range: true,
            checksums: Checksums::new(),
        }),
        _ => Ok(Selection {
            range: 0..size,
            has_content_range: false,
            checksums: object.checksums.clone(),
        }),
    }
}
