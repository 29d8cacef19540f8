//! The access keys that the catalog holds, with their secrets and permissions.

use dulse_catalog::{Catalog, Problem};
use serde::{Deserialize, Serialize};

use super::{
    codec::{self, RowValue},
    keys::{self, Table},
    transaction::Transaction,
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

impl RowValue for Identity {}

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

pub(crate) async fn find(catalog: &dyn Catalog, access_key: &str) -> Result<Option<Identity>> {
    Ok(codec::get(catalog, Table::AccessKeys.key(access_key)).await?.map(|row| row.value))
}

/// Creates a key with every permission if the catalog has no key at all.
pub(crate) async fn ensure_first(catalog: &dyn Catalog) -> Result<()> {
    let mut txn = Transaction::new(catalog);
    while txn.first::<Identity>(Table::AccessKeys.prefix(), 1).await?.is_empty() {
        let Keys { access_key, secret_key } = Keys::random();
        txn.writes.put(Table::AccessKeys.key(access_key), &Identity::all(secret_key))?;
        txn.commit().await?;
    }
    Ok(())
}

/// All access keys, in order.
pub async fn list_access_keys(catalog: &dyn Catalog) -> Result<Vec<(String, Identity)>, Problem> {
    let rows = Walk::new(catalog, Table::AccessKeys.prefix()).all().await?;
    Ok(rows.into_iter().map(|row| (keys::name_of(&row.key).to_owned(), row.value)).collect())
}

/// Creates or replaces an access key.
pub async fn put_access_key(
    catalog: &dyn Catalog,
    access_key: &str,
    identity: &Identity,
) -> Result<(), Problem> {
    let mut txn = Transaction::new(catalog);
    loop {
        txn.get::<Identity>(Table::AccessKeys.key(access_key)).await?;
        txn.writes.put(Table::AccessKeys.key(access_key), identity)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Deletes an access key, and returns whether it existed. Its buckets remain.
pub async fn delete_access_key(catalog: &dyn Catalog, access_key: &str) -> Result<bool, Problem> {
    let mut txn = Transaction::new(catalog);
    while let Some(row) = txn.get::<Identity>(Table::AccessKeys.key(access_key)).await? {
        txn.writes.delete(row.key);
        if txn.commit().await? {
            return Ok(true);
        }
    }
    Ok(false)
}
