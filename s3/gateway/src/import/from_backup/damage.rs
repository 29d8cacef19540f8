//! Finds out whether the data of a version in the cluster is corrupt or gone.

use std::ops::Range;

use dulse_s3_store::{
    data::{encryption::read::read_plaintext, http_needles::is_absent},
    error::Error,
    metadata::{
        encryption::envelope,
        object::uploads,
        rows::{Object, fids},
    },
};
use futures_util::StreamExt;

use super::{request::KeyScope, task::Task};

/// How far beyond the end of a broken stream its cause is sought. The bytes that were still in
/// buffers are lost with the connection.
const PROBED_BYTES: u64 = 16 << 20;
/// The distance between two probes: the size of the smallest block that has a checksum.
const PROBE_STEP_BYTES: usize = 32 << 10;

/// Whether objects are read to their end. For a prefix or a bucket, that would download everything
/// to find one missing object.
pub(super) fn reads_objects(task: &Task<'_>) -> bool {
    matches!(task.request.target.scope, KeyScope::Key(_))
}

/// Whether a version's data is corrupt or gone. An error means that this is unknown.
pub(super) async fn is_lost(task: &Task<'_>, key: &str, version: &Object) -> Result<bool, Error> {
    Ok(lacks_needle(task, version).await?
        || (reads_objects(task) && fails_to_read(task, key, version).await?))
}

/// Asks the volume servers about each needle, as `dulse s3 check` does. They report the damage that
/// a scrub or a read has found.
async fn lacks_needle(task: &Task<'_>, version: &Object) -> Result<bool, Error> {
    let mut needles = fids(&version.data);
    if let Some(upload) = &version.upload {
        let parts = uploads::parts(task.store(), &upload.id).await?;
        needles.extend(parts.values().flat_map(|part| fids(&part.data)));
    }
    for fid in needles {
        match task.cluster.needles.describe(fid).await {
            Ok(Some(_)) => {}
            Err(error) if !error.is_corruption() => return Err(error),
            Ok(None) | Err(_) => return Ok(true),
        }
    }
    Ok(false)
}

/// Reads a version to its end.
async fn fails_to_read(task: &Task<'_>, key: &str, version: &Object) -> Result<bool, Error> {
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
