//! The bucket settings that cannot be set here read as those of a new bucket on AWS.
//!
//! Tools read them all to describe a bucket. A response reveals only that the bucket exists, so it needs the
//! permission of HeadBucket.

use axum::response::Response;
use s3s::{S3Result, s3_error};

use super::response::xml_document::{NAMESPACE, respond};

/// None for any other operation.
pub(super) fn read(operation: &str) -> Option<S3Result<Response>> {
    let (root, content) = match operation {
        "GetBucketAccelerateConfiguration" => ("AccelerateConfiguration", ""),
        "GetBucketLogging" => ("BucketLoggingStatus", ""),
        "GetBucketRequestPayment" => ("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
        "GetBucketWebsite" => return Some(Err(s3_error!(NoSuchWebsiteConfiguration))),
        _ => return None,
    };
    Some(Ok(respond(&format!("<{root} xmlns=\"{NAMESPACE}\">{content}</{root}>"))))
}
