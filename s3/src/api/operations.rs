//! The S3 operations that are implemented. All others return `NotImplemented`.

use async_trait::async_trait;
use s3s::{S3, S3Request, S3Response, S3Result, dto::*};

use super::{
    acl, attributes, buckets, delete, fields::path_of, lifecycle, listing, multipart, object_lock,
    put, read, settings, tagging, xml_body::document,
};
use crate::{gateway::Gateway, metadata};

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

operations! { gateway, request:
    create_bucket(CreateBucketInput) -> CreateBucketOutput {
        buckets::create(gateway.store(), request).await?
    }
    head_bucket(HeadBucketInput) -> HeadBucketOutput {
        metadata::buckets::find(gateway.store(), &request.input.bucket).await?;
        HeadBucketOutput::default()
    }
    delete_bucket(DeleteBucketInput) -> DeleteBucketOutput {
        metadata::buckets::delete(gateway.store(), &request.input.bucket).await?;
        DeleteBucketOutput::default()
    }
    list_buckets(ListBucketsInput) -> ListBucketsOutput {
        buckets::list(gateway, request).await?
    }
    get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput {
        metadata::buckets::find(gateway.store(), &request.input.bucket).await?;
        GetBucketLocationOutput::default()
    }
    put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput {
        buckets::put_versioning(gateway.store(), request).await?;
        PutBucketVersioningOutput::default()
    }
    get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput {
        buckets::versioning(gateway.store(), &request.input.bucket).await?
    }

    list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output {
        listing::list_v2(gateway.store(), request.input).await?
    }
    list_objects(ListObjectsInput) -> ListObjectsOutput {
        listing::list_v1(gateway.store(), request.input).await?
    }
    list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput {
        listing::list_versions(gateway.store(), request.input).await?
    }
    list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput {
        listing::list_uploads(gateway.store(), request.input).await?
    }

    put_object(PutObjectInput) -> PutObjectOutput {
        put::put_object(gateway, request).await?
    }
    copy_object(CopyObjectInput) -> CopyObjectOutput {
        put::copy_object(gateway, request).await?
    }
    get_object(GetObjectInput) -> GetObjectOutput {
        read::get(gateway, request).await?
    }
    head_object(HeadObjectInput) -> HeadObjectOutput {
        read::head(gateway, request).await?
    }
    get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput {
        attributes::attributes(gateway, request).await?
    }
    delete_object(DeleteObjectInput) -> DeleteObjectOutput {
        delete::delete_object(gateway.store(), &request.input).await?
    }
    delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput {
        delete::delete_objects(gateway.store(), request).await?
    }

    create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput {
        multipart::create(gateway.store(), request).await?
    }
    upload_part(UploadPartInput) -> UploadPartOutput {
        multipart::upload_part(&gateway.storage, request).await?
    }
    upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput {
        multipart::copy_part(gateway, request).await?
    }
    complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput {
        multipart::complete(&gateway.storage, request).await?
    }
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput {
        let input = request.input;
        metadata::uploads::abort(gateway.store(), path_of!(input), &input.upload_id).await?;
        AbortMultipartUploadOutput::default()
    }
    list_parts(ListPartsInput) -> ListPartsOutput {
        multipart::list_parts(gateway.store(), request.input).await?
    }

    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput {
        tagging::get(gateway, request).await?
    }
    put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput {
        tagging::put(gateway.store(), request).await?
    }
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput {
        tagging::delete(gateway.store(), request.input).await?
    }
    put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput {
        let tagging: Tagging = document(&request)?;
        settings::put(gateway.store(), &request.input.bucket, tagging).await?;
        PutBucketTaggingOutput::default()
    }
    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput {
        let Tagging { tag_set } = settings::get(gateway.store(), &request.input.bucket).await?;
        GetBucketTaggingOutput { tag_set }
    }
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput {
        settings::delete::<Tagging>(gateway.store(), &request.input.bucket).await?;
        DeleteBucketTaggingOutput::default()
    }

    put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput {
        let cors: CORSConfiguration = document(&request)?;
        settings::put(gateway.store(), &request.input.bucket, cors).await?;
        PutBucketCorsOutput::default()
    }
    get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput {
        let cors: CORSConfiguration = settings::get(gateway.store(), &request.input.bucket).await?;
        GetBucketCorsOutput { cors_rules: Some(cors.cors_rules) }
    }
    delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput {
        settings::delete::<CORSConfiguration>(gateway.store(), &request.input.bucket).await?;
        DeleteBucketCorsOutput::default()
    }

    put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput)
        -> PutBucketLifecycleConfigurationOutput {
        lifecycle::put(gateway.store(), request).await?;
        PutBucketLifecycleConfigurationOutput::default()
    }
    get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput)
        -> GetBucketLifecycleConfigurationOutput {
        let BucketLifecycleConfiguration { rules } =
            settings::get(gateway.store(), &request.input.bucket).await?;
        GetBucketLifecycleConfigurationOutput { rules: Some(rules), ..Default::default() }
    }
    delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput {
        let bucket = &request.input.bucket;
        settings::delete::<BucketLifecycleConfiguration>(gateway.store(), bucket).await?;
        DeleteBucketLifecycleOutput::default()
    }

    put_object_lock_configuration(PutObjectLockConfigurationInput)
        -> PutObjectLockConfigurationOutput {
        object_lock::put_configuration(gateway.store(), request).await?;
        PutObjectLockConfigurationOutput::default()
    }
    get_object_lock_configuration(GetObjectLockConfigurationInput)
        -> GetObjectLockConfigurationOutput {
        let configuration = settings::get(gateway.store(), &request.input.bucket).await?;
        GetObjectLockConfigurationOutput { object_lock_configuration: Some(configuration) }
    }
    put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput {
        object_lock::put_retention(gateway.store(), request).await?;
        PutObjectRetentionOutput::default()
    }
    get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput {
        object_lock::retention(gateway, request).await?
    }
    put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput {
        object_lock::put_legal_hold(gateway.store(), request).await?;
        PutObjectLegalHoldOutput::default()
    }
    get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput {
        object_lock::legal_hold(gateway, request).await?
    }

    put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput {
        acl::put_bucket_acl(gateway.store(), request.input).await?;
        PutBucketAclOutput::default()
    }
    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput {
        acl::bucket_acl(gateway.store(), &request.input.bucket).await?
    }
    get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput {
        acl::policy_status(gateway.store(), &request.input.bucket).await?
    }
    put_object_acl(PutObjectAclInput) -> PutObjectAclOutput {
        acl::put_object_acl(gateway.store(), request.input).await?;
        PutObjectAclOutput::default()
    }
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput {
        acl::object_acl(gateway.store(), request.input).await?
    }
}
