//! Turns a run's copies into the next generation, and decides whether that is complete.

use std::{collections::BTreeSet, path::PathBuf};

use dulse_client::error::ClientError;
use dulse_shared::clock::Clock;

use super::{BackupWriter, sink};
use crate::directory::{
    CatalogEntry, Manifest,
    catalog_state::CatalogState,
    damage::Damage,
    names::CATALOG,
    older_files,
    publication::{Publication, RetentionOutcome},
    retention::GenerationState,
};

impl BackupWriter {
    /// Replaces the previous backup atomically. In a directory that keeps generations, it adds one.
    /// Unless `is_catalog_complete`, the new generation counts as incomplete.
    pub fn publish(
        mut self,
        catalog: CatalogEntry,
        is_catalog_complete: bool,
    ) -> Result<(Manifest, Option<RetentionOutcome>), ClientError> {
        self.next.catalog = Some(catalog);
        self.next.volumes = self.volumes().map(|(entry, _)| entry.clone()).collect();
        self.set.cursors.retain(|id, _| self.set.copies.contains_key(id));
        let now_ms = Clock::System.wall_ns() / 1_000_000;
        self.next = Manifest {
            master_keys: self.master_keys.clone(),
            cursors: self.set.cursors.clone(),
            decisions: Some(self.decisions.clone()),
            increments: self.catalog_state.as_ref().map(CatalogState::increments),
            ended_ms: Some(now_ms),
            ..self.next
        };
        let state = if is_catalog_complete && self.next.is_complete() {
            GenerationState::Complete
        } else {
            GenerationState::Incomplete
        };
        let damaged = self.damaged_generations();
        let needed = self.needed_files();
        let publication = Publication {
            dir: &self.dir,
            previous: self.previous.as_ref(),
            manifest: &mut self.next,
            needed,
        };
        let published = match self.retention {
            Some(retention) => {
                let mut history =
                    self.previous.as_ref().map(|it| it.history.clone()).unwrap_or_default();
                history.set_retention(retention, self.is_retention_immediate, now_ms);
                publication.add_to(history, state, &damaged).map(Some)
            }
            None => publication.replace().map(|()| None),
        };
        let retained = published.map_err(sink(self.dir.path()))?;
        let mut remaining = Damage { latest: 1, ..Damage::default() };
        if let Some(RetentionOutcome { number, vanished, damaged, .. }) = &retained {
            remaining.latest = *number;
            remaining.generations = damaged.iter().chain(vanished).copied().collect();
        }
        self.set.damaged.iter().for_each(|id| remaining.add_volume(*id));
        self.damage_note.replace_after_run(self.dir.path(), &remaining);
        Ok((self.next, retained))
    }

    fn needed_files(&self) -> BTreeSet<PathBuf> {
        let mut needed: BTreeSet<PathBuf> =
            self.volumes().flat_map(|(entry, dir)| entry.paths(dir)).collect();
        match &self.catalog_state {
            Some(state) => needed.extend(state.paths()),
            None => needed.extend(self.next.catalog.map(|_| self.staging().join(CATALOG))),
        }
        needed
    }

    /// The earlier generations that failed verification, that have lost a file, or that use a
    /// volume's copy which this run found unusable.
    fn damaged_generations(&self) -> BTreeSet<u64> {
        let mut damaged = self.damage.generations.clone();
        if let Some(previous) = &self.previous {
            damaged.extend(older_files::vanished(self.dir.path(), &previous.history));
            let unusable =
                self.set.unusable.iter().filter_map(|id| previous.generation_of_copy(*id));
            let first = unusable.min().unwrap_or(u64::MAX);
            let numbers = previous.history.generations.iter().map(|generation| generation.number);
            damaged.extend(numbers.filter(|number| *number >= first));
        }
        damaged
    }
}
