//! The administrative APIs that share the S3 port: how their requests are recognized, and the hook
//! that serves them.

use axum::response::Response;
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{keys::ObjectPath, object::objects},
};
use futures_util::future::BoxFuture;
use http::Method;

use super::{
    errors::S3Result,
    request::{body::RequestBody, head::Head, origin::RequestOrigin},
    response::access_log::Entry,
};
use crate::gateway::Gateway;

pub const MINIO_PREFIX: &str = "/minio/admin/v3/";

pub type AdminHandler = for<'a> fn(
    &'a Gateway,
    Head,
    &'a RequestBody,
    RequestOrigin,
    &'a mut Entry,
) -> BoxFuture<'a, S3Result<Response>>;

/// The handlers of the administrative APIs on the S3 port. A higher-level crate implements them.
pub struct AdminApi {
    /// Serves a request of AWS's IAM or STS API.
    pub serve_query: AdminHandler,
    /// Whether the named operation allows CORS from any origin, so that any web page may read its
    /// response.
    pub allows_cors: fn(&str) -> bool,
    pub serve_minio: AdminHandler,
    pub has_minio_route: fn(&Head) -> bool,
}

impl AdminApi {
    pub(super) fn is_minio_route(&self, head: &Head) -> bool {
        head.uri.path().starts_with(MINIO_PREFIX) && (self.has_minio_route)(head)
    }

    /// Whether a request under `/minio/` is for MinIO's APIs instead of a bucket named `minio`. Any
    /// tenant can create that bucket, so it never gets a request from `mc admin`, and gets other
    /// clients' requests only if they can be for its objects.
    pub(super) async fn is_for_minio(&self, gateway: &Gateway, head: &Head) -> Result<bool> {
        let has_route = self.is_minio_route(head);
        // An administrative change that was stored as an object would seem to have succeeded.
        if (has_route && !head.method.is_safe())
            || head.header("user-agent").is_some_and(|agent| agent.contains("madmin"))
        {
            return Ok(true);
        }
        let path = ObjectPath { bucket: "minio", key: &head.key };
        match objects::find(gateway.store(), path, head.query.get("versionId")).await {
            Err(Error::NoSuchBucket) => Ok(true),
            Err(error) if error.is_absence() => Ok(has_route),
            found => found.map(|_| false),
        }
    }
}

/// Whether a request is for IAM or STS.
pub(super) fn is_query(head: &Head) -> bool {
    head.bucket.is_empty()
        && (head.method == Method::POST || (head.method == Method::GET && head.query.has("Action")))
}
