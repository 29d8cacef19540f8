//! The rows of users, groups, roles, managed policies and identity providers. Their serialized names are a stored
//! format.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use super::{
    codec::{self, RowValue},
    encryption::secret_keys::StoredSecret,
    generations::{self, Bindings},
    keys::Table,
    permissions::Rights,
    rows::{Tags, is_default},
};
use crate::error::Result;

/// The format of everything that feature level 4 has added.
pub(crate) const FORMAT: u32 = 4;
/// No row has a longer name.
pub(crate) const MAX_NAME_BYTES: usize = 255;

/// The kinds of things that IAM manages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum IdentityKind {
    /// It has access keys.
    User,
    /// Its members have its policies.
    Group,
    /// It is assumed for a limited time.
    Role,
    /// A managed policy.
    Policy,
    /// An OpenID Connect provider, which is named by its URL without the scheme.
    Provider,
}

impl IdentityKind {
    pub(crate) const ALL: [Self; 5] =
        [Self::User, Self::Group, Self::Role, Self::Policy, Self::Provider];
    /// Those whose rows are an [`Entity`].
    pub(crate) const ENTITIES: [Self; 3] = [Self::User, Self::Group, Self::Role];

    pub(crate) fn table(self) -> Table {
        match self {
            Self::User => Table::Users,
            Self::Group => Table::Groups,
            Self::Role => Table::Roles,
            Self::Policy => Table::ManagedPolicies,
            Self::Provider => Table::Providers,
        }
    }

    pub(crate) fn key(self, name: &str) -> String {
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

/// A user, a group or a role.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entity {
    pub(crate) created_ms: u64,
    /// Distinguishes those of the same name. 0 for a user that began as an access key.
    pub(crate) id: u64,
    /// A user's built-in permissions, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rights: Option<Rights>,
    /// Inline policies by name, as they were sent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) policies: BTreeMap<String, String>,
    /// The names of managed policies. Format 4, like the following fields.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) attached: BTreeSet<String>,
    /// Those of a user.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) groups: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tags: Tags,
    /// A disabled user's keys do not work. A disabled group's policies only deny.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_disabled: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<RoleSettings>,
    /// Of a user or a role. Format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) generation: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RoleSettings {
    /// The policy that says who may assume it.
    pub(crate) trust: String,
    pub(crate) max_session_secs: u64,
    pub(crate) description: String,
    /// The secret keys of its sessions derive from it.
    pub(crate) secret: StoredSecret,
    /// Of the trust policy. Format 5, like the following field.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) bindings: Bindings,
    /// Whether its sessions join only the groups that it maps. Otherwise they join every group that their claim names.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) maps_groups: bool,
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

/// Whose rules a policy was written for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Dialect {
    #[default]
    Aws,
    Minio,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ManagedPolicy {
    pub(crate) created_ms: u64,
    pub(crate) updated_ms: u64,
    /// 0 for a built-in one.
    pub(crate) id: u64,
    /// As it was sent.
    pub(crate) document: String,
    pub(crate) dialect: Dialect,
    /// Counts its documents. Only the last is kept.
    pub(crate) version: u64,
    pub(crate) description: String,
    pub(crate) tags: Tags,
}

impl RowValue for ManagedPolicy {
    const NEWEST_FORMAT: u32 = FORMAT;
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Provider {
    pub(crate) created_ms: u64,
    pub(crate) id: u64,
    /// The `iss` of its tokens.
    pub(crate) url: String,
    pub(crate) audiences: BTreeSet<String>,
    /// Kept for the tools that compare them, and never trusted.
    pub(crate) thumbprints: Vec<String>,
    /// In PEM. They replace the operating system's.
    pub(crate) certificates: Option<String>,
    /// A JWK set. With it, the provider is never contacted.
    pub(crate) keys: Option<String>,
    pub(crate) tags: Tags,
    /// Format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) generation: u64,
}

impl RowValue for Provider {
    const NEWEST_FORMAT: u32 = generations::FORMAT;

    fn format(&self) -> u32 {
        if self.generation > 0 { generations::FORMAT } else { FORMAT }
    }
}

/// The row that serializes the changes of these rows, and the marker of a deleted role. Its value has no meaning.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LastChange {
    pub(crate) nonce: u64,
}

impl RowValue for LastChange {
    const NEWEST_FORMAT: u32 = FORMAT;
}

/// The row as it is stored, so never a built-in policy.
pub(crate) async fn find<T: RowValue>(
    catalog: &dyn Catalog,
    kind: IdentityKind,
    name: &str,
) -> Result<Option<T>> {
    if name.len() > MAX_NAME_BYTES {
        return Ok(None);
    }
    Ok(codec::get(catalog, kind.key(name)).await?.map(|row| row.value))
}

pub(crate) async fn find_user(catalog: &dyn Catalog, name: &str) -> Result<Option<Entity>> {
    find(catalog, IdentityKind::User, name).await
}
