//! Parses and validates a new policy before it is stored, whatever it will be attached to.

use dulse_catalog::FeatureLevel;

use super::policy::{
    document::Policy,
    validation::{needs_level_4, validate},
};
use crate::{
    error::{Error, Result},
    metadata::{
        access::{bucket_policies::PolicyRow, generations::PrincipalBindings, identity::Dialect},
        dialect,
        level::require_identities,
        rows::Bucket,
        store::Store,
    },
};

/// Parses and validates a new inline policy or session policy.
pub async fn for_identity(store: &Store, text: &str) -> Result<Policy> {
    in_dialect(store, text, Dialect::Aws).await
}

/// Parses and validates a new managed policy or access key policy, written in `dialect`.
pub(crate) async fn in_dialect(store: &Store, text: &str, dialect: Dialect) -> Result<Policy> {
    admit(store, Policy::in_dialect(text, dialect).map_err(Error::MalformedPolicy)?).await
}

/// Parses and validates a new bucket policy in the store's dialect. Also returns the row to store.
pub async fn for_bucket(store: &Store, text: &str, bucket: &str) -> Result<(Policy, PolicyRow)> {
    let policy = Policy::for_bucket_in(text, bucket, dialect::read(store).await?);
    let policy = admit(store, policy.map_err(Error::MalformedPolicy)?).await?;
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

async fn admit(store: &Store, policy: Policy) -> Result<Policy> {
    if let Some(action) = validate(&policy).map_err(Error::MalformedPolicy)?
        && store.catalog().feature_level().await? < FeatureLevel::CONVERGENCE
    {
        return Err(Error::MalformedPolicy(format!(
            "older gateways cannot load a policy with the action {action:?}: omit it, or upgrade \
             every server and run `dulse cluster finalize-upgrade`"
        )));
    }
    if needs_level_4(&policy) {
        require_identities(store.catalog()).await?;
    }
    Ok(policy)
}
