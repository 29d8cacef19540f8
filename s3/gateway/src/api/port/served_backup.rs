//! The requests that a gateway allows when it serves a backup: only S3 reads, which change nothing
//! and contact no other service.

use http::Method;

use crate::api::{
    admin_api::{AdminApi, is_query},
    errors::{S3Error, S3Result},
    handler::Handler,
    request::head::Head,
    routes,
};

pub(in crate::api) fn admit(head: &Head, admin: &AdminApi) -> S3Result<()> {
    let is_read = matches!(head.method, Method::GET | Method::HEAD);
    // Some GETs have side effects: STS would fetch a provider's keys, and a listener stores its
    // subscription.
    let is_listener = routes::find(head).is_ok_and(|it| matches!(it.handler, Handler::Listener));
    if is_read && !is_listener && !is_query(head) && !admin.is_minio_route(head) {
        return Ok(());
    }
    Err(S3Error::denied(
        "this endpoint serves a backup read-only: send other requests to the cluster",
    ))
}
