//! The access keys in the catalog, with their secrets.
//!
//! A key usually belongs to a user. A key that names no user acts as its own user, with the
//! permissions in its own row.

use std::mem;

use dulse_catalog::{Catalog, Problem};
use serde::{Deserialize, Serialize};

use super::{
    generations, identity,
    permissions::{ALL_BUCKETS, Permission, Rights},
    revoked_secrets,
};
use crate::{
    error::{Error, Result},
    metadata::{
        codec::{self, RowValue},
        encryption::{
            keyring::Keyring,
            secret_keys::{self, SealedSecret, StoredSecret},
        },
        keys::{self, Table},
        transaction::Transaction,
        walk::Walk,
    },
};

/// The prefix of every permanent access key that dulse generates.
pub const GENERATED_PREFIX: &str = "DULSE";

/// A client's credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keys {
    /// The access key id, which identifies the client.
    pub access_key: String,
    /// The secret with which the client signs its requests.
    pub secret_key: String,
}

/// An access key's secret and built-in permissions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// The secret with which requests are signed.
    pub secret_key: String,
    /// The permissions by bucket name, where `*` means every bucket. A key without any permission
    /// may create its own buckets.
    #[serde(default)]
    pub rights: Vec<(String, Permission)>,
}

/// The row of an access key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessKey {
    /// The secret in plaintext. It is empty if the secret is stored encrypted, in `sealed_secret`.
    pub secret_key: String,
    /// The key's built-in permissions, which are used only if it has no user.
    #[serde(default)]
    pub rights: Rights,
    /// The user that the key belongs to. This field and the following ones need row format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_inactive: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed_secret: Option<SealedSecret>,
    /// A policy in MinIO's dialect that limits the user's permissions. This field and the following
    /// ones need row format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// For a service account of a root key: that root key's name. Such a key has no user, and has
    /// every permission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
}

impl RowValue for AccessKey {
    const NEWEST_FORMAT: u32 = identity::FORMAT;

    fn format(&self) -> u32 {
        let has_time = self.created_ms.is_some() || self.expires_ms.is_some();
        let is_described = !(self.name.is_empty() && self.description.is_empty());
        if self.policy.is_some() || self.root.is_some() || is_described {
            identity::FORMAT
        } else if self.user.is_some()
            || has_time
            || self.is_inactive
            || self.sealed_secret.is_some()
        {
            2
        } else {
            1
        }
    }
}

impl From<Identity> for AccessKey {
    fn from(Identity { secret_key, rights }: Identity) -> Self {
        Self { secret_key, rights, ..Self::default() }
    }
}

impl AccessKey {
    pub fn secret(&self, keyring: &Keyring, access_key: &str) -> Result<String> {
        match &self.sealed_secret {
            Some(sealed) => sealed.open(keyring, access_key),
            None => Ok(self.secret_key.clone()),
        }
    }

    /// Returns the name of the user or root key that this key belongs to, or else the key's own
    /// name.
    pub fn holder<'a>(&'a self, access_key: &'a str) -> &'a str {
        self.user.as_deref().or(self.root.as_deref()).unwrap_or(access_key)
    }

    /// Applies the limits of `account`, a service account of the root key, to this additional key
    /// of it. Release 0.1.1 created such keys by making the account a user with every permission,
    /// so only the account's own row has its limits.
    fn limited_by(self, account: &Self) -> Self {
        Self {
            is_inactive: self.is_inactive || (account.is_inactive && self.policy.is_none()),
            root: account.root.clone(),
            policy: self.policy.or(account.policy.clone()),
            ..self
        }
    }

    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
    }

    /// Returns the built-in permissions that apply to the key: its user's, or its own if it has no
    /// user. `None` if its user has none.
    pub async fn effective_rights(&self, catalog: &dyn Catalog) -> Result<Option<Rights>> {
        match &self.user {
            Some(name) => {
                Ok(identity::find_user(catalog, name).await?.and_then(|user| user.rights))
            }
            None => Ok(Some(self.rights.clone())),
        }
    }
}

impl Keys {
    /// Generates random credentials.
    pub fn random() -> Self {
        let access_key = format!("{GENERATED_PREFIX}{:015X}", rand::random::<u64>() >> 4);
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

pub async fn find(catalog: &dyn Catalog, access_key: &str) -> Result<Option<AccessKey>> {
    Ok(codec::get(catalog, Table::AccessKeys.key(access_key)).await?.map(|row| row.value))
}

/// Like [`find`], but also applies any limits that the key inherits from a service account of the
/// root key.
pub async fn find_effective(catalog: &dyn Catalog, access_key: &str) -> Result<Option<AccessKey>> {
    let Some(row) = find(catalog, access_key).await? else { return Ok(None) };
    let namesake = match &row.user {
        Some(user) if user != access_key => find(catalog, user).await?,
        _ => None,
    };
    Ok(Some(match namesake.filter(|it| it.root.is_some()) {
        Some(account) => row.limited_by(&account),
        None => row,
    }))
}

/// Adds an access key's row to the transaction. Its `secret_key` must be plaintext, and is
/// encrypted if the default master key is active.
pub async fn stage_with_secret(
    txn: &mut Transaction<'_>,
    keyring: &Keyring,
    access_key: &str,
    mut row: AccessKey,
) -> Result<()> {
    row.sealed_secret = None;
    if let Some(version) = secret_keys::sealing_version(txn).await? {
        let secret_key = mem::take(&mut row.secret_key);
        row.sealed_secret = Some(SealedSecret::new(keyring, version, access_key, &secret_key)?);
    }
    txn.writes.put(Table::AccessKeys.key(access_key), &row)
}

/// Adds the revocation of the secret in an access key's `row` to the transaction.
pub(crate) async fn stage_revocation(
    txn: &mut Transaction<'_>,
    keyring: &Keyring,
    access_key: &str,
    row: &AccessKey,
) -> Result<()> {
    let secret = match &row.sealed_secret {
        Some(sealed) => sealed
            .open(keyring, access_key)
            .map_or_else(|_| StoredSecret::Sealed(sealed.clone()), StoredSecret::Plain),
        None => StoredSecret::Plain(row.secret_key.clone()),
    };
    revoked_secrets::stage(txn, access_key, secret).await
}

/// Like [`stage_revocation`], unless `successor` is the same secret.
pub(crate) async fn stage_replacement(
    txn: &mut Transaction<'_>,
    keyring: &Keyring,
    (access_key, row): (&str, &AccessKey),
    successor: &str,
) -> Result<()> {
    if row.secret(keyring, access_key).is_ok_and(|secret| secret == successor) {
        return Ok(());
    }
    stage_revocation(txn, keyring, access_key, row).await
}

pub(crate) async fn stage_deletion(
    txn: &mut Transaction<'_>,
    keyring: &Keyring,
    access_key: &str,
    row: &AccessKey,
) -> Result<()> {
    stage_revocation(txn, keyring, access_key, row).await?;
    if row.user.is_none() {
        generations::stage_next(txn, access_key).await?;
    } else if row.root.is_some() {
        for other in Walk::new(txn.catalog, Table::AccessKeys.prefix()).all::<AccessKey>().await? {
            if other.value.user.as_deref() == Some(access_key) {
                txn.require(&other);
                txn.writes.put(other.key, &other.value.limited_by(row))?;
            }
        }
    }
    txn.writes.delete(Table::AccessKeys.key(access_key));
    Ok(())
}

/// Creates a key with every permission if the catalog has no key at all.
pub async fn ensure_first(catalog: &dyn Catalog, keyring: &Keyring) -> Result<()> {
    let mut txn = Transaction::new(catalog);
    while txn.first::<AccessKey>(Table::AccessKeys.prefix(), 1).await?.is_empty() {
        let Keys { access_key, secret_key } = Keys::random();
        let row = Identity::all(secret_key).into();
        match stage_with_secret(&mut txn, keyring, &access_key, row).await {
            // Leave the creation to a gateway that has the master key.
            Err(Error::MasterKeyUnavailable(_)) => break,
            staged => staged?,
        }
        txn.commit().await?;
    }
    Ok(())
}

/// Returns all access keys with their rows, sorted by name.
pub async fn all(catalog: &dyn Catalog) -> Result<Vec<(String, AccessKey)>> {
    let rows = Walk::new(catalog, Table::AccessKeys.prefix()).all().await?;
    Ok(rows.into_iter().map(|row| (keys::name_of(&row.key).to_owned(), row.value)).collect())
}

/// Returns all access keys, sorted by name, with the built-in permissions of their users. Policies
/// are not included.
///
/// A secret that is stored encrypted is empty here. `AccessAdmin` can decrypt it.
pub async fn list_access_keys(catalog: &dyn Catalog) -> Result<Vec<(String, Identity)>, Problem> {
    let mut listed = Vec::new();
    for (access_key, row) in all(catalog).await? {
        let rights = row.effective_rights(catalog).await?.unwrap_or_default();
        listed.push((access_key, Identity { secret_key: row.secret_key, rights }));
    }
    Ok(listed)
}

/// Creates or replaces an access key that acts as its own user.
///
/// This fails once secrets are stored encrypted. Use `AccessAdmin` with the key file then.
pub async fn put_access_key(
    catalog: &dyn Catalog,
    access_key: &str,
    identity: &Identity,
) -> Result<(), Problem> {
    let mut txn = Transaction::new(catalog);
    loop {
        txn.get::<AccessKey>(Table::AccessKeys.key(access_key)).await?;
        stage_with_secret(&mut txn, &Keyring::default(), access_key, identity.clone().into())
            .await?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Deletes an access key, and returns whether it existed. Its buckets remain.
pub async fn delete_access_key(
    catalog: &dyn Catalog,
    keyring: &Keyring,
    access_key: &str,
) -> Result<bool, Problem> {
    let mut txn = Transaction::new(catalog);
    while let Some(row) = txn.get::<AccessKey>(Table::AccessKeys.key(access_key)).await? {
        stage_deletion(&mut txn, keyring, access_key, &row.value).await?;
        if txn.commit().await? {
            return Ok(true);
        }
    }
    Ok(false)
}
