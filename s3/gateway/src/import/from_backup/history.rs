//! Restores all versions of a key into a bucket that a restore has created, each under its old
//! version id.
//!
//! The newest goes first, so that no older version is ever the current one.

use dulse_s3_store::{
    data::arrival::{Arrival, Position, Restored},
    error::Error,
    metadata::{
        codec, keys,
        object::{
            history::History,
            objects::{Purpose, read_history},
        },
        rows::Object,
    },
};

use super::{
    attempts::{RETRIES, attempt},
    current,
    request::Outcome,
    task::Task,
    transfer::Transfer,
};
use crate::import::{
    copy::add_marker,
    failure::{ImportFailure, ImportResult, retry},
};

/// The range by which the stamp in a version's needle records precedes the version's own.
const RECORD_STAMPS_NS: u64 = 50_000;

/// Restores a key's `versions`, which are ordered newest first. Returns whether a repeated run
/// could restore no more of them.
pub(super) async fn restore(task: &Task<'_>, key: &str, versions: &[Object]) -> ImportResult<bool> {
    let Some(newest) = versions.first() else { return Ok(true) };
    if retry(RETRIES, async |_| is_written_since(task, key, newest).await).await? {
        return restore_beneath(task, key, versions).await;
    }
    let mut outcome = attempt(async |_| restore_version(task, key, newest).await).await?;
    let has_failed = matches!(outcome, Outcome::Failed(_));
    if let Outcome::Failed(cause) = &mut outcome
        && versions.len() > 1
    {
        cause.push_str("; its older versions are left out, because one would become current");
    }
    let is_final = is_final(&outcome, newest);
    task.record(key, newest.version_id().as_deref(), outcome);
    if has_failed { Ok(is_final) } else { restore_older(task, key, &versions[1..], false).await }
}

/// Restores the history of a key that was written since the bucket was created. Its current version
/// is then treated as in an existing bucket.
async fn restore_beneath(task: &Task<'_>, key: &str, versions: &[Object]) -> ImportResult<bool> {
    let Some(newest) = versions.first().filter(|newest| !newest.is_marker) else {
        return restore_older(task, key, versions, false).await;
    };
    // A null version has no id to return under.
    let older = if newest.is_versioned { versions } else { &versions[1..] };
    // The upload goes first, because no version can return above the current one.
    let outcome = current::restore(task, key, newest).await?;
    let is_final = is_final(&outcome, newest);
    let is_upload_omitted =
        task.request.is_dry_run && matches!(outcome, Outcome::Restored | Outcome::Replaced);
    task.record(key, None, outcome);
    Ok(restore_older(task, key, older, is_upload_omitted).await? && is_final)
}

/// Restores noncurrent versions. `is_upload_omitted` says that a dry run has not stored the upload
/// beneath which they would go.
async fn restore_older(
    task: &Task<'_>,
    key: &str,
    versions: &[Object],
    is_upload_omitted: bool,
) -> ImportResult<bool> {
    let mut are_final = true;
    for version in versions {
        let mut outcome = attempt(async |_| restore_version(task, key, version).await).await?;
        if is_upload_omitted && version.is_versioned && outcome == Outcome::Differs {
            outcome = Outcome::Restored;
        }
        are_final &= is_final(&outcome, version);
        task.record(key, Some(&version.version()), outcome);
    }
    Ok(are_final)
}

/// Whether no repeated run could improve on this outcome. None can read an SSE-C version.
fn is_final(outcome: &Outcome, version: &Object) -> bool {
    !matches!(outcome, Outcome::Failed(_))
        || version.encryption.as_ref().is_some_and(|envelope| envelope.master_key().is_none())
}

/// Whether the key's newest version in the cluster is neither the backup's `newest`, nor a delete
/// marker that precedes it.
async fn is_written_since(task: &Task<'_>, key: &str, newest: &Object) -> ImportResult<bool> {
    if !task.has_bucket {
        return Ok(false);
    }
    let history = read_history(&mut task.store().begin(), task.path(key), Purpose::Put).await?;
    let is_other =
        |ours: &Object| ours.stamp > newest.stamp || (ours.stamp < newest.stamp && !ours.is_marker);
    Ok(history.newest().is_some_and(|row| is_other(&row.value)))
}

/// Whether the cluster has this version of a key, at its old position.
pub(super) async fn has_version(task: &Task<'_>, key: &str, saved: &Object) -> ImportResult<bool> {
    let history = read_history(&mut task.store().begin(), task.path(key), Purpose::Put).await?;
    contains(task, &history, saved).await
}

async fn contains(task: &Task<'_>, history: &History<'_>, saved: &Object) -> ImportResult<bool> {
    let noncurrent = keys::version(history.path, saved.stamp);
    Ok(history.newest().is_some_and(|newest| newest.value.stamp == saved.stamp)
        || codec::get::<Object>(task.store().catalog(), noncurrent).await?.is_some())
}

async fn restore_version(task: &Task<'_>, key: &str, saved: &Object) -> ImportResult<Outcome> {
    let store = task.store();
    let path = task.path(key);
    let stamp = saved.stamp;
    let record_stamp = stamp.saturating_sub(1 + store.random() % RECORD_STAMPS_NS);
    let position = Position::Original { stamp, record_stamp, is_versioned: saved.is_versioned };
    let mut seen_revision = None;
    if task.has_bucket {
        let history = read_history(&mut store.begin(), path, position.purpose()).await?;
        seen_revision = history.newest().map(|newest| newest.revision);
        if contains(task, &history, saved).await? {
            return Ok(Outcome::Unchanged);
        }
        if !position.is_free(&history) {
            return Ok(Outcome::Differs);
        }
    }
    let metadata = task.metadata_of(saved).await?;
    let restored = Restored { metadata, position, seen_revision };
    let written = if !saved.is_marker {
        Transfer::new(task, key, saved)?.write(&restored).await
    } else if task.request.is_dry_run {
        Ok(())
    } else {
        add_marker(store, path, Arrival::Restore(&restored)).await.map(drop).map_err(Into::into)
    };
    match written {
        // The retry decides again, and can still put the version beneath the concurrent write.
        Err(ImportFailure::Local(Error::PreconditionFailed(_))) => Err(Error::Contention.into()),
        Err(failure) => Err(failure),
        Ok(()) => {
            task.count_dropped_acl(saved, &restored.metadata);
            Ok(Outcome::Restored)
        }
    }
}
