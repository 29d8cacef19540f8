//! `mc admin info`. It lists the gateway that responds, and claims nothing about other servers or disks.

use dulse_s3_gateway::{
    api::errors::S3Result,
    workers::bucket_metrics::{self, BucketUsage},
};
use dulse_s3_store::auth::{authorize::Resource, policy::action::Action};
use dulse_shared::version;
use serde_json::json;

use super::request::{Reply, Request};

pub(super) async fn server(request: &Request<'_>) -> S3Result<Reply> {
    request.call.require(Action::ServerInfo, Resource::cluster())?;
    let store = request.store();
    let buckets = bucket_metrics::list(store, usize::MAX).await?;
    let server = json!({
        "state": "online",
        "endpoint": request.call.head.header("host"),
        "uptime": store.clock.since(request.call.gateway.opened_at).as_secs(),
        "version": format!("dulse {}", version::current()),
    });
    let mut info = json!({"mode": "online", "servers": [server]});
    // Omit unknown totals, which `mc` would print as 0.
    let total =
        |field: fn(&BucketUsage) -> Option<u64>| buckets.iter().map(field).sum::<Option<u64>>();
    if let Some((objects, bytes)) = total(|it| it.objects).zip(total(|it| it.bytes)) {
        info["buckets"] = json!({"count": buckets.len()});
        (info["objects"], info["usage"]) = (json!({"count": objects}), json!({"size": bytes}));
    }
    Ok(Reply::Json(info))
}
