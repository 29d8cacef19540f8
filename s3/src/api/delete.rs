//! The operations DeleteObject and DeleteObjects.

use futures_util::{StreamExt, stream};
use s3s::{S3Result, dto::*, s3_error};

use super::{
    access::require_delete,
    context::Context,
    fields::{governance, path_of},
    request::head::check_key,
    response::error_messages::message_of,
    xml_body::document,
};
use crate::{
    auth::policy::work::MAX_VALUE_BYTES,
    metadata::{
        history::{EtagPattern, Preconditions},
        objects,
        store::Store,
    },
};

const MAX_KEYS: usize = 1_000;
const CONCURRENT_KEYS: usize = 64;

/// Deleting what does not exist succeeds.
pub(super) async fn delete_object(
    store: &Store,
    input: &DeleteObjectInput,
    preconditions: Preconditions,
) -> S3Result<DeleteObjectOutput> {
    if input.if_match_last_modified_time.is_some() || input.if_match_size.is_some() {
        return Err(s3_error!(
            NotImplemented,
            "delete conditions on Size and LastModifiedTime are not implemented: use ETag"
        ));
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

pub(super) async fn delete_objects(
    cx: &Context,
    input: DeleteObjectsInput,
) -> S3Result<DeleteObjectsOutput> {
    let Delete { objects, quiet } = document(cx, Some(input.delete))?;
    if objects.len() > MAX_KEYS {
        return Err(s3_error!(MalformedXML, "one request can delete at most 1000 objects"));
    }
    let delete = async |object: ObjectIdentifier| {
        let one = DeleteObjectInput {
            bucket: input.bucket.clone(),
            key: object.key,
            version_id: object.version_id,
            if_match_last_modified_time: object.last_modified_time,
            if_match_size: object.size,
            bypass_governance_retention: input.bypass_governance_retention,
            ..DeleteObjectInput::default()
        };
        let if_match = object.e_tag.map(|etag| match etag.value() {
            "*" => EtagPattern::Any,
            etag => EtagPattern::OneOf(vec![etag.to_owned()]),
        });
        let outcome = delete_listed(cx, &one, if_match).await;
        (Some(one.key), one.version_id, outcome)
    };
    let mut outcomes = stream::iter(objects).map(delete).buffered(CONCURRENT_KEYS);
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    while let Some((key, version_id, outcome)) = outcomes.next().await {
        match outcome {
            Ok(DeleteObjectOutput { delete_marker, version_id: marker, .. }) => {
                let delete_marker_version_id = marker.filter(|_| delete_marker.is_some());
                deleted.push(DeletedObject {
                    delete_marker,
                    delete_marker_version_id,
                    key,
                    version_id,
                });
            }
            Err(error) => {
                let (code, message) = (error.code().as_str(), Some(message_of(&error)));
                errors.push(Error { code: Some(code.to_owned()), key, message, version_id });
            }
        }
    }
    let deleted = Some(deleted).filter(|_| quiet != Some(true));
    Ok(DeleteObjectsOutput { deleted, errors: Some(errors), request_charged: None })
}

/// Each key is validated and authorized as in DeleteObject.
async fn delete_listed(
    cx: &Context,
    input: &DeleteObjectInput,
    if_match: Option<EtagPattern>,
) -> S3Result<DeleteObjectOutput> {
    if input.key.is_empty() && input.version_id.is_none() {
        return Err(s3_error!(
            InvalidArgument,
            "an object key in a DeleteObjects request must not be empty"
        ));
    }
    // It would use up the work limit of the other keys.
    if cx.has_policies() && input.key.len() > MAX_VALUE_BYTES {
        check_key(&input.key)?;
    }
    require_delete(cx, &input.key, input.version_id.as_deref(), if_match.as_ref()).await?;
    // Earlier releases stored longer keys from POST uploads, and this is the only way to delete those.
    if let Err(error) = check_key(&input.key)
        && input.version_id.is_none()
        && objects::find(cx.store(), path_of!(input), None).await.is_err()
    {
        return Err(error);
    }
    delete_object(cx.store(), input, Preconditions { if_match, if_none_match: None }).await
}
