//! Rebuilds catalog rows from the records of quarantined needles. It never releases a needle.
//!
//! A needle's record does not say whether its upload was accepted. So a candidate that would displace an
//! existing version stays in quarantine unless the operator asks for it.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use md5::{Digest, Md5};

use super::{
    quarantine::{self, Quarantined},
    rebuild_buckets::{self, Needs},
    rebuild_outdated,
    rebuild_parts::{self, MultipartPlan},
    recount,
    references::filter_map,
};
use crate::{
    data::{
        checksums,
        encryption::{read::read_plaintext, segments},
        record::Record,
        storage::Storage,
    },
    error::{Error, Result},
    metadata::{
        acl::Acl,
        codec::{self, Stored},
        encryption::{
            activation, digests,
            envelope::{self, DataKey},
        },
        history::History,
        keys::{self, ObjectPath, Table},
        object_lock::{self, Governance},
        objects::{Purpose, read_history},
        outdated::{self, Marker},
        restore,
        rows::{Bucket, Object, Piece, fids},
        store::Store,
        transaction::Transaction,
    },
};

/// What a rebuild does with a candidate that is newer than the catalog's version, or outlived its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnConflict {
    /// Report it, and leave it in quarantine.
    Keep,
    /// Adopt it. A version that it replaces goes into quarantine.
    Replace,
}

/// The most conflicts, and the most failures, that a report names.
const MAX_NAMED: usize = 10_000;
const MAX_ADOPTION_ATTEMPTS: usize = 3;

/// The result of a rebuild.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct RebuildReport {
    /// Object versions that are back in the catalog.
    pub adopted: u64,
    /// The first 10,000 candidates that [`OnConflict::Replace`] would adopt.
    pub conflicts: Vec<String>,
    /// The number of further ones.
    pub more_conflicts: u64,
    /// Candidates that are incomplete or were overwritten. They stay in quarantine.
    pub skipped: u64,
    /// The first 10,000 candidates that could not be adopted, and why.
    pub failures: Vec<String>,
    /// The number of further ones.
    pub more_failures: u64,
    /// How many candidates stay in quarantine because another bucket now has their bucket's name.
    pub bucket_conflicts: BTreeMap<String, u64>,
    /// Buckets that were recreated, without their owner and settings.
    pub created_buckets: BTreeSet<String>,
    /// Buckets whose lifecycle rules were disabled because the catalog was outdated.
    pub disabled_lifecycles: Vec<String>,
    /// Deleted, overwritten or rejected uploads that an outdated catalog had released.
    pub quarantined_garbage: u64,
    /// Whether recent uploads were left out because the cluster is at feature level 1.
    pub skipped_open_batches: bool,
    /// Whether the catalog was marked as outdated.
    pub was_outdated: bool,
    /// Whether it still is.
    pub is_outdated: bool,
    /// Whether a candidate failed for a reason that may pass.
    has_transient_failure: bool,
}

impl RebuildReport {
    /// Whether another rebuild could restore more. Until then a purge must not run.
    fn has_left_objects(&self) -> bool {
        !self.conflicts.is_empty()
            || !self.bucket_conflicts.is_empty()
            || self.has_transient_failure
    }

    fn record(&mut self, name: String, outcome: Result<Outcome>) {
        self.has_transient_failure |= outcome.as_ref().is_err_and(|error| {
            matches!(error, Error::Contention | Error::OutcomeUnknown(_) | Error::Cluster(_))
                && !error.is_corruption()
        });
        match outcome {
            Ok(Outcome::Adopted) => self.adopted += 1,
            Ok(Outcome::Conflict) if self.conflicts.len() >= MAX_NAMED => self.more_conflicts += 1,
            Ok(Outcome::Conflict) => self.conflicts.push(name),
            Ok(Outcome::BucketConflict(bucket)) => {
                *self.bucket_conflicts.entry(bucket).or_default() += 1
            }
            Ok(Outcome::Skipped) => self.skipped += 1,
            Err(_) if self.failures.len() >= MAX_NAMED => self.more_failures += 1,
            Err(error) => self.failures.push(format!("{name}: {error}")),
        }
    }
}

enum Outcome {
    Adopted,
    Conflict,
    BucketConflict(String),
    Skipped,
}

/// The quarantined needles of one upload attempt.
#[derive(Clone)]
struct Candidate<'a> {
    path: ObjectPath<'a>,
    object: Object,
    /// By offset. A needle that was written twice has the same bytes both times.
    needles: BTreeMap<u64, &'a Quarantined>,
}

/// One rebuild. It begins before the volumes are scanned.
#[derive(Debug)]
pub struct RebuildRun {
    /// What to do with candidates that compete with the catalog's version.
    pub on_conflict: OnConflict,
    /// Buckets that may receive the objects of another bucket with their name.
    pub into_buckets: Vec<String>,
    /// Whether the scan missed a volume. An outdated catalog then stays paused.
    pub is_partial: bool,
    marker: Option<Stored<Marker>>,
    skips_open_batches: bool,
}

impl RebuildRun {
    pub(crate) async fn begin(store: &Store, on_conflict: OnConflict) -> Result<Self> {
        Ok(Self {
            on_conflict,
            into_buckets: Vec::new(),
            is_partial: false,
            marker: outdated::marker(store.catalog()).await?,
            skips_open_batches: !quarantine::are_seals_enforced(store).await?
                && store.walk(Table::OpenBatches.prefix()).peek().await?.is_some(),
        })
    }

    pub(crate) async fn finish(&self, storage: &Storage) -> Result<RebuildReport> {
        let store = &storage.store;
        restore::require_finished(&mut store.begin()).await?;
        let mut report = RebuildReport {
            created_buckets: rebuild_buckets::restore_lost(store).await?,
            skipped_open_batches: self.skips_open_batches,
            was_outdated: self.marker.is_some(),
            ..RebuildReport::default()
        };
        if let Some(marker) = &self.marker {
            match rebuild_outdated::rescue_parts(storage, marker).await {
                // Garbage may lie on the missing volumes. The pause goes on, so the next run repeats this.
                Err(error @ Error::Cluster(_)) if self.is_partial => {
                    report.failures.push(format!("parts of multipart uploads: {error}"))
                }
                result => result?,
            }
        }
        adopt_quarantined(storage, self, &mut report).await?;
        if let Some(marker) = &self.marker {
            report.disabled_lifecycles = rebuild_outdated::disable_lifecycle(store).await?;
            if !self.skips_open_batches && !self.is_partial && !report.has_left_objects() {
                // After the adoptions: most of it was rightly deleted or rejected.
                report.quarantined_garbage =
                    rebuild_outdated::rescue_garbage(storage, |_| true).await?;
                rebuild_outdated::remove_marker(store, marker).await?;
            }
        }
        // A salvage may have dropped rows that the counters include.
        recount::mark(store, |_| true).await?;
        report.is_outdated = outdated::marker(store.catalog()).await?.is_some();
        Ok(report)
    }

    /// Another bucket of the same name may have another owner. One that a rebuild created has none.
    fn may_enter(&self, bucket: &Bucket, record: &Record) -> bool {
        record.is_of(bucket)
            || bucket.owner.is_empty()
            || self.into_buckets.contains(&record.bucket)
    }

    /// Runs before the adoptions, with which a change of their bucket would conflict.
    async fn prepare_buckets(&self, store: &Store, rows: &[Quarantined]) -> Result<Vec<String>> {
        let mut by_bucket: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
        for record in rows.iter().map(|row| &row.value.record).filter(|it| it.part.is_none()) {
            by_bucket.entry(&record.bucket).or_default().push(record);
        }
        let mut created = Vec::new();
        for (name, mut records) in by_bucket {
            if let Some(bucket) = codec::get(store.catalog(), keys::bucket(name)).await? {
                records.retain(|record| self.may_enter(&bucket.value, record));
            }
            if let Some(needs) = records.iter().map(|record| Needs::of(&record.object)).max()
                && rebuild_buckets::ensure(store, name, needs).await?
            {
                created.push(name.to_owned());
            }
        }
        Ok(created)
    }
}

async fn adopt_quarantined(
    storage: &Storage,
    run: &RebuildRun,
    report: &mut RebuildReport,
) -> Result<()> {
    let mut walk = storage.store.walk(Table::Quarantine.prefix());
    while let Some(rows) = quarantine::next_confirmed(storage, &mut walk).await? {
        report.created_buckets.extend(run.prepare_buckets(&storage.store, &rows).await?);
        let mut by_key: BTreeMap<String, Vec<Quarantined>> = BTreeMap::new();
        for row in rows {
            by_key.entry(keys::object(row.value.record.path())).or_default().push(row);
        }
        let adopt_all =
            async |rows: Vec<Quarantined>| Ok(Some(adopt_key(storage, &rows, run).await));
        for (name, outcome) in
            filter_map(by_key.into_values().collect(), adopt_all).await?.into_iter().flatten()
        {
            report.record(name, outcome);
        }
    }
    Ok(())
}

/// Newest first, so that older versions go below it and overwritten ones are skipped.
async fn adopt_key(
    storage: &Storage,
    rows: &[Quarantined],
    run: &RebuildRun,
) -> Vec<(String, Result<Outcome>)> {
    let mut candidates: BTreeMap<u64, Candidate<'_>> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.value.record.part.is_none()) {
        let record = &row.value.record;
        let new = || Candidate {
            path: record.path(),
            object: record.object.clone(),
            needles: BTreeMap::new(),
        };
        candidates
            .entry(record.object.stamp)
            .or_insert_with(new)
            .needles
            .insert(record.offset, row);
    }
    let mut outcomes = Vec::new();
    while let Some((_, candidate)) = candidates.pop_last() {
        let name = candidate.path.to_string();
        let mut outcome = adopt(storage, candidate.clone(), rows, run).await;
        // Counting a recreated bucket's usage changes its row, on which the steps of an adoption depend.
        for _ in 1..MAX_ADOPTION_ATTEMPTS {
            if matches!(outcome, Err(Error::Contention)) {
                outcome = adopt(storage, candidate.clone(), rows, run).await;
            }
        }
        // After a passing failure, an older version must not take the newer one's place.
        let must_wait = outcome.as_ref().is_err_and(|error| !error.is_corruption());
        outcomes.push((name, outcome));
        if must_wait {
            break;
        }
    }
    outcomes
}

async fn adopt(
    storage: &Storage,
    mut candidate: Candidate<'_>,
    siblings: &[Quarantined],
    run: &RebuildRun,
) -> Result<Outcome> {
    let store = &storage.store;
    let Some(chunks) = candidate.assemble(storage).await? else { return Ok(Outcome::Skipped) };
    let record_stamp = candidate.object.stamp;
    let mut txn = store.begin();
    let mut history = match candidate.position(storage, &mut txn, run).await? {
        Ok(history) => history,
        Err(outcome) => return Ok(outcome),
    };
    let (path, object, mut upload_row) = (candidate.path, &mut candidate.object, None);
    if let Some(upload) = &object.upload {
        let envelope = object.encryption.clone();
        match MultipartPlan::new(storage, path, &upload.id, envelope, &chunks, siblings).await? {
            None => return Ok(Outcome::Skipped),
            Some(plan) if plan.is_still_open() && run.on_conflict == OnConflict::Keep => {
                return Ok(Outcome::Conflict);
            }
            Some(plan) => upload_row = Some(plan.restore_parts(store).await?),
        }
    } else {
        restore_etag(storage, path, object).await?;
    }
    if let Some(version) = object.encryption.as_ref().and_then(|envelope| envelope.master_key()) {
        activation::note_needed(store.catalog(), version).await?;
    }
    let now = store.now().await?;
    object.id = store.object_id(record_stamp);
    // The ACL may have been revoked after the upload.
    object.metadata.acl = Acl::Private;
    loop {
        let replaced = history.insert(&mut txn.writes, &candidate.object)?;
        if let Some(replaced) = replaced {
            object_lock::check_deletable(&replaced.metadata, Governance::Enforce, now)?;
        }
        upload_row.iter().for_each(|row| txn.claim(row));
        candidate.needles.values().for_each(|row| txn.claim(row));
        if txn.commit().await? {
            if let Some(replaced) = replaced {
                quarantine_replaced(storage, replaced).await?;
            }
            return Ok(Outcome::Adopted);
        }
        // Counting a recreated bucket's usage changes its row.
        candidate.object.stamp = record_stamp;
        history =
            candidate.position(storage, &mut txn, run).await?.map_err(|_| Error::Contention)?;
    }
}

impl<'a> Candidate<'a> {
    /// Fills in the object's needles, and returns those that its manifests list. None if any is missing.
    async fn assemble(&mut self, storage: &Storage) -> Result<Option<Vec<Piece>>> {
        let (mut chunks, mut end) = (Vec::new(), 0);
        for (offset, row) in &self.needles {
            if *offset != end {
                return Ok(None);
            }
            let (fid, mut size) = (row.value.fid, row.value.size);
            if row.value.record.is_manifest() {
                let mut manifest = storage.needles.manifest(fid).await?;
                size = manifest
                    .arrange()
                    .ok_or_else(|| Error::Corrupt(format!("the manifest {fid} has a gap")))?;
                let listed = manifest.chunks.into_iter().flatten();
                chunks.extend(listed.map(|chunk| Piece { fid: chunk.fid, size: chunk.size }));
            }
            self.object.data.push(Piece { fid, size });
            end += size;
        }
        let is_complete = match (&self.object.encryption, &self.object.upload) {
            (None, _) => end == self.object.size,
            (Some(_), None) => end == segments::stored_size(self.object.size),
            // Each needle holds whole segments.
            (Some(_), Some(_)) => {
                chunks.iter().map(|chunk| segments::plaintext_size(chunk.size)).sum::<u64>()
                    == self.object.size
            }
        };
        Ok(is_complete.then_some(chunks))
    }

    /// The history to insert the candidate into, or why it stays out.
    async fn position(
        &mut self,
        storage: &Storage,
        txn: &mut Transaction<'_>,
        run: &RebuildRun,
    ) -> Result<Result<History<'a>, Outcome>> {
        let Object { stamp, is_versioned, .. } = self.object;
        let purpose = if is_versioned { Purpose::Put } else { Purpose::InsertNull };
        let history = read_history(txn, self.path, purpose).await?;
        if !self.needles.values().all(|row| run.may_enter(&history.bucket, &row.value.record)) {
            return Ok(Err(Outcome::BucketConflict(self.path.bucket.to_owned())));
        }
        if is_versioned && history.bucket.versioning.is_none() {
            return Err(Error::Contention);
        }
        let newest = history.newest().map(|newest| newest.value.stamp);
        let null = history.null.as_ref().filter(|_| !is_versioned).map(|null| &null.value);
        let is_taken = newest == Some(stamp)
            || txn.get::<Object>(keys::version(self.path, stamp)).await?.is_some();
        if let Some(null) = null.filter(|null| null.stamp >= stamp) {
            if !lacks_data(storage, null).await? {
                return Ok(Err(Outcome::Skipped));
            }
            // A record has the time at which its upload began, so a slow one overwrites a later stamp.
            self.object.stamp = null.stamp;
        } else if is_taken {
            return Ok(Err(Outcome::Skipped));
        }
        let displaces = null.is_some() || newest.is_some_and(|newest| newest < stamp);
        Ok(if displaces && run.on_conflict == OnConflict::Keep {
            Err(Outcome::Conflict)
        } else {
            Ok(history)
        })
    }
}

async fn lacks_data(storage: &Storage, object: &Object) -> Result<bool> {
    let found = filter_map(fids(&object.data), |fid| storage.needles.describe(fid)).await?;
    Ok(found.len() < object.data.len())
}

/// An encrypted object is adopted even without its key, and then keeps its opaque ETag.
async fn restore_etag(storage: &Storage, path: ObjectPath<'_>, object: &mut Object) -> Result<()> {
    let Some(envelope) = object.encryption.as_deref() else {
        object.etag = compute_etag(storage, path, object, None).await?;
        return Ok(());
    };
    let with_master_key = Some(envelope).filter(|envelope| envelope.master_key().is_some());
    match envelope::unlock(&storage.store.keyring, path, with_master_key, None) {
        Ok(Some(key)) => {
            object.etag = compute_etag(storage, path, object, Some(&key)).await?;
            digests::conceal_object(object, &key)?;
        }
        Ok(None) | Err(Error::MasterKeyUnavailable(_)) => {
            object.etag = digests::opaque_object_etag(envelope, None);
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

async fn compute_etag(
    storage: &Storage,
    path: ObjectPath<'_>,
    object: &Object,
    key: Option<&DataKey>,
) -> Result<String> {
    let mut body =
        read_plaintext(storage, path, object, key, 0..object.size).await?.into_data_stream();
    let mut md5 = Md5::new();
    while let Some(bytes) = body.try_next().await.map_err(Error::internal)? {
        md5.update(&bytes);
    }
    Ok(checksums::etag(md5.finalize().into()))
}

async fn quarantine_replaced(storage: &Storage, replaced: &Object) -> Result<()> {
    let mut fids = fids(&replaced.data);
    if let Some(upload) = &replaced.upload {
        fids.extend(rebuild_parts::detach_parts(&storage.store, &upload.id).await?);
    }
    quarantine::add_detached(storage, fids).await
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
            report.record(n.to_string(), Ok(Outcome::Conflict));
            report.record(n.to_string(), Err(Error::Contention));
        }
        assert_eq!((report.conflicts.len(), report.more_conflicts), (MAX_NAMED, 3));
        assert_eq!((report.failures.len(), report.more_failures), (MAX_NAMED, 3));
    }
}
