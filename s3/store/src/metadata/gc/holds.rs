//! Holds that keep garbage collection from deleting needles, which backups and long downloads take.
//!
//! A hold has no expiry time, so no wall clock can end it. The collector deletes a hold whose row
//! it has seen unchanged for too long.

use dulse_shared::id::Fid;
use serde::{Deserialize, Serialize};

use super::garbage::Garbage;
use crate::metadata::{codec::RowValue, keys::Table};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hold {
    Everything,
    /// A hold on specific objects, each identified by its first needle.
    Objects(Vec<Fid>),
}

impl RowValue for Hold {}

impl Hold {
    pub fn key(holder: u64) -> String {
        Table::Holds.key(format_args!("{holder:016x}"))
    }

    pub fn covers(&self, garbage: &Garbage) -> bool {
        match self {
            Self::Everything => true,
            Self::Objects(held) => garbage.needles.first().is_some_and(|fid| held.contains(fid)),
        }
    }
}
