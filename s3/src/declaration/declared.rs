//! The declared state. A setting that is `None` is left as it is.

use std::collections::BTreeMap;

use crate::metadata::{access_keys::Keys, permissions::Permission, rows::Quota};

/// Buckets and users that must exist.
#[derive(Default)]
#[non_exhaustive]
pub struct Declaration {
    /// They are applied after the users, whom their policies may name.
    pub buckets: Vec<DeclaredBucket>,
    /// The users.
    pub users: Vec<DeclaredUser>,
    /// The access key that the gateways are started with, if any. It owns new buckets.
    pub root_key: Option<Keys>,
}

/// A bucket and its settings.
#[derive(Default)]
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
}

/// A user and its permissions.
#[derive(Default)]
#[non_exhaustive]
pub struct DeclaredUser {
    /// Its name.
    pub name: String,
    /// One of its access keys.
    pub key: Option<Keys>,
    /// All of its built-in permissions, by bucket.
    pub permissions: Option<BTreeMap<String, Permission>>,
    /// All of its policies, by name.
    pub policies: Option<BTreeMap<String, String>>,
}
