//! Sessions whose managed policies are named by a claim in the identity token, as on MinIO.
//!
//! A token selects no policy that it would not select on MinIO. The session ends if one of its
//! policies is deleted, or if the provider no longer has the claim setting or the audience that
//! selected them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{built_in_policies, managed_policies, oidc::claims::invalid};
use crate::{
    error::Result,
    metadata::{
        access::identity::{Dialect, Entity, PolicyClaim, Provider},
        store::Store,
    },
};

/// The maximum number of names in a policy claim, each of which costs a catalog read. The claim may
/// list a person's groups, of which providers send up to this many.
const MAX_NAMES: usize = 200;
/// The maximum number of existing policies that one token may select.
const MAX_POLICIES: usize = 20;

/// The managed policies that a token selected, each with the id that it had at that time.
pub type SelectedPolicies = BTreeMap<String, u64>;

/// The managed policies that an identity token selected, with the claim and audience that did so.
/// This is part of the session token, and so a stored format.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicySelection {
    pub claim: String,
    pub audience: String,
    pub policies: SelectedPolicies,
}

impl PolicySelection {
    /// Whether the provider still has the audience and the policy claim under which the session was
    /// issued.
    pub(super) fn holds(&self, provider: &Provider, role: &Entity) -> bool {
        provider.audiences.contains(&self.audience)
            && for_role(provider, role).is_some_and(|claim| claim.name == self.claim)
    }
}

/// Returns the provider's policy claim setting, if it applies to this role.
pub fn for_role<'a>(provider: &'a Provider, role: &Entity) -> Option<&'a PolicyClaim> {
    provider.policy_claim.as_ref().filter(|claim| claim.role_id == role.id)
}

/// Returns the policies among `names` that exist. Fails if there are none, or too many.
pub async fn select(
    store: &Store,
    claim: &str,
    names: &BTreeSet<String>,
) -> Result<SelectedPolicies> {
    if names.len() > MAX_NAMES {
        return Err(invalid(format!("the claim {claim:?} has more than {MAX_NAMES} names")));
    }
    let mut policies = SelectedPolicies::new();
    for name in names {
        match built_in_policies::find(name).map(|policy| policy.dialect) {
            // Skip AWS's built-in policies: on MinIO, a group called AdministratorAccess grants
            // nothing.
            Some(Dialect::Aws) => continue,
            Some(Dialect::Minio) => refuse_edited(store, name).await?,
            None => {}
        }
        let policy = managed_policies::find(store, name).await?;
        policies.extend(policy.map(|policy| (name.clone(), policy.id)));
    }
    if !(1..=MAX_POLICIES).contains(&policies.len()) {
        return Err(invalid(format!(
            "the claim {claim:?} must name 1 to {MAX_POLICIES} existing policies"
        )));
    }
    Ok(policies)
}

/// Fails if an import stored an edited version of this built-in policy. The name is then ambiguous,
/// and the edited version may be narrower.
async fn refuse_edited(store: &Store, name: &str) -> Result<()> {
    let edited = built_in_policies::name_of_edited(name);
    match managed_policies::find(store, &edited).await? {
        Some(_) => Err(invalid(format!(
            "{name} could mean the built-in policy or {edited}: have the provider name the latter, or delete it"
        ))),
        None => Ok(()),
    }
}
