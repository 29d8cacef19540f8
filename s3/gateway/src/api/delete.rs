//! The operation DeleteObject, which DeleteObjects repeats for each key.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    error::Result,
    metadata::{
        history::Preconditions, keys::ObjectPath, object_lock::Governance, objects, store::Store,
    },
};
use http::StatusCode;

use super::{
    conditions::preconditions, context::Context, errors::S3Result, object_lock::governance,
    response::object_headers::insert,
};

pub(super) async fn delete_object(cx: &Context) -> S3Result<Response> {
    let conditions = preconditions(&cx.head);
    let governance = governance(cx)?;
    let marker_id = delete(cx.store(), cx.path(), cx.version_id(), &conditions, governance).await?;
    let mut response = StatusCode::NO_CONTENT.into_response();
    if marker_id.is_some() {
        insert(response.headers_mut(), "x-amz-delete-marker", "true")?;
    }
    if let Some(id) = cx.version_id().or(marker_id.as_deref()) {
        insert(response.headers_mut(), "x-amz-version-id", id)?;
    }
    Ok(response)
}

/// Deletes an object or a version, and returns the id of the delete marker that was added or
/// removed. Deleting something that does not exist succeeds.
pub(super) async fn delete(
    store: &Store,
    path: ObjectPath<'_>,
    version_id: Option<&str>,
    preconditions: &Preconditions,
    governance: Governance,
) -> Result<Option<String>> {
    let version = match version_id {
        Some(id) => objects::delete_version(store, path, id, preconditions, governance).await?,
        None => objects::delete(store, path, preconditions).await?,
    };
    Ok(version.filter(|version| version.is_marker).map(|marker| marker.version()))
}
