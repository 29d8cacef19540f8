//! The handler of each operation in `request::routes`, except for those that bypass `s3s`.

use std::sync::Arc;

use async_trait::async_trait;
use s3s::{S3, S3Request, S3Response, S3Result, dto::*, s3_error};

use super::{
    acl, attributes, bucket_access, bucket_encryption, buckets, conditions::preconditions,
    context::Context, cors, delete, fields::path_of, lifecycle, multipart, object_lock, put,
    settings, tagging, xml_body::document,
};
use crate::metadata;

pub(super) struct Handlers;

macro_rules! operations {
    ($cx:ident, $input:ident:
     $($name:ident($input_type:ident) -> $output:ident $body:block)*) => {
        #[async_trait]
        impl S3 for Handlers {
            $(async fn $name(
                &self,
                request: S3Request<$input_type>,
            ) -> S3Result<S3Response<$output>> {
                #[allow(unused_variables, reason = "not every handler needs its input")]
                let ($cx, $input) = (context_of(&request.extensions)?, request.input);
                let output: S3Result<$output> = async { Ok($body) }.await;
                output.map(S3Response::new).map_err(|error| $cx.additions.keep_failure(error))
            })*
        }
    };
}

fn context_of(extensions: &http::Extensions) -> S3Result<&Context> {
    let context = extensions.get::<Arc<Context>>().map(Arc::as_ref);
    context.ok_or_else(|| {
        s3_error!(
            InternalError,
            "internal error: the request reached its handler without authorization"
        )
    })
}

operations! { cx, input:
    create_bucket(CreateBucketInput) -> CreateBucketOutput {
        buckets::create(cx, input).await?
    }
    head_bucket(HeadBucketInput) -> HeadBucketOutput {
        HeadBucketOutput { bucket_region: Some(buckets::REGION.to_owned()), ..Default::default() }
    }
    delete_bucket(DeleteBucketInput) -> DeleteBucketOutput {
        metadata::buckets::delete(cx.store(), &input.bucket).await?;
        DeleteBucketOutput::default()
    }
    list_buckets(ListBucketsInput) -> ListBucketsOutput {
        buckets::list(cx, input).await?
    }
    get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput {
        GetBucketLocationOutput::default()
    }
    put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput {
        buckets::put_versioning(cx, input).await?;
        PutBucketVersioningOutput::default()
    }
    get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput {
        buckets::versioning(cx.store(), &input.bucket).await?
    }

    put_object(PutObjectInput) -> PutObjectOutput {
        put::put_object(cx, input).await?
    }
    copy_object(CopyObjectInput) -> CopyObjectOutput {
        put::copy_object(cx, input).await?
    }
    get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput {
        attributes::attributes(cx, input).await?
    }
    delete_object(DeleteObjectInput) -> DeleteObjectOutput {
        delete::delete_object(cx.store(), &input, preconditions(&cx.head)).await?
    }

    create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput {
        multipart::create(cx, input).await?
    }
    upload_part(UploadPartInput) -> UploadPartOutput {
        multipart::upload_part(cx, input).await?
    }
    upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput {
        multipart::copy_part(cx, input).await?
    }
    complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput {
        multipart::complete(cx, input).await?
    }
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput {
        metadata::uploads::abort(cx.store(), path_of!(input), &input.upload_id).await?;
        AbortMultipartUploadOutput::default()
    }
    list_parts(ListPartsInput) -> ListPartsOutput {
        multipart::list_parts(cx, input).await?
    }

    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput {
        tagging::get(cx)?
    }
    put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput {
        tagging::put(cx, input).await?
    }
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput {
        tagging::delete(cx).await?
    }
    put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput {
        let tagging = document(cx, Some(input.tagging))?;
        tagging::check_bucket_tags(&tagging)?;
        settings::put(cx.store(), &input.bucket, tagging).await?;
        PutBucketTaggingOutput::default()
    }
    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput {
        let Tagging { tag_set } = settings::get(cx.store(), &input.bucket).await?;
        GetBucketTaggingOutput { tag_set }
    }
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput {
        settings::delete::<Tagging>(cx.store(), &input.bucket).await?;
        DeleteBucketTaggingOutput::default()
    }

    put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput {
        let cors = document(cx, Some(input.cors_configuration))?;
        cors::validate(&cors)?;
        settings::put(cx.store(), &input.bucket, cors).await?;
        PutBucketCorsOutput::default()
    }
    get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput {
        let cors: CORSConfiguration = settings::get(cx.store(), &input.bucket).await?;
        GetBucketCorsOutput { cors_rules: Some(cors.cors_rules) }
    }
    delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput {
        settings::delete::<CORSConfiguration>(cx.store(), &input.bucket).await?;
        DeleteBucketCorsOutput::default()
    }

    put_bucket_encryption(PutBucketEncryptionInput) -> PutBucketEncryptionOutput {
        bucket_encryption::put(cx, input).await?;
        PutBucketEncryptionOutput::default()
    }
    get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput {
        let configuration = settings::get(cx.store(), &input.bucket).await?;
        GetBucketEncryptionOutput { server_side_encryption_configuration: Some(configuration) }
    }
    delete_bucket_encryption(DeleteBucketEncryptionInput) -> DeleteBucketEncryptionOutput {
        settings::delete::<ServerSideEncryptionConfiguration>(cx.store(), &input.bucket).await?;
        DeleteBucketEncryptionOutput::default()
    }

    put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput)
        -> PutBucketLifecycleConfigurationOutput {
        lifecycle::put(cx, input).await?
    }
    get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput)
        -> GetBucketLifecycleConfigurationOutput {
        lifecycle::get(cx, &input.bucket).await?
    }
    delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput {
        let bucket = &input.bucket;
        settings::delete::<BucketLifecycleConfiguration>(cx.store(), bucket).await?;
        DeleteBucketLifecycleOutput::default()
    }

    put_object_lock_configuration(PutObjectLockConfigurationInput)
        -> PutObjectLockConfigurationOutput {
        object_lock::put_configuration(cx, input).await?;
        PutObjectLockConfigurationOutput::default()
    }
    get_object_lock_configuration(GetObjectLockConfigurationInput)
        -> GetObjectLockConfigurationOutput {
        let configuration = settings::get(cx.store(), &input.bucket).await?;
        GetObjectLockConfigurationOutput { object_lock_configuration: Some(configuration) }
    }
    put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput {
        object_lock::put_retention(cx, input).await?;
        PutObjectRetentionOutput::default()
    }
    get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput {
        object_lock::retention(cx)?
    }
    put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput {
        object_lock::put_legal_hold(cx, input).await?;
        PutObjectLegalHoldOutput::default()
    }
    get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput {
        object_lock::legal_hold(cx)?
    }

    put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput {
        acl::put_bucket_acl(cx).await?;
        PutBucketAclOutput::default()
    }
    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput {
        acl::bucket_acl(cx)
    }
    put_object_acl(PutObjectAclInput) -> PutObjectAclOutput {
        acl::put_object_acl(cx).await?;
        PutObjectAclOutput::default()
    }
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput {
        acl::object_acl(cx)?
    }

    delete_bucket_policy(DeleteBucketPolicyInput) -> DeleteBucketPolicyOutput {
        bucket_access::delete_policy(cx).await?;
        DeleteBucketPolicyOutput::default()
    }
    get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput {
        bucket_access::policy_status(cx)
    }
    put_bucket_ownership_controls(PutBucketOwnershipControlsInput)
        -> PutBucketOwnershipControlsOutput {
        bucket_access::put_ownership(cx, input.ownership_controls).await?;
        PutBucketOwnershipControlsOutput::default()
    }
    get_bucket_ownership_controls(GetBucketOwnershipControlsInput)
        -> GetBucketOwnershipControlsOutput {
        GetBucketOwnershipControlsOutput { ownership_controls: Some(bucket_access::ownership(cx)?) }
    }
    delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput)
        -> DeleteBucketOwnershipControlsOutput {
        bucket_access::delete_ownership(cx).await?;
        DeleteBucketOwnershipControlsOutput::default()
    }
    put_public_access_block(PutPublicAccessBlockInput) -> PutPublicAccessBlockOutput {
        bucket_access::put_block(cx, input.public_access_block_configuration).await?;
        PutPublicAccessBlockOutput::default()
    }
    get_public_access_block(GetPublicAccessBlockInput) -> GetPublicAccessBlockOutput {
        let block = bucket_access::block(cx)?;
        GetPublicAccessBlockOutput { public_access_block_configuration: Some(block) }
    }
    delete_public_access_block(DeletePublicAccessBlockInput) -> DeletePublicAccessBlockOutput {
        bucket_access::set_block(cx, None).await?;
        DeletePublicAccessBlockOutput::default()
    }
}
