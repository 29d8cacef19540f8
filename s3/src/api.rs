//! The operations of S3 that a gateway knows. The others answer `NotImplemented`.

use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use s3s::{S3, S3Error, S3Request, S3Response, S3Result, dto::*, s3_error};

use crate::{
    about::{tag_set, tags_of},
    attributes, buckets, change, completion,
    conditions::WriteConditions,
    expiry,
    gateway::Gateway,
    identities::Right,
    listing, lock, parts,
    put::{self, source},
    read,
    rows::{Acl, Object, Place},
    xml_body::document,
};

/// Objects that one request deletes.
const MAX_DELETED: usize = 1_000;
const DELETED_AT_ONCE: usize = 64;

/// Each operation, with what it is given and what it answers.
macro_rules! operations {
    ($gateway:ident, $request:ident:
     $($name:ident($input:ident) -> $output:ident $body:block)*) => {
        #[async_trait]
        impl S3 for Gateway {
            $(async fn $name(
                &self,
                $request: S3Request<$input>,
            ) -> S3Result<S3Response<$output>> {
                let $gateway = self;
                let output: $output = $body;
                Ok(S3Response::new(output))
            })*
        }
    };
}

/// An answer that says nothing but that all is well.
fn done<T: Default>(_: ()) -> T {
    T::default()
}

operations! { gateway, request:
    create_bucket(CreateBucketInput) -> CreateBucketOutput {
        buckets::make_bucket(gateway, &request.input, caller(&request)?).await?;
        let location = Some(format!("/{}", request.input.bucket));
        CreateBucketOutput { location }
    }
    head_bucket(HeadBucketInput) -> HeadBucketOutput {
        gateway.bucket(&request.input.bucket).await?;
        HeadBucketOutput::default()
    }
    delete_bucket(DeleteBucketInput) -> DeleteBucketOutput {
        done(buckets::delete_bucket(gateway, &request.input.bucket).await?)
    }
    list_buckets(ListBucketsInput) -> ListBucketsOutput {
        let caller = caller(&request)?.to_owned();
        buckets::buckets(gateway, request.input, &caller).await?
    }
    get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput {
        gateway.bucket(&request.input.bucket).await?;
        GetBucketLocationOutput::default()
    }

    list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output {
        listing::list_v2(gateway, request.input).await?
    }
    list_objects(ListObjectsInput) -> ListObjectsOutput { listing::list_v1(gateway, request.input).await? }
    list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput {
        listing::list_versions(gateway, request.input).await?
    }

    put_object(PutObjectInput) -> PutObjectOutput { put::put(gateway, request).await? }
    get_object(GetObjectInput) -> GetObjectOutput { read::read(gateway, request.input).await? }
    head_object(HeadObjectInput) -> HeadObjectOutput { read::head(gateway, request.input).await? }
    get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput {
        attributes::attributes(gateway, request.input).await?
    }
    copy_object(CopyObjectInput) -> CopyObjectOutput {
        check_source(gateway, &request, &request.input.copy_source).await?;
        let conditions = WriteConditions::of_headers(&request.headers)?;
        put::copy(gateway, request.input, &conditions).await?
    }
    delete_object(DeleteObjectInput) -> DeleteObjectOutput { change::delete(gateway, &request.input).await? }
    delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput {
        let mut request = request;
        request.input.delete = document(&request)?;
        delete_all(gateway, request.input).await?
    }

    create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput {
        let by = caller(&request).unwrap_or_default().to_owned();
        parts::begin_upload(gateway, request.input, by).await?
    }
    upload_part(UploadPartInput) -> UploadPartOutput { parts::put_part(gateway, request).await? }
    upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput {
        check_source(gateway, &request, &request.input.copy_source).await?;
        parts::copy_part(gateway, request.input).await?
    }
    complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput {
        let mut request = request;
        request.input.multipart_upload = Some(document(&request)?);
        completion::complete(gateway, request.input).await?
    }
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput {
        done(parts::abort_upload(gateway, &request.input).await?)
    }
    list_parts(ListPartsInput) -> ListPartsOutput { parts::list_parts(gateway, request.input).await? }
    list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput {
        listing::list_uploads(gateway, request.input).await?
    }

    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput {
        let GetObjectTaggingInput { bucket, key, version_id, .. } = request.input;
        let place = Place { bucket: &bucket, key: &key };
        let object = gateway.find(place, version_id.as_deref()).await?.object;
        let version_id = object.is_versioned.then(|| object.version());
        GetObjectTaggingOutput { tag_set: tag_set(&object.about.tags), version_id }
    }
    put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput {
        let mut request = request;
        request.input.tagging = document(&request)?;
        let PutObjectTaggingInput { bucket, key, version_id, tagging, .. } = request.input;
        let (place, tags) = (Place { bucket: &bucket, key: &key }, tags_of(tagging.tag_set)?);
        let version_id = set_tags(gateway, place, version_id.as_deref(), &tags).await?;
        PutObjectTaggingOutput { version_id }
    }
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput {
        let DeleteObjectTaggingInput { bucket, key, version_id, .. } = request.input;
        let (place, none) = (Place { bucket: &bucket, key: &key }, Default::default());
        let version_id = set_tags(gateway, place, version_id.as_deref(), &none).await?;
        DeleteObjectTaggingOutput { version_id }
    }

    put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput {
        let mut request = request;
        request.input.versioning_configuration = document(&request)?;
        done(gateway.set_versioning(&request.input).await?)
    }
    get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput {
        gateway.versioning(&request.input.bucket).await?
    }

    put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput {
        let mut request = request;
        request.input.cors_configuration = document(&request)?;
        done(gateway.set(&request.input.bucket, &request.input.cors_configuration).await?)
    }
    get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput {
        let none = || s3_error!(NoSuchCORSConfiguration);
        let CORSConfiguration { cors_rules } = gateway.setting(&request.input.bucket, none).await?;
        GetBucketCorsOutput { cors_rules: Some(cors_rules) }
    }
    delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput {
        done(gateway.unset::<CORSConfiguration>(&request.input.bucket).await?)
    }

    put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput)
        -> PutBucketLifecycleConfigurationOutput {
        let mut request = request;
        request.input.lifecycle_configuration = Some(document(&request)?); done(expiry::set_expiry(gateway, request.input).await?) }
    get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput)
        -> GetBucketLifecycleConfigurationOutput {
        let none = || s3_error!(NoSuchLifecycleConfiguration);
        let BucketLifecycleConfiguration { rules } =
            gateway.setting(&request.input.bucket, none).await?;
        let rules = Some(rules);
        GetBucketLifecycleConfigurationOutput { rules, ..Default::default() }
    }
    delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput {
        done(gateway.unset::<BucketLifecycleConfiguration>(&request.input.bucket).await?)
    }

    put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput {
        let mut request = request;
        request.input.tagging = document(&request)?;
        done(gateway.set(&request.input.bucket, &request.input.tagging).await?)
    }
    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput {
        let none = || s3_error!(NoSuchTagSet);
        let Tagging { tag_set } = gateway.setting(&request.input.bucket, none).await?;
        GetBucketTaggingOutput { tag_set }
    }
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput {
        done(gateway.unset::<Tagging>(&request.input.bucket).await?)
    }

    put_object_lock_configuration(PutObjectLockConfigurationInput)
        -> PutObjectLockConfigurationOutput {
        let mut request = request;
        request.input.object_lock_configuration = Some(document(&request)?); done(lock::set_lock(gateway, request.input).await?) }
    get_object_lock_configuration(GetObjectLockConfigurationInput)
        -> GetObjectLockConfigurationOutput {
        let none = || s3_error!(ObjectLockConfigurationNotFoundError);
        let object_lock_configuration = Some(gateway.setting(&request.input.bucket, none).await?);
        GetObjectLockConfigurationOutput { object_lock_configuration }
    }
    put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput {
        let mut request = request;
        request.input.retention = Some(document(&request)?);
        done(lock::set_retention(gateway, request.input).await?)
    }
    get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput {
        let GetObjectRetentionInput { bucket, key, version_id, .. } = &request.input;
        lock::retention(gateway, Place { bucket, key }, version_id.as_deref()).await?
    }
    put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput {
        let mut request = request;
        request.input.legal_hold = Some(document(&request)?);
        done(lock::set_hold(gateway, request.input).await?)
    }
    get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput {
        let GetObjectLegalHoldInput { bucket, key, version_id, .. } = &request.input;
        lock::hold(gateway, Place { bucket, key }, version_id.as_deref()).await?
    }

    put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput {
        let input = request.input;
        let acl = canned(input.acl.as_ref().map(BucketCannedACL::as_str))?;
        let set = |bucket: &mut crate::rows::Bucket| {
            bucket.acl = acl;
            Ok(())
        };
        done(gateway.change_bucket(&input.bucket, set).await?)
    }
    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput {
        let (_, bucket) = gateway.bucket(&request.input.bucket).await?;
        bucket.acl.told(&bucket.owner)
    }
    get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput {
        let (_, bucket) = gateway.bucket(&request.input.bucket).await?;
        let is_public = Some(bucket.acl != Acl::Private);
        GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public }) }
    }
    put_object_acl(PutObjectAclInput) -> PutObjectAclOutput {
        let input = request.input;
        let place = Place { bucket: &input.bucket, key: &input.key };
        let acl = canned(input.acl.as_ref().map(ObjectCannedACL::as_str))?;
        let set = |object: &mut Object| {
            object.about.acl = acl;
            Ok(())
        };
        change::edit(gateway, place, input.version_id.as_deref(), set).await?;
        PutObjectAclOutput::default()
    }
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput {
        let GetObjectAclInput { bucket, key, version_id, .. } = &request.input;
        let found = gateway.find(Place { bucket, key }, version_id.as_deref()).await?;
        let (_, bucket) = gateway.bucket(bucket).await?;
        let GetBucketAclOutput { grants, owner } = found.object.about.acl.told(&bucket.owner);
        GetObjectAclOutput { grants, owner, request_charged: None }
    }
}

/// By whom a request is signed.
fn caller<T>(request: &S3Request<T>) -> S3Result<&str> {
    let caller = request.credentials.as_ref().map(|credentials| credentials.access_key.as_str());
    caller.ok_or_else(|| s3_error!(AccessDenied, "the request is not signed"))
}

/// Whoever copies an object may read it.
async fn check_source<T>(
    gateway: &Gateway,
    request: &S3Request<T>,
    from: &CopySource,
) -> S3Result<()> {
    let (Place { bucket, key }, version) = source(from)?;
    gateway.allow(caller(request).ok(), Right::Read, bucket, Some((key, version))).await
}

fn canned(name: Option<&str>) -> S3Result<Acl> {
    match name {
        Some(name) => Acl::of(Some(name)),
        None => Err(s3_error!(NotImplemented, "there are only the canned ACLs")),
    }
}

async fn set_tags(
    gateway: &Gateway,
    place: Place<'_>,
    version: Option<&str>,
    tags: &std::collections::BTreeMap<String, String>,
) -> S3Result<Option<String>> {
    let set = |object: &mut Object| {
        object.about.tags.clone_from(tags);
        Ok(())
    };
    let object = change::edit(gateway, place, version, set).await?;
    Ok(object.is_versioned.then(|| object.version()))
}

async fn delete_all(gateway: &Gateway, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
    let DeleteObjectsInput { bucket, delete: Delete { objects, quiet }, .. } = input;
    let bypass_governance_retention = input.bypass_governance_retention;
    gateway.bucket(&bucket).await?;
    if objects.len() > MAX_DELETED {
        return Err(s3_error!(MalformedXML, "at most 1000 objects are deleted at once"));
    }
    let delete = async |object: ObjectIdentifier| {
        let input = DeleteObjectInput {
            bucket: bucket.clone(),
            key: object.key,
            version_id: object.version_id,
            if_match: object.e_tag.map(ETagCondition::ETag),
            if_match_last_modified_time: object.last_modified_time,
            if_match_size: object.size,
            bypass_governance_retention,
            ..DeleteObjectInput::default()
        };
        let deleted = change::delete(gateway, &input).await;
        (Some(input.key), input.version_id, deleted)
    };
    let mut outcomes = stream::iter(objects).map(delete).buffered(DELETED_AT_ONCE);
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
            Err(error) => errors.push(failed(key, version_id, &error)),
        }
    }
    let deleted = Some(deleted).filter(|_| quiet != Some(true));
    Ok(DeleteObjectsOutput { deleted, errors: Some(errors), request_charged: None })
}

fn failed(key: Option<String>, version_id: Option<String>, error: &S3Error) -> Error {
    let message = error.message().map(str::to_owned);
    Error { code: Some(error.code().as_str().to_owned()), key, message, version_id }
}
