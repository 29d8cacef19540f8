//! The operation PutBucketWebsite. GetBucketWebsite and DeleteBucketWebsite use the generic
//! handlers of bucket settings.

use axum::response::Response;
use dulse_s3_store::metadata::website;

use super::configuration::{WEBSITE, validate};
use crate::api::{context::Context, errors::S3Result, xml_body::required_document};

pub(in crate::api) async fn put(cx: &Context) -> S3Result<Response> {
    let document = required_document(cx, &WEBSITE.schema)?;
    validate(&document)?;
    cx.store().refresh_level().await?;
    website::require_level(cx.store())?;
    WEBSITE.put(cx, document).await
}
