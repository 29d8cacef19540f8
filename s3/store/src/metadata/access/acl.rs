//! ACLs, and the bucket settings that limit them. Their serialized names are a stored format.

use serde::{Deserialize, Serialize};

/// A bucket's or object's ACL. Each canned ACL also gives the owner full control.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Acl {
    #[default]
    Private,
    AuthenticatedRead,
    PublicRead,
    PublicReadWrite,
    /// A list of grants that matches no canned ACL. It needs row format 2.
    Grants(Vec<(Grantee, AclPermission)>),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Grantee {
    Everyone,
    Authenticated,
    /// A user whose principal generation is 0, by name.
    User(String),
    /// A user by name and principal generation, which distinguishes it from other users of that
    /// name. It needs row format 5.
    BoundUser(String, u64),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AclPermission {
    Read,
    Write,
    ReadAcp,
    WriteAcp,
    FullControl,
}

/// A bucket's setting for who owns new objects. Without it, the bucket's owner does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Ownership {
    /// The bucket's owner owns every object, and ACLs have no effect.
    BucketOwnerEnforced,
    /// The uploader owns an object, unless it gives the bucket's owner full control.
    BucketOwnerPreferred,
    ObjectWriter,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicAccessBlock {
    pub block_public_acls: bool,
    pub ignore_public_acls: bool,
    pub block_public_policy: bool,
    pub restrict_public_buckets: bool,
}

impl Acl {
    /// Builds an ACL from grants. It returns a canned ACL if one has exactly these grants, so that
    /// the row needs no newer format.
    pub fn of_grants(mut grants: Vec<(Grantee, AclPermission)>, owner: &str) -> Self {
        grants.sort();
        grants.dedup();
        let canned =
            [Self::Private, Self::AuthenticatedRead, Self::PublicRead, Self::PublicReadWrite];
        let found = canned.into_iter().find(|canned| canned.grants(owner) == grants);
        found.unwrap_or(Self::Grants(grants))
    }

    /// Returns all grants, including a canned ACL's implied grant to the owner, as responses show
    /// them.
    pub fn grants(&self, owner: &str) -> Vec<(Grantee, AclPermission)> {
        let implied = (Grantee::User(owner.to_owned()), AclPermission::FullControl);
        self.stated().iter().cloned().chain(self.is_canned().then_some(implied)).collect()
    }

    /// Returns the ACL's grants, without a canned ACL's implied grant to the owner.
    pub(crate) fn stated(&self) -> &[(Grantee, AclPermission)] {
        use AclPermission::{Read, Write};
        match self {
            Self::Private => &[],
            Self::AuthenticatedRead => &[(Grantee::Authenticated, Read)],
            Self::PublicRead => &[(Grantee::Everyone, Read)],
            Self::PublicReadWrite => &[(Grantee::Everyone, Read), (Grantee::Everyone, Write)],
            Self::Grants(grants) => grants,
        }
    }

    /// Whether this ACL grants a non-owner something that `other` does not.
    pub fn shares_more_than(&self, other: &Self, owner: &str) -> bool {
        let mut new = self.stated().iter().filter(|grant| !other.stated().contains(grant));
        new.any(|(grantee, _)| grantee.user().is_none_or(|(name, _)| name != owner))
    }

    pub(in crate::metadata) fn has_generations(&self) -> bool {
        self.stated().iter().any(|(grantee, _)| matches!(grantee, Grantee::BoundUser(..)))
    }

    pub(crate) fn is_canned(&self) -> bool {
        !matches!(self, Self::Grants(_))
    }

    pub fn is_public(&self) -> bool {
        self.stated().iter().any(|(grantee, _)| grantee.is_public())
    }

    /// Whether a group such as everyone may write, or may change this ACL.
    pub fn allows_public_writes(&self) -> bool {
        use AclPermission::{FullControl, Write, WriteAcp};
        self.stated().iter().any(|(grantee, permission)| {
            grantee.is_public() && matches!(permission, Write | WriteAcp | FullControl)
        })
    }
}

impl Grantee {
    pub fn is_public(&self) -> bool {
        self.user().is_none()
    }

    /// Returns the user's name and principal generation, or `None` if the grantee is a group such
    /// as everyone.
    pub fn user(&self) -> Option<(&str, u64)> {
        match self {
            Self::User(name) => Some((name, 0)),
            Self::BoundUser(name, generation) => Some((name, *generation)),
            Self::Everyone | Self::Authenticated => None,
        }
    }
}

impl AclPermission {
    pub const ALL: [Self; 5] =
        [Self::Read, Self::Write, Self::ReadAcp, Self::WriteAcp, Self::FullControl];

    /// Returns the permission's name in the S3 API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::ReadAcp => "READ_ACP",
            Self::WriteAcp => "WRITE_ACP",
            Self::FullControl => "FULL_CONTROL",
        }
    }
}
