//! The declared state. A setting that is `None` is left as it is.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_s3_store::metadata::{
    access_keys::Keys, events::targets::TargetSettings, permissions::Permission, rows::Quota,
};

/// Buckets, identities and targets that must exist.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Declaration {
    /// They are applied after the users, whom their policies may name.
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
    /// The access key that the gateways are started with, if any. It owns new buckets.
    pub root_key: Option<Keys>,
}

/// A bucket and its settings.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct DeclaredBucket {
    /// Its name.
    pub name: String,
    /// False suspends versioning, if it was ever enabled.
    pub versioning: Option<bool>,
    /// Object lock implies versioning, and cannot be disabled.
    pub object_lock: Option<bool>,
    /// Without a size, it removes that limit. Without a number of versions, it keeps the stored one.
    pub quota: Option<Quota>,
    /// In AWS's JSON. An empty text removes the policy.
    pub policy: Option<String>,
    /// Sets or removes the quota's limit on versions, and leaves its size alone.
    pub quota_versions: Option<Option<u64>>,
    /// All of its CORS rules, in the JSON of AWS's command line. An empty text or list removes them.
    pub cors: Option<String>,
    /// All of its lifecycle rules, likewise.
    pub lifecycle: Option<String>,
    /// The website configuration, in the JSON of AWS's command line. An empty text removes it.
    pub website: Option<String>,
}

/// A target. It replaces all settings of an existing one, which keeps its queue, its subscriptions and a pause.
#[derive(Clone)]
#[non_exhaustive]
pub struct DeclaredTarget {
    /// Its name.
    pub name: String,
    /// Where it is, and who may use it.
    pub settings: TargetSettings,
    /// Its token, password or secret key.
    pub token: Option<String>,
}

impl DeclaredTarget {
    /// One without a token.
    pub fn new(name: String, settings: TargetSettings) -> Self {
        Self { name, settings, token: None }
    }
}

/// A user and its permissions.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct DeclaredUser {
    /// Its name.
    pub name: String,
    /// One of its access keys.
    pub key: Option<Keys>,
    /// All of its built-in permissions, by bucket.
    pub permissions: Option<BTreeMap<String, Permission>>,
    /// All of its inline policies, by name.
    pub policies: Option<BTreeMap<String, String>>,
    /// The names of all of its managed policies.
    pub managed_policies: Option<BTreeSet<String>>,
    /// The names of all of its groups.
    pub groups: Option<BTreeSet<String>>,
}

/// A managed policy.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct DeclaredPolicy {
    /// Its name.
    pub name: String,
    /// In AWS's JSON.
    pub document: String,
}

/// A group and its policies. Its members declare themselves.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct DeclaredGroup {
    /// Its name.
    pub name: String,
    /// All of its inline policies, by name.
    pub policies: Option<BTreeMap<String, String>>,
    /// The names of all of its managed policies.
    pub managed_policies: Option<BTreeSet<String>>,
}

/// A role and its policies.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct DeclaredRole {
    /// Its name.
    pub name: String,
    /// The policy that says who may assume it. A new role needs one.
    pub trust: Option<String>,
    /// Its longest session, from 1 to 12 hours.
    pub max_session: Option<Duration>,
    /// The claim of an identity token that lists its groups. An empty text removes it.
    pub groups_claim: Option<String>,
    /// All of the provider's groups that count, each with the group that its members' sessions join.
    pub group_mapping: Option<BTreeMap<String, String>>,
    /// All of its inline policies, by name.
    pub policies: Option<BTreeMap<String, String>>,
    /// The names of all of its managed policies.
    pub managed_policies: Option<BTreeSet<String>>,
}

/// An OpenID Connect provider. An empty text removes a setting.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct DeclaredProvider {
    /// The `iss` of its tokens.
    pub url: String,
    /// All values of `aud` that are accepted.
    pub audiences: Option<BTreeSet<String>>,
    /// PEM certificates that verify it, in place of the operating system's.
    pub certificates: Option<String>,
    /// A JWK set that replaces fetching its keys.
    pub keys: Option<String>,
    /// The public client with which the console signs in.
    pub console_client_id: Option<String>,
    /// The role that the console then assumes.
    pub console_role: Option<String>,
    /// The claim in which its tokens name managed policies.
    pub policy_claim: Option<String>,
    /// The role of those tokens' sessions. Its trust policy can only refuse them.
    pub policy_role: Option<String>,
}
