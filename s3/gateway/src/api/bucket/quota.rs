//! The operations on a bucket's usage and quota, which are dulse's extensions to S3.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::metadata::{
    bucket::usage,
    object::objects::{Purpose, read_history},
    rows::{Object, Quota},
};
use http::StatusCode;

use crate::{
    api::{
        context::Context, documents::xml_body::malformed, errors::S3Result,
        response::xml::respond_in,
    },
    workers::bucket_metrics::BucketUsage,
};

pub(in crate::api) async fn usage(cx: &Context) -> S3Result<Response> {
    let (bucket, usage) = usage::find(cx.store(), &cx.head.bucket).await?;
    let BucketUsage { bytes, objects, versions, quota, .. } =
        BucketUsage::new(&cx.head.bucket, &bucket, usage);
    Ok(respond_in(None, "BucketUsage", |xml| {
        xml.optional_value("Bytes", bytes)
            .optional_value("Objects", objects)
            .optional_value("Versions", versions)
            .value("Exact", usage.is_some());
        if bucket.quota.is_some() {
            xml.open("Quota")
                .optional_value("MaxBytes", quota.max_bytes)
                .optional_value("MaxVersions", quota.max_versions)
                .close("Quota");
        }
    }))
}

pub(in crate::api) async fn put(cx: &Context) -> S3Result<Response> {
    let document = cx.document.as_ref().filter(|it| it.name == "Quota" && !it.children.is_empty());
    let document =
        document.ok_or_else(|| malformed("it must be a Quota with MaxBytes or MaxVersions"))?;
    document.check_children(&["MaxBytes", "MaxVersions"]).map_err(malformed)?;
    let limit = |name| document.value(name).map_err(malformed);
    let mut quota = Quota::default();
    (quota.max_bytes, quota.max_versions) = (limit("MaxBytes")?, limit("MaxVersions")?);
    set(cx, Some(quota)).await
}

pub(in crate::api) async fn set(cx: &Context, quota: Option<Quota>) -> S3Result<Response> {
    usage::set_quota(cx.store(), &cx.head.bucket, quota).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Rejects a part of `size` bytes that could not fit within the bucket's quota. Parts count towards
/// usage only once their upload is completed.
pub(in crate::api) async fn check_part(cx: &Context, size: u64) -> S3Result<()> {
    let Some(quota) = cx.auth_state.rules.bucket.quota else { return Ok(()) };
    let mut txn = cx.store().begin();
    let history = read_history(&mut txn, cx.path(), Purpose::Put).await?;
    let growth = history.growth(&history.next_version(Object { size, ..Object::default() }));
    Ok(usage::enforce_quota(&mut txn, &cx.head.bucket, quota, growth).await?)
}
