//! The caller of a request, with everything that its permissions depend on. Pure.

use std::{fmt, sync::Arc};

use super::policy::{arn::split_principal, document::Policy, query::RoleSession};
use crate::metadata::{
    identity::{Dialect, IdentityKind},
    permissions::{ALL_BUCKETS, Permission, Rights},
    rows::Bucket,
};

#[derive(Clone, Debug)]
pub enum Principal {
    Anonymous,
    Signed(Arc<Credential>),
}

/// An access key or a temporary credential.
#[derive(Debug)]
pub struct Credential {
    pub access_key: String,
    pub secret_key: String,
    /// Of a stored key, if it is known.
    pub created_ms: Option<u64>,
    pub expires_ms: Option<u64>,
    pub user: Arc<User>,
    /// Limits the user's permissions. A session has that of the key that asked for it.
    pub key_policy: Option<Arc<Policy>>,
    pub session: Option<Session>,
}

#[derive(Debug)]
pub struct Session {
    /// Limits the user's permissions.
    pub policy: Option<Policy>,
    pub role: Option<RoleSession>,
}

/// A user, or a role with the name `role/NAME`.
#[derive(Debug, Default)]
pub struct User {
    pub name: String,
    /// As in its row.
    pub id: u64,
    pub generation: u64,
    /// For the root key: its service account that is calling, if one is.
    pub service_account: Option<String>,
    pub rights: Option<Rights>,
    /// Its own and those of its groups, inline and managed.
    pub policies: Vec<HeldPolicy>,
    pub is_disabled: bool,
    /// Only for the reader of a served backup, whom no bucket policy may deny its data.
    pub ignores_bucket_policies: bool,
}

#[derive(Debug)]
pub struct HeldPolicy {
    /// Such as `the user policy NAME`.
    pub(crate) label: String,
    pub policy: Policy,
    /// False if it comes from a disabled group.
    pub may_grant: bool,
}

impl Principal {
    pub fn credential(&self) -> Option<&Credential> {
        match self {
            Self::Anonymous => None,
            Self::Signed(credential) => Some(credential),
        }
    }

    pub fn access_key(&self) -> Option<&str> {
        self.credential().map(|credential| &*credential.access_key)
    }

    pub fn user(&self) -> Option<&User> {
        self.credential().map(|credential| &*credential.user)
    }

    pub fn user_name(&self) -> Option<&str> {
        self.user().map(|user| &*user.name)
    }

    pub fn generation(&self) -> u64 {
        self.user().map_or(0, |user| user.generation)
    }

    /// The access key, if it is a service account of the root key or a session of one.
    pub fn root_service_account(&self) -> Option<&str> {
        self.user()?.service_account.as_deref()
    }

    /// Whether it expects MinIO's responses. That grants nothing.
    pub fn is_from_minio(&self) -> bool {
        let mut policies = self.user().into_iter().flat_map(|user| &user.policies);
        self.root_service_account().is_some()
            || self.key_policy().is_some()
            || policies.any(|held| held.policy.dialect == Dialect::Minio)
    }

    pub(crate) fn is_session(&self) -> bool {
        self.credential().is_some_and(|credential| credential.session.is_some())
    }

    pub(crate) fn session_policy(&self) -> Option<&Policy> {
        self.credential()?.session.as_ref()?.policy.as_ref()
    }

    pub(crate) fn key_policy(&self) -> Option<&Policy> {
        self.credential()?.key_policy.as_deref()
    }

    pub fn role_session(&self) -> Option<&RoleSession> {
        self.credential()?.session.as_ref()?.role.as_ref()
    }

    /// Whether a policy of its key or its session limits what its user may do.
    pub fn is_narrowed(&self) -> bool {
        self.session_policy().is_some() || self.key_policy().is_some()
    }

    pub fn has_policies(&self) -> bool {
        self.is_narrowed() || self.user().is_some_and(|it| !it.policies.is_empty())
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.credential() {
            None => f.write_str("an anonymous request"),
            Some(it) if it.access_key == it.user.name || it.user.service_account.is_some() => {
                write!(f, "access key {}", it.access_key)
            }
            Some(it) => {
                let (kind, name) = split_principal(&it.user.name);
                write!(f, "{kind} {name}")
            }
        }
    }
}

impl User {
    /// An access key that is its own user.
    pub(crate) fn of_key(access_key: &str, rights: Rights) -> Self {
        let name = access_key.to_owned();
        Self { name, rights: Some(rights), ..Self::default() }
    }

    pub(crate) fn is_role(&self) -> bool {
        split_principal(&self.name).0 == IdentityKind::Role
    }

    /// Whether owning an object gives it access. Many people share a role, MinIO has no owners, and whoever has lost
    /// every permission must keep none.
    pub fn may_own_objects(&self) -> bool {
        let allows = |held: &HeldPolicy| {
            held.may_grant && held.policy.dialect == Dialect::Aws && held.policy.has_allow()
        };
        !self.is_role()
            && self.service_account.is_none()
            && (self.rights.is_some() || self.policies.iter().any(allows))
    }

    pub fn owns(&self, bucket: &Bucket) -> bool {
        self.name == bucket.owner && self.generation == bucket.owner_generation
    }

    /// The built-in permission that includes `needed` on a bucket, with the bucket that it names.
    pub(crate) fn right(&self, bucket: &str, needed: Permission) -> Option<&(String, Permission)> {
        let mut rights = self.rights.iter().flatten();
        rights.find(|(name, granted)| (name == ALL_BUCKETS || name == bucket) && *granted >= needed)
    }

    /// Whether it may create buckets, and do everything in those. Owning a bucket gives other users nothing.
    pub fn has_own_buckets(&self) -> bool {
        self.rights.as_ref().is_some_and(Vec::is_empty)
    }

    pub fn is_administrator(&self) -> bool {
        self.right(ALL_BUCKETS, Permission::All).is_some()
    }
}
