//! Reads and writes the rows that hold lineages, and the marker of an outdated catalog.

use std::sync::Arc;

use dulse_shared::wire::{Code, Commit, Item, OUTDATED_KEY, Problem, Row, Scan};
use serde::{Serialize, de::DeserializeOwned};

use crate::contract::{Catalog, CommitOutcome};

pub(super) type Write = (String, Option<Arc<str>>);

/// Parses a JSON row, and returns its value and revision. An absent row has the default value and
/// revision 0.
pub(super) fn decode<T: DeserializeOwned + Default>(
    key: &str,
    row: Option<&Row>,
) -> Result<(T, u64), Problem> {
    let Some(row) = row else { return Ok((T::default(), 0)) };
    let invalid =
        |error| Problem::new(Code::Corrupt, format!("the catalog's row {key} is invalid: {error}"));
    Ok((serde_json::from_str(&row.value).map_err(invalid)?, row.revision))
}

pub(super) fn encode(key: String, value: &impl Serialize) -> Result<Write, Problem> {
    let value = serde_json::to_string(value)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    Ok((key, Some(value.into())))
}

/// Commits, and returns whether the conditions held. An unknown outcome is an error.
pub(super) async fn try_commit(catalog: &dyn Catalog, commit: &Commit) -> Result<bool, Problem> {
    match catalog.commit(commit).await? {
        CommitOutcome::Unknown(problem) => Err(problem),
        outcome => Ok(outcome == CommitOutcome::Committed),
    }
}

/// The write that marks a catalog as outdated. The health check reports this marker even if the
/// catalog is empty.
pub fn marker_row() -> (String, Option<Arc<str>>) {
    (OUTDATED_KEY.to_owned(), Some(r#"{"is_urgent":true}"#.into()))
}

/// The revision of the row that marks a catalog as outdated, if it exists. Uses a scan, because
/// looking that row up makes the masters anchor their catalog.
pub async fn marker_revision(catalog: &dyn Catalog) -> Result<Option<u64>, Problem> {
    let from = OUTDATED_KEY.to_owned();
    let to = format!("{OUTDATED_KEY}\0");
    let page = catalog.scan(&Scan { from, to, limit: 1, ..Scan::default() }).await?;
    Ok(page.items.into_iter().find_map(|item| match item {
        Item::Row(_, row) => Some(row.revision),
        Item::Prefix(_) => None,
    }))
}
