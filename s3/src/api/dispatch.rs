//! Hands an authorized request to `s3s`, which parses its typed fields and serializes the handler's result.
//!
//! The request is rebuilt from the operation's own inputs, so `s3s` cannot route it anywhere else.

use std::sync::Arc;

use axum::response::Response;
use percent_encoding::{CONTROLS, percent_encode, utf8_percent_encode};
use s3s::{
    S3Result, s3_error,
    service::{S3Service, S3ServiceBuilder},
};

use super::{
    absent_settings, bucket_access,
    context::Context,
    delete_objects::delete_objects,
    errors, listing, notifications,
    operations::Handlers,
    quota, replication,
    request::{
        head::METADATA_PREFIX,
        query::{PATH, canonical},
        routes::BodyKind,
    },
};

#[derive(Clone)]
pub(super) struct Dispatcher(S3Service);

impl Dispatcher {
    pub(super) fn new() -> Self {
        Self(S3ServiceBuilder::new(Handlers).build())
    }

    pub(super) async fn call(&self, context: Context) -> S3Result<Response> {
        let (additions, operation) = (context.additions.clone(), context.operation.name);
        if let Some(response) = respond_directly(&context).await {
            return response;
        }
        let request =
            rebuild(context).map_err(|cause| s3_error!(InvalidURI, "invalid request: {cause}"))?;
        let response = self.0.call(request).await;
        let response = response
            .map_err(|cause| s3_error!(InternalError, "cannot build the response: {cause:?}"))?;
        match response.status().is_success() {
            true => Ok(additions.apply(response)?),
            false => Err(additions
                .take_failure()
                .unwrap_or_else(|| errors::from_response(response, operation))),
        }
    }
}

/// For the operations that `s3s` does not know, or whose response its model cannot express.
async fn respond_directly(cx: &Context) -> Option<S3Result<Response>> {
    Some(match cx.operation.name {
        "ListObjects" => Box::pin(listing::list_v1(cx)).await,
        "ListObjectsV2" => Box::pin(listing::list_v2(cx)).await,
        "ListObjectVersions" => Box::pin(listing::list_versions(cx)).await,
        "ListMultipartUploads" => Box::pin(listing::list_uploads(cx)).await,
        "DeleteObjects" => Box::pin(delete_objects(cx)).await,
        "GetBucketPolicy" => Box::pin(bucket_access::policy(cx)).await,
        "GetBucketNotificationConfiguration" => Ok(notifications::get(cx)),
        "PutBucketNotificationConfiguration" => Box::pin(notifications::put(cx)).await,
        "GetBucketReplication" => replication::get(cx),
        "PutBucketReplication" => Box::pin(replication::put(cx)).await,
        "DeleteBucketReplication" => Box::pin(replication::delete(cx)).await,
        "GetBucketUsage" => Box::pin(quota::usage(cx)).await,
        "PutBucketQuota" => Box::pin(quota::put(cx)).await,
        "DeleteBucketQuota" => Box::pin(quota::set(cx, None)).await,
        name => return absent_settings::read(name),
    })
}

/// Conditions are left to the handlers: `s3s` refuses valid spellings of them. It never sees a customer's key.
fn rebuild(context: Context) -> http::Result<s3s::HttpRequest> {
    let Context { head, operation, document, .. } = &context;
    let query = canonical(head.query.pairs().filter(|(name, _)| operation.takes_parameter(name)));
    let uri = match &*head.bucket {
        "" => format!("/?{query}"),
        bucket => format!("/{bucket}/{}?{query}", utf8_percent_encode(&head.key, PATH)),
    };
    let mut request = http::Request::builder().method(&head.method).uri(uri);
    for (name, value) in
        head.headers.iter().filter(|(name, _)| operation.takes_header(name.as_str()))
    {
        request = match name.as_str() {
            text if text.starts_with(METADATA_PREFIX) => request.header(name, value),
            text if text.contains("if-") || text.contains("server-side-encryption") => request,
            _ => request.header(name, percent_encode(value.as_bytes(), CONTROLS).to_string()),
        };
    }
    let document = document.as_ref().filter(|_| operation.body == BodyKind::Xml);
    let body = document.map(|document| document.to_xml()).unwrap_or_default();
    request.extension(Arc::new(context)).body(body.into())
}
