//! Rebuilds catalog rows from the records of quarantined needles. A rebuild never deletes a needle.
//!
//! A needle's record does not say whether its upload was acknowledged. So a candidate (an upload
//! found in quarantine) that would displace an existing version stays in quarantine unless the
//! operator asks for it. Whatever a rebuild finds to be garbage is retained as garbage, so that
//! repeating the rebuild changes nothing.

mod adoption;
mod buckets;
mod outdated_catalog;
mod parts;

use std::collections::{BTreeMap, BTreeSet};

use dulse_s3_store::{
    data::{needles::Needle, record::Record, storage::Storage},
    error::{Error, Result},
    metadata::{
        codec::{self, Stored},
        endpoints::recorded,
        events::targets,
        gc::garbage::{Garbage, QUEUES},
        keys::{self, Table},
        recovery::{
            outdated::{self, Marker},
            restore,
        },
        store::Store,
    },
};

pub use self::adoption::OnConflict;
use self::{
    adoption::{AdoptionOutcome, Candidate, RebuildOptions},
    buckets::RequiredSettings,
};
use crate::workers::{
    quarantine::{self, Quarantined, UnreferencedRows},
    recount,
    references::filter_map,
    retained,
};

/// The maximum number of conflicts, and of failures, that a report lists by name.
const MAX_NAMED: usize = 10_000;

/// The result of a rebuild.
#[derive(Default, Debug)]
pub struct RebuildReport {
    /// The number of object versions that were restored to the catalog.
    pub adopted: u64,
    /// The names of the first 10,000 objects that conflict with the catalog, and that
    /// [`OnConflict::Replace`] would restore.
    pub conflicts: Vec<String>,
    /// The number of conflicts beyond those in `conflicts`.
    pub more_conflicts: u64,
    /// The number of uploads that were not restored because they are incomplete or were
    /// overwritten. They stay in quarantine.
    pub skipped: u64,
    /// How many of the `skipped` uploads were overwritten.
    pub overwritten: u64,
    /// A message for each of the first 10,000 uploads that could not be restored, with the reason.
    pub failures: Vec<String>,
    /// The number of failures beyond those in `failures`.
    pub more_failures: u64,
    /// For each bucket name, the number of uploads that stay in quarantine because the name now
    /// belongs to another bucket.
    pub bucket_conflicts: BTreeMap<String, u64>,
    /// Buckets that were recreated, without their owner and settings.
    pub created_buckets: BTreeSet<String>,
    /// Buckets whose lifecycle rules were disabled because the catalog was outdated.
    pub disabled_lifecycles: Vec<String>,
    /// The number of deleted, overwritten or rejected uploads that an outdated catalog had
    /// released. They stay in quarantine, and no rebuild restores them unless they are undeleted.
    pub quarantined_garbage: u64,
    /// The number of deleted or overwritten uploads that the `undelete` option made restorable
    /// again.
    pub undeleted: u64,
    /// The number of uploads that [`RebuildRun::restores_nothing`] left in quarantine as if they
    /// were deleted.
    pub declined: u64,
    /// Whether the catalog was marked as outdated when the rebuild began.
    pub was_outdated: bool,
    /// Whether the catalog is still marked as outdated after the rebuild.
    pub is_outdated: bool,
    /// Whether an upload could not be restored because of a transient error.
    has_transient_failure: bool,
}

impl RebuildReport {
    /// Whether another rebuild could restore more objects. A purge must not run while that is so.
    fn has_left_objects(&self) -> bool {
        !self.conflicts.is_empty()
            || !self.bucket_conflicts.is_empty()
            || self.has_transient_failure
    }

    fn record(&mut self, name: String, outcome: Result<AdoptionOutcome>) {
        self.has_transient_failure |= outcome.as_ref().is_err_and(|error| {
            matches!(error, Error::Contention | Error::OutcomeUnknown(_) | Error::Cluster(_))
                && !error.is_corruption()
        });
        match outcome {
            Ok(AdoptionOutcome::Adopted) => self.adopted += 1,
            Ok(AdoptionOutcome::Conflict) if self.conflicts.len() >= MAX_NAMED => {
                self.more_conflicts += 1
            }
            Ok(AdoptionOutcome::Conflict) => self.conflicts.push(name),
            Ok(AdoptionOutcome::BucketConflict(bucket)) => {
                *self.bucket_conflicts.entry(bucket).or_default() += 1
            }
            Ok(AdoptionOutcome::Incomplete) => self.skipped += 1,
            Ok(AdoptionOutcome::Superseded) => {
                self.skipped += 1;
                self.overwritten += 1;
            }
            Ok(AdoptionOutcome::Declined) => self.declined += 1,
            Err(_) if self.failures.len() >= MAX_NAMED => self.more_failures += 1,
            Err(error) => self.failures.push(format!("{name}: {error}")),
        }
    }
}

/// One rebuild and its options. It must begin before the volumes are scanned.
#[derive(Debug)]
pub struct RebuildRun {
    /// What to do with a quarantined upload that conflicts with the catalog's version.
    pub on_conflict: OnConflict,
    /// The buckets that may receive the objects of a different bucket with the same name.
    pub into_buckets: Vec<String>,
    /// Whether the scan missed a volume. An outdated catalog then stays marked as outdated, and its
    /// deletions stay paused.
    pub is_partial: bool,
    /// The buckets and key prefixes whose deleted and overwritten uploads in quarantine may be
    /// restored again.
    pub undelete: Vec<(String, String)>,
    /// Whether to restore nothing, and leave all uploads in quarantine as if they were deleted.
    /// That also ends the pause of an outdated catalog.
    pub restores_nothing: bool,
    marker: Option<Stored<Marker>>,
}

impl RebuildRun {
    pub async fn begin(store: &Store, on_conflict: OnConflict) -> Result<Self> {
        Ok(Self {
            on_conflict,
            into_buckets: Vec::new(),
            is_partial: false,
            undelete: Vec::new(),
            restores_nothing: false,
            marker: outdated::marker(store.catalog()).await?,
        })
    }

    pub async fn finish(&self, storage: &Storage) -> Result<RebuildReport> {
        let store = &storage.store;
        restore::require_finished(&mut store.begin()).await?;
        let mut report = RebuildReport {
            created_buckets: buckets::restore_lost(store).await?,
            was_outdated: self.marker.is_some(),
            ..RebuildReport::default()
        };
        let rescued = match &self.marker {
            Some(marker) => outdated_catalog::rescue_parts(storage, marker).await,
            None => quarantine::add_aborted_parts(storage).await,
        };
        match rescued {
            // Garbage may be on the missing volumes. An outdated catalog stays paused, and the next
            // rebuild repeats this step.
            Err(error @ Error::Cluster(_)) if self.is_partial => {
                report.failures.push(format!("parts of multipart uploads: {error}"))
            }
            result => result?,
        }
        report.undeleted = self.undelete(storage).await?;
        let mut confirmed = UnreferencedRows::new(storage);
        while let Some(rows) = confirmed.next_page().await? {
            self.decide_page(storage, rows, &mut report).await?;
        }
        if let Some(marker) = &self.marker {
            report.disabled_lifecycles = outdated_catalog::disable_lifecycle(store).await?;
            if !self.is_partial && !report.has_left_objects() {
                #[cfg(test)]
                if dulse_s3_store::flaw::Flaw::RestorableGarbage.is_active() {
                    outdated_catalog::rescue_garbage(
                        storage,
                        &QUEUES.map(Table::prefix),
                        |_, _| true,
                    )
                    .await?;
                }
                report.quarantined_garbage = retained::retain_queued(storage).await?;
                outdated_catalog::remove_marker(store, marker).await?;
            }
        }
        // A catalog that has lost rows may have lost endpoints too.
        if report.was_outdated || !report.created_buckets.is_empty() {
            recorded::learn_again(store).await?;
        }
        // A salvage may have dropped rows that the counters include.
        recount::mark(store, |_| true).await?;
        report.is_outdated = outdated::marker(store.catalog()).await?.is_some();
        #[cfg(test)]
        if dulse_s3_store::flaw::Flaw::RebuildBypassesReplication.is_active() {
            return Ok(report);
        }
        targets::restart_scans(store).await?;
        Ok(report)
    }

    fn choices(&self) -> RebuildOptions<'_> {
        RebuildOptions {
            on_conflict: self.on_conflict,
            into_buckets: &self.into_buckets,
            restores_nothing: self.restores_nothing,
        }
    }

    async fn undelete(&self, storage: &Storage) -> Result<u64> {
        if self.undelete.is_empty() {
            return Ok(0);
        }
        let is_named = |Needle { record, .. }: &Needle| {
            let mut named = self.undelete.iter();
            named.any(|(bucket, prefix)| record.bucket == *bucket && record.key.starts_with(prefix))
        };
        // Unless the catalog is outdated, the collector may be deleting any garbage that is not
        // retained.
        let prefixes = match self.marker {
            Some(_) => QUEUES.map(Table::prefix).to_vec(),
            None => vec![keys::retained_garbage()],
        };
        let matches = |_: &Garbage, needles: &[Needle]| needles.iter().any(is_named);
        outdated_catalog::rescue_garbage(storage, &prefixes, matches).await
    }

    async fn decide_page(
        &self,
        storage: &Storage,
        rows: Vec<Quarantined>,
        report: &mut RebuildReport,
    ) -> Result<()> {
        let mut by_key: BTreeMap<String, Vec<Quarantined>> = BTreeMap::new();
        for row in rows {
            by_key.entry(keys::object(row.value.record.path())).or_default().push(row);
        }
        let mut keys: Vec<Vec<Candidate<'_>>> =
            by_key.values().map(|rows| Candidate::newest_first(rows)).collect();
        if !self.restores_nothing {
            keys = filter_map(keys, |key| adoption::assemble_key(storage, key)).await?;
            let complete = keys.iter().flatten().filter_map(Candidate::record_if_complete);
            let created = self.prepare_buckets(&storage.store, complete.collect()).await?;
            report.created_buckets.extend(created);
        }
        let outcomes = filter_map(keys, |key| adoption::decide_key(storage, key, self.choices()));
        for (name, outcome) in outcomes.await?.into_iter().flatten() {
            report.record(name, outcome);
        }
        Ok(())
    }

    /// Creates or adapts the buckets that these records need, and returns the names of the created
    /// ones. Runs before objects are restored, because changing a bucket would conflict with their
    /// commits.
    async fn prepare_buckets(&self, store: &Store, records: Vec<&Record>) -> Result<Vec<String>> {
        let mut by_bucket: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
        for record in records {
            by_bucket.entry(&record.bucket).or_default().push(record);
        }
        let mut created = Vec::new();
        for (name, mut records) in by_bucket {
            if let Some(bucket) = codec::get(store.catalog(), keys::bucket(name)).await? {
                records.retain(|record| self.choices().may_enter(&bucket.value, record));
            }
            if let Some(needs) =
                records.iter().map(|record| RequiredSettings::of(&record.object)).max()
                && buckets::ensure(store, name, needs).await?
            {
                created.push(name.to_owned());
            }
        }
        Ok(created)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_that_may_pass_calls_for_another_rebuild() {
        let mut report = RebuildReport::default();
        report.record(String::new(), Err(Error::Corrupt(String::new())));
        assert!(!report.has_left_objects());
        report.record(String::new(), Err(Error::Contention));
        assert!(report.has_left_objects());
    }

    #[test]
    fn a_report_counts_what_it_has_no_room_to_name() {
        let mut report = RebuildReport::default();
        for n in 0..MAX_NAMED + 3 {
            report.record(n.to_string(), Ok(AdoptionOutcome::Conflict));
            report.record(n.to_string(), Err(Error::Contention));
        }
        assert_eq!((report.conflicts.len(), report.more_conflicts), (MAX_NAMED, 3));
        assert_eq!((report.failures.len(), report.more_failures), (MAX_NAMED, 3));
    }
}
