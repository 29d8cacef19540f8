//! Builds the response that returns an object's image resized or converted.

use axum::{body::Body, response::Response};
use dulse_image::{CacheKey, Source, Transform, transformed};
use dulse_s3_store::{
    data::encryption::read::read_plaintext,
    error::Error,
    metadata::{
        object::objects::Found,
        rows::{Bucket, Object, ObjectMetadata},
    },
};
use dulse_shared::wire::{Code, Problem};
use futures_util::{StreamExt, TryStreamExt};
use http::{HeaderMap, Method, header};

use super::{
    conditions,
    encryption::{self, ResponseHeaders},
    read::override_headers,
};
use crate::api::{
    bucket::{
        cors,
        thumbnail_tag::{self, AllowedThumbnails},
    },
    context::Context,
    errors::{S3Error, S3Result, s3_error},
    response::object_headers::{self, insert},
};

/// The stored headers that apply to a thumbnail too.
const KEPT_HEADERS: [&str; 2] = ["cache-control", "expires"];

/// The thumbnail that the request asks for, if the bucket's `tag` allows it. `None` if the
/// parameters ask for no change.
pub(super) fn requested(cx: &Context, tag: &str, part: Option<i32>) -> S3Result<Option<Transform>> {
    let invalid = |cause: String| s3_error!(InvalidArgument, "{cause}");
    let parsed = Transform::parse(cx.head.uri.query().unwrap_or_default());
    let Some(transform) = parsed.map_err(|problem| invalid(problem.message))? else {
        return Ok(None);
    };
    if part.is_some() {
        return Err(invalid("partNumber cannot be combined with image parameters".to_owned()));
    }
    let allowed: AllowedThumbnails = tag.parse().map_err(|cause| {
        invalid(format!("the bucket's tag {} is invalid: {cause}", thumbnail_tag::KEY))
    })?;
    allowed.check(transform).map_err(invalid)?;
    Ok(Some(transform))
}

pub(super) async fn send(
    cx: &Context,
    Found { bucket, mut version }: Found,
    transform: Transform,
) -> S3Result<Response> {
    let key = encryption::unlock(cx, &mut version.value)?;
    let object = &version.value;
    let thumbnail = thumbnail_of(object, transform);
    let mut headers = headers(cx, &bucket, &thumbnail)?;
    conditions::check_read(&cx.head, &thumbnail, &headers)?;

    // What a customer's key protects must not stay in memory after the request.
    let may_cache = !key.as_ref().is_some_and(|key| key.is_customers);
    let version = (&cx.head.bucket, &cx.head.key, object.stamp, &object.etag);
    let encoding = object.metadata.headers.get("content-encoding");
    let source = Source {
        cache_key: may_cache.then(|| CacheKey::of(&version)),
        len: object.size,
        is_gzipped: encoding.is_some_and(|it| it.eq_ignore_ascii_case("gzip")),
    };
    let data = async {
        let storage = &cx.gateway.storage;
        let body = read_plaintext(storage, cx.path(), object, key.as_ref(), 0..object.size).await?;
        let unreadable = |error| {
            Problem::new(Code::VolumeUnavailable, format!("cannot read the image: {error}"))
        };
        Ok(body.into_data_stream().map_err(unreadable).boxed())
    };
    let image = transformed(source, data, transform).await.map_err(s3_error_of)?;

    // A URL that was presigned for the original may override the type and the encoding.
    insert(&mut headers, header::CONTENT_TYPE, image.media_type)?;
    headers.remove(header::CONTENT_ENCODING);
    headers.insert(header::CONTENT_LENGTH, image.data.len().into());
    let body = if cx.head.method == Method::HEAD { Body::empty() } else { image.data.into() };
    let mut response = Response::new(body);
    *response.headers_mut() = headers;
    Ok(response)
}

/// The attributes that the thumbnail has in place of the object's.
fn thumbnail_of(object: &Object, transform: Transform) -> Object {
    let mut headers = object.metadata.headers.clone();
    headers.retain(|name, _| KEPT_HEADERS.contains(&name.as_str()));
    Object {
        etag: format!("{}-t{:08x}", object.etag, transform.checksum(0)),
        metadata: ObjectMetadata { headers, ..ObjectMetadata::default() },
        upload: None,
        ..object.clone()
    }
}

fn headers(cx: &Context, bucket: &Bucket, thumbnail: &Object) -> S3Result<HeaderMap> {
    let mut headers = object_headers::describe(thumbnail)?;
    headers.remove(header::ACCEPT_RANGES);
    if let Some(envelope) = &thumbnail.encryption {
        for (name, value) in ResponseHeaders::new(&cx.head).of(envelope) {
            insert(&mut headers, name, value)?;
        }
    }
    override_headers(cx, &mut headers)?;
    cors::set_vary(bucket, &cx.origin, &mut headers);
    Ok(headers)
}

fn s3_error_of(problem: Problem) -> S3Error {
    match problem.code {
        // S3's EntityTooLarge is about uploads.
        Code::BadRequest | Code::TooLarge => s3_error!(InvalidRequest, "{problem}"),
        Code::Overloaded => s3_error!(SlowDown, "{problem}"),
        _ => Error::Cluster(problem).into(),
    }
}
