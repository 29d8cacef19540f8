//! Refuses settings that a gateway of an earlier release would misread or ignore.

use dulse_catalog::{Catalog, FeatureLevel};

use crate::error::{Error, Result};

/// Fails unless the feature level supports policies, users, ACL grants and quotas.
pub async fn require_access_control(catalog: &dyn Catalog) -> Result<()> {
    if catalog.feature_level().await? >= FeatureLevel::ACCESS_CONTROL {
        Ok(())
    } else {
        Err(Error::InvalidRequest(
            "older gateways would ignore this setting: upgrade every server, then run `dulse \
             cluster finalize-upgrade`",
        ))
    }
}

/// Fails unless the feature level supports targets, the rules that name them, and listeners.
pub async fn require_events(catalog: &dyn Catalog) -> Result<()> {
    if catalog.feature_level().await? >= FeatureLevel::CONVERGENCE {
        Ok(())
    } else {
        Err(Error::InvalidRequest(
            "replication and event notifications need feature level 3: upgrade every server, then \
             run `dulse cluster finalize-upgrade`",
        ))
    }
}

/// Fails unless the feature level supports groups, roles, managed policies and providers.
pub async fn require_identities(catalog: &dyn Catalog) -> Result<()> {
    if catalog.feature_level().await? >= FeatureLevel::IDENTITIES {
        Ok(())
    } else {
        Err(Error::InvalidRequest(
            "groups, roles, managed policies and identity providers need feature level 4: upgrade \
             every server, then run `dulse cluster finalize-upgrade`",
        ))
    }
}

/// Whether the feature level supports principal generations, group mappings, and the record of root
/// keys.
pub async fn has_bound_principals(catalog: &dyn Catalog) -> Result<bool> {
    Ok(catalog.feature_level().await? >= FeatureLevel::BOUND_PRINCIPALS)
}
