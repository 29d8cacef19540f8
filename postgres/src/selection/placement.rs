//! Reads and changes of a back end's placement row.

use std::sync::Arc;

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Item, Problem, Row, Scan,
    placement::{self, PLACEMENT_KEY, Placement, State},
};
use dulse_shared::wire::{Code, OUTDATED_KEY, S3Status};

/// Exceeds the number of local rows in any back end.
const MAX_LOCAL_ROWS: usize = 16;

/// A placement row as it was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Recorded {
    pub(crate) revision: u64,
    pub(crate) placement: Option<Placement>,
}

impl Recorded {
    pub(crate) fn of(row: Option<&Row>) -> Result<Self, Problem> {
        let Some(row) = row else { return Ok(Self::default()) };
        let placement = serde_json::from_str(&row.value).map_err(|error| {
            Problem::new(
                Code::Conflict,
                format!("cannot read the catalog's placement ({error}): upgrade dulse"),
            )
        })?;
        Ok(Self { revision: row.revision, placement: Some(placement) })
    }

    /// A database without tables has none.
    pub(crate) async fn read(catalog: &dyn Catalog) -> Result<Self, Problem> {
        match catalog.get(&[PLACEMENT_KEY.to_owned()]).await {
            Ok(mut rows) => Self::of(rows.pop().flatten().as_ref()),
            Err(problem) if problem.code == Code::NotFound => Ok(Self::default()),
            Err(problem) => Err(problem),
        }
    }

    pub(crate) fn state(self) -> Option<State> {
        self.placement.map(|placement| placement.state)
    }

    /// For the masters' row: the id of the database that holds the catalog; `None` if it is embedded.
    pub(crate) fn database_in_use(self) -> Option<u64> {
        self.placement.filter(|it| !it.state.is_authoritative()).map(|it| it.database)
    }

    /// The condition that the row is unchanged.
    pub(crate) fn condition(self) -> (String, u64) {
        (PLACEMENT_KEY.to_owned(), self.revision)
    }

    /// A commit of `rows` that depends on this one.
    pub(crate) fn guarding(self, rows: Vec<(String, Option<Arc<str>>)>) -> Commit {
        Commit { expect: vec![self.condition()], rows, ..Commit::default() }
    }

    /// Replaces the row and writes `rows`, unless it has changed. Returns it as it is afterwards.
    pub(crate) async fn change(
        self,
        catalog: &dyn Catalog,
        placement: Placement,
        mut rows: Vec<(String, Option<Arc<str>>)>,
    ) -> Result<Self, Problem> {
        rows.push(placement_row(placement)?);
        let outcome = catalog.commit(&self.guarding(rows)).await?;
        let now = Self::read(catalog).await?;
        match outcome {
            _ if now.placement == Some(placement) => Ok(now),
            CommitOutcome::Unknown(problem) => Err(problem),
            _ => Err(Problem::new(
                Code::NotReady,
                "another command changed the catalog's placement: see `dulse s3 catalog status`",
            )),
        }
    }
}

pub(super) fn placement_row(placement: Placement) -> Result<(String, Option<Arc<str>>), Problem> {
    let value = serde_json::to_string(&placement)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    Ok((PLACEMENT_KEY.to_owned(), Some(value.into())))
}

/// Whether a row describes its back end rather than the data: the placement, the status that the masters
/// show, and the marker of an outdated catalog.
pub(crate) fn is_local(key: &str) -> bool {
    key.starts_with(placement::PREFIX) || key == S3Status::KEY || key == OUTDATED_KEY
}

/// The key ranges of all other rows.
pub(super) fn data_ranges() -> Vec<(String, String)> {
    let ranges = [("", "#"), ("$", "m"), ("m\0", "s"), ("s\0", "\u{10ffff}")];
    ranges.map(|(from, to)| (from.to_owned(), to.to_owned())).into()
}

/// Whether a back end has only local rows.
pub(crate) async fn is_empty(catalog: &dyn Catalog) -> Result<bool, Problem> {
    let mut scan = Scan {
        to: "\u{10ffff}".to_owned(),
        limit: MAX_LOCAL_ROWS,
        only_heads: true,
        ..Scan::default()
    };
    loop {
        let page = catalog.scan(&scan).await?;
        if page.items.iter().any(|item| !matches!(item, Item::Row(key, _) if is_local(key))) {
            return Ok(false);
        }
        let Some(next) = page.next else { return Ok(true) };
        scan.from = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_ranges_contain_exactly_the_keys_that_are_not_local() {
        for key in [
            "",
            "\"",
            "#",
            "#placement",
            "$",
            "+b",
            "l",
            "m",
            "m\0",
            "ma",
            "r-done",
            "s",
            "s\0",
            "z",
        ] {
            let is_data = data_ranges().iter().any(|(from, to)| (&**from..&**to).contains(&key));
            assert_ne!(is_data, is_local(key), "{key:?}");
        }
    }
}
