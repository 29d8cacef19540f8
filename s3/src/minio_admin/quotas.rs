//! The routes of `mc quota`. That command knows only size limits, so a bucket's limit on versions
//! is left unchanged.

use dulse_s3_gateway::api::{
    check_bucket_name,
    errors::{S3Result, s3_error},
};
use dulse_s3_store::{
    auth::{authorize::Resource, policy::action::Action},
    metadata::{
        bucket::{buckets, usage},
        rows::Quota,
    },
};
use serde::Deserialize;
use serde_json::json;

use super::request::{Reply, Request, parse};

/// A bucket quota as `mc quota set` sends it. In each number, 0 means no limit.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct QuotaRequest {
    size: u64,
    /// The former name of `size`, which `mc` still sends.
    quota: u64,
    quotatype: String,
    rate: u64,
    requests: u64,
}

pub(super) async fn set(request: &Request<'_>) -> S3Result<Reply> {
    let (bucket, mut quota) = authorized_quota(request).await?;
    let limits: QuotaRequest = parse(&request.body)?;
    if limits.rate > 0 || limits.requests > 0 || !["", "hard"].contains(&&*limits.quotatype) {
        return Err(s3_error!(NotImplemented, "only a hard quota on the size is implemented"));
    }
    quota.max_bytes = [limits.size, limits.quota].into_iter().find(|bytes| *bytes > 0);
    let quota = Some(quota).filter(|quota| *quota != Quota::default());
    usage::set_quota(request.store(), bucket, quota).await?;
    Ok(Reply::Empty)
}

pub(super) async fn info(request: &Request<'_>) -> S3Result<Reply> {
    let (_, quota) = authorized_quota(request).await?;
    Ok(Reply::Json(match quota.max_bytes {
        Some(bytes) => json!({"quota": bytes, "size": bytes, "quotatype": "hard"}),
        None => json!({"quota": 0, "size": 0}),
    }))
}

/// Authorizes a quota request, and returns the bucket's name and current quota.
async fn authorized_quota<'a>(request: &'a Request<'_>) -> S3Result<(&'a str, Quota)> {
    let bucket = request.one("bucket")?.trim_end_matches('/');
    check_bucket_name(bucket).map_err(|cause| s3_error!(InvalidBucketName, "{cause}"))?;
    request.call.require(Action::SetBucketQuota, Resource { bucket, ..Resource::default() })?;
    Ok((bucket, buckets::find(request.store(), bucket).await?.quota.unwrap_or_default()))
}
