//! Makes a target's rows equal to those of a source that does not change, a key range at a time.
//!
//! Every write depends on the target's placement and can be repeated, so one that is late or whose outcome is
//! unknown does no harm.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_catalog::{Catalog, CommitOutcome, Item, Problem, Scan, counter, placement::Placement};
use dulse_shared::{backoff::Backoff, wire::Code};
use futures_util::{Stream, TryStreamExt, stream};

use crate::selection::{Recorded, is_local};

const PAGE_ROWS: usize = 1_000;
/// Three quarters of the commit size limit.
const COMMIT_BYTES: usize = 96 << 10;
const CONCURRENT_PAGES: usize = 4;
/// Enough attempts to outlast a leader election.
const BACKOFF: Backoff = Backoff::constant(9, Duration::from_millis(500));
const END: &str = "\u{10ffff}";

type Write = (String, Option<Arc<str>>);

/// The source's rows from one key up to another.
struct Range {
    from: String,
    to: String,
    rows: Rows,
}

/// A range that is equal on both sides.
pub(super) struct Copied {
    /// Where the next range begins.
    pub(super) next: String,
    pub(super) rows: u64,
}

impl Copied {
    pub(super) fn is_last(&self) -> bool {
        self.next == END
    }
}

/// A back end that may be written while its placement row is unchanged.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) catalog: &'a dyn Catalog,
    pub(super) placement: Recorded,
}

impl<'a> Target<'a> {
    /// Replaces the placement row and writes `rows`, unless that row has changed.
    pub(super) async fn change(self, to: Placement, rows: Vec<Write>) -> Result<Self, Problem> {
        Ok(Self { placement: self.placement.change(self.catalog, to, rows).await?, ..self })
    }

    /// Copies the rows from a key on, and yields the ranges in order.
    pub(super) fn copy_from(
        self,
        source: &'a dyn Catalog,
        from: String,
    ) -> impl Stream<Item = Result<Copied, Problem>> + 'a {
        let ranges = stream::try_unfold(Some(from), move |from| async move {
            let Some(from) = from else { return Ok(None) };
            let (rows, next) = page(source, &from, END).await?;
            let to = next.clone().unwrap_or_else(|| END.to_owned());
            Ok(Some((Range { from, to, rows }, next)))
        });
        ranges.map_ok(move |range| self.equalize(range)).try_buffered(CONCURRENT_PAGES)
    }

    /// Deletes up to one page of rows, starting at `from`. Returns their number and the key at which to continue.
    pub(super) async fn delete_page(self, from: &str) -> Result<(u64, Option<String>), Problem> {
        let (rows, next) = page(self.catalog, from, END).await?;
        self.write_all(rows.keys().map(|key| vec![(key.to_string(), None)])).await?;
        Ok((rows.len() as u64, next))
    }

    /// The target may have rows from an earlier attempt, or from when it was last current.
    async fn equalize(self, Range { from, to, mut rows }: Range) -> Result<Copied, Problem> {
        let (count, mut next) = (rows.len() as u64, Some(from));
        while let Some(from) = next {
            let (existing, stale);
            (existing, next) = page(self.catalog, &from, &to).await?;
            stale = existing.keys().filter(|key| !rows.contains_key(*key));
            self.write_all(stale.map(|key| vec![(key.to_string(), None)]).collect::<Vec<_>>())
                .await?;
            rows.retain(|key, value| existing.get(key) != Some(value));
        }
        let replace = |(key, value): (Arc<str>, Arc<str>)| {
            // A write to a counter would be added to it.
            let reset = counter::is_counter(&key).then(|| (key.to_string(), None));
            reset.into_iter().chain([(key.to_string(), Some(value))]).collect()
        };
        self.write_all(rows.into_iter().map(replace).collect::<Vec<_>>()).await?;
        Ok(Copied { next: to, rows: count })
    }

    /// The writes of each change go into the same commit.
    async fn write_all(self, changes: impl IntoIterator<Item = Vec<Write>>) -> Result<(), Problem> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for change in changes {
            let size = |(key, value): &Write| key.len() + value.as_deref().map_or(0, str::len);
            let size: usize = change.iter().map(size).sum();
            if bytes + size > COMMIT_BYTES || batch.len() >= PAGE_ROWS {
                self.write(std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
            bytes += size;
            batch.extend(change);
        }
        self.write(batch).await
    }

    pub(super) async fn write(self, rows: Vec<Write>) -> Result<(), Problem> {
        if rows.is_empty() {
            return Ok(());
        }
        let commit = self.placement.guarding(rows);
        let attempt = || async {
            match self.catalog.commit(&commit).await? {
                CommitOutcome::Unknown(problem) => Err(problem),
                outcome => Ok(outcome),
            }
        };
        match with_retries(attempt).await? {
            CommitOutcome::Committed => Ok(()),
            _ => Err(Problem::new(
                Code::Conflict,
                "another command changed the catalog's placement: see `dulse s3 catalog status`",
            )),
        }
    }
}

type Rows = BTreeMap<Arc<str>, Arc<str>>;

/// One page of a range without its local rows, and the key at which to continue.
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

async fn with_retries<T, F>(attempt: impl Fn() -> F) -> Result<T, Problem>
where
    F: Future<Output = Result<T, Problem>>,
{
    for pause in BACKOFF {
        match attempt().await {
            Err(problem) if problem.code.status() >= 500 && problem.code != Code::Corrupt => {
                tracing::warn!("{problem}; retrying");
                tokio::time::sleep(pause).await;
            }
            result => return result,
        }
    }
    attempt().await
}
