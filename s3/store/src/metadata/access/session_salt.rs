//! The cluster's random salt for deriving session secrets. No client learns it, so no client can
//! issue a session itself.

use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        store::Store,
    },
};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Salt {
    salt: String,
}

impl RowValue for Salt {}

/// Returns the session salt, or `None` if no session has ever been issued.
pub(crate) async fn find(store: &Store) -> Result<Option<String>> {
    let row = codec::get::<Salt>(store.catalog(), Table::SessionSalt.prefix()).await?;
    Ok(row.map(|row| row.value.salt))
}

pub async fn ensure(store: &Store) -> Result<String> {
    let mut txn = store.begin();
    loop {
        if let Some(row) = txn.get::<Salt>(Table::SessionSalt.prefix()).await? {
            return Ok(row.value.salt);
        }
        let salt = format!("{:032x}", rand::random::<u128>());
        txn.writes.put(Table::SessionSalt.prefix(), &Salt { salt })?;
        txn.commit().await?;
    }
}
