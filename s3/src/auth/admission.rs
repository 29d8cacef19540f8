//! Accepts or refuses a new policy, whatever it will be attached to.

use dulse_catalog::FeatureLevel;

use super::policy::{document::Policy, validation::validate};
use crate::{
    error::{Error, Result},
    metadata::{rows::Bucket, store::Store},
};

/// The policy of a user or a session.
pub(crate) async fn for_identity(store: &Store, text: &str) -> Result<Policy> {
    admit(store, Policy::for_identity(text).map_err(Error::MalformedPolicy)?).await
}

pub(crate) async fn for_bucket(store: &Store, text: &str, bucket: &str) -> Result<Policy> {
    admit(store, Policy::for_bucket(text, bucket).map_err(Error::MalformedPolicy)?).await
}

pub(crate) fn check_public_access_block(policy: &Policy, bucket: &Bucket) -> Result<()> {
    match policy.is_public() && bucket.blocks().block_public_policy {
        true => Err(Error::BlockedPublicAccess(
            "access denied: the bucket's public access block forbids public policies",
        )),
        false => Ok(()),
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
    Ok(policy)
}
