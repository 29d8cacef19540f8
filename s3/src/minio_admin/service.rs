//! The path of a request to MinIO's admin API: read, authenticate, validate, handle, respond.

use std::collections::BTreeMap;

use axum::{
    Json,
    response::{IntoResponse, Response},
};
use dulse_s3_gateway::{
    api::{
        error_codes::ErrorCode,
        errors::{S3Error, S3Result, s3_error},
        request::{body::RequestBody, head::Head, origin::RequestOrigin, query::is_tracking},
        response::access_log::{Api, Entry},
        signing::authenticate::authenticate,
    },
    gateway::Gateway,
};
use dulse_s3_store::{auth::policy::work::Work, error::Error};
use http::StatusCode;

use super::{
    cipher,
    request::{Reply, Request},
    routes::{self, Route},
};
use crate::accounts::{Call, read_signed_body};

pub(crate) async fn serve(
    gateway: &Gateway,
    mut head: Head,
    body: &RequestBody,
    mut origin: RequestOrigin,
    entry: &mut Entry,
) -> S3Result<Response> {
    let route = routes::find(&head).ok_or_else(|| s3_error!(NotImplemented))?;
    (entry.api, entry.operation) = (Api::MinioAdmin, route.operation);
    (entry.bucket, entry.key) = Default::default();
    let body = read_signed_body(&mut head, body).await?;
    let caller = authenticate(gateway, &head, None).await?;
    origin.signing = caller.signing;
    entry.set_caller(&caller.principal);
    head.normalize()?;
    if caller.principal.access_key().is_none() {
        return Err(S3Error::denied("the admin API requires a signed request"));
    }
    let is_unknown =
        |(name, _): &(&str, &str)| !route.parameters.contains(name) && !is_tracking(name);
    if let Some((name, _)) = head.query.pairs().find(is_unknown) {
        return Err(s3_error!(NotImplemented, "the parameter {name:?} is not implemented"));
    }
    let principal = caller.principal;
    let parameters = BTreeMap::new();
    let work = Work::default();
    let request =
        Request { call: Call { gateway, head: &head, origin, principal, parameters, work }, body };
    let reply = (route.handler)(&request).await;
    if !head.method.is_safe() {
        gateway.identities.forget(gateway.store());
    }
    Ok(match reply.map_err(|error| with_minio_code(error, route))? {
        Reply::Empty => Response::default(),
        Reply::NoContent => StatusCode::NO_CONTENT.into_response(),
        Reply::Applied => [("x-minio-config-applied", "true")].into_response(),
        Reply::Json(value) => Json(value).into_response(),
        Reply::Encrypted(value) => {
            let sealed = cipher::seal(request.secret_key(), value.to_string().as_bytes());
            sealed.ok_or_else(|| Error::internal("cannot encrypt the response"))?.into_response()
        }
    })
}

/// Adds MinIO's equivalent of the error's code. A MinIO code that the handler has already set takes
/// precedence.
fn with_minio_code(error: S3Error, route: &Route) -> S3Error {
    let code = match error.code() {
        ErrorCode::NoSuchEntity => route.missing,
        ErrorCode::ValidationError => "XMinioAdminInvalidArgument",
        ErrorCode::MalformedPolicy => "XMinioMalformedIAMPolicy",
        _ => return error,
    };
    error.with_element("Code", code)
}
