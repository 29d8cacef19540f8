//! Puts and deletes needles from async code, by queueing them in the volume's log.

use std::sync::Arc;

use dulse_shared::id::{Cookie, NeedleKey};

use super::reader::{self, ReadError};
use crate::{
    engine::{
        log::{RestoreCondition, Write, WriteError, Written, enqueue, enqueue_restore},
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

/// How an upload is stored.
#[derive(Clone, Copy)]
pub(crate) enum PutMode {
    /// As a client's upload, by [`put`].
    Upload { is_time_given: bool },
    /// As a needle from a backup, which a full volume accepts too.
    Restore(RestoreCondition),
}

impl PutMode {
    pub(crate) async fn put(
        self,
        volume: &Arc<Volume>,
        needle: NewNeedle<NeedleData>,
    ) -> Result<PutOutcome, WriteError> {
        match self {
            Self::Upload { is_time_given } => put(volume, needle, is_time_given).await,
            Self::Restore(condition) => {
                needle.body_size()?;
                Box::pin(enqueue_restore(volume, Write::Put(needle), condition)).await?;
                Ok(PutOutcome::Stored)
            }
        }
    }
}

/// Looks at a needle that is about to be restored, and returns the condition that it stays as it
/// is. Returns `None` if it may be readable, unless the restore `may_replace` it.
pub(crate) async fn prepare_restore(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
    may_replace: bool,
) -> Option<RestoreCondition> {
    let seen = volume.locate(key).map(|located| located.place());
    // An expired needle keeps its record until a vacuum.
    let is_free = may_replace
        || seen.is_none()
        || matches!(reader::read_needle(volume, key, cookie).await, Err(ReadError::NotFound));
    is_free.then_some(RestoreCondition { seen })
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
