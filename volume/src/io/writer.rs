//! Writes to a volume from the runtime's side.

use std::sync::Arc;

use dulse_shared::id::{Cookie, NeedleKey};

use super::reader;
use crate::{
    engine::{
        log::{Write, WriteError, Written, enqueue},
        needle_data::NeedleData,
        volume::Volume,
    },
    format::NewNeedle,
};

/// What a put did.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutOutcome {
    /// The needle is stored, durably.
    Stored,
    /// The same needle was stored already; nothing was written.
    Unchanged,
}

/// Stores a needle, or finds that it is stored already. `is_time_given` says that its time of
/// modification came from the uploader and so counts for whether it is the same.
pub async fn put(
    volume: &Arc<Volume>,
    needle: NewNeedle<NeedleData>,
    is_time_given: bool,
) -> Result<PutOutcome, WriteError> {
    let is_known = volume.locate(needle.key).is_some();
    if is_known && Box::pin(reader::is_unchanged(volume, &needle, is_time_given)).await {
        return Ok(PutOutcome::Unchanged);
    }
    needle.body_size()?;
    let condition = volume.condition();
    if !condition.takes_begun_uploads() {
        return Err(volume.refusal(condition).into());
    }
    enqueue(volume, Write::Put(needle)).await?;
    Ok(PutOutcome::Stored)
}

/// Deletes a needle; how many bytes its body took, never 0.
pub async fn delete(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
) -> Result<u64, WriteError> {
    match enqueue(volume, Write::Delete { key, cookie }).await? {
        Written::Deleted { body_bytes } => Ok(body_bytes),
        Written::Stored => Err(WriteError::Unknown(volume.id())),
    }
}
