//! Parses and validates a new policy before it is stored, whatever it will be attached to.

use super::policy::{document::Policy, minio_bucket::refuse_ignored_denials, validation::validate};
use crate::{
    error::{Error, Result},
    metadata::{
        access::{bucket_policies::PolicyRow, generations::PrincipalBindings, identity::Dialect},
        dialect,
        rows::Bucket,
        store::Store,
    },
};

/// Parses and validates a new inline policy or session policy.
pub fn for_identity(text: &str) -> Result<Policy> {
    in_dialect(text, Dialect::Aws)
}

/// Parses and validates a new managed policy or access key policy, written in `dialect`.
pub(crate) fn in_dialect(text: &str, dialect: Dialect) -> Result<Policy> {
    validated(Policy::in_dialect(text, dialect))
}

/// Parses and validates a new bucket policy in the store's dialect. Also returns the row to store.
pub async fn for_bucket(store: &Store, text: &str, bucket: &str) -> Result<(Policy, PolicyRow)> {
    let policy = Policy::for_bucket_in(text, bucket, dialect::read(store).await?);
    let policy = validated(policy)?;
    let bindings = PrincipalBindings::read(store.catalog(), policy.principals()).await?;
    Ok((policy, PolicyRow { text: text.to_owned(), bindings }))
}

pub fn check_public_access_block(policy: &Policy, bucket: &Bucket) -> Result<()> {
    if policy.is_public() && bucket.blocks().block_public_policy {
        Err(Error::BlockedPublicAccess("the bucket's public access block forbids public policies"))
    } else {
        Ok(())
    }
}

fn validated(parsed: std::result::Result<Policy, String>) -> Result<Policy> {
    parsed.and_then(|policy| validate(&policy).map(|()| policy)).map_err(Error::MalformedPolicy)
}

/// Fails if a bucket policy that a user has written has a Deny that the store's dialect ignores. An
/// import keeps such a policy, which had no effect in MinIO either.
pub async fn check_denials(store: &Store, text: &str) -> Result<()> {
    match dialect::read(store).await? {
        Dialect::Aws => Ok(()),
        Dialect::Minio => refuse_ignored_denials(text).map_err(Error::MalformedPolicy),
    }
}
