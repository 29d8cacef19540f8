//! Distinguishes principals that have had the same name. A principal's id is its name with its *generation*.
//!
//! Deleting a principal begins the next generation of its name. A reference is stored with the name's current one,
//! so it refers to the existing principal, or else to the next one created. Principals from before feature level 5,
//! and keys that are their own users, have generation 0.

use std::collections::BTreeMap;

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use super::{
    codec::{self, RowValue},
    keys::Table,
    level::has_bound_principals,
    transaction::Transaction,
};
use crate::error::Result;

/// The format of everything that feature level 5 has added.
pub(crate) const FORMAT: u32 = 5;
/// Of a name without a row.
const FIRST: u64 = 1;
/// No principal has a longer one, even with its kind before it.
const MAX_NAME_BYTES: usize = 512;
const NAMES_PER_READ: usize = 200;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NameRow {
    generation: u64,
}

impl RowValue for NameRow {
    const NEWEST_FORMAT: u32 = FORMAT;
}

/// The generations that the names in a document had when it was stored, unless that was the first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Bindings(pub(super) BTreeMap<String, u64>);

impl Bindings {
    pub async fn read(catalog: &dyn Catalog, mut names: Vec<&str>) -> Result<Self> {
        names.retain(|name| name.len() <= MAX_NAME_BYTES);
        let mut bindings = BTreeMap::new();
        for names in names.chunks(NAMES_PER_READ) {
            let keys: Vec<_> = names.iter().map(|name| Table::Generations.key(name)).collect();
            let rows = catalog.get(&keys).await?;
            for ((name, key), row) in names.iter().zip(&keys).zip(rows) {
                let row = row.map(|row| codec::decode::<NameRow>(key, &row.value)).transpose()?;
                bindings.extend(row.map(|row| ((*name).to_owned(), row.generation)));
            }
        }
        Ok(Self(bindings))
    }

    pub(crate) fn revert_to(&mut self, old: &Self, is_reverted: impl Fn(&str) -> bool) {
        for (name, generation) in &mut self.0 {
            let former = old.0.get(name).copied().unwrap_or(FIRST);
            if *generation != former && is_reverted(name) {
                *generation = former;
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the name has passed to this principal since the document was stored.
    pub fn is_successor(&self, name: &str, generation: u64) -> bool {
        generation > FIRST && self.0.get(name).is_none_or(|bound| generation > *bound)
    }
}

/// The generation of a principal that this commit creates.
pub(crate) async fn of_new(txn: &mut Transaction<'_>, name: &str) -> Result<u64> {
    Ok(match txn.get::<NameRow>(Table::Generations.key(name)).await? {
        Some(row) => row.value.generation,
        None if has_bound_principals(txn.catalog).await? => FIRST,
        None => 0,
    })
}

/// For the commit that deletes a principal.
pub(crate) async fn stage_next(txn: &mut Transaction<'_>, name: &str) -> Result<()> {
    match of_new(txn, name).await? {
        0 => Ok(()),
        current => {
            txn.writes.put(Table::Generations.key(name), &NameRow { generation: current + 1 })
        }
    }
}
