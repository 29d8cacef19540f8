//! Holds the settings and metadata of another store to the rules of the requests that would set them here.

use s3s::{S3Error, S3Result, dto::*};

use super::{
    bucket_encryption, cors, headers, lifecycle, object_lock,
    request::{head::MAX_KEY_BYTES, spelling::normalize_xml},
    settings::Setting,
    tagging,
    xml_body::{check_implemented, check_kept, from_xml, malformed, to_xml},
};
use crate::metadata::{rows::ObjectMetadata, store::Store, xml::Element};

/// A bucket setting as it would be stored.
pub(crate) fn admit_setting(store: &Store, document: Element) -> Result<String, String> {
    let admitted = match document.name.as_str() {
        CORSConfiguration::NAME => admit(document, |it| cors::validate(it)),
        Tagging::NAME => admit(document, |it| tagging::check_bucket_tags(it)),
        ObjectLockConfiguration::NAME => admit(document, |it| object_lock::validate(it)),
        BucketLifecycleConfiguration::NAME => admit(document, |it| lifecycle::validate(store, it)),
        ServerSideEncryptionConfiguration::NAME => admit(document, |it| {
            bucket_encryption::default_of(it)?.wrapping_key(&store.keyring)?;
            Ok(())
        }),
        name => Err(malformed(format!("{name} is no bucket setting"))),
    };
    admitted.map_err(message)
}

fn admit<S: Setting>(
    mut document: Element,
    validate: impl FnOnce(&mut S) -> S3Result<()>,
) -> S3Result<String> {
    normalize_xml(&mut document).map_err(malformed)?;
    check_implemented(&document)?;
    let mut setting = from_xml(S::NAME, &document.to_xml()).map_err(malformed)?;
    check_kept(&document, &setting)?;
    validate(&mut setting)?;
    to_xml(S::NAME, &setting)
}

pub(crate) fn check_key(key: &str) -> Result<(), String> {
    match (1..=MAX_KEY_BYTES).contains(&key.len()) && !key.contains('\0') {
        true => Ok(()),
        false => Err(format!("a key must have 1 to {MAX_KEY_BYTES} bytes, and no NUL")),
    }
}

pub(crate) fn check_metadata(metadata: &ObjectMetadata) -> Result<(), String> {
    headers::check_user_defined(&metadata.user_defined).map_err(message)?;
    headers::check_stored(&metadata.headers).map_err(message)?;
    tagging::check_object_tags(&metadata.tags).map_err(message)
}

fn message(error: S3Error) -> String {
    error.message().unwrap_or(error.code().as_str()).to_owned()
}
