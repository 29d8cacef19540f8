//! The caller of a request, with everything that its permissions depend on. Pure.

use std::{fmt, sync::Arc};

use super::policy::document::Policy;
use crate::{
    error::{Error, Result},
    metadata::{
        permissions::{ALL_BUCKETS, Permission, Rights},
        users::UserRow,
    },
};

#[derive(Clone, Debug)]
pub(crate) enum Principal {
    Anonymous,
    Signed(Arc<Credential>),
}

/// An access key or a temporary credential.
#[derive(Debug)]
pub(crate) struct Credential {
    pub(crate) access_key: String,
    pub(crate) secret_key: String,
    pub(crate) expires_ms: Option<u64>,
    pub(crate) user: Arc<User>,
    pub(crate) session: Option<Session>,
}

#[derive(Debug)]
pub(crate) struct Session {
    /// Limits the user's permissions.
    pub(crate) policy: Option<Policy>,
}

#[derive(Debug)]
pub(crate) struct User {
    pub(crate) name: String,
    /// As in [`UserRow`].
    pub(crate) id: u64,
    pub(crate) rights: Option<Rights>,
    /// By name.
    pub(crate) policies: Vec<(String, Policy)>,
}

impl Principal {
    pub(crate) fn credential(&self) -> Option<&Credential> {
        match self {
            Self::Anonymous => None,
            Self::Signed(credential) => Some(credential),
        }
    }

    pub(crate) fn access_key(&self) -> Option<&str> {
        self.credential().map(|credential| &*credential.access_key)
    }

    pub(crate) fn user(&self) -> Option<&User> {
        self.credential().map(|credential| &*credential.user)
    }

    pub(crate) fn user_name(&self) -> Option<&str> {
        self.user().map(|user| &*user.name)
    }

    pub(crate) fn is_session(&self) -> bool {
        self.credential().is_some_and(|credential| credential.session.is_some())
    }

    pub(crate) fn session_policy(&self) -> Option<&Policy> {
        self.credential()?.session.as_ref()?.policy.as_ref()
    }

    pub(crate) fn has_policies(&self) -> bool {
        self.session_policy().is_some() || self.user().is_some_and(|it| !it.policies.is_empty())
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.credential() {
            None => f.write_str("an anonymous request"),
            Some(it) if it.access_key == it.user.name => write!(f, "access key {}", it.access_key),
            Some(it) => write!(f, "user {}", it.user.name),
        }
    }
}

impl User {
    /// An access key that is its own user.
    pub(crate) fn of_key(access_key: &str, rights: Rights) -> Self {
        Self { name: access_key.to_owned(), id: 0, rights: Some(rights), policies: Vec::new() }
    }

    /// A policy that cannot be read is an error: it may deny requests.
    pub(crate) fn of_row(name: &str, row: UserRow) -> Result<Self> {
        let parse = |(policy, text): (String, String)| match Policy::for_identity(&text) {
            Ok(parsed) => Ok((policy, parsed)),
            Err(cause) => {
                Err(Error::Corrupt(format!("invalid policy {policy} of {name}: {cause}")))
            }
        };
        let policies = row.policies.into_iter().map(parse).collect::<Result<_>>()?;
        Ok(Self { name: name.to_owned(), id: row.id, rights: row.rights, policies })
    }

    /// The built-in permission that includes `needed` on a bucket, with the bucket that it names.
    pub(crate) fn right(&self, bucket: &str, needed: Permission) -> Option<&(String, Permission)> {
        let mut rights = self.rights.iter().flatten();
        rights.find(|(name, granted)| (name == ALL_BUCKETS || name == bucket) && *granted >= needed)
    }

    /// Whether it may create buckets, and do everything in those. Owning a bucket gives other users nothing.
    pub(crate) fn has_own_buckets(&self) -> bool {
        self.rights.as_ref().is_some_and(Vec::is_empty)
    }

    pub(crate) fn is_administrator(&self) -> bool {
        self.right(ALL_BUCKETS, Permission::All).is_some()
    }
}
