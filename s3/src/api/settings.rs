//! Bucket configurations that are stored as S3's own XML, whose schema is stable.

use http::StatusCode;
use s3s::{
    S3Error, S3ErrorCode, S3Result,
    dto::{
        BucketLifecycleConfiguration, CORSConfiguration, ObjectLockConfiguration,
        ServerSideEncryptionConfiguration, Tagging,
    },
    xml::{DeserializeContent, SerializeContent},
};

use super::xml_body::{from_xml, to_xml};
use crate::{
    error::Error,
    metadata::{buckets, encryption::bucket_default, lifecycle, object_lock, store::Store},
};

pub(super) trait Setting: SerializeContent + for<'xml> DeserializeContent<'xml> {
    /// Its root element.
    const NAME: &'static str;
    /// The error for a bucket that does not have it.
    const ABSENT: S3ErrorCode;
}

impl Setting for CORSConfiguration {
    const NAME: &'static str = "CORSConfiguration";
    const ABSENT: S3ErrorCode = S3ErrorCode::NoSuchCORSConfiguration;
}

impl Setting for BucketLifecycleConfiguration {
    const NAME: &'static str = lifecycle::SETTING;
    const ABSENT: S3ErrorCode = S3ErrorCode::NoSuchLifecycleConfiguration;
}

impl Setting for ObjectLockConfiguration {
    const NAME: &'static str = object_lock::SETTING;
    const ABSENT: S3ErrorCode = S3ErrorCode::ObjectLockConfigurationNotFoundError;
}

impl Setting for ServerSideEncryptionConfiguration {
    const NAME: &'static str = bucket_default::SETTING;
    const ABSENT: S3ErrorCode = S3ErrorCode::ServerSideEncryptionConfigurationNotFoundError;
}

impl Setting for Tagging {
    const NAME: &'static str = "Tagging";
    const ABSENT: S3ErrorCode = S3ErrorCode::NoSuchTagSet;
}

pub(super) async fn get<S: Setting>(store: &Store, bucket: &str) -> S3Result<S> {
    let xml = buckets::find(store, bucket).await?.settings.remove(S::NAME);
    let xml = xml.ok_or_else(|| {
        let mut error =
            S3Error::with_message(S::ABSENT, format!("bucket {bucket} has no {}", S::NAME));
        // `s3s` has 400 for one of these codes.
        error.set_status_code(StatusCode::NOT_FOUND);
        error
    })?;
    let invalid =
        |cause| Error::Corrupt(format!("invalid {} of bucket {bucket}: {cause}", S::NAME));
    Ok(from_xml(S::NAME, &xml).map_err(invalid)?)
}

pub(super) async fn put<S: Setting>(store: &Store, bucket: &str, setting: S) -> S3Result<()> {
    Ok(buckets::configure(store, bucket, S::NAME, Some(&to_xml(S::NAME, &setting)?)).await?)
}

pub(super) async fn delete<S: Setting>(store: &Store, bucket: &str) -> S3Result<()> {
    Ok(buckets::configure(store, bucket, S::NAME, None).await?)
}
