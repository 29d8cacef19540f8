//! Records the providers, roles and targets that MinIO's environment variables have created, so
//! that they can be retired when the variables are removed.

use std::collections::BTreeSet;

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use super::generations;
use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        transaction::Transaction,
    },
};

/// A provider, role or target that one of MinIO's environment variables created. The serialized
/// names are a stored format.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Created {
    /// An identity provider, named by its URL.
    Provider(String),
    Role(String),
    Target(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FromVariables {
    pub created: BTreeSet<Created>,
    /// The targets that were paused because their environment variables were removed.
    pub paused: BTreeSet<String>,
}

impl RowValue for FromVariables {
    const NEWEST_FORMAT: u32 = generations::FORMAT;
}

pub async fn read(catalog: &dyn Catalog) -> Result<FromVariables> {
    let row = codec::get(catalog, Table::FromVariables.prefix()).await?;
    Ok(row.map(|row| row.value).unwrap_or_default())
}

pub async fn edit(catalog: &dyn Catalog, change: impl Fn(&mut FromVariables)) -> Result<()> {
    let mut txn = Transaction::new(catalog);
    let key = Table::FromVariables.prefix();
    loop {
        let row = txn.get::<FromVariables>(key.clone()).await?;
        let before = row.map(|row| row.value).unwrap_or_default();
        let mut record = before.clone();
        change(&mut record);
        if record == before {
            return Ok(());
        }
        txn.writes.put(key.clone(), &record)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}
