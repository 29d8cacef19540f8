//! The only path by which S3 changes the catalog.
//!
//! Whatever a transaction reads, including the absence of a row, becomes a condition of its commit.
//! A decision is therefore applied only to the state that it was based on. Only a conflict is
//! retried, with fresh reads; a commit whose outcome is unknown is never sent again. Every commit
//! is passed to the audit trail here.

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

/// The maximum number of attempts while other writers keep changing the same rows.
const MAX_ATTEMPTS: usize = 100;

/// The rows that a commit writes and deletes. If a key is changed twice, the last change wins.
#[derive(Clone, Default, Debug)]
pub struct Writes(BTreeMap<String, Option<Arc<str>>>);

impl Writes {
    pub fn put(&mut self, key: String, value: &impl RowValue) -> Result<()> {
        self.0.insert(key, Some(codec::encode(value)?));
        Ok(())
    }

    /// Adds `fields` to the counter row with this key.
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

    /// Returns the value that this commit will write to a row, if any.
    pub(crate) fn staged<T: RowValue>(&self, key: &str) -> Result<Option<T>> {
        self.0.get(key).and_then(Option::as_ref).map(|text| codec::decode(key, text)).transpose()
    }

    /// Returns the first `N` amounts that this commit adds to a counter row.
    pub(crate) fn added<const N: usize>(&self, key: &str) -> [i64; N] {
        counter::parse(self.0.get(key).and_then(Option::as_deref).unwrap_or_default())
    }

    /// Whether this commit writes or deletes the row.
    pub(crate) fn changes(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Returns the total size of all keys and values.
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
    /// A row that the request has already read, which serves the first [`Self::get`] of its key. If
    /// the row has changed since, the commit conflicts.
    pub(crate) prefetched: Option<Lookup>,
    conditions: Commit,
    /// The values of the rows that were looked up, kept only while the audit trail is recorded.
    /// They save the commit from reading them again.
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

    /// Makes each commit succeed only once a rollback that loses it would be detected. Use this for
    /// a change that protects data from deletion. A request that finds its change already made must
    /// still commit, because the attempt that made it may have failed before anchoring.
    pub fn anchored(self) -> Self {
        Self { is_anchored: true, ..self }
    }

    pub async fn lookup<const N: usize>(&mut self, keys: [String; N]) -> Result<[Lookup; N]> {
        let found = codec::lookup(self.catalog, keys).await?;
        found.iter().for_each(|lookup| self.require_unchanged(lookup));
        Ok(found)
    }

    /// Makes the commit conditional on the result of a lookup, whether that found a row or not.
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

    /// Reads the first `count` rows with a prefix. The commit becomes conditional on them, and on
    /// the gaps around them staying empty.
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

    /// Makes the commit conditional on a row that was read outside this transaction.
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

    /// Like [`Self::claim`] for many distinct rows, but faster, because it does not check for
    /// duplicate conditions.
    pub(crate) fn claim_all<T>(&mut self, rows: &[Stored<T>]) {
        for row in rows {
            self.conditions.expect.push((row.key.clone(), row.revision));
            self.writes.delete(row.key.clone());
        }
    }

    /// Returns the total size of the keys and values in the commit so far, including its conditions.
    pub(crate) fn bytes(&self) -> usize {
        let Commit { expect, expect_none, .. } = &self.conditions;
        let rows: usize = expect.iter().map(|(key, _)| key.len()).sum();
        let gaps: usize = expect_none.iter().map(|(from, to)| from.len() + to.len()).sum();
        rows + gaps + self.writes.bytes()
    }

    /// Commits, and returns true if the commit was applied or false on a conflict. The transaction
    /// is left empty for the next attempt.
    pub async fn commit(&mut self) -> Result<bool> {
        let rows = mem::take(&mut self.writes).0.into_iter().collect();
        let commit = Commit { rows, ..mem::take(&mut self.conditions) };
        if audit::is_recorded() {
            // Boxed to keep the future of an unaudited write small.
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

    /// Describes a commit's changes for the audit trail, first reading the earlier values that no
    /// lookup has seen. If one of them changes meanwhile, the commit conflicts.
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

    /// Whether the catalog durably shows every write of a commit whose outcome was unknown. If not,
    /// the outcome is still unknown.
    async fn is_visible(&self, commit: &Commit) -> bool {
        // Skip the rows that others may have changed already. The commit is atomic, so the
        // remaining rows prove it.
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

    /// Whether the rows that were read back are as durable, and if necessary as well anchored, as
    /// those of an acknowledged commit.
    async fn confirm(&self, expect: Vec<(String, u64)>) -> bool {
        if !self.catalog.confirm_durable(expect.clone()).await {
            return false;
        }
        let barrier = Commit { expect, ..Commit::default() };
        !self.is_anchored
            || self.catalog.commit_anchored(&barrier).await == Ok(CommitOutcome::Committed)
    }
}
