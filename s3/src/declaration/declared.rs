//! The types that describe the declared state. A setting that is `None` keeps its stored value.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_s3_store::metadata::{
    access::{access_keys::Keys, permissions::Permission},
    events::targets::TargetSettings,
    rows::Quota,
};

/// Buckets, identities and targets that must exist.
#[derive(Clone, Default)]
pub struct Declaration {
    /// The buckets. They are applied after the users, because bucket policies may name users.
    pub buckets: Vec<DeclaredBucket>,
    /// The users.
    pub users: Vec<DeclaredUser>,
    /// The managed policies.
    pub policies: Vec<DeclaredPolicy>,
    /// The groups.
    pub groups: Vec<DeclaredGroup>,
    /// The roles.
    pub roles: Vec<DeclaredRole>,
    /// The OpenID Connect providers.
    pub providers: Vec<DeclaredProvider>,
    /// The targets of events and of replication.
    pub targets: Vec<DeclaredTarget>,
    /// The root key that the gateways are started with, if any. It owns newly created buckets.
    pub root_key: Option<Keys>,
}

/// A bucket and its settings.
#[derive(Clone, Default)]
pub struct DeclaredBucket {
    /// The bucket's name.
    pub name: String,
    /// Whether versioning is enabled. False suspends versioning, if it was ever enabled.
    pub versioning: Option<bool>,
    /// Whether object lock is enabled. Object lock implies versioning, and cannot be disabled
    /// again.
    pub object_lock: Option<bool>,
    /// The bucket's quota. A quota without a size removes the size limit. One without a number of
    /// versions keeps the stored version limit.
    pub quota: Option<Quota>,
    /// The bucket policy, in AWS's JSON. An empty string removes the policy.
    pub policy: Option<String>,
    /// The quota's limit on the number of versions. `Some(None)` removes it. The size limit is not
    /// affected.
    pub quota_versions: Option<Option<u64>>,
    /// All of the bucket's CORS rules, in the AWS CLI's JSON. An empty string or list removes them.
    pub cors: Option<String>,
    /// All of the bucket's lifecycle rules, in the AWS CLI's JSON. An empty string or list removes
    /// them.
    pub lifecycle: Option<String>,
    /// The website configuration, in the AWS CLI's JSON. An empty string removes it.
    pub website: Option<String>,
    /// The value of the tag that enables thumbnails. An empty string removes it. Other tags stay.
    pub thumbnails: Option<String>,
}

/// A target for events or replication. The declaration replaces all settings of an existing target,
/// which keeps its queue, its subscriptions and its paused state.
#[derive(Clone)]
pub struct DeclaredTarget {
    /// The target's name.
    pub name: String,
    /// The target's endpoint, limits and permitted users.
    pub settings: TargetSettings,
    /// The token, password or secret key with which gateways authenticate to the target.
    pub token: Option<String>,
}

impl DeclaredTarget {
    /// Declares a target without a token.
    pub fn new(name: String, settings: TargetSettings) -> Self {
        Self { name, settings, token: None }
    }
}

/// A user and its permissions.
#[derive(Clone, Default)]
pub struct DeclaredUser {
    /// The user's name.
    pub name: String,
    /// An access key that the user must have. The user's other keys are kept.
    pub key: Option<Keys>,
    /// All of the user's built-in permissions, by bucket.
    pub permissions: Option<BTreeMap<String, Permission>>,
    /// All of the user's inline policies, by name.
    pub policies: Option<BTreeMap<String, String>>,
    /// The names of all managed policies that are attached to the user.
    pub managed_policies: Option<BTreeSet<String>>,
    /// The names of all of the user's groups.
    pub groups: Option<BTreeSet<String>>,
}

/// A managed policy.
#[derive(Clone, Default)]
pub struct DeclaredPolicy {
    /// The policy's name.
    pub name: String,
    /// The policy document, in AWS's JSON.
    pub document: String,
}

/// A group and its policies. Membership is declared on the users.
#[derive(Clone, Default)]
pub struct DeclaredGroup {
    /// The group's name.
    pub name: String,
    /// All of the group's inline policies, by name.
    pub policies: Option<BTreeMap<String, String>>,
    /// The names of all managed policies that are attached to the group.
    pub managed_policies: Option<BTreeSet<String>>,
}

/// A role and its policies.
#[derive(Clone, Default)]
pub struct DeclaredRole {
    /// The role's name.
    pub name: String,
    /// The trust policy, which says who may assume the role. Required for a new role.
    pub trust: Option<String>,
    /// The maximum duration of the role's sessions, from 1 to 12 hours.
    pub max_session: Option<Duration>,
    /// The name of the identity token's claim that lists the subject's groups. An empty string
    /// removes the setting.
    pub groups_claim: Option<String>,
    /// Maps the provider's groups to the local groups that their members' sessions join. Groups
    /// that it does not list are ignored.
    pub group_mapping: Option<BTreeMap<String, String>>,
    /// All of the role's inline policies, by name.
    pub policies: Option<BTreeMap<String, String>>,
    /// The names of all managed policies that are attached to the role.
    pub managed_policies: Option<BTreeSet<String>>,
}

/// An OpenID Connect provider. An empty string removes a setting.
#[derive(Clone, Default)]
pub struct DeclaredProvider {
    /// The provider's issuer URL, which is the `iss` claim of its tokens.
    pub url: String,
    /// All accepted values of a token's `aud` claim.
    pub audiences: Option<BTreeSet<String>>,
    /// The PEM certificates of the CAs that verify the provider, used instead of the operating
    /// system's.
    pub certificates: Option<String>,
    /// A JWK set to use instead of fetching the provider's signing keys.
    pub keys: Option<String>,
    /// The id of the public OAuth client with which the console signs in.
    pub console_client_id: Option<String>,
    /// The role that the console assumes after a sign-in.
    pub console_role: Option<String>,
    /// The claim in which the provider's tokens name managed policies.
    pub policy_claim: Option<String>,
    /// The role for sessions whose policies come from `policy_claim`. Its trust policy can only
    /// deny such tokens.
    pub policy_role: Option<String>,
}
