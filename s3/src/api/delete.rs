//! The operations DeleteObject and DeleteObjects.

use futures_util::{StreamExt, stream};
use s3s::{S3Request, S3Result, dto::*, s3_error};

use super::{
    conditions::preconditions,
    fields::{governance, path_of},
    xml_body::document,
};
use crate::metadata::{buckets, objects, store::Store};

const MAX_KEYS: usize = 1_000;
const CONCURRENT_KEYS: usize = 64;

/// Deleting what does not exist succeeds.
pub(super) async fn delete_object(
    store: &Store,
    input: &DeleteObjectInput,
) -> S3Result<DeleteObjectOutput> {
    if input.if_match_last_modified_time.is_some() || input.if_match_size.is_some() {
        return Err(s3_error!(NotImplemented, "a delete can be conditional only on the ETag"));
    }
    let (path, preconditions) = (path_of!(input), preconditions(&input.if_match, &None));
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
    store: &Store,
    request: S3Request<DeleteObjectsInput>,
) -> S3Result<DeleteObjectsOutput> {
    let (input, Delete { objects, quiet }) = (&request.input, document(&request)?);
    buckets::find(store, &input.bucket).await?;
    if objects.len() > MAX_KEYS {
        return Err(s3_error!(MalformedXML, "one request can delete at most 1000 objects"));
    }
    let delete = async |object: ObjectIdentifier| {
        let one = DeleteObjectInput {
            bucket: input.bucket.clone(),
            key: object.key,
            version_id: object.version_id,
            if_match: object.e_tag.map(ETagCondition::ETag),
            if_match_last_modified_time: object.last_modified_time,
            if_match_size: object.size,
            bypass_governance_retention: input.bypass_governance_retention,
            ..DeleteObjectInput::default()
        };
        let outcome = delete_object(store, &one).await;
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
                let (code, message) = (error.code().as_str(), error.message().map(str::to_owned));
                errors.push(Error { code: Some(code.to_owned()), key, message, version_id });
            }
        }
    }
    let deleted = Some(deleted).filter(|_| quiet != Some(true));
    Ok(DeleteObjectsOutput { deleted, errors: Some(errors), request_charged: None })
}
