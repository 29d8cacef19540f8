//! The rows of users: who owns buckets, has policies, and may have several access keys.

use std::collections::BTreeMap;

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use super::{
    access_keys::Rights,
    codec::{self, RowValue},
    keys::Table,
};
use crate::error::Result;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UserRow {
    pub(crate) created_ms: u64,
    /// Its built-in permissions, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rights: Option<Rights>,
    /// Documents by name, as they were sent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) policies: BTreeMap<String, String>,
}

impl RowValue for UserRow {}

pub(crate) async fn find(catalog: &dyn Catalog, name: &str) -> Result<Option<UserRow>> {
    Ok(codec::get(catalog, Table::Users.key(name)).await?.map(|row| row.value))
}
