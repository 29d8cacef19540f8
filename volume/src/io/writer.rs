//! Puts and deletes needles from async code, by queueing them in the volume's log.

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

/// The result of a successful put.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutOutcome {
    /// The needle is stored, durably.
    Stored,
    /// An identical needle already exists, and nothing was written.
    Unchanged,
}

/// Stores a needle durably, unless an identical one exists. The modification time is compared only
/// if `is_time_given`, that is, if the uploader supplied it.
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

/// Deletes a needle. Returns the size of its body, which is never 0.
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
