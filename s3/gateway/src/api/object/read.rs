//! Builds the response that returns an object's own bytes, or their headers.

use std::ops::Range;

use axum::{body::Body, response::Response};
use dulse_s3_store::{
    data::{encryption::read::read_plaintext, part_location::locate_part},
    metadata::{
        encryption::envelope::DataKey,
        object::objects::Found,
        rows::{Checksums, Object},
    },
};
use dulse_shared::net::range::{self, content_range};
use http::{HeaderMap, Method, StatusCode, header};

use super::{
    conditions,
    encryption::{self, ResponseHeaders},
};
use crate::api::{
    bucket::{cors, lifecycle::expiration, replication},
    context::Context,
    errors::{S3Error, S3Result, s3_error},
    fields::part_number,
    request::{head::header_of, query::canonical},
    response::object_headers::{self, insert},
};

/// The byte range of an object that a read returns.
struct Selection {
    range: Range<u64>,
    has_content_range: bool,
    /// The checksums of the selected part or range, which replace the object's. `None` for the
    /// whole object.
    checksums: Option<Checksums>,
}

/// Builds the GetObject or HeadObject response for a version that `find_readable` returned for the
/// request's key.
pub(in crate::api) async fn send(
    cx: &Context,
    found: Found,
    part: Option<i32>,
) -> S3Result<Response> {
    prepare(cx, found, part).await?.with_plaintext(cx).await
}

/// Does all of [`send`] that needs none of the object's bytes.
pub(in crate::api) async fn prepare(
    cx: &Context,
    Found { bucket, mut version }: Found,
    part: Option<i32>,
) -> S3Result<Prepared> {
    let key = match encryption::unlock(cx, &mut version.value) {
        Ok(key) => key,
        Err(error) => return Err(Box::pin(locked(cx, &version.value, part, error)).await),
    };
    let object = &version.value;
    let mut headers = object_headers::describe(object)?;
    if let Some(envelope) = &object.encryption {
        for (name, value) in ResponseHeaders::new(&cx.head).of(envelope) {
            insert(&mut headers, name, value)?;
        }
    }
    let tags = &object.metadata.tags;
    if !tags.is_empty() && cx.head.header("x-amz-tagging-directive") == Some("ACCESS") {
        let pairs = tags.iter().map(|(key, value)| (&**key, &**value));
        insert(&mut headers, "x-amz-tagging", canonical(pairs))?;
    }
    override_headers(cx, &mut headers)?;
    cors::set_vary(&bucket, &cx.origin, &mut headers);
    conditions::check_read(&cx.head, object, &headers)?;
    if cx.version_id().is_none()
        && let Some(text) = expiration(&cx.gateway.lifecycle_rules, &bucket, &cx.head.key, object)
    {
        insert(&mut headers, "x-amz-expiration", text)?;
    }
    if let Some(status) = replication::status_header(&bucket, &cx.head.key, object) {
        insert(&mut headers, "x-amz-replication-status", status)?;
    }
    let Selection { range, has_content_range, checksums } =
        select(cx, object, key.as_ref(), part).await?;
    headers.insert(header::CONTENT_LENGTH, (range.end - range.start).into());
    if has_content_range {
        insert(&mut headers, header::CONTENT_RANGE, content_range(&range, object.size))?;
    }
    if cx.head.header("x-amz-checksum-mode").is_some() {
        let selected = checksums.as_ref().unwrap_or(&object.checksums);
        object_headers::add_checksums(&mut headers, object, selected)?;
    }
    let status = if has_content_range { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    Ok(Prepared { status, headers, object: version.value, key, range })
}

/// A response that lacks only its body.
pub(in crate::api) struct Prepared {
    status: StatusCode,
    pub(in crate::api) headers: HeaderMap,
    pub(in crate::api) object: Object,
    key: Option<DataKey>,
    range: Range<u64>,
}

impl Prepared {
    pub(in crate::api) async fn with_plaintext(self, cx: &Context) -> S3Result<Response> {
        let Self { object, key, range, .. } = &self;
        let storage = &cx.gateway.storage;
        let body = match cx.head.method {
            Method::HEAD => Body::empty(),
            _ => read_plaintext(storage, cx.path(), object, key.as_ref(), range.clone()).await?,
        };
        Ok(self.with_body(body))
    }

    pub(in crate::api) fn with_body(self, body: Body) -> Response {
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

/// The error for an object whose encryption key is missing or wrong. An error about a nonexistent
/// part takes precedence over `error`.
async fn locked(cx: &Context, object: &Object, part: Option<i32>, error: S3Error) -> S3Error {
    match part {
        Some(_) => select(cx, object, None, part).await.err().unwrap_or(error),
        None => error,
    }
}

/// Applies the `response-*` query parameters. Their values are opaque text, like the stored headers
/// that they override.
pub(super) fn override_headers(cx: &Context, headers: &mut HeaderMap) -> S3Result<()> {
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
        let (_, value) = header_of(parameter, value)?;
        insert(headers, name, value)?;
    }
    Ok(())
}

async fn select(
    cx: &Context,
    object: &Object,
    key: Option<&DataKey>,
    part: Option<i32>,
) -> S3Result<Selection> {
    let header = cx.head.header("range");
    if let Some(number) = part {
        if header.is_some() {
            return Err(s3_error!(InvalidRequest, "Range and partNumber cannot be combined"));
        }
        let (range, checksums) =
            Box::pin(locate_part(&cx.gateway.storage, object, key, part_number(number)?)).await?;
        let checksums = Some(checksums);
        return Ok(Selection { has_content_range: !range.is_empty(), range, checksums });
    }
    let header = header.filter(|_| conditions::range_applies(&cx.head, object));
    let size = object.size;
    match header.map(|header| range::select(header, size)) {
        Some(range::Selection::Unsatisfiable) => {
            let error = s3_error!(InvalidRange)
                .with_element("RangeRequested", header.unwrap_or_default())
                .with_element("ActualObjectSize", size);
            Err(error.with_headers([("content-range", format!("bytes */{size}"))]))
        }
        Some(range::Selection::Parts(parts)) if parts.len() == 1 => Ok(Selection {
            range: parts[0].clone(),
            has_content_range: true,
            checksums: Some(Checksums::new()),
        }),
        _ => Ok(Selection { range: 0..size, has_content_range: false, checksums: None }),
    }
}
