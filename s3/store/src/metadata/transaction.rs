//! The only path by which S3 changes the catalog.
//!
//! Whatever a transaction reads becomes a condition of its commit, absences included, so a decision is
//! applied only to the state that it was made on. Only a conflict is retried, with fresh reads. A commit
//! whose outcome is unknown is never sent again. Every commit passes the audit trail here.

mod changes;

use std::{collections::BTreeMap, mem, sync::Arc};

use dulse_catalog::{Catalog, Commit, CommitOutcome, counter};
use dulse_shared::wire::behind_all;

use self::changes::{RowChange, describe, is_audited};
use super::{
    codec::{self, Lookup, RowValue, Stored},
    keys::Table,
    walk::Walk,
};
use crate::{
    audit::{self, Change, InFlight},
    error::{Error, Result},
};

/// Attempts while other writers keep changing the same rows.
const MAX_ATTEMPTS: usize = 100;

/// Rows to write and delete. The last change of a key wins.
#[derive(Clone, Default, Debug)]
pub struct Writes(BTreeMap<String, Option<Arc<str>>>);

impl Writes {
    pub fn put(&mut self, key: String, value: &impl RowValue) -> Result<()> {
        self.0.insert(key, Some(codec::encode(value)?));
        Ok(())
    }

    /// Adds to a counter.
    pub fn add(&mut self, key: String, fields: &[i64]) {
        let added = counter::encode(fields);
        let slot = self.0.entry(key).or_default();
        *slot = Some(
            slot.as_ref().map_or(added.clone(), |earlier| counter::add(Some(earlier), &added)),
        );
    }

    pub fn delete(&mut self, key: String) {
        self.0.insert(key, None);
    }

    /// The value that is to be written to a row.
    pub(crate) fn staged<T: RowValue>(&self, key: &str) -> Result<Option<T>> {
        self.0.get(key).and_then(Option::as_ref).map(|text| codec::decode(key, text)).transpose()
    }

    /// Whether a row is to be written or deleted.
    pub(crate) fn changes(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Of all keys and values.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|(key, value)| key.len() + value.as_deref().map_or(0, str::len)).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// An optimistic transaction: read, decide, commit, and start over on a conflict.
pub struct Transaction<'a> {
    pub catalog: &'a dyn Catalog,
    pub writes: Writes,
    /// A row that the request has read already, for the first [`Self::get`] of its key. If it has changed
    /// since, the commit conflicts.
    pub(crate) prefetched: Option<Lookup>,
    conditions: Commit,
    /// The values of the rows that were looked up, while changes are recorded. They save the commit a read.
    seen: BTreeMap<String, Option<Arc<str>>>,
    conflicts: usize,
    is_anchored: bool,
}

impl<'a> Transaction<'a> {
    pub fn new(catalog: &'a dyn Catalog) -> Self {
        Self {
            catalog,
            writes: Writes::default(),
            prefetched: None,
            conditions: Commit::default(),
            seen: BTreeMap::new(),
            conflicts: 0,
            is_anchored: false,
        }
    }

    /// For a change that can make deletion less eager: each commit succeeds only once a rollback that loses
    /// it would be detected. A request that finds its change made already must still commit, since the
    /// attempt that made it may have failed before that point.
    pub fn anchored(self) -> Self {
        Self { is_anchored: true, ..self }
    }

    pub async fn lookup<const N: usize>(&mut self, keys: [String; N]) -> Result<[Lookup; N]> {
        let found = codec::lookup(self.catalog, keys).await?;
        found.iter().for_each(|lookup| self.require_unchanged(lookup));
        Ok(found)
    }

    /// Makes the commit depend on the result of a lookup, be it a row or an absence.
    pub(crate) fn require_unchanged(&mut self, Lookup { key, row }: &Lookup) {
        self.conditions.expect.push((key.clone(), row.as_ref().map_or(0, |row| row.revision)));
        if audit::is_recorded() {
            self.seen.insert(key.clone(), row.as_ref().map(|row| row.value.clone()));
        }
    }

    pub async fn get<T: RowValue>(&mut self, key: String) -> Result<Option<Stored<T>>> {
        if let Some(found) = self.prefetched.take_if(|found| found.key == key) {
            self.require_unchanged(&found);
            return found.decode();
        }
        let [found] = self.lookup([key]).await?;
        found.decode()
    }

    /// The first `count` rows with a prefix. The gaps around them become conditions too.
    pub async fn first<T: RowValue>(
        &mut self,
        prefix: String,
        count: usize,
    ) -> Result<Vec<Stored<T>>> {
        let end = behind_all(&prefix).unwrap_or_default();
        let rows = Walk::new(self.catalog, prefix.clone()).page_size(count).take(count).await?;
        let mut gap_start = prefix;
        for row in &rows {
            self.require(row);
            self.conditions.expect_none.push((gap_start, row.key.clone()));
            gap_start = format!("{}\0", row.key);
        }
        if rows.len() < count {
            self.conditions.expect_none.push((gap_start, end));
        }
        Ok(rows)
    }

    /// Makes the commit depend on a row that was read outside this transaction.
    pub fn require<T>(&mut self, row: &Stored<T>) {
        let is_known =
            |(key, revision): &(String, u64)| *revision == row.revision && *key == row.key;
        if !self.conditions.expect.iter().any(is_known) {
            self.conditions.expect.push((row.key.clone(), row.revision));
        }
    }

    pub fn require_absent(&mut self, key: String) {
        self.conditions.expect.push((key, 0));
    }

    /// Deletes a row, provided that it is unchanged.
    pub fn claim<T>(&mut self, row: &Stored<T>) {
        self.require(row);
        self.writes.delete(row.key.clone());
    }

    /// Like [`Self::claim`] for many different rows, without its search for an equal condition.
    pub(crate) fn claim_all<T>(&mut self, rows: &[Stored<T>]) {
        for row in rows {
            self.conditions.expect.push((row.key.clone(), row.revision));
            self.writes.delete(row.key.clone());
        }
    }

    /// Returns whether the commit was applied, and leaves the transaction empty for the next attempt.
    pub async fn commit(&mut self) -> Result<bool> {
        let rows = mem::take(&mut self.writes).0.into_iter().collect();
        let commit = Commit { rows, ..mem::take(&mut self.conditions) };
        if audit::is_recorded() {
            // Boxed, or the future of every write would be as large.
            return Box::pin(self.send_recorded(&commit)).await;
        }
        self.send(&commit).await
    }

    async fn send_recorded(&mut self, commit: &Commit) -> Result<bool> {
        let in_flight = InFlight::new(self.changes_of(commit).await?);
        let result = self.send(commit).await;
        match &result {
            Ok(true) => in_flight.committed(),
            Err(Error::OutcomeUnknown(_)) => drop(in_flight),
            Ok(false) | Err(_) => in_flight.not_applied(),
        }
        result
    }

    /// Reads the earlier values that no lookup has seen. If one changes meanwhile, the commit conflicts.
    async fn changes_of(&mut self, commit: &Commit) -> Result<Vec<Change>> {
        let mut seen = mem::take(&mut self.seen);
        let audited: Vec<_> = commit.rows.iter().filter(|(key, _)| is_audited(key)).collect();
        let mut unseen: Vec<String> = audited.iter().map(|(key, _)| key.clone()).collect();
        unseen.retain(|key| !seen.contains_key(key));
        if !unseen.is_empty() {
            let rows = self.catalog.get(&unseen).await?;
            seen.extend(unseen.into_iter().zip(rows.into_iter().map(|row| Some(row?.value))));
        }
        let rows = audited.into_iter().map(|(key, value)| RowChange {
            key,
            before: seen.get(key).and_then(Option::as_deref),
            after: value.as_deref(),
        });
        Ok(describe(&rows.collect::<Vec<_>>()))
    }

    async fn send(&mut self, commit: &Commit) -> Result<bool> {
        let outcome = if self.is_anchored {
            self.catalog.commit_anchored(commit).await?
        } else {
            self.catalog.commit(commit).await?
        };
        match outcome {
            CommitOutcome::Committed => Ok(true),
            CommitOutcome::Conflict => {
                self.conflicts += 1;
                if self.conflicts < MAX_ATTEMPTS { Ok(false) } else { Err(Error::Contention) }
            }
            CommitOutcome::Unknown(problem) if commit.rows.is_empty() => Err(problem.into()),
            CommitOutcome::Unknown(_) if self.is_visible(commit).await => Ok(true),
            CommitOutcome::Unknown(problem) => Err(Error::OutcomeUnknown(problem)),
        }
    }

    /// Whether the catalog shows every write of a commit. If not, the outcome is still unknown.
    async fn is_visible(&self, commit: &Commit) -> bool {
        // Others change these at once, and the commit is atomic, so the remaining rows speak for them.
        let is_shared = |key: &str| {
            counter::is_counter(key) || Table::Events.contains(key) || Table::Slots.contains(key)
        };
        let rows = || commit.rows.iter().filter(|(key, _)| !is_shared(key));
        // An absent row alone proves nothing: another commit may have moved or replaced it.
        if rows().all(|(_, value)| value.is_none()) {
            return false;
        }
        let keys: Vec<String> = rows().map(|(key, _)| key.clone()).collect();
        let Ok(found) = self.catalog.get(&keys).await else { return false };
        let values = found.iter().map(|row| row.as_ref().map(|row| &row.value));
        let revisions = found.iter().map(|row| row.as_ref().map_or(0, |row| row.revision));
        values.eq(rows().map(|(_, value)| value.as_ref()))
            && self.confirm(keys.into_iter().zip(revisions).collect()).await
    }

    /// Whether rows that were read back are as safe as those of an acknowledged commit.
    async fn confirm(&self, expect: Vec<(String, u64)>) -> bool {
        if !self.catalog.confirm_durable(expect.clone()).await {
            return false;
        }
        let barrier = Commit { expect, ..Commit::default() };
        !self.is_anchored
            || self.catalog.commit_anchored(&barrier).await == Ok(CommitOutcome::Committed)
    }
}
