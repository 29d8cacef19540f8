//! The access keys that the catalog holds, with their secrets.
//!
//! A key belongs to a user. One that names none is its own user, and has the permissions in its own row.

use std::fmt;

use dulse_catalog::{Catalog, Problem};
use serde::{Deserialize, Serialize};

use super::{
    codec::{self, RowValue},
    keys::{self, Table},
    transaction::Transaction,
    users,
    walk::Walk,
};
use crate::error::Result;

/// The bucket name that stands for all buckets.
pub(crate) const ALL_BUCKETS: &str = "*";

/// A client's credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keys {
    /// Identifies the client.
    pub access_key: String,
    /// Signs its requests.
    pub secret_key: String,
}

/// What the catalog knows about an access key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// Signs its requests.
    pub secret_key: String,
    /// Permissions by bucket, where `*` is every bucket. A key without any may create its own buckets.
    #[serde(default)]
    pub rights: Vec<(String, Permission)>,
}

/// What a key may do in a bucket. Each permission includes the preceding ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Permission {
    /// Read and list objects.
    Read,
    /// Store and delete objects.
    Write,
    /// Change the bucket, ACLs and locks.
    All,
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::All => "all",
        })
    }
}

/// Built-in permissions by bucket, as in [`Identity::rights`].
pub(crate) type Rights = Vec<(String, Permission)>;

/// The row of an access key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccessKey {
    pub(crate) secret_key: String,
    /// Unused if it has a user.
    #[serde(default)]
    pub(crate) rights: Rights,
    /// Format 2, like the following fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) created_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expires_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_inactive: bool,
}

impl RowValue for AccessKey {
    const NEWEST_FORMAT: u32 = 2;

    fn format(&self) -> u32 {
        let has_time = self.created_ms.is_some() || self.expires_ms.is_some();
        if self.user.is_some() || has_time || self.is_inactive { 2 } else { 1 }
    }
}

impl From<Identity> for AccessKey {
    fn from(Identity { secret_key, rights }: Identity) -> Self {
        Self { secret_key, rights, ..Self::default() }
    }
}

impl AccessKey {
    pub(crate) fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
    }

    /// The built-in permissions of its user, if that has any.
    pub(crate) async fn effective_rights(&self, catalog: &dyn Catalog) -> Result<Option<Rights>> {
        match &self.user {
            Some(name) => Ok(users::find(catalog, name).await?.and_then(|user| user.rights)),
            None => Ok(Some(self.rights.clone())),
        }
    }
}

impl Keys {
    /// New random credentials.
    pub fn random() -> Self {
        let access_key = format!("DULSE{:015X}", rand::random::<u64>() >> 4);
        let secret_key = format!("{:032x}{:08x}", rand::random::<u128>(), rand::random::<u32>());
        Self { access_key, secret_key }
    }
}

impl Identity {
    /// An identity with every permission.
    pub fn all(secret_key: String) -> Self {
        Self { secret_key, rights: vec![(ALL_BUCKETS.to_owned(), Permission::All)] }
    }
}

pub(crate) async fn find(catalog: &dyn Catalog, access_key: &str) -> Result<Option<AccessKey>> {
    Ok(codec::get(catalog, Table::AccessKeys.key(access_key)).await?.map(|row| row.value))
}

/// Creates a key with every permission if the catalog has no key at all.
pub(crate) async fn ensure_first(catalog: &dyn Catalog) -> Result<()> {
    let mut txn = Transaction::new(catalog);
    while txn.first::<AccessKey>(Table::AccessKeys.prefix(), 1).await?.is_empty() {
        let Keys { access_key, secret_key } = Keys::random();
        txn.writes
            .put(Table::AccessKeys.key(access_key), &AccessKey::from(Identity::all(secret_key)))?;
        txn.commit().await?;
    }
    Ok(())
}

/// The rows of all access keys, in order.
pub(crate) async fn all(catalog: &dyn Catalog) -> Result<Vec<(String, AccessKey)>> {
    let rows = Walk::new(catalog, Table::AccessKeys.prefix()).all().await?;
    Ok(rows.into_iter().map(|row| (keys::name_of(&row.key).to_owned(), row.value)).collect())
}

/// All access keys, in order, with the built-in permissions of their users. Policies are not shown.
pub async fn list_access_keys(catalog: &dyn Catalog) -> Result<Vec<(String, Identity)>, Problem> {
    let mut listed = Vec::new();
    for (access_key, row) in all(catalog).await? {
        let rights = row.effective_rights(catalog).await?.unwrap_or_default();
        listed.push((access_key, Identity { secret_key: row.secret_key, rights }));
    }
    Ok(listed)
}

/// Creates or replaces an access key that is its own user.
pub async fn put_access_key(
    catalog: &dyn Catalog,
    access_key: &str,
    identity: &Identity,
) -> Result<(), Problem> {
    let mut txn = Transaction::new(catalog);
    loop {
        txn.get::<AccessKey>(Table::AccessKeys.key(access_key)).await?;
        txn.writes.put(Table::AccessKeys.key(access_key), &AccessKey::from(identity.clone()))?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Deletes an access key, and returns whether it existed. Its buckets remain.
pub async fn delete_access_key(catalog: &dyn Catalog, access_key: &str) -> Result<bool, Problem> {
    let mut txn = Transaction::new(catalog);
    while let Some(row) = txn.get::<AccessKey>(Table::AccessKeys.key(access_key)).await? {
        txn.writes.delete(row.key);
        if txn.commit().await? {
            return Ok(true);
        }
    }
    Ok(false)
}
