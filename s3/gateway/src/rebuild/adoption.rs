//! Decides the fate of each upload that a rebuild finds in quarantine: it is adopted as a version,
//! is retained as garbage, or stays in quarantine. The deciding commit claims the quarantine rows
//! of its needles.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
};

use dulse_s3_store::{
    data::{
        checksums,
        encryption::{read::read_plaintext, segments},
        record::Record,
        storage::Storage,
    },
    error::{Error, Result},
    metadata::{
        access::acl::Acl,
        encryption::{
            activation, digests,
            envelope::{self, DataKey},
        },
        events::kind::Kind,
        gc::garbage::Garbage,
        keys::{self, ObjectPath},
        object::{
            history::History,
            object_lock::{self, Governance},
            objects::{Purpose, read_history},
        },
        replication::queueing,
        rows::{Bucket, Object, Piece, fids},
        store::Store,
        transaction::Transaction,
    },
};
use futures_util::TryStreamExt;
use md5::{Digest, Md5};

use super::parts::{MultipartPlan, PartsObstacle, commit_once};
use crate::workers::{
    quarantine::Quarantined,
    references::{self, filter_map},
    retained,
};

const MAX_ADOPTION_ATTEMPTS: usize = 3;
/// The maximum number of superseded amendments retained in one commit, which keeps the commit and
/// its garbage row small.
const AMENDMENTS_PER_COMMIT: usize = 200;

/// What a rebuild does with a quarantined upload that is newer than the catalog's version, or whose
/// key's version has lost its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnConflict {
    /// Report the upload as a conflict, and leave it in quarantine.
    Keep,
    /// Restore the upload. A version that it replaces goes into quarantine.
    Replace,
}

/// The options that the operator has chosen for a rebuild.
#[derive(Clone, Copy)]
pub(super) struct RebuildOptions<'a> {
    pub(super) on_conflict: OnConflict,
    pub(super) into_buckets: &'a [String],
    pub(super) restores_nothing: bool,
}

impl RebuildOptions<'_> {
    /// Whether the upload in `record` may be restored into `bucket`. A different bucket with the
    /// same name may have another owner, so it needs the operator's consent, unless a rebuild
    /// created it without an owner.
    pub(super) fn may_enter(self, bucket: &Bucket, record: &Record) -> bool {
        record.is_of(bucket)
            || bucket.owner.is_empty()
            || self.into_buckets.contains(&record.bucket)
    }
}

pub(super) enum AdoptionOutcome {
    Adopted,
    Conflict,
    BucketConflict(String),
    Incomplete,
    /// The catalog has this version, or one that overwrote it.
    Superseded,
    /// The operator wants nothing restored.
    Declined,
}

/// The quarantined needles of one upload attempt, and its amendments.
#[derive(Clone)]
pub(super) struct Candidate<'a> {
    path: ObjectPath<'a>,
    /// The upload's id: the stamp in the records of its data needles.
    id: u64,
    /// The object to restore, with the stamp and metadata of its newest amendment.
    object: Object,
    /// The upload's amendments, oldest first.
    amendments: Vec<&'a Quarantined>,
    /// The upload's data needles, by offset.
    needles: BTreeMap<u64, &'a Quarantined>,
    /// The duplicates of needles that were written twice with the same bytes.
    copies: Vec<&'a Quarantined>,
    /// All quarantine rows of the upload's key, which include its parts.
    siblings: &'a [Quarantined],
    /// The needles that the upload's manifests list. `None` unless the upload was found to be
    /// complete.
    chunks: Result<Option<Vec<Piece>>>,
}

/// Finds out which of a key's candidates are complete.
pub(super) async fn assemble_key<'a>(
    storage: &Storage,
    mut candidates: Vec<Candidate<'a>>,
) -> Result<Option<Vec<Candidate<'a>>>> {
    for candidate in &mut candidates {
        candidate.chunks = candidate.assemble(storage).await;
    }
    Ok(Some(candidates))
}

/// Decides each of a key's candidates in order, and returns their names and outcomes. Stops early
/// after a transient failure.
pub(super) async fn decide_key(
    storage: &Storage,
    candidates: Vec<Candidate<'_>>,
    choices: RebuildOptions<'_>,
) -> Result<Option<Vec<(String, Result<AdoptionOutcome>)>>> {
    let mut outcomes = Vec::new();
    for mut candidate in candidates {
        if let Err(error) = candidate.retain_older_amendments(storage).await {
            outcomes.push((candidate.path.to_string(), Err(error)));
            break;
        }
        let mut outcome = candidate.clone().decide(storage, choices).await;
        // Counting a recreated bucket's usage changes its row, on which the steps of an adoption depend.
        for _ in 1..MAX_ADOPTION_ATTEMPTS {
            if matches!(outcome, Err(Error::Contention)) {
                outcome = candidate.clone().decide(storage, choices).await;
            }
        }
        // After a transient failure, an older version must not take the newer one's place.
        let must_wait = outcome.as_ref().is_err_and(|error| !error.is_corruption());
        outcomes.push((candidate.path.to_string(), outcome));
        if must_wait {
            break;
        }
    }
    Ok(Some(outcomes))
}

impl<'a> Candidate<'a> {
    /// Groups one key's quarantine rows into candidates, newest first. In that order, older
    /// versions are inserted below newer ones, and overwritten ones are recognized.
    pub(super) fn newest_first(rows: &'a [Quarantined]) -> Vec<Self> {
        let mut by_id = BTreeMap::new();
        let mut own: Vec<_> = rows.iter().filter(|row| row.value.record.part.is_none()).collect();
        // Sort the data first, then the amendments from oldest to newest.
        own.sort_by_key(|row| row.value.record.amends.map(|_| row.value.record.object.stamp));
        for row in own {
            let record = &row.value.record;
            let id = record.amends.unwrap_or(record.object.stamp);
            let candidate = by_id.entry(id).or_insert_with(|| Self {
                path: record.path(),
                id,
                object: record.object.clone(),
                amendments: Vec::new(),
                needles: BTreeMap::new(),
                copies: Vec::new(),
                siblings: rows,
                chunks: Ok(None),
            });
            if record.amends.is_some() {
                candidate.object = amended(&candidate.object, row);
                candidate.amendments.push(row);
            } else {
                candidate.copies.extend(candidate.needles.insert(record.offset, row));
            }
        }
        let mut candidates: Vec<_> = by_id.into_values().collect();
        candidates.sort_by_key(|candidate| Reverse(candidate.object.stamp));
        candidates
    }

    pub(super) fn record_if_complete(&self) -> Option<&'a Record> {
        let first = self.needles.values().next().filter(|_| matches!(self.chunks, Ok(Some(_))));
        first.map(|row| &row.value.record)
    }

    async fn decide(
        mut self,
        storage: &Storage,
        choices: RebuildOptions<'_>,
    ) -> Result<AdoptionOutcome> {
        let outcome = match self.chunks.clone()? {
            _ if choices.restores_nothing => AdoptionOutcome::Declined,
            chunks => match (self.amend_existing(storage, choices).await?, chunks) {
                (Some(outcome), _) => outcome,
                (None, Some(chunks)) => self.adopt(storage, &chunks, choices).await?,
                (None, None) => AdoptionOutcome::Incomplete,
            },
        };
        // Retain it as garbage. Otherwise a later rebuild would restore it once the version in its
        // way is deleted.
        if matches!(outcome, AdoptionOutcome::Superseded | AdoptionOutcome::Declined) {
            let mut rows = self.data_rows();
            rows.extend(self.amendments.last());
            let mut txn = storage.store.begin();
            retained::stage_rows(&mut txn, &rows)?;
            commit_once(&mut txn).await?;
        }
        Ok(outcome)
    }

    /// Retains all amendments but the newest as garbage, because only the newest can be restored.
    /// This takes separate commits, because they may not fit in the deciding one.
    async fn retain_older_amendments(&mut self, storage: &Storage) -> Result<()> {
        let older: Vec<_> =
            self.amendments.drain(..self.amendments.len().saturating_sub(1)).collect();
        for rows in older.chunks(AMENDMENTS_PER_COMMIT) {
            let mut txn = storage.store.begin();
            retained::stage_rows(&mut txn, rows)?;
            commit_once(&mut txn).await?;
        }
        Ok(())
    }

    fn data_rows(&self) -> Vec<&'a Quarantined> {
        self.needles.values().chain(&self.copies).copied().collect()
    }

    /// Decides the amendments of a version that the catalog already has with intact data. `None`
    /// for any other candidate.
    async fn amend_existing(
        &self,
        storage: &Storage,
        choices: RebuildOptions<'_>,
    ) -> Result<Option<AdoptionOutcome>> {
        let Some(newest) = self.amendments.last() else { return Ok(None) };
        let mut txn = storage.store.begin();
        let history = match read_history(&mut txn, self.path, Purpose::InsertNull).await {
            Err(Error::NoSuchBucket) => return Ok(None),
            history => history?,
        };
        let existing = match history.null.as_ref().map(|null| &null.value) {
            Some(null) if null.id == Some(self.id) && !lacks_data(storage, null).await? => null,
            _ => return Ok(None),
        };
        let object = amended(existing, newest);
        if existing.stamp >= object.stamp || is_taken(&mut txn, &history, object.stamp).await? {
            return Ok(Some(AdoptionOutcome::Superseded));
        }
        if choices.on_conflict == OnConflict::Keep {
            return Ok(Some(AdoptionOutcome::Conflict));
        }
        let earlier = history.amend(&mut txn.writes, &object, storage.store.now().await?)?;
        retained::stage(storage, &mut txn.writes, earlier).await?;
        // The version already has its data, so these needles are duplicates.
        retained::stage_rows(&mut txn, &self.data_rows())?;
        txn.claim(*newest);
        commit_once(&mut txn).await?;
        Ok(Some(AdoptionOutcome::Adopted))
    }

    async fn adopt(
        &mut self,
        storage: &Storage,
        chunks: &[Piece],
        choices: RebuildOptions<'_>,
    ) -> Result<AdoptionOutcome> {
        let store = &storage.store;
        let record_stamp = self.object.stamp;
        let mut txn = store.begin();
        let mut history = match self.position(storage, &mut txn, choices).await? {
            Ok(history) => history,
            Err(outcome) => return Ok(outcome),
        };
        let path = self.path;
        let object = &mut self.object;
        let mut upload_row = None;
        if let Some(upload) = &object.upload {
            let envelope = object.encryption.clone();
            match MultipartPlan::new(storage, path, &upload.id, envelope, chunks, self.siblings)
                .await?
            {
                Err(PartsObstacle::Owned) => return Ok(AdoptionOutcome::Superseded),
                Err(PartsObstacle::Missing) => return Ok(AdoptionOutcome::Incomplete),
                Ok(plan) if plan.is_still_open() && choices.on_conflict == OnConflict::Keep => {
                    return Ok(AdoptionOutcome::Conflict);
                }
                Ok(plan) => upload_row = Some(plan.restore_parts(storage).await?),
            }
        } else {
            restore_etag(storage, path, object).await?;
        }
        if let Some(version) = object.encryption.as_ref().and_then(|envelope| envelope.master_key())
        {
            activation::note_needed(store.catalog(), version).await?;
        }
        let now = store.now().await?;
        object.id = Some(self.id);
        // The ACL may have been revoked after the upload.
        object.metadata.acl = Acl::Private;
        loop {
            if let Some(replaced) = history.insert(&mut txn.writes, &self.object)? {
                object_lock::check_deletable(&replaced.metadata, Governance::Enforce, now)?;
                retained::stage(storage, &mut txn.writes, Garbage::of_object(replaced)).await?;
            }
            queue_copy(store, &mut txn, &history, &self.object).await?;
            upload_row.iter().for_each(|row| txn.claim(row));
            self.needles.values().chain(self.amendments.last()).for_each(|row| txn.claim(row));
            retained::stage_rows(&mut txn, &self.copies)?;
            if txn.commit().await? {
                return Ok(AdoptionOutcome::Adopted);
            }
            // Try again, because counting a recreated bucket's usage changes its row.
            self.object.stamp = record_stamp;
            history =
                self.position(storage, &mut txn, choices).await?.map_err(|_| Error::Contention)?;
        }
    }

    /// Fills in the object's needles, and returns the needles that its manifests list. `None` if
    /// any needle is missing.
    async fn assemble(&mut self, storage: &Storage) -> Result<Option<Vec<Piece>>> {
        if self.needles.is_empty() {
            return Ok(None);
        }
        let mut chunks = Vec::new();
        let mut end = 0;
        for (offset, row) in &self.needles {
            if *offset != end {
                return Ok(None);
            }
            let fid = row.value.fid;
            let mut size = row.value.size;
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
        let quarantined: HashSet<_> = if chunks.is_empty() {
            HashSet::new()
        } else {
            self.siblings.iter().map(|row| row.value.fid).collect()
        };
        let elsewhere = fids(&chunks).into_iter().filter(|fid| !quarantined.contains(fid));
        let missing = async |fid| Ok((!references::exists(storage, fid).await?).then_some(()));
        let has_parts = filter_map(elsewhere.collect(), missing).await?.is_empty();
        Ok((is_complete && has_parts).then_some(chunks))
    }

    /// Reads the key's history to insert the candidate into. The inner error is the outcome that
    /// keeps the candidate out.
    async fn position(
        &mut self,
        storage: &Storage,
        txn: &mut Transaction<'_>,
        choices: RebuildOptions<'_>,
    ) -> Result<Result<History<'a>, AdoptionOutcome>> {
        let Object { stamp, is_versioned, .. } = self.object;
        let purpose = if is_versioned { Purpose::Put } else { Purpose::InsertNull };
        let history = read_history(txn, self.path, purpose).await?;
        if !self.needles.values().all(|row| choices.may_enter(&history.bucket, &row.value.record)) {
            return Ok(Err(AdoptionOutcome::BucketConflict(self.path.bucket.to_owned())));
        }
        if is_versioned && history.bucket.versioning.is_none() {
            return Err(Error::Contention);
        }
        let newest = history.newest().map(|newest| newest.value.stamp);
        let null = history.null.as_ref().filter(|_| !is_versioned).map(|null| &null.value);
        let is_taken = is_taken(txn, &history, stamp).await?;
        if let Some(null) = null.filter(|null| null.stamp >= stamp) {
            if !lacks_data(storage, null).await? {
                return Ok(Err(AdoptionOutcome::Superseded));
            }
            // A record's stamp is the start of its upload, so a slow upload may have overwritten a
            // version with a later stamp.
            self.object.stamp = null.stamp;
        } else if is_taken {
            return Ok(Err(AdoptionOutcome::Superseded));
        }
        let displaces = null.is_some() || newest.is_some_and(|newest| newest < stamp);
        Ok(if displaces && choices.on_conflict == OnConflict::Keep {
            Err(AdoptionOutcome::Conflict)
        } else {
            Ok(history)
        })
    }
}

/// Queues a restored version for replication, like a new one. It causes no event notification.
async fn queue_copy(
    store: &Store,
    txn: &mut Transaction<'_>,
    history: &History<'_>,
    version: &Object,
) -> Result<()> {
    #[cfg(test)]
    if dulse_s3_store::flaw::Flaw::RebuildBypassesReplication.is_active() {
        return Ok(());
    }
    queueing::stage(store, &mut txn.writes, Kind::Put, history.path, &history.bucket, version).await
}

fn amended(object: &Object, amendment: &Quarantined) -> Object {
    let Object { stamp, metadata, .. } = amendment.value.record.object.clone();
    Object { stamp, metadata, amendment: Some(amendment.value.fid), origin: None, ..object.clone() }
}

/// Whether the key already has a version with this stamp.
async fn is_taken(txn: &mut Transaction<'_>, history: &History<'_>, stamp: u64) -> Result<bool> {
    Ok(history.newest().is_some_and(|newest| newest.value.stamp == stamp)
        || txn.get::<Object>(keys::version(history.path, stamp)).await?.is_some())
}

async fn lacks_data(storage: &Storage, object: &Object) -> Result<bool> {
    let found = filter_map(fids(&object.data), |fid| storage.needles.describe(fid)).await?;
    Ok(found.len() < object.data.len())
}

/// Recomputes a restored object's ETag from its bytes. An encrypted object is restored even without
/// its key, and then gets its opaque ETag.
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
