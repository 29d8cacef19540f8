//! The getters of the bucket settings that dulse does not support. Each returns what a new bucket
//! on AWS would.
//!
//! Tools read all settings to describe a bucket. A response reveals only that the bucket exists, so
//! it needs the same permission as HeadBucket.

use axum::response::Response;

use crate::api::{errors::S3Result, response::xml::respond};

pub(in crate::api) async fn acceleration() -> S3Result<Response> {
    Ok(respond("AccelerateConfiguration", |_| {}))
}

pub(in crate::api) async fn logging() -> S3Result<Response> {
    Ok(respond("BucketLoggingStatus", |_| {}))
}

pub(in crate::api) async fn request_payment() -> S3Result<Response> {
    Ok(respond("RequestPaymentConfiguration", |xml| {
        xml.text("Payer", "BucketOwner");
    }))
}
