//! The backup's copy of the catalog, with an index and totals that follow its changes. All methods block.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufReader},
    path::Path,
    sync::Arc,
};

use dulse_catalog::changes::Position;
use dulse_s3::{KeyVersion, backup::References};
use dulse_shared::{clock::Clock, id::Fid};
use serde::{Deserialize, Serialize};

use super::reference_index;
use crate::directory::{CatalogEntry, CatalogState, Line, ReferenceSpool};

/// The approximate size of the chunks in which changes are sorted in memory.
const CHUNK_BYTES: usize = 16 << 20;
/// The estimated memory that a change takes besides its key and value, mostly for the row that it
/// replaces.
const ROW_OVERHEAD_BYTES: usize = 400;
/// The size up to which every run rereads the catalog's copy to verify it. A larger copy is
/// verified as often as `VERIFIED_BYTES_PER_SEC` allows, and at least once a week.
const VERIFIED_BYTES_PER_RUN: u64 = 512 << 10;
const VERIFIED_BYTES_PER_SEC: u64 = 8 << 10;
const MAX_VERIFY_INTERVAL_SECS: u64 = 7 * 86_400;

/// The new value of each changed row, or `None` if the row was deleted.
type Changes = BTreeMap<String, Option<Arc<str>>>;

/// The totals and the change log position of the catalog's copy, which the manifest stores for the
/// next run.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct CatalogSummary {
    pub(crate) position: Option<Position>,
    /// When all files were last read, in seconds since 1970.
    verified_secs: u64,
    rows: u64,
    pub(crate) references: u64,
    /// The master key versions in use, sorted, each with the number of rows that need it.
    master_keys: Vec<(KeyVersion, u64)>,
    /// Whether a needle is missing whose loss was not accepted before.
    pub(crate) lacks_needles: bool,
}

impl CatalogSummary {
    pub(crate) fn master_keys(&self) -> Vec<KeyVersion> {
        self.master_keys.iter().map(|(version, _)| version.clone()).collect()
    }

    /// Adds a row to the totals if `sign` is 1, or subtracts it if `sign` is -1. Returns the
    /// needles that the row references.
    fn count(&mut self, key: &str, value: &str, sign: i64) -> io::Result<Vec<Fid>> {
        let invalid =
            |problem| io::Error::other(format!("cannot read catalog row {key:?}: {problem}"));
        let mut references = References::default();
        let mut fids = references.add(key, value).map_err(invalid)?;
        for version in references.master_keys() {
            match self.master_keys.binary_search_by(|(known, _)| known.cmp(&version)) {
                Ok(index) => {
                    self.master_keys[index].1 =
                        self.master_keys[index].1.saturating_add_signed(sign)
                }
                Err(index) => self.master_keys.insert(index, (version, u64::from(sign > 0))),
            }
            self.master_keys.retain(|(_, rows)| *rows > 0);
        }
        fids.extend(references.finish());
        self.rows = self.rows.saturating_add_signed(sign);
        self.references = self.references.saturating_add_signed(sign * fids.len() as i64);
        Ok(fids)
    }
}

fn verify_interval_secs(copy_bytes: u64) -> u64 {
    let secs = copy_bytes.saturating_sub(VERIFIED_BYTES_PER_RUN) / VERIFIED_BYTES_PER_SEC;
    secs.min(MAX_VERIFY_INTERVAL_SECS)
}

pub(crate) struct CatalogCopy {
    pub(crate) state: CatalogState,
    pub(crate) summary: CatalogSummary,
    /// The needles that are referenced by the rows that this run has written.
    pub(crate) added: ReferenceSpool,
    /// Whether this copy updates the previous backup's copy, instead of being a full export.
    pub(crate) is_incremental: bool,
}

impl CatalogCopy {
    /// Counts the rows of a new export and builds its index of references. Creates a temporary file
    /// in `scratch`.
    pub(crate) fn of_export(mut state: CatalogState, scratch: &Path) -> io::Result<Self> {
        let mut summary = CatalogSummary::default();
        let mut added = ReferenceSpool::new_in(scratch)?;
        for row in state.catalog.verified_rows()? {
            let (key, value) = row?;
            added.add(summary.count(&key, &value, 1)?)?;
        }
        summary.verified_secs = Clock::System.wall_secs();
        reference_index::build(&mut state.references, &added)?;
        Ok(Self { state, summary, added, is_incremental: false })
    }

    /// Whether the copy may consist of more than its base file. A full copy does if rows changed
    /// while it was read.
    pub(crate) fn has_increments(&self) -> bool {
        self.is_incremental || self.state.catalog.entries().len() > 1
    }

    pub(crate) fn resume(state: CatalogState, scratch: &Path) -> io::Result<Self> {
        let mut summary = CatalogSummary::deserialize(&state.summary)?;
        let added = ReferenceSpool::new_in(scratch)?;
        let now_secs = Clock::System.wall_secs();
        if now_secs.abs_diff(summary.verified_secs) >= verify_interval_secs(state.catalog.bytes()) {
            state.catalog.verified_rows().and(state.references.verified_rows())?;
            summary.verified_secs = now_secs;
        }
        Ok(Self { state, summary, added, is_incremental: true })
    }

    /// Applies a file of changes, which are JSON pairs of key and value in any order.
    pub(crate) fn apply_all(&mut self, file: File) -> io::Result<()> {
        let mut changes = Changes::new();
        let mut bytes = 0;
        let mut has_resealed = false;
        let keys_before = self.summary.master_keys();
        for line in serde_json::Deserializer::from_reader(BufReader::new(file)).into_iter::<Line>()
        {
            let (key, value) = line?;
            bytes += ROW_OVERHEAD_BYTES + key.len() + value.as_deref().map_or(0, str::len);
            changes.insert(key, value);
            if bytes >= CHUNK_BYTES {
                has_resealed |= self.apply(std::mem::take(&mut changes))?;
                bytes = 0;
            }
        }
        has_resealed |= self.apply(changes)?;
        if has_resealed || self.summary.master_keys() != keys_before {
            // Drop the replaced rows, which hold secrets in plaintext or under a key that is being
            // retired.
            self.state.catalog.compact()?;
        }
        Ok(())
    }

    /// Applies one chunk of changes. Returns whether a row without needles has changed its master
    /// key.
    fn apply(&mut self, mut changes: Changes) -> io::Result<bool> {
        let old = self.state.catalog.get(changes.keys().map(String::as_str).collect())?;
        changes.retain(|key, value| old.get(key) != value.as_ref());
        let mut removed = Vec::new();
        let mut added = Vec::new();
        let mut has_resealed = false;
        for (key, value) in &changes {
            let keys_before = self.summary.master_keys.clone();
            if let Some(old) = old.get(key) {
                removed.extend(self.summary.count(key, old, -1)?);
            }
            if let Some(value) = value {
                let fids = self.summary.count(key, value, 1)?;
                has_resealed |= fids.is_empty()
                    && old.contains_key(key)
                    && self.summary.master_keys != keys_before;
                added.extend(fids);
            }
        }
        self.state.catalog.push(&mut changes.into_iter().map(Ok))?;
        reference_index::update(&mut self.state.references, &removed, &added)?;
        self.added.add(added).map(|()| has_resealed)
    }

    /// Returns the manifest entry and the state to publish. The caller must fill in the entry's
    /// reference counts.
    pub(crate) fn finish(mut self) -> io::Result<(CatalogEntry, CatalogState)> {
        self.state.summary = serde_json::to_value(&self.summary)?;
        let file = self.state.catalog.entries().first().copied().unwrap_or_default();
        Ok((CatalogEntry { file, rows: self.summary.rows, references: 0, missing: 0 }, self.state))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_smaller_copy_is_verified_more_often() {
        let intervals = [100 << 10, 1 << 20, 1 << 40].map(verify_interval_secs);
        assert_eq!(intervals, [0, 64, MAX_VERIFY_INTERVAL_SECS]);
    }
}
