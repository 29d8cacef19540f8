//! Requests to a host name that is not known to be an endpoint. They are read in path style, so a
//! virtual-hosted one would act on the bucket that the first segment of its key names.
//!
//! Such a request is refused if its host is doubtful, and otherwise may record the host by succeeding.
//! It is never read as virtual-hosted, which would send a path-style client to the wrong bucket.

use axum::response::Response;
use dulse_s3_store::metadata::endpoints::recorded::{self, Doubt};
use http::Method;

use crate::api::{
    admin_api::is_query,
    errors::{S3Result, s3_error},
    pipeline::Pipeline,
    request::{
        body::RequestBody,
        form::is_form,
        head::{Head, check_bucket_name},
    },
    response::access_log::Entry,
    routes,
    signing::authenticate::{authenticate, signs_host},
};

/// The longest name that DNS allows.
const MAX_HOST_BYTES: usize = 253;

/// The request's host name, if the request must go through [`serve`].
///
/// A request whose signature does not cover its host never must. Whoever has its URL could record
/// any name with it, and SigV2 signs the bucket, so a virtual-hosted request fails by itself.
pub(super) fn find(pipeline: &Pipeline, head: &Head, domains: &[String]) -> Option<String> {
    let store = pipeline.gateway.store();
    let host = head.unlisted_host(domains)?;
    if store.hosts.is_endpoint(&host) || pipeline.gateway.serves_backup {
        return None;
    }
    let is_tolerated = !is_plain_bucket_listing(head)
        && !prefixes(&host).any(|name| name == head.bucket)
        && store.hosts.is_tolerated(&host, store.clock.boot());
    let is_examined = !is_tolerated
        && signs_host(head, store.clock.wall_secs())
        && is_dns_name(&host)
        && !is_never_virtual_hosted(pipeline, head);
    is_examined.then(|| host.into_owned())
}

/// Serves a request to the unknown `host`, unless that is doubtful.
pub(super) async fn serve(
    pipeline: &Pipeline,
    host: String,
    head: Head,
    body: &RequestBody,
    entry: &mut Entry,
) -> S3Result<Response> {
    let store = pipeline.gateway.store();
    if let Ok(route) = routes::find(&head) {
        entry.operation = route.operation.name;
    }
    // The signature comes first, so that only a caller with a key learns which buckets exist.
    entry.set_caller(&authenticate(&pipeline.gateway, &head, None).await?.principal);
    let names = prefixes(&host).filter(|name| check_bucket_name(name).is_ok()).collect();
    if let Some(doubt) = recorded::examine(store, &host, names).await?
        && !is_plain_bucket_listing(&head)
        && doubt.buckets != [head.bucket.as_str()]
    {
        if doubt.is_refused {
            return Err(s3_error!(InvalidRequest, "{}", explain(&host, &doubt)));
        }
        if store.hosts.tolerate(&host, store.clock.boot()) {
            tracing::warn!("S3: {}", explain(&host, &doubt));
        }
        return pipeline.serve(head, body, entry).await;
    }
    // A virtual-hosted client whose bucket does not exist yet must not record its host. Its ListObjects
    // would succeed as a ListBuckets, and its upload of a key without a slash as a CreateBucket.
    let shows_path_style = if head.bucket.is_empty() {
        is_plain_bucket_listing(&head)
    } else {
        entry.operation != "CreateBucket" || prefixes(&host).any(|name| name == head.bucket)
    };
    let response = pipeline.serve(head, body, entry).await?;
    if shows_path_style && let Err(error) = recorded::add(store, &host).await {
        tracing::warn!("S3: cannot record the endpoint {host}, and will retry: {error}");
    }
    Ok(response)
}

/// The parts of `host` before each of its dots.
fn prefixes(host: &str) -> impl Iterator<Item = &str> {
    host.match_indices('.').map(|(dot, _)| &host[..dot])
}

fn is_dns_name(host: &str) -> bool {
    host.len() <= MAX_HOST_BYTES
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

/// Whether the request is a form with a bucket in its path, or is for IAM, STS or `mc admin`.
fn is_never_virtual_hosted(pipeline: &Pipeline, head: &Head) -> bool {
    // A virtual-hosted DeleteObjects is `POST /?delete`.
    is_form(head)
        || (is_query(head) && !head.query.has("delete"))
        || pipeline.admin.is_minio_route(head)
}

/// Whether the request is a ListBuckets without the signs of a virtual-hosted ListObjects, which is
/// `GET /` too, and shares the parameter `prefix`.
fn is_plain_bucket_listing(head: &Head) -> bool {
    let query = &head.query;
    head.method == Method::GET
        && head.bucket.is_empty()
        && (query.pairs().all(|(name, _)| name.starts_with("X-Amz-"))
            || query.get("x-id") == Some("ListBuckets")
            || query.has("max-buckets")
            || query.has("bucket-region"))
}

fn explain(host: &str, doubt: &Doubt<'_>) -> String {
    let bucket = doubt.buckets.last().copied().unwrap_or_default();
    let domain = host.get(bucket.len() + 1..).unwrap_or_default();
    format!(
        "the host name {host} begins with the name of the bucket {bucket}, so a request to it can \
         reach the wrong bucket. If the client puts the bucket in the host name, select path style, \
         or add {domain} to the gateway's --s3-domain. If {host} is the endpoint itself, add that \
         name instead"
    )
}
