//! The bucket settings that cannot be set here read as those of a new bucket on AWS.
//!
//! Tools read them all to describe a bucket. A response reveals only that the bucket exists, so it needs the
//! permission of HeadBucket.

use axum::response::Response;

use super::{errors::S3Result, response::xml::respond};

pub(super) async fn acceleration() -> S3Result<Response> {
    Ok(respond("AccelerateConfiguration", |_| {}))
}

pub(super) async fn logging() -> S3Result<Response> {
    Ok(respond("BucketLoggingStatus", |_| {}))
}

pub(super) async fn request_payment() -> S3Result<Response> {
    Ok(respond("RequestPaymentConfiguration", |xml| {
        xml.text("Payer", "BucketOwner");
    }))
}
