//! The non-S3 routes of the S3 port: health checks, metrics, and the routes that MinIO's tools
//! call.
//!
//! Buckets with the same names as these routes stay usable, because a signed request is never a
//! health check.

use axum::{
    Json,
    response::{IntoResponse, Response},
};
use dulse_s3_store::metadata::encryption::{
    activation,
    key_file::{DEFAULT_MASTER_KEY, KeyVersion},
};
use dulse_shared::net::metrics::Metrics;
use http::StatusCode;

use crate::{
    api::{admin_api::AdminApi, request::head::Head},
    gateway::Gateway,
};

const MINIO_APIS: [&str; 4] =
    ["/minio/admin/", "/minio/kms/", "/minio/metrics/", "/minio/v2/metrics/"];
/// The 503 message of a starting gateway. It must mention an import, because the container image's
/// `mc ready` keeps waiting as long as it does.
pub(in crate::api) const STARTING: &str =
    "the gateway is starting, and waits for its catalog or an import: try again";

/// Whether the request may be for a non-S3 route, so that [`respond`] must be called.
pub(super) fn may_respond(head: &Head) -> bool {
    is_minio_api(head.uri.path()) || is_unsigned_read(head)
}

fn is_minio_api(path: &str) -> bool {
    MINIO_APIS.iter().any(|prefix| path.starts_with(prefix))
}

fn is_unsigned_read(head: &Head) -> bool {
    head.method.is_safe() && !head.is_presigned() && !head.headers.contains_key("authorization")
}

/// Responds to a health check, a metrics request or an unimplemented MinIO API. `None` if the
/// request is for S3.
pub(in crate::api) async fn respond(
    gateway: &Gateway,
    admin: &AdminApi,
    metrics: Option<&Metrics>,
    head: &Head,
) -> Option<Response> {
    if head.is_virtual_hosted {
        return None;
    }
    let path = head.uri.path();
    if is_minio_api(path)
        && !admin.is_minio_route(head)
        && admin.is_for_minio(gateway, head).await == Ok(true)
    {
        return Some(if path.starts_with("/minio/admin/v4/") {
            // This error makes clients fall back to version 3.
            refusal(
                StatusCode::UPGRADE_REQUIRED,
                "XMinioAdminVersionMismatch",
                "use version 3 of the admin API",
            )
        } else {
            not_implemented(
                "this server is dulse, which implements MinIO's admin API only for users, groups, policies, access \
                 keys, quotas, setting a webhook, and `info`: use `dulse status`, `dulse s3 --help`, or the master's /metrics",
            )
        });
    }
    if !is_unsigned_read(head) {
        return None;
    }
    let has_query = head.uri.query().is_some();
    match path {
        "/healthz" | "/readyz" | "/metrics" if has_query => None,
        "/minio/health/cluster" if head.query.get("maintenance") == Some("true") => {
            Some(not_implemented(
                "the maintenance check is not implemented: use `dulse cluster wait --healthy`, or the master's /cluster/safe-to-stop",
            ))
        }
        "/healthz" | "/minio/health/live" => Some(StatusCode::OK.into_response()),
        "/readyz"
        | "/minio/health/ready"
        | "/minio/health/cluster"
        | "/minio/health/cluster/read" => Some(if gateway.is_starting() {
            (StatusCode::SERVICE_UNAVAILABLE, STARTING).into_response()
        } else {
            readiness(gateway).await
        }),
        "/metrics" => metrics.map(Metrics::response),
        _ => None,
    }
}

async fn readiness(gateway: &Gateway) -> Response {
    let store = gateway.store();
    // Only the default master key affects readiness, because access keys depend on it. A missing
    // other key fails only the requests that use it.
    let is_usable = |version: &KeyVersion| {
        version.name != DEFAULT_MASTER_KEY || store.keyring.secret_in_file(version).is_ok()
    };
    match activation::active_versions(store.catalog()).await {
        Ok(active) if active.iter().all(is_usable) => StatusCode::OK.into_response(),
        // The route is public, so only the log names the key.
        Ok(_) => {
            let reason =
                "this gateway lacks the default master key: see `dulse s3 master-key list`\n";
            (StatusCode::SERVICE_UNAVAILABLE, reason).into_response()
        }
        Err(cause) => {
            tracing::warn!("the S3 readiness check failed: {cause}");
            StatusCode::SERVICE_UNAVAILABLE.into_response()
        }
    }
}

fn not_implemented(message: &str) -> Response {
    tracing::info!("refused a MinIO request: {message}");
    refusal(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message)
}

/// An error response in the JSON format that `mc admin` understands.
fn refusal(status: StatusCode, code: &str, message: &str) -> Response {
    (status, Json(serde_json::json!({ "Code": code, "Message": message }))).into_response()
}
