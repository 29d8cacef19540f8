//! Makes a migration's target equal to a source that keeps changing.
//!
//! One pass copies all rows, and a second compares them. Neither holds a snapshot. About once a
//! second, the rows that the change log lists are copied again. The migration fails if a row
//! differs although the log does not list it.

use std::{collections::BTreeSet, sync::Arc};

use dulse_catalog::{
    Catalog, Item, Problem, Scan,
    changes::{Change, Position, Reader, Snapshot},
    counter,
    placement::State,
};
use dulse_shared::wire::Code;
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};

use super::{
    copy::{
        BACKOFF, END, MigrationBackend, PAGE_ROWS, Pass, is_transient, superseded, with_retries,
    },
    progress::{Migrated, PROGRESS_INTERVAL, Progress},
};
use crate::selection::{CURSOR_KEY, PlacementRow, is_local, resumable};

/// The number of changes in a catch-up round that is small enough to pause writes. They are also
/// paused after `MAX_ROUNDS`.
const FEW_CHANGES: u64 = 200;
const MAX_ROUNDS: usize = 10;
/// How often the copy may restart because the change log overflowed. Beyond that, the log grows
/// faster than it is read.
const MAX_RESTARTS: usize = 3;

type Keys = BTreeSet<Arc<str>>;

/// Returns the migration's reader of the source's change log. The fixed owner id 0 suffices,
/// because a source has one migration at a time and backups use random ids.
pub(super) fn log_reader(source: &dyn Catalog) -> Reader<'_> {
    Reader { catalog: source, owner: 0, random: &rand::random::<u64> }
}

/// The progress of a copy or verification pass.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct PassProgress {
    next: String,
    rows: u64,
    bytes: u64,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Cursor {
    #[serde(flatten)]
    copied: PassProgress,
    /// The migration's result, which is stored only if the source was frozen throughout.
    verified: Option<Migrated>,
    /// The position in the change log up to which the copied rows are up to date.
    position: Option<Position>,
    /// A random number that makes each saved cursor unique.
    nonce: u64,
}

pub(super) struct Transfer<'a> {
    pub(super) source: MigrationBackend<'a>,
    pub(super) target: MigrationBackend<'a>,
    pub(super) progress: &'a (dyn Fn(Progress) + Sync),
    follows_log: bool,
    cursor: Cursor,
    /// The progress of the verification pass. It is not saved, because either back end may be
    /// rolled back before the next run.
    compared: PassProgress,
    /// The keys of rows that may differ between source and target, until a change from the log
    /// resolves them.
    differing: Keys,
    restarts: usize,
}

impl<'a> Transfer<'a> {
    pub(super) async fn open(
        source: MigrationBackend<'a>,
        mut target: MigrationBackend<'a>,
        progress: &'a (dyn Fn(Progress) + Sync),
    ) -> Result<Self, Problem> {
        let row = target.catalog.get(&[CURSOR_KEY.to_owned()]).await?.pop().flatten();
        target.cursor_revision = Some(row.as_ref().map_or(0, |row| row.revision));
        let cursor: Cursor =
            row.and_then(|row| serde_json::from_str(&row.value).ok()).unwrap_or_default();
        if cursor.copied.rows > 0 {
            progress(Progress::Resumed(cursor.copied.rows));
        }
        progress(Progress::Estimated(estimate_rows(source.catalog).await?));
        let follows_log = source.placement.state() == Some(State::Current);
        let (compared, differing) = Default::default();
        Ok(Self { source, target, progress, follows_log, cursor, compared, differing, restarts: 0 })
    }

    pub(super) fn verified(&self) -> Option<Migrated> {
        self.cursor.verified.clone()
    }

    /// Copies and verifies every row, then applies the change log until few changes remain or
    /// `MAX_ROUNDS` is reached.
    pub(super) async fn synchronize(&mut self) -> Result<(), Problem> {
        let mut rounds = 0;
        loop {
            let changes = self.checkpoint().await?;
            if self.cursor.copied.next != END {
                self.advance(Pass::Copy).await?;
            } else if self.compared.next != END {
                self.advance(Pass::Verify).await?;
            } else {
                rounds += 1;
                if self.follows_log {
                    (self.progress)(Progress::CaughtUp(changes));
                }
                if changes <= FEW_CHANGES || rounds >= MAX_ROUNDS {
                    return Ok(());
                }
            }
        }
    }

    pub(super) fn cursor_revision(&self) -> u64 {
        self.target.cursor_revision.unwrap_or(0)
    }

    /// Verifies the target against a retired source. If the source `is_intact`, its rows are copied
    /// again first.
    pub(super) async fn restore(&mut self, is_intact: bool) -> Result<(), Problem> {
        self.begin_again(None);
        if !is_intact {
            END.clone_into(&mut self.cursor.copied.next);
        }
        self.synchronize().await
    }

    /// Applies the last changes of a frozen source. Returns the saved cursor if the target is then
    /// complete, and `None` otherwise.
    pub(super) async fn finish(&mut self) -> Result<Option<Arc<str>>, Problem> {
        self.catch_up().await?;
        let proof = self.save().await?;
        Ok((self.compared.next == END && self.differing.is_empty()).then_some(proof))
    }

    pub(super) async fn save_result(&mut self, migrated: Migrated) -> Result<(), Problem> {
        self.cursor.verified = Some(migrated);
        self.save().await.map(drop)
    }

    /// Reads the source's placement row again. Fails if the migration was aborted.
    pub(super) async fn refresh_source(&mut self) -> Result<(), Problem> {
        let source = self.source.catalog;
        self.source.placement = with_retries(|| PlacementRow::read(source)).await?;
        resumable(self.source.placement, self.target.placement).then_some(()).ok_or_else(superseded)
    }

    /// Continues a pass for about a second.
    async fn advance(&mut self, pass: Pass) -> Result<(), Problem> {
        let (extent, event): (_, fn(u64) -> Progress) = match pass {
            Pass::Copy => (&mut self.cursor.copied, Progress::Copied),
            Pass::Verify => (&mut self.compared, Progress::Verified),
        };
        let part = (extent.next.clone(), PROGRESS_INTERVAL);
        let mut ranges = self.target.compare_from(self.source.catalog, part, pass);
        while let Some(range) = ranges.try_next().await? {
            *extent = PassProgress {
                next: range.next,
                rows: extent.rows + range.rows,
                bytes: extent.bytes + range.bytes,
            };
            self.differing.extend(range.differing);
        }
        let event = event(extent.rows);
        self.save().await.map(|_| (self.progress)(event))
    }

    /// Applies the change log to the target, saves the cursor, and returns the number of changes.
    async fn checkpoint(&mut self) -> Result<u64, Problem> {
        let mut pauses = BACKOFF;
        let changes = loop {
            self.refresh_source().await?;
            if self.follows_log && self.source.placement.state() != Some(State::Current) {
                // Another command is at its last step, and its cursor must stay as it is.
                return Err(superseded());
            }
            // Saving the cursor fences off any writes of an earlier command or attempt that are
            // still in flight.
            self.save().await?;
            match (self.catch_up().await, pauses.next()) {
                (Err(problem), Some(pause)) if is_transient(&problem) => {
                    tracing::warn!("{problem}; retrying");
                    tokio::time::sleep(pause).await;
                }
                (result, _) => break result?,
            }
        };
        self.require_equal().await?;
        self.save().await.map(|_| changes)
    }

    async fn catch_up(&mut self) -> Result<u64, Problem> {
        if !self.follows_log {
            return Ok(0);
        }
        let reader = log_reader(self.source.catalog);
        let bytes = self.cursor.copied.bytes;
        let cut = reader.cut(self.cursor.position, bytes).await?;
        if cut.is_incremental() {
            let mut snapshot = reader.read(cut).await?;
            let (changes, equal) = self.apply(&mut snapshot).await?;
            if let Some(position) = reader.confirm(snapshot, bytes).await? {
                self.cursor.position = Some(position);
                self.differing.retain(|key| !equal.contains(key));
                return Ok(changes);
            }
        }
        if self.cursor.position.is_some() {
            self.restarts += 1;
            (self.progress)(Progress::Restarted);
        }
        if self.restarts > MAX_RESTARTS {
            let message = "the catalog changes faster than it is copied: try again under less load";
            return Err(Problem::new(Code::Conflict, message));
        }
        self.begin_again(Some(reader.cut(None, bytes).await?.position));
        Ok(0)
    }

    /// Applies a snapshot's changes to the target. Returns their number, and the already verified
    /// keys whose rows now equal the snapshot's.
    async fn apply(&mut self, snapshot: &mut Snapshot) -> Result<(u64, Keys), Problem> {
        let mut page = Vec::new();
        let mut count = 0;
        let mut equal = Keys::new();
        while let Some((key, value)) = snapshot.next_change().await? {
            // Skip the keys that the copy has not reached yet.
            if !is_local(&key) && *key < *self.cursor.copied.next {
                page.push((key, value));
                count += 1;
            }
            if page.len() == PAGE_ROWS {
                self.apply_page(&std::mem::take(&mut page), &mut equal).await?;
            }
        }
        self.apply_page(&page, &mut equal).await.map(|()| (count, equal))
    }

    /// Writes `changes` to the target, and adds the already verified keys that read back correctly
    /// to `equal`. The read follows the saving of the cursor, so a rollback that loses the rows
    /// also loses the cursor.
    async fn apply_page(&mut self, changes: &[Change], equal: &mut Keys) -> Result<(), Problem> {
        if changes.is_empty() {
            return Ok(());
        }
        // Until the snapshot is confirmed, a rollback of the source could undo its changes without a trace.
        let compared: Vec<&Change> =
            changes.iter().filter(|(key, _)| **key < *self.compared.next).collect();
        self.differing.extend(compared.iter().map(|(key, _)| key.clone()));
        self.target.apply(changes).await?;
        self.save().await?;
        let target = self.target.catalog;
        // Read in small chunks, so that even long keys fit into one request.
        for changes in compared.chunks(PAGE_ROWS / 10) {
            let keys: Vec<String> = changes.iter().map(|(key, _)| key.to_string()).collect();
            for ((key, value), row) in changes.iter().zip(with_retries(|| target.get(&keys)).await?)
            {
                equal.extend((row.map(|row| row.value) == *value).then(|| key.clone()));
            }
        }
        Ok(())
    }

    async fn require_equal(&mut self) -> Result<(), Problem> {
        let Some(key) = self.differing.pop_first() else { return Ok(()) };
        self.begin_again(None);
        self.save().await?;
        let remedy = match self.source.placement.state() {
            Some(State::Retired) => "see `dulse s3 catalog replace --help`",
            _ => "run the command again to repeat the copy",
        };
        let message =
            format!("the copy differs from the source in row {key:?}, so it is not used: {remedy}");
        Err(Problem::new(Code::Corrupt, message))
    }

    fn begin_again(&mut self, position: Option<Position>) {
        self.cursor = Cursor { position, ..Cursor::default() };
        (self.compared, self.differing) = Default::default();
    }

    /// Saves the cursor in the target, and makes later writes conditional on it. Returns the saved
    /// value.
    async fn save(&mut self) -> Result<Arc<str>, Problem> {
        self.cursor.nonce = rand::random();
        let value: Arc<str> = serde_json::to_string(&self.cursor)
            .map_err(|error| Problem::new(Code::Internal, error.to_string()))?
            .into();
        let target = self.target;
        let keys = [CURSOR_KEY.to_owned()];
        // A retried write conflicts with its own first attempt, so read the row back to learn the
        // outcome.
        let written = target.write(vec![(CURSOR_KEY.to_owned(), Some(value.clone()))]).await;
        let row = with_retries(|| target.catalog.get(&keys)).await?.pop().flatten();
        let row =
            row.filter(|row| row.value == value).ok_or(written.err().unwrap_or_else(superseded))?;
        self.target.cursor_revision = Some(row.revision);
        Ok(value)
    }
}

/// Estimates the catalog's row count from the buckets' usage counters. Most rows are object
/// versions, which the second field of each counter counts.
async fn estimate_rows(catalog: &dyn Catalog) -> Result<u64, Problem> {
    let mut rows = 0;
    let mut next = Some("+".to_owned());
    while let Some(from) = next {
        let page = catalog
            .scan(&Scan { from, to: ",".to_owned(), limit: PAGE_ROWS, ..Scan::default() })
            .await?;
        for item in page.items {
            if let Item::Row(key, row) = item
                && !key.contains([':', '/'])
            {
                rows += u64::try_from(counter::parse::<2>(&row.value)[1]).unwrap_or(0);
            }
        }
        next = page.next;
    }
    Ok(rows)
}
