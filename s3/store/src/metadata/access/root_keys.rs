//! Records the access keys that have been a gateway's root key. The service accounts of such a key
//! work only on gateways where it still is the root key.
//!
//! An import can also bring service accounts of another store's root key, which is never recorded
//! here.

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use super::generations;
use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        store::Store,
        transaction::Transaction,
    },
};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Marker {}

impl RowValue for Marker {
    const NEWEST_FORMAT: u32 = generations::FORMAT;
}

pub async fn is_recorded(catalog: &dyn Catalog, access_key: &str) -> Result<bool> {
    Ok(codec::get::<Marker>(catalog, Table::RootKeys.key(access_key)).await?.is_some())
}

/// The access keys that have been a gateway's root key.
pub async fn recorded(store: &Store) -> Result<Vec<String>> {
    let prefix = Table::RootKeys.key("");
    let mut walk = store.walk(prefix.clone());
    let mut access_keys = Vec::new();
    while let Some(row) = walk.next::<Marker>().await? {
        access_keys.push(row.key[prefix.len()..].to_owned());
    }
    Ok(access_keys)
}

/// Records that this access key is a gateway's root key.
pub async fn record(catalog: &dyn Catalog, access_key: &str) -> Result<()> {
    let mut txn = Transaction::new(catalog);
    let key = Table::RootKeys.key(access_key);
    while txn.get::<Marker>(key.clone()).await?.is_none() {
        txn.writes.put(key.clone(), &Marker {})?;
        txn.commit().await?;
    }
    Ok(())
}
