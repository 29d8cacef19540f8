//! The operation DeleteObject, which DeleteObjects repeats for each key.

use s3s::{S3Error, S3Result, dto::*, s3_error};

use super::fields::{governance, path_of};
use crate::metadata::{history::Preconditions, objects, store::Store};

/// Deleting what does not exist succeeds.
pub(super) async fn delete_object(
    store: &Store,
    input: &DeleteObjectInput,
    preconditions: Preconditions,
) -> S3Result<DeleteObjectOutput> {
    if input.if_match_last_modified_time.is_some() || input.if_match_size.is_some() {
        return Err(unimplemented_condition());
    }
    let path = path_of!(input);
    let version = match &input.version_id {
        Some(id) => {
            objects::delete_version(
                store,
                path,
                id,
                &preconditions,
                governance(input.bypass_governance_retention),
            )
            .await?
        }
        None => objects::delete(store, path, &preconditions).await?,
    };
    let marker = version.filter(|version| version.is_marker);
    Ok(DeleteObjectOutput {
        delete_marker: marker.is_some().then_some(true),
        version_id: input.version_id.clone().or(marker.map(|marker| marker.version())),
        request_charged: None,
    })
}

pub(super) fn unimplemented_condition() -> S3Error {
    s3_error!(
        NotImplemented,
        "delete conditions on Size and LastModifiedTime are not implemented: use ETag"
    )
}
