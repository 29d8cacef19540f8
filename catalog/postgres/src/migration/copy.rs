//! Compares a migration's target with its source, one key range at a time, and writes to the
//! target.
//!
//! Every write is idempotent, and is conditional on the target's placement row and cursor row. A
//! write that arrives late or has an unknown outcome therefore does no harm, provided that the
//! cursor is saved between two different writes of a key.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_catalog::{
    Catalog, CommitOutcome, Item, Problem, Scan, changes::Change, counter, placement::Placement,
};
use dulse_shared::{backoff::Backoff, clock::Clock, wire::Code};
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};

use crate::selection::{CURSOR_KEY, PlacementRow, is_local};

pub(super) const PAGE_ROWS: usize = 1_000;
/// The maximum size of one commit of the copy: three quarters of the catalog's limit.
const COMMIT_BYTES: usize = 96 << 10;
const CONCURRENT_PAGES: usize = 4;
/// The retry schedule for transient errors, which is long enough to outlast a leader election.
pub(super) const BACKOFF: Backoff = Backoff::constant(9, Duration::from_millis(500));
pub(super) const END: &str = "\u{10ffff}";

type Write = (String, Option<Arc<str>>);

/// A key range, with the source's rows in it.
struct Range {
    from: String,
    to: String,
    rows: Rows,
}

/// The result of comparing one key range of the source and the target.
#[derive(Default)]
pub(super) struct ComparedRange {
    /// The key at which the next range begins.
    pub(super) next: String,
    pub(super) rows: u64,
    pub(super) bytes: u64,
    /// The keys of the rows that differ. Only a verification pass lists them; a copy pass
    /// overwrites them instead.
    pub(super) differing: Vec<Arc<str>>,
}

/// Whether a pass overwrites the target's differing rows, or only reports them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    Copy,
    Verify,
}

/// A back end of a migration, either source or target. Writes to it succeed only while its
/// placement row is unchanged.
#[derive(Clone, Copy)]
pub(super) struct MigrationBackend<'a> {
    pub(super) catalog: &'a dyn Catalog,
    pub(super) placement: PlacementRow,
    pub(super) cursor_revision: Option<u64>,
}

impl<'a> MigrationBackend<'a> {
    pub(super) fn new(catalog: &'a dyn Catalog, placement: PlacementRow) -> Self {
        Self { catalog, placement, cursor_revision: None }
    }

    pub(super) fn admitted(self) -> (&'a dyn Catalog, PlacementRow) {
        (self.catalog, self.placement)
    }

    /// Replaces the placement row and writes `rows` in one commit. Fails if the placement row has
    /// changed since it was read.
    pub(super) async fn change(self, to: Placement, rows: Vec<Write>) -> Result<Self, Problem> {
        Ok(Self { placement: self.placement.change(self.catalog, to, rows).await?, ..self })
    }

    /// Compares this back end with `source` range by range, starting at `from`, and yields the
    /// results in key order. No further range is started once `duration` has elapsed.
    pub(super) fn compare_from(
        self,
        source: &'a dyn Catalog,
        (from, duration): (String, Duration),
        pass: Pass,
    ) -> BoxStream<'a, Result<ComparedRange, Problem>> {
        let begun = Clock::System.boot();
        let ranges = stream::try_unfold(Some(from), move |from| async move {
            let Some(from) = from else { return Ok(None) };
            let (rows, next) = page(source, &from, END).await?;
            let to = next.clone().unwrap_or_else(|| END.to_owned());
            Ok(Some((
                Range { from, to, rows },
                next.filter(|_| Clock::System.since(begun) < duration),
            )))
        });
        ranges.map_ok(move |range| self.compare(range, pass)).try_buffered(CONCURRENT_PAGES).boxed()
    }

    /// Deletes up to one page of rows, starting at `from`. Returns their number and the key at which to continue.
    pub(super) async fn delete_page(self, from: &str) -> Result<(u64, Option<String>), Problem> {
        let (rows, next) = page(self.catalog, from, END).await?;
        self.apply(&rows.keys().map(|key| (key.clone(), None)).collect::<Vec<_>>()).await?;
        Ok((rows.len() as u64, next))
    }

    /// Compares one range with the target, which may still have rows from an earlier attempt or
    /// from when it was last current. A copy pass also overwrites the differences.
    async fn compare(
        self,
        Range { from, to, mut rows }: Range,
        pass: Pass,
    ) -> Result<ComparedRange, Problem> {
        let bytes = rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        let mut compared =
            ComparedRange { next: to, rows: rows.len() as u64, bytes, differing: Vec::new() };
        let mut next = Some(from);
        while let Some(from) = next {
            let existing;
            (existing, next) = page(self.catalog, &from, &compared.next).await?;
            let stale = existing.keys().filter(|key| !rows.contains_key(*key));
            let mut changes: Vec<Change> = stale.map(|key| (key.clone(), None)).collect();
            rows.retain(|key, value| existing.get(key) != Some(value));
            if next.is_none() {
                changes.extend(
                    std::mem::take(&mut rows).into_iter().map(|(key, value)| (key, Some(value))),
                );
            }
            match pass {
                Pass::Copy => self.apply(&changes).await?,
                Pass::Verify => compared.differing.extend(changes.into_iter().map(|(key, _)| key)),
            }
        }
        Ok(compared)
    }

    pub(super) async fn apply(self, changes: &[Change]) -> Result<(), Problem> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for (key, value) in changes {
            // Delete a counter first, because a write would be added to its old value.
            let reset = counter::is_counter(key).then(|| (key.to_string(), None));
            let size = key.len() * (1 + usize::from(reset.is_some()))
                + value.as_deref().map_or(0, str::len);
            if bytes + size > COMMIT_BYTES || batch.len() >= PAGE_ROWS {
                self.write(std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
            bytes += size;
            batch.extend(reset.into_iter().chain([(key.to_string(), value.clone())]));
        }
        self.write(batch).await
    }

    pub(super) async fn write(self, rows: Vec<Write>) -> Result<(), Problem> {
        if rows.is_empty() {
            return Ok(());
        }
        let mut commit = self.placement.guarding(rows);
        commit
            .expect
            .extend(self.cursor_revision.map(|revision| (CURSOR_KEY.to_owned(), revision)));
        let attempt = || async {
            match self.catalog.commit(&commit).await? {
                CommitOutcome::Unknown(problem) => Err(problem),
                outcome => Ok(outcome),
            }
        };
        match with_retries(attempt).await? {
            CommitOutcome::Committed => Ok(()),
            _ => Err(superseded()),
        }
    }
}

pub(super) fn superseded() -> Problem {
    Problem::new(
        Code::Conflict,
        "another command has changed the catalog's placement or taken over its migration: see `dulse s3 catalog \
         status`",
    )
}

pub(super) fn is_transient(problem: &Problem) -> bool {
    problem.code.status() >= 500 && problem.code != Code::Corrupt
}

type Rows = BTreeMap<Arc<str>, Arc<str>>;

/// Reads one page of a range, omitting the rows that describe the back end itself. Also returns the
/// key at which to continue.
async fn page(
    catalog: &dyn Catalog,
    from: &str,
    to: &str,
) -> Result<(Rows, Option<String>), Problem> {
    let scan =
        Scan { from: from.to_owned(), to: to.to_owned(), limit: PAGE_ROWS, ..Scan::default() };
    let page = with_retries(|| catalog.scan(&scan)).await?;
    let rows = page.items.into_iter().filter_map(|item| match item {
        Item::Row(key, row) if !is_local(&key) => Some((key, row.value)),
        _ => None,
    });
    Ok((rows.collect(), page.next))
}

pub(super) async fn with_retries<T, F>(attempt: impl Fn() -> F) -> Result<T, Problem>
where
    F: Future<Output = Result<T, Problem>>,
{
    for pause in BACKOFF {
        match attempt().await {
            Err(problem) if is_transient(&problem) => {
                tracing::warn!("{problem}; retrying");
                tokio::time::sleep(pause).await;
            }
            result => return result,
        }
    }
    attempt().await
}
