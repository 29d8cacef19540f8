//! Writes a backup's rows into an empty catalog, resumably.
//!
//! A progress row exists from the first commit to the last. While it does, S3 creates no bucket and deletes
//! no needle. Every commit expects its revision and advances it, so each row is written once, whatever is
//! retried, delayed or run in parallel. Buckets come last: none is visible without all of its objects.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use dulse_catalog::{Catalog, Commit, CommitOutcome, Item, Row, Scan, lineage::marker_row};
use dulse_s3::backup::{
    RESTORE_KEY, RestorePhase, access_key_range, bucket_range, identity_ranges, restore_phase,
    restored_value,
};
use dulse_s3_store::metadata::keys::Table;
use dulse_shared::{
    backoff::Backoff,
    clock::Clock,
    process::{Exit, damaged, failed},
    timestamp::time_text,
};
use serde::{Deserialize, Serialize};

use super::lifecycle_rules::with_rules_disabled;
use crate::directory::{CatalogFiles, Manifest};

/// The maximum size of the rows in one batch: three quarters of what a commit may hold.
const BATCH_BYTES: usize = 96 << 10;
/// The retry schedule for one commit. It lasts longer than a leader election.
const BACKOFF: Backoff = Backoff::constant(10, Duration::from_millis(500));
const SCAN_ROWS: usize = 1_000;

/// The value of the progress row, and of the row that replaces it at the end.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    /// The id of the cluster that was backed up. Together with `started_ms`, it identifies the
    /// backup.
    cluster: String,
    started_ms: u64,
    /// The number of export lines that have been processed, counted across both phases of the
    /// restore.
    position: u64,
}

/// How far the import of one backup's catalog has progressed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ImportState {
    NotStarted,
    Running { revision: u64, position: u64 },
    Finished,
}

struct NumberedRow {
    position: u64,
    key: String,
    value: Arc<str>,
}

fn finished_key() -> String {
    format!("{RESTORE_KEY}-done")
}

/// Reads the progress row and the row that marks a finished restore, each with its revision.
async fn read_progress(catalog: &dyn Catalog) -> Result<[Option<(u64, Progress)>; 2], Exit> {
    let mut rows =
        catalog.get(&[RESTORE_KEY.to_owned(), finished_key()]).await.map_err(failed)?.into_iter();
    let decode =
        |row: Row| serde_json::from_str(&row.value).map(|progress| (row.revision, progress));
    let mut next = || rows.next().flatten().map(decode).transpose().map_err(failed);
    Ok([next()?, next()?])
}

/// How a backup is related to a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kinship {
    /// It is of this cluster, or this cluster was restored from it or from a later generation.
    Own,
    /// This cluster was restored from an earlier generation. Both clusters may have given a name to
    /// different identities since, but no fid to different files: a restore skips volume ids, and
    /// closes the restored volumes.
    LaterThanRestore,
    Unrelated,
}

/// Compares a backup with the cluster that has this id and this catalog.
pub async fn kinship(
    cluster: &str,
    catalog: &dyn Catalog,
    backup: &Manifest,
) -> Result<Kinship, Exit> {
    if backup.cluster == cluster {
        return Ok(Kinship::Own);
    }
    let [running, finished] = read_progress(catalog).await?;
    Ok(match running.or(finished) {
        Some((_, restored)) if restored.cluster != backup.cluster => Kinship::Unrelated,
        Some((_, restored)) if restored.started_ms >= backup.started_ms => Kinship::Own,
        Some(_) => Kinship::LaterThanRestore,
        None => Kinship::Unrelated,
    })
}

pub(crate) async fn refuse_unfinished_restore(catalog: &dyn Catalog) -> Result<(), Exit> {
    let [running, _] = read_progress(catalog).await?;
    running.map_or(Ok(()), |(_, progress)| Err(unfinished(&progress)))
}

fn unfinished(Progress { cluster, started_ms, .. }: &Progress) -> Exit {
    let time = time_text(*started_ms);
    Exit::Failed(format!(
        "an earlier restore is unfinished (its backup.json has cluster {cluster} and start time {started_ms}): run `dulse \
         backup restore-cluster` with that backup, and with `--at {time}` if it has a later generation, or start over on empty \
         directories"
    ))
}

/// The import of one backup into one catalog.
pub struct CatalogImport<'a> {
    pub catalog: &'a dyn Catalog,
    pub manifest: &'a Manifest,
    /// The catalog's files in the backup. `None` in a backup of volumes only.
    pub files: Option<&'a CatalogFiles>,
    pub disables_lifecycle: bool,
}

impl CatalogImport<'_> {
    pub async fn state(&self) -> Result<ImportState, Exit> {
        let is_ours = |found: &Progress| *found == self.progress(found.position);
        match read_progress(self.catalog).await? {
            [Some((revision, running)), _] if is_ours(&running) => {
                Ok(ImportState::Running { revision, position: running.position })
            }
            [Some((_, other)), _] => Err(unfinished(&other)),
            [None, Some((_, finished))] if is_ours(&finished) => Ok(ImportState::Finished),
            [None, _] => Ok(ImportState::NotStarted),
        }
    }

    /// Claims the catalog, unless this restore already has.
    pub async fn begin(&self) -> Result<(), Exit> {
        let mut rows = vec![(RESTORE_KEY.to_owned(), Some(self.encoded(0)?))];
        // A backup without a dialect row uses AWS's dialect, regardless of the command that created
        // this cluster. One without a row of endpoints has yet to learn them, unlike a new cluster.
        if self.files.is_some() {
            rows.splice(0..0, [Table::Endpoints, Table::Dialect].map(|it| (it.prefix(), None)));
        }
        let commit = Commit {
            expect: vec![(RESTORE_KEY.to_owned(), 0), (finished_key(), 0)],
            expect_none: vec![bucket_range()],
            rows,
        };
        self.advance(|state| (state == ImportState::NotStarted).then(|| commit.clone())).await
    }

    /// Writes the remaining rows and releases the catalog. Returns how many of the cluster's own access
    /// keys were deleted.
    pub async fn complete(&self) -> Result<usize, Exit> {
        let ImportState::Running { position: done, .. } = self.state().await? else {
            return Ok(0);
        };
        self.files.map(CatalogFiles::verify).transpose().map_err(damaged)?;
        let mut position = 0;
        let wall_ms = Clock::System.wall_ns() / 1_000_000;
        for phase in [RestorePhase::Contents, RestorePhase::Buckets] {
            let mut batch = Vec::new();
            let mut bytes = 0;
            for row in self.rows()? {
                let (key, value) = row?;
                position += 1;
                if position <= done || restore_phase(&key) != Some(phase) {
                    continue;
                }
                let Some(mut value) = restored_value(&key, value, wall_ms).map_err(failed)? else {
                    continue;
                };
                if self.disables_lifecycle {
                    value = with_rules_disabled(&key, value)?;
                }
                if bytes + key.len() + value.len() > BATCH_BYTES {
                    self.write(&batch, phase).await?;
                    (batch, bytes) = (Vec::new(), 0);
                }
                bytes += key.len() + value.len();
                batch.push(NumberedRow { position, key, value });
            }
            self.write(&batch, phase).await?;
        }
        let deleted = self.delete_own_identities().await?;
        // The marker makes the status ask for a rebuild, until which S3 lacks its objects.
        let mut end = Vec::from_iter(self.manifest.lacks_catalog().then(marker_row));
        end.push((RESTORE_KEY.to_owned(), None));
        end.push((finished_key(), Some(self.encoded(position)?)));
        self.advance(|state| fenced(state, end.clone())).await?;
        Ok(deleted)
    }

    fn rows(&self) -> Result<impl Iterator<Item = Result<(String, Arc<str>), Exit>>, Exit> {
        let rows = self.files.map(|files| files.rows_from(""));
        Ok(rows.transpose().map_err(failed)?.into_iter().flatten().map(|row| row.map_err(failed)))
    }

    async fn write(&self, batch: &[NumberedRow], phase: RestorePhase) -> Result<(), Exit> {
        let Some(last) = batch.last() else { return Ok(()) };
        let progress = (RESTORE_KEY.to_owned(), Some(self.encoded(last.position)?));
        let plan = |state| match state {
            ImportState::Running { position, .. } if position < last.position => {
                let due = batch.iter().filter(|row| row.position > position);
                let rows = due.map(|row| (row.key.clone(), Some(row.value.clone())));
                let mut commit = fenced(state, rows.chain([progress.clone()]).collect())?;
                commit.expect_none.extend((phase == RestorePhase::Contents).then(bucket_range));
                Some(commit)
            }
            _ => None,
        };
        self.advance(plan).await
    }

    /// Deletes the cluster's access keys and identities that the backup does not have, unless the
    /// backup has no access key at all. Returns the number of access keys deleted.
    async fn delete_own_identities(&self) -> Result<usize, Exit> {
        let keys = access_key_range();
        let others = identity_ranges();
        let end = others.iter().chain([&keys]).map(|(_, to)| to).max();
        let mut restored = BTreeSet::new();
        for row in self.rows()? {
            let (key, _) = row?;
            if end.is_some_and(|end| key >= *end) {
                break;
            }
            let is_in = |(first, to): &(String, String)| (first..to).contains(&&key);
            if others.iter().chain([&keys]).any(is_in) {
                restored.insert(key);
            }
        }
        if restored.range::<String, _>(&keys.0..&keys.1).next().is_none() {
            return Ok(0);
        }
        let deleted = self.delete_others(keys, &restored).await?;
        for range in others {
            self.delete_others(range, &restored).await?;
        }
        Ok(deleted)
    }

    async fn delete_others(
        &self,
        (first, to): (String, String),
        restored: &BTreeSet<String>,
    ) -> Result<usize, Exit> {
        let mut next = Some(first);
        let mut deleted = 0;
        while let Some(from) = next {
            let scan = Scan { from, to: to.clone(), limit: SCAN_ROWS, ..Scan::default() };
            let page = self.catalog.scan(&scan).await.map_err(failed)?;
            for item in page.items {
                if let Item::Row(key, _) = item
                    && !restored.contains(&*key)
                {
                    self.advance(|state| fenced(state, vec![(key.to_string(), None)])).await?;
                    deleted += 1;
                }
            }
            next = page.next;
        }
        Ok(deleted)
    }

    /// Commits what `plan` derives from the current state, until that succeeds or nothing is left to do.
    async fn advance(&self, plan: impl Fn(ImportState) -> Option<Commit>) -> Result<(), Exit> {
        let mut cause = String::new();
        for pause in BACKOFF {
            let Some(commit) = plan(self.state().await?) else { return Ok(()) };
            cause = match self.catalog.commit(&commit).await {
                Ok(CommitOutcome::Committed) => return Ok(()),
                Ok(CommitOutcome::Conflict) => {
                    "it is not empty: start over on empty directories".to_owned()
                }
                Ok(CommitOutcome::Unknown(problem)) | Err(problem) => {
                    tokio::time::sleep(pause).await;
                    format!("{problem}; repeat the command to resume")
                }
            };
        }
        Err(Exit::Failed(format!("cannot restore the S3 catalog: {cause}")))
    }

    fn progress(&self, position: u64) -> Progress {
        Progress {
            cluster: self.manifest.cluster.clone(),
            started_ms: self.manifest.started_ms,
            position,
        }
    }

    fn encoded(&self, position: u64) -> Result<Arc<str>, Exit> {
        serde_json::to_string(&self.progress(position)).map(Into::into).map_err(failed)
    }
}

/// Builds a commit that applies only if the progress row is unchanged since it was read. `None`
/// unless the import is running.
fn fenced(state: ImportState, rows: Vec<(String, Option<Arc<str>>)>) -> Option<Commit> {
    let ImportState::Running { revision, .. } = state else { return None };
    Some(Commit { expect: vec![(RESTORE_KEY.to_owned(), revision)], rows, ..Commit::default() })
}

#[cfg(test)]
mod tests;
