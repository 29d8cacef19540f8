//! The operations GetObject and HeadObject, which return an object or its thumbnail.

use axum::response::Response;
use dulse_image::is_parameter;
use dulse_s3_store::{
    error::Error,
    metadata::{bucket::buckets, object::objects::Found},
};

use super::{read, thumbnail};
use crate::api::{
    authorization::access::find_readable,
    bucket::thumbnail_tag,
    context::Context,
    errors::{S3Error, S3Result, s3_error},
    fields::invalid_part_number,
};

pub(in crate::api) async fn respond(cx: &Context) -> S3Result<Response> {
    let part = cx.head.query.get("partNumber");
    let part = part.map(|text| text.parse::<i32>().map_err(|_| invalid_part_number(text)));
    let part = part.transpose()?;
    let found = find_readable(cx, cx.path(), cx.version_id()).await;
    if cx.head.query.pairs().any(|(name, _)| is_parameter(name)) {
        return Box::pin(respond_to_image_parameters(cx, found, part)).await;
    }
    read::send(cx, found?, part).await
}

async fn respond_to_image_parameters(
    cx: &Context,
    found: S3Result<Found>,
    part: Option<i32>,
) -> S3Result<Response> {
    // Only a bucket with thumbnails lets an application append the parameters to a presigned URL.
    let are_appended = cx.origin.signing.is_some_and(|signing| signing.omits_image_parameters);
    if are_appended && found.is_err() && !has_thumbnails(cx).await? {
        return Err(unsigned_parameters());
    }
    let found = found?;
    match thumbnail_tag::value_of(&found.bucket)? {
        Some(tag) => match thumbnail::requested(cx, &tag, part)? {
            Some(transform) => thumbnail::send(cx, found, transform).await,
            None => read::send(cx, found, part).await,
        },
        None if are_appended => Err(unsigned_parameters()),
        None => read::send(cx, found, part).await,
    }
}

async fn has_thumbnails(cx: &Context) -> S3Result<bool> {
    match buckets::find(cx.store(), &cx.head.bucket).await {
        Err(Error::NoSuchBucket) => Ok(false),
        bucket => Ok(thumbnail_tag::value_of(&bucket?)?.is_some()),
    }
}

fn unsigned_parameters() -> S3Error {
    s3_error!(
        SignatureDoesNotMatch,
        "the signature does not cover the image parameters, and the bucket has no tag {}",
        thumbnail_tag::KEY
    )
}
