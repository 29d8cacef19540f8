//! Restores a key's current version into an existing bucket, as a new upload.
//!
//! The comparison with the cluster is the only state, so a repeated run adds nothing.

use dulse_s3_store::{
    data::arrival::{Position, Restored},
    error::Error,
    metadata::{
        encryption::digests::listed_etag,
        keys,
        object::{
            history::History,
            object_lock,
            objects::{Purpose, read_history},
        },
        rows::{Object, ObjectMetadata},
    },
};

use super::{
    attempts::attempt,
    damage::{is_lost, reads_objects},
    request::{Omission, Outcome},
    task::Task,
    transfer::Transfer,
};
use crate::import::failure::{ImportFailure, ImportResult};

/// How a key in the cluster compares with its current version in the backup.
enum Comparison {
    Missing,
    /// It has the backup's version, whose data is corrupt or gone. A repair keeps this metadata.
    Lost(Box<ObjectMetadata>),
    Same,
    Different,
}

/// Restores `saved`, which is the key's current version in the backup.
pub(super) async fn restore(task: &Task<'_>, key: &str, saved: &Object) -> ImportResult<Outcome> {
    attempt(async |_| restore_once(task, key, saved).await).await
}

async fn restore_once(task: &Task<'_>, key: &str, saved: &Object) -> ImportResult<Outcome> {
    let store = task.store();
    let history = read_history(&mut store.begin(), task.path(key), Purpose::Put).await?;
    let now = store.now().await?;
    let comparison = compare(task, &history, saved).await?;
    let is_repair = matches!(comparison, Comparison::Lost(_));
    let is_missing = matches!(comparison, Comparison::Missing);
    let (mut metadata, outcome) = match comparison {
        Comparison::Same => {
            if !reads_objects(task) {
                task.report.omitted(Omission::Read);
            }
            return Ok(Outcome::Unchanged);
        }
        Comparison::Missing => (returning_metadata(task, key, saved).await?, Outcome::Restored),
        Comparison::Lost(metadata) => (*metadata, Outcome::Restored),
        Comparison::Different if task.request.overwrites => {
            let present = history.current.as_ref().map(|row| &row.value);
            (replacing_metadata(task, present, saved).await?, Outcome::Replaced)
        }
        Comparison::Different => return Ok(Outcome::Differs),
    };
    let mut rules = task.rules.iter();
    if rules.any(|rule| rule.matches(key, saved) && rule.expires_current(saved, now.trusted_ms)) {
        return Ok(Outcome::Expired);
    }
    metadata.retention.take_if(|retention| retention.until_ms <= now.latest_ms());
    if object_lock::is_used_by(&metadata) && !object_lock::is_enabled(&history.bucket) {
        let text = "it is locked, and this bucket has no object lock: enable that, or use --to";
        return Err(ImportFailure::Refused(text.to_owned()));
    }
    let is_null_current = history.null.as_ref().zip(history.current.as_ref());
    let is_null_current = is_null_current.is_some_and(|(null, current)| null.key == current.key);
    let position = Position::Newest { may_replace: is_null_current || task.request.overwrites };
    if !position.is_free(&history) {
        return Ok(Outcome::Differs);
    }
    let transfer = Transfer::new(task, key, saved)?;
    let seen_revision = history.newest().map(|newest| newest.revision);
    let restored = Restored { metadata, position, seen_revision };
    match transfer.write(&restored).await {
        Err(ImportFailure::Local(Error::PreconditionFailed(_))) => return Ok(Outcome::Differs),
        written => written?,
    }
    if !is_repair {
        task.count_dropped_acl(saved, &restored.metadata);
    }
    if is_missing && restored.metadata.acl.is_public() {
        task.report.note(format!("{key:?} has its public ACL again"));
    }
    Ok(outcome)
}

/// The metadata of a version whose key has no current version. If a version has survived behind the
/// delete marker, that one has the owner's last word on access.
async fn returning_metadata(
    task: &Task<'_>,
    key: &str,
    saved: &Object,
) -> ImportResult<ObjectMetadata> {
    let mut newest_first = task.store().walk(keys::versions(task.path(key)));
    while let Some(row) = newest_first.next::<Object>().await? {
        if !row.value.is_marker {
            return replacing_metadata(task, Some(&row.value), saved).await;
        }
    }
    task.metadata_of(saved).await
}

/// The metadata of a version that supersedes `present`. It keeps its ACL and owner only if that
/// version has the same, so that the restore gives nobody more access.
async fn replacing_metadata(
    task: &Task<'_>,
    present: Option<&Object>,
    saved: &Object,
) -> ImportResult<ObjectMetadata> {
    let metadata = task.metadata_of(saved).await?;
    let has_same_access = present
        .is_some_and(|it| it.metadata.acl == metadata.acl && it.metadata.owner == metadata.owner);
    Ok(if has_same_access { metadata } else { task.private(saved) })
}

async fn compare(
    task: &Task<'_>,
    history: &History<'_>,
    saved: &Object,
) -> ImportResult<Comparison> {
    let Some(current) = history.current.as_ref().map(|row| &row.value) else {
        // While versioning is suspended, an upload replaces even a noncurrent null version.
        let replaces_null = !Position::Newest { may_replace: false }.is_free(history);
        return Ok(if replaces_null { Comparison::Different } else { Comparison::Missing });
    };
    let key = history.path.key;
    if !has_same_bytes(task, key, current, saved) {
        return Ok(Comparison::Different);
    }
    let ours = &current.metadata;
    let theirs = &saved.metadata;
    let has_same_metadata = ours.headers == theirs.headers
        && ours.user_defined == theirs.user_defined
        && ours.tags == theirs.tags;
    if !has_same_metadata && task.request.overwrites {
        return Ok(Comparison::Different);
    }
    Ok(match is_lost(task, key, current).await {
        Ok(true) => Comparison::Lost(Box::new(ours.clone())),
        Ok(false) if has_same_metadata => Comparison::Same,
        Ok(false) => Comparison::Different,
        Err(_) if task.request.overwrites => Comparison::Different,
        Err(cause) => {
            return Err(ImportFailure::Refused(format!(
                "it exists, but cannot be read now, and is left as it is: {cause}"
            )));
        }
    })
}

fn has_same_bytes(task: &Task<'_>, key: &str, current: &Object, saved: &Object) -> bool {
    current.size == saved.size
        && (current.etag == saved.etag
            || listed_etag(&task.store().keyring, task.path(key), current)
                == listed_etag(&task.backup.store.keyring, task.backup_path(key), saved))
}
