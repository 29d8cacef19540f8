//! PutBucketEncryption, which accepts only a default that uploads can be encrypted with.

use s3s::{
    S3Result,
    dto::{PutBucketEncryptionInput, ServerSideEncryptionConfiguration, ServerSideEncryptionRule},
};

use super::{
    context::Context,
    encryption, settings,
    xml_body::{document, malformed},
};
use crate::metadata::{
    buckets,
    encryption::{bucket_default, envelope::Sse},
};

pub(super) fn default_of(configuration: &ServerSideEncryptionConfiguration) -> S3Result<Sse> {
    let [ServerSideEncryptionRule { apply_server_side_encryption_by_default: Some(default), .. }] =
        &configuration.rules[..]
    else {
        return Err(malformed("expected one Rule, with ApplyServerSideEncryptionByDefault"));
    };
    // Terraform sends an empty key id for none.
    let key_id = default.kms_master_key_id.as_deref().filter(|id| !id.is_empty());
    encryption::parse(default.sse_algorithm.as_str(), key_id)
}

pub(super) async fn put(cx: &Context, input: PutBucketEncryptionInput) -> S3Result<()> {
    let configuration = document(cx, Some(input.server_side_encryption_configuration))?;
    let sse = default_of(&configuration)?;
    buckets::find(cx.store(), &input.bucket).await?;
    cx.store().now().await?;
    bucket_default::require_level(cx.store())?;
    sse.wrapping_key(&cx.store().keyring)?;
    settings::put(cx.store(), &input.bucket, configuration).await
}
