//! Restores a key's current version into an existing bucket, as a new upload.
//!
//! The comparison with the cluster is the only state, so a repeated run adds nothing.

use std::ops::Range;

use dulse_s3_store::{
    data::{
        arrival::{Position, Restored},
        encryption::read::read_plaintext,
        http_needles::is_absent,
    },
    error::Error,
    metadata::{
        encryption::{digests::listed_etag, envelope},
        object::{
            history::History,
            object_lock,
            objects::{Purpose, read_history},
        },
        rows::{Object, ObjectMetadata},
    },
};
use futures_util::StreamExt;

use super::{attempts::attempt, request::Outcome, task::Task, transfer::Transfer};
use crate::import::failure::{ImportFailure, ImportResult};

/// How far beyond the end of a broken stream its cause is sought. The bytes that were still in
/// buffers are lost with the connection.
const PROBED_BYTES: u64 = 16 << 20;
/// The distance between two probes: the size of the smallest block that has a checksum.
const PROBE_STEP_BYTES: usize = 32 << 10;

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
    let (mut metadata, outcome) = match compare(task, &history, saved).await? {
        Comparison::Same => return Ok(Outcome::Unchanged),
        Comparison::Missing => (task.private(saved), Outcome::Restored),
        Comparison::Lost(metadata) => (*metadata, Outcome::Restored),
        Comparison::Different if task.request.overwrites => {
            (task.private(saved), Outcome::Replaced)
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
    match transfer.write(&Restored { metadata, position, seen_revision }).await {
        Ok(()) => Ok(outcome),
        Err(ImportFailure::Local(Error::PreconditionFailed(_))) => Ok(Outcome::Differs),
        Err(failure) => Err(failure),
    }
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

/// Reads a version in the cluster to its end, and returns whether its data is corrupt or gone. An
/// error means that this is unknown.
async fn is_lost(task: &Task<'_>, key: &str, version: &Object) -> Result<bool, Error> {
    let path = task.path(key);
    let encryption = version.encryption.as_deref();
    // Only the customer's key could read an SSE-C version.
    if encryption.is_some_and(|envelope| envelope.master_key().is_none()) {
        return Ok(false);
    }
    let data_key = envelope::unlock(&task.store().keyring, path, encryption, None)?;
    let open = async |range: Range<u64>| match read_plaintext(
        &task.cluster,
        path,
        version,
        data_key.as_ref(),
        range,
    )
    .await
    {
        Err(error) if error.is_corruption() => Ok(None),
        Err(Error::Cluster(problem)) if is_absent(&problem) => Ok(None),
        opened => opened.map(Some),
    };
    let Some(body) = open(0..version.size).await? else { return Ok(true) };
    let mut body = body.into_data_stream();
    let mut offset = 0;
    while let Some(Ok(bytes)) = body.next().await {
        offset += bytes.len() as u64;
    }
    if offset >= version.size {
        return Ok(false);
    }
    // A broken stream does not tell why it broke, but a read that begins at the damage does.
    let end = version.size.min(offset + PROBED_BYTES);
    for position in (offset..end).step_by(PROBE_STEP_BYTES).chain([end - 1]) {
        if open(position..position + 1).await?.is_none() {
            return Ok(true);
        }
    }
    Err(Error::internal(format!("the read broke off at byte {offset}")))
}
