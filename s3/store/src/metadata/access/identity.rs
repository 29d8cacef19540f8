//! The rows of users, groups, roles, managed policies and identity providers. Their serialized names are a stored
//! format.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use super::{
    generations::{self, PrincipalBindings},
    permissions::Rights,
};
use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        encryption::secret_keys::StoredSecret,
        keys::Table,
        rows::{Tags, is_default},
    },
};

/// The row format of everything that feature level 4 has added.
pub(crate) const FORMAT: u32 = 4;
/// The maximum size of the name of any stored identity.
pub const MAX_NAME_BYTES: usize = 255;

/// The kinds of things that IAM manages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IdentityKind {
    /// A user, which signs requests with its access keys.
    User,
    /// A group, whose policies apply to its members.
    Group,
    /// A role, which callers assume for a limited time.
    Role,
    /// A managed policy.
    Policy,
    /// An OpenID Connect provider, which is named by its URL without the scheme.
    Provider,
}

impl IdentityKind {
    pub const ALL: [Self; 5] = [Self::User, Self::Group, Self::Role, Self::Policy, Self::Provider];
    /// The kinds of identities that are stored as an [`Entity`].
    pub const ENTITIES: [Self; 3] = [Self::User, Self::Group, Self::Role];

    pub fn table(self) -> Table {
        match self {
            Self::User => Table::Users,
            Self::Group => Table::Groups,
            Self::Role => Table::Roles,
            Self::Policy => Table::ManagedPolicies,
            Self::Provider => Table::Providers,
        }
    }

    pub fn key(self, name: &str) -> String {
        self.table().key(name)
    }
}

impl fmt::Display for IdentityKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
            Self::Policy => "policy",
            Self::Provider => "provider",
        })
    }
}

/// The row of a user, a group or a role.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entity {
    pub created_ms: u64,
    /// A random id that distinguishes identities that have had the same name. It is 0 for a user
    /// that began as an access key.
    pub id: u64,
    /// A user's built-in permissions, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rights: Option<Rights>,
    /// The inline policy documents by name, as the client sent them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, String>,
    /// The names of the attached managed policies. This field and the following ones need row
    /// format 4.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub attached: BTreeSet<String>,
    /// The names of the groups that a user belongs to.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub groups: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: Tags,
    /// Whether the user or group is disabled. A disabled user's keys do not work, and a disabled
    /// group's policies can only deny.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disabled: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<RoleSettings>,
    /// The principal generation of a user or a role. This field needs row format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub generation: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleSettings {
    /// The trust policy, which says who may assume the role.
    pub trust: String,
    pub max_session_secs: u64,
    pub description: String,
    /// The secret from which the secret keys of the role's sessions are derived.
    pub secret: StoredSecret,
    /// The principal generation that each name in the trust policy refers to. This field and the
    /// next need row format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bindings: PrincipalBindings,
    /// Whether the role's sessions join only the groups that it maps. Otherwise they join every
    /// group that their token's claim names.
    #[serde(default, skip_serializing_if = "is_default")]
    pub maps_groups: bool,
}

impl RowValue for Entity {
    const NEWEST_FORMAT: u32 = generations::FORMAT;

    fn format(&self) -> u32 {
        if self.generation > 0
            || self.role.as_ref().is_some_and(|role| role.maps_groups || !role.bindings.is_empty())
        {
            return generations::FORMAT;
        }
        let has_lists =
            !(self.attached.is_empty() && self.groups.is_empty() && self.tags.is_empty());
        if has_lists || self.is_disabled || self.role.is_some() { FORMAT } else { 1 }
    }
}

/// Whether a policy, or a whole store, follows AWS's or MinIO's rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Dialect {
    #[default]
    Aws,
    Minio,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManagedPolicy {
    pub created_ms: u64,
    pub updated_ms: u64,
    /// A random id that distinguishes policies that have had the same name. It is 0 for a built-in
    /// policy.
    pub id: u64,
    /// The policy document as the client sent it.
    pub document: String,
    pub dialect: Dialect,
    /// The number of documents that the policy has had. Only the latest is kept.
    pub version: u64,
    pub description: String,
    pub tags: Tags,
}

impl RowValue for ManagedPolicy {
    const NEWEST_FORMAT: u32 = FORMAT;
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Provider {
    pub created_ms: u64,
    pub id: u64,
    /// The issuer URL, which is the `iss` claim of the provider's tokens.
    pub url: String,
    pub audiences: BTreeSet<String>,
    /// The certificate thumbprints. They are stored only for tools that compare them, and are never
    /// trusted.
    pub thumbprints: Vec<String>,
    /// The CA certificates, in PEM, to trust instead of the operating system's.
    pub certificates: Option<String>,
    /// The provider's pinned signing keys, as a JWK set. If they are set, the provider is never
    /// contacted.
    pub keys: Option<String>,
    pub tags: Tags,
    /// The provider's principal generation. This field and the next need row format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub generation: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_claim: Option<PolicyClaim>,
}

/// A provider's setting that lets a claim in its tokens name managed policies. It is not a tag, so
/// that only an operator can set it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyClaim {
    pub name: String,
    /// The name of the role that such sessions assume.
    pub role: String,
    pub role_id: u64,
}

impl RowValue for Provider {
    const NEWEST_FORMAT: u32 = generations::FORMAT;

    fn format(&self) -> u32 {
        if self.generation > 0 || self.policy_claim.is_some() {
            generations::FORMAT
        } else {
            FORMAT
        }
    }
}

/// The value of the row that serializes all identity changes, and of the marker of a deleted role.
/// The value has no meaning.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LastChange {
    pub(crate) nonce: u64,
}

impl RowValue for LastChange {
    const NEWEST_FORMAT: u32 = FORMAT;
}

/// Reads an identity's row. Built-in policies have no rows, and so are not found.
pub async fn find<T: RowValue>(
    catalog: &dyn Catalog,
    kind: IdentityKind,
    name: &str,
) -> Result<Option<T>> {
    if name.len() > MAX_NAME_BYTES {
        return Ok(None);
    }
    Ok(codec::get(catalog, kind.key(name)).await?.map(|row| row.value))
}

pub async fn find_user(catalog: &dyn Catalog, name: &str) -> Result<Option<Entity>> {
    find(catalog, IdentityKind::User, name).await
}
