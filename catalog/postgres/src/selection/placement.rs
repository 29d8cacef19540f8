//! Reads and changes a back end's placement row, which says whether that back end is current.

use std::sync::Arc;

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Problem, Row, Scan,
    placement::{self, PLACEMENT_KEY, Placement, State},
};
use dulse_shared::wire::{Code, OUTDATED_KEY, S3Status};

/// A back end, together with its placement row as the caller last read it.
pub(crate) type BackendWithPlacement<'a> = (&'a dyn Catalog, PlacementRow);

/// A back end's placement row and its revision, as last read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct PlacementRow {
    pub(crate) revision: u64,
    pub(crate) placement: Option<Placement>,
}

impl PlacementRow {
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

    /// Reads a back end's placement row. In a database without tables, the row counts as absent.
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

    /// Returns a copy of the placement with its state set to `state`. Fails if the row is absent.
    pub(crate) fn in_state(self, state: State) -> Result<Placement, Problem> {
        let missing = || Problem::new(Code::Conflict, "the catalog has no placement");
        Ok(Placement { state, ..self.placement.ok_or_else(missing)? })
    }

    /// Returns the id of the database that holds the catalog, or `None` if it is embedded. Call
    /// this only on the masters' row.
    pub(crate) fn database_in_use(self) -> Option<u64> {
        self.placement.filter(|it| !it.state.is_authoritative()).map(|it| it.database)
    }

    /// Returns the commit condition that the placement row is unchanged.
    pub(crate) fn condition(self) -> (String, u64) {
        (PLACEMENT_KEY.to_owned(), self.revision)
    }

    /// Builds a commit that writes `rows` only if the placement row is unchanged.
    pub(crate) fn guarding(self, rows: Vec<(String, Option<Arc<str>>)>) -> Commit {
        Commit { expect: vec![self.condition()], rows, ..Commit::default() }
    }

    /// Replaces the placement row and writes `rows`, unless the placement row has changed. Returns
    /// the new placement row.
    pub(crate) async fn change(
        self,
        catalog: &dyn Catalog,
        placement: Placement,
        rows: Vec<(String, Option<Arc<str>>)>,
    ) -> Result<Self, Problem> {
        self.change_with(catalog, placement, Commit { rows, ..Commit::default() }).await
    }

    /// Like [`Self::change`], but takes a whole commit, which may have further conditions.
    pub(super) async fn change_with(
        self,
        catalog: &dyn Catalog,
        placement: Placement,
        mut commit: Commit,
    ) -> Result<Self, Problem> {
        commit.expect.push(self.condition());
        commit.rows.push(placement_row(placement)?);
        let outcome = catalog.commit(&commit).await?;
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

/// Whether the two placement rows are the source and the target of the same unfinished migration.
pub(crate) fn resumable(source: PlacementRow, target: PlacementRow) -> bool {
    source.placement.zip(target.placement).is_some_and(|(source, target)| {
        source.migration == target.migration
            && source.state != State::Receiving
            && target.state == State::Receiving
    })
}

pub(super) fn placement_row(placement: Placement) -> Result<(String, Option<Arc<str>>), Problem> {
    let value = serde_json::to_string(&placement)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    Ok((PLACEMENT_KEY.to_owned(), Some(value.into())))
}

/// Whether a row describes its back end rather than the data. Such rows are those that begin with
/// `#`, the S3 status, and the outdated marker.
pub(crate) fn is_local(key: &str) -> bool {
    key.starts_with(placement::PREFIX) || key == S3Status::KEY || key == OUTDATED_KEY
}

/// Returns the key ranges of all rows that hold data, which are the keys for which `is_local` is
/// false.
pub(super) fn data_ranges() -> Vec<(String, String)> {
    let ranges = [("", "#"), ("$", "m"), ("m\0", "s"), ("s\0", "\u{10ffff}")];
    ranges.map(|(from, to)| (from.to_owned(), to.to_owned())).into()
}

/// Whether a back end holds no data, only rows that describe the back end itself.
pub(crate) async fn is_empty(catalog: &dyn Catalog) -> Result<bool, Problem> {
    for (from, to) in data_ranges() {
        let mut next = Some(from);
        while let Some(from) = next {
            let scan = Scan { from, to: to.clone(), limit: 1, only_heads: true, ..Scan::default() };
            let page = catalog.scan(&scan).await?;
            if !page.items.is_empty() {
                return Ok(false);
            }
            next = page.next;
        }
    }
    Ok(true)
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
