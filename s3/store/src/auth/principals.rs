//! The caller of a request, with everything that its permissions depend on. This file does no I/O.

use std::{fmt, sync::Arc};

use super::policy::{arn::split_principal, document::Policy, query::RoleSession};
use crate::metadata::{
    access::{
        identity::{Dialect, IdentityKind},
        permissions::{ALL_BUCKETS, Permission, Rights},
    },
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
    /// When a stored access key was created, if that is known.
    pub created_ms: Option<u64>,
    pub expires_ms: Option<u64>,
    pub user: Arc<User>,
    /// The access key's own policy, which limits the user's permissions. A user's session inherits
    /// it from the key that requested the session.
    pub key_policy: Option<Arc<Policy>>,
    pub session: Option<Session>,
}

#[derive(Debug)]
pub struct Session {
    /// The session policy, which limits the user's permissions.
    pub policy: Option<Policy>,
    pub role: Option<RoleSession>,
}

/// A user or a role, loaded with all its permissions. A role has the name `role/NAME`.
#[derive(Debug, Default)]
pub struct User {
    pub name: String,
    /// The random id from the user's or role's row. It is 0 for an access key that is, or once was,
    /// its own user.
    pub id: u64,
    pub generation: u64,
    /// The access key of the calling service account, if this is the root key acting through one.
    pub service_account: Option<String>,
    pub rights: Option<Rights>,
    /// All inline and managed policies of the user and of its groups.
    pub policies: Vec<HeldPolicy>,
    pub is_disabled: bool,
    /// Whether bucket policies are ignored. This is set only for the reader of a served backup, who
    /// must not be locked out of its data.
    pub ignores_bucket_policies: bool,
}

#[derive(Debug)]
pub struct HeldPolicy {
    /// Names the policy in messages, as in `the user policy NAME`.
    pub(crate) label: String,
    pub policy: Policy,
    /// Whether the policy's Allow statements count. This is false for a policy from a disabled
    /// group, which can only deny.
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

    /// Returns the service account's access key, if the caller is a service account of the root key
    /// or a session of one.
    pub fn root_service_account(&self) -> Option<&str> {
        self.user()?.service_account.as_deref()
    }

    /// Whether the caller appears to come from MinIO, and so expects MinIO's responses. This grants
    /// no permission.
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

    /// Whether an access key policy or a session policy limits the user's permissions.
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
    /// Builds the user for an access key that is its own user.
    pub(crate) fn of_key(access_key: &str, rights: Rights) -> Self {
        let name = access_key.to_owned();
        Self { name, rights: Some(rights), ..Self::default() }
    }

    pub(crate) fn is_role(&self) -> bool {
        split_principal(&self.name).0 == IdentityKind::Role
    }

    /// Whether owning an object gives this principal access to it. It does not for a role, which
    /// many people share, for a user with only MinIO policies, because MinIO has no owners, or for
    /// a user who has lost every permission.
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

    /// Finds a built-in permission of the user that includes `needed` on `bucket`. Returns it with
    /// the bucket name that it was granted on.
    pub(crate) fn right(&self, bucket: &str, needed: Permission) -> Option<&(String, Permission)> {
        let mut rights = self.rights.iter().flatten();
        rights.find(|(name, granted)| (name == ALL_BUCKETS || name == bucket) && *granted >= needed)
    }

    /// Whether the user may create buckets and has full access to those that it owns. Other users
    /// gain nothing from owning a bucket.
    pub fn has_own_buckets(&self) -> bool {
        self.rights.as_ref().is_some_and(Vec::is_empty)
    }

    pub fn is_administrator(&self) -> bool {
        self.right(ALL_BUCKETS, Permission::All).is_some()
    }
}
