//! The operation DeleteObject, which deletes one object or version, or adds a delete marker.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::metadata::object::objects;
use http::StatusCode;

use super::{conditions::preconditions, object_lock::governance};
use crate::api::{context::Context, errors::S3Result, response::object_headers::insert};

pub(in crate::api) async fn delete_object(cx: &Context) -> S3Result<Response> {
    let conditions = preconditions(&cx.head);
    let governance = governance(cx)?;
    let version = match cx.version_id() {
        Some(id) => {
            objects::delete_version(cx.store(), cx.path(), id, &conditions, governance).await?
        }
        None => objects::delete(cx.store(), cx.path(), &conditions).await?,
    };
    let marker_id = version.filter(|version| version.is_marker).map(|marker| marker.version());
    let mut response = StatusCode::NO_CONTENT.into_response();
    if marker_id.is_some() {
        insert(response.headers_mut(), "x-amz-delete-marker", "true")?;
    }
    if let Some(id) = cx.version_id().or(marker_id.as_deref()) {
        insert(response.headers_mut(), "x-amz-version-id", id)?;
    }
    Ok(response)
}
