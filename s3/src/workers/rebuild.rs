//! Rebuilds catalog rows from the records of quarantined needles. It never releases a needle.
//!
//! A needle's record does not say whether its upload was accepted. So a candidate that would displace an
//! existing version stays in quarantine unless the operator asks for it.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use md5::{Digest, Md5};

use super::{
    quarantine::{self, Quarantined},
    rebuild_parts::{self, MultipartPlan},
    references::{filter_map, unreferenced},
};
use crate::{
    data::{checksums, read, storage::Storage},
    error::{Error, Result},
    metadata::{
        history::History,
        keys::{self, ObjectPath, Table},
        object_lock::{self, Governance},
        objects::{Purpose, read_history},
        restore,
        rows::{Acl, Bucket, Object, Piece, Versioning, fids},
        store::Store,
        transaction::Transaction,
    },
};

/// What a rebuild does with a candidate that is newer than what the catalog has for its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnConflict {
    /// Report it, and leave it in quarantine.
    Keep,
    /// Adopt it. A version that it replaces goes into quarantine.
    Replace,
}

/// The result of a rebuild.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct RebuildReport {
    /// Object versions that are back in the catalog.
    pub adopted: u64,
    /// Candidates that [`OnConflict::Replace`] would adopt.
    pub conflicts: Vec<String>,
    /// Candidates that are incomplete or were overwritten. They stay in quarantine.
    pub skipped: u64,
    /// Candidates that could not be adopted, and why.
    pub failures: Vec<String>,
}

enum Outcome {
    Adopted,
    Conflict,
    Skipped,
}

/// The quarantined needles of one upload attempt.
struct Candidate<'a> {
    path: ObjectPath<'a>,
    object: Object,
    /// By offset. A needle that was written twice has the same bytes both times.
    needles: BTreeMap<u64, &'a Quarantined>,
}

pub(crate) async fn adopt_quarantined(
    storage: &Storage,
    on_conflict: OnConflict,
) -> Result<RebuildReport> {
    restore::require_finished(&mut storage.store.begin()).await?;
    restore_lost_buckets(&storage.store).await?;
    let mut report = RebuildReport::default();
    let mut walk = storage.store.walk(Table::Quarantine.prefix());
    while let Some(rows) = quarantine::next_confirmed(storage, &mut walk).await? {
        // Beforehand, because a change of the bucket would conflict with concurrent adoptions.
        let versioned =
            rows.iter().map(|row| &row.value.record).filter(|record| record.object.is_versioned);
        let versioned: BTreeSet<String> = versioned.map(|record| record.bucket.clone()).collect();
        for bucket in versioned {
            ensure_bucket(&storage.store, &bucket, true).await?;
        }
        let mut by_key: BTreeMap<String, Vec<Quarantined>> = BTreeMap::new();
        for row in rows {
            by_key.entry(keys::object(row.value.record.path())).or_default().push(row);
        }
        let adopt_all =
            async |rows: Vec<Quarantined>| Ok(Some(adopt_key(storage, &rows, on_conflict).await));
        for (name, outcome) in
            filter_map(by_key.into_values().collect(), adopt_all).await?.into_iter().flatten()
        {
            match outcome {
                Ok(Outcome::Adopted) => report.adopted += 1,
                Ok(Outcome::Conflict) => report.conflicts.push(name),
                Ok(Outcome::Skipped) => report.skipped += 1,
                Err(error) => report.failures.push(format!("{name}: {error}")),
            }
        }
    }
    Ok(report)
}

/// Newest first, so that older versions go below it and overwritten ones are skipped.
async fn adopt_key(
    storage: &Storage,
    rows: &[Quarantined],
    on_conflict: OnConflict,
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
        let outcome = adopt(storage, candidate, rows, on_conflict).await;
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
    on_conflict: OnConflict,
) -> Result<Outcome> {
    let store = &storage.store;
    let Some(chunks) = candidate.assemble(storage).await? else { return Ok(Outcome::Skipped) };
    ensure_bucket(store, candidate.path.bucket, false).await?;
    let mut txn = store.begin();
    let history = match candidate.position(&mut txn, on_conflict).await? {
        Ok(history) => history,
        Err(outcome) => return Ok(outcome),
    };
    let Candidate { path, mut object, needles } = candidate;
    if let Some(upload) = &object.upload {
        match MultipartPlan::new(storage, path, &upload.id, &chunks, siblings).await? {
            None => return Ok(Outcome::Skipped),
            Some(plan) if plan.is_still_open() && on_conflict == OnConflict::Keep => {
                return Ok(Outcome::Conflict);
            }
            Some(plan) => txn.claim(&plan.restore_parts(store).await?),
        }
    } else {
        object.etag = compute_etag(storage, path, &object).await?;
    }
    let now = store.now().await?;
    object.id = store.object_id(object.stamp);
    // The ACL may have been revoked after the upload.
    object.metadata.acl = Acl::Private;
    let replaced = history.insert(&mut txn.writes, &object)?;
    if let Some(replaced) = replaced {
        object_lock::check_deletable(&replaced.metadata, Governance::Enforce, now)?;
    }
    needles.values().for_each(|row| txn.claim(row));
    if !txn.commit().await? {
        return Err(Error::Contention);
    }
    if let Some(replaced) = replaced {
        quarantine_replaced(storage, replaced).await?;
    }
    Ok(Outcome::Adopted)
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
        Ok((end == self.object.size).then_some(chunks))
    }

    /// The history to insert the candidate into, or why it stays out.
    async fn position(
        &self,
        txn: &mut Transaction<'_>,
        on_conflict: OnConflict,
    ) -> Result<Result<History<'a>, Outcome>> {
        let Object { stamp, is_versioned, .. } = self.object;
        let purpose = if is_versioned { Purpose::Put } else { Purpose::InsertNull };
        let history = read_history(txn, self.path, purpose).await?;
        if is_versioned && history.bucket.versioning.is_none() {
            return Err(Error::Contention);
        }
        let newest = history.newest().map(|newest| newest.value.stamp);
        let null = history.null.as_ref().filter(|_| !is_versioned).map(|null| null.value.stamp);
        let is_taken = newest == Some(stamp)
            || txn.get::<Object>(keys::version(self.path, stamp)).await?.is_some();
        if is_taken || null.is_some_and(|null| null > stamp) {
            return Ok(Err(Outcome::Skipped));
        }
        let displaces = null.is_some() || newest.is_some_and(|newest| newest < stamp);
        Ok(if displaces && on_conflict == OnConflict::Keep {
            Err(Outcome::Conflict)
        } else {
            Ok(history)
        })
    }
}

/// A bucket created here has no owner, so only keys with a permission for it can use it.
async fn ensure_bucket(store: &Store, name: &str, needs_versioning: bool) -> Result<()> {
    let created_ms = store.now().await?.latest_ms();
    let mut txn = store.begin();
    loop {
        let existing = txn.get::<Bucket>(keys::bucket(name)).await?.map(|row| row.value);
        let mut bucket = existing.clone().unwrap_or(Bucket { created_ms, ..Bucket::default() });
        // Version rows may have outlived their bucket's row.
        let has_versions = existing.is_none()
            && !txn.first::<Object>(Table::Versions.in_bucket(name), 1).await?.is_empty();
        if needs_versioning || has_versions {
            bucket.versioning.get_or_insert(Versioning::Enabled);
        }
        txn.writes.put(keys::bucket(name), &bucket)?;
        if existing == Some(bucket) || txn.commit().await? {
            return Ok(());
        }
    }
}

/// Creates the buckets that object rows name but whose own rows were lost to corruption.
async fn restore_lost_buckets(store: &Store) -> Result<()> {
    for table in [Table::Objects, Table::Versions] {
        let mut from = String::new();
        while let Some((key, _)) =
            store.walk(table.prefix()).starting_at(from).page_size(1).next_row().await?
        {
            let name = ObjectPath::of_row(&key).bucket;
            ensure_bucket(store, name, table == Table::Versions).await?;
            from = dulse_shared::wire::behind_all(&table.in_bucket(name)).unwrap_or_default();
        }
    }
    Ok(())
}

async fn compute_etag(storage: &Storage, path: ObjectPath<'_>, object: &Object) -> Result<String> {
    let mut body = read::read(storage, path, object, 0..object.size).await?.into_data_stream();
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
    let needles = filter_map(fids, |fid| storage.needles.describe(fid)).await?;
    quarantine::add(&storage.store, unreferenced(storage, needles).await?).await
}
