//! Distinguishes principals that have had the same name. A principal is identified by its name and
//! its *principal generation*.
//!
//! Deleting a principal advances the principal generation of its name. A reference is stored with
//! the name's current one, so it refers to the existing principal, or else to the next one created.
//! Principals from before feature level 5, and keys that are their own users, have principal
//! generation 0.

use std::collections::BTreeMap;

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        transaction::Transaction,
    },
};

/// The row format of everything that feature level 5 has added.
pub(crate) const FORMAT: u32 = 5;
/// The principal generation of a name that has no row, because no principal with it was ever
/// deleted.
const FIRST: u64 = 1;
/// An upper bound on the size of a principal's name, including a prefix such as `role/`.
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

/// The principal generation that each name in a document, such as a policy, had when the document
/// was stored. Names in their first principal generation are omitted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PrincipalBindings(pub(in crate::metadata) BTreeMap<String, u64>);

impl PrincipalBindings {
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

    /// Whether this principal was created after the one that the document refers to by the same
    /// name.
    pub fn is_successor(&self, name: &str, generation: u64) -> bool {
        generation > FIRST && self.0.get(name).is_none_or(|bound| generation > *bound)
    }
}

/// Returns the principal generation for a principal with this name that the transaction creates.
pub(crate) async fn of_new(txn: &mut Transaction<'_>, name: &str) -> Result<u64> {
    Ok(match txn.get::<NameRow>(Table::Generations.key(name)).await? {
        Some(row) => row.value.generation,
        None => FIRST,
    })
}

/// Advances a name's principal generation. Call this in the transaction that deletes the principal.
pub(crate) async fn stage_next(txn: &mut Transaction<'_>, name: &str) -> Result<()> {
    match of_new(txn, name).await? {
        0 => Ok(()),
        current => {
            txn.writes.put(Table::Generations.key(name), &NameRow { generation: current + 1 })
        }
    }
}
