//! Puts and deletes needles from async code, by queueing them in the volume's log.

use std::sync::Arc;

use dulse_shared::{
    id::{Cookie, NeedleKey, Ts},
    wire::{Condition, needle_restore::RestoreMode},
};
use futures_util::future::OptionFuture;
use tokio_util::sync::CancellationToken;

use super::{
    compression::compress,
    reader::{self, Found, ReadError},
    upload_metrics::UploadMetrics,
};
use crate::{
    engine::{
        deleted::stamp_in_log,
        log::{PutCondition, Write, WriteError, Written, enqueue, enqueue_if},
        needle_data::NeedleData,
        volume::Volume,
    },
    format::{DataLen, NewNeedle},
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
    let mode = PutMode::Upload { is_time_given };
    Put { mode, may_compress: false, metrics: None, abandoned: None }.store(volume, needle).await
}

/// How an upload is stored.
#[derive(Clone, Copy)]
pub(crate) enum PutMode {
    /// As a client's upload, which is skipped if an identical needle exists.
    Upload { is_time_given: bool },
    /// As an upload that changes no needle. It fails with [`WriteError::Exists`] if its key has been
    /// used, unless for an identical needle.
    Create { is_time_given: bool },
    /// As a restored needle, which a full volume accepts too.
    Restore(PutCondition),
    /// As the successor of a draft, which a full volume accepts too.
    Continue(PutCondition),
}

/// The settings of one put.
pub(crate) struct Put {
    pub(crate) mode: PutMode,
    pub(crate) may_compress: bool,
    pub(crate) metrics: Option<Arc<UploadMetrics>>,
    /// For a put that outlives its request: cancelled when the client has gone. The put then ends
    /// instead of compressing, because it could later undo that client's next write or delete.
    pub(crate) abandoned: Option<CancellationToken>,
}

impl Put {
    pub(crate) async fn store(
        self,
        volume: &Arc<Volume>,
        mut needle: NewNeedle<NeedleData>,
    ) -> Result<PutOutcome, WriteError> {
        match self.mode {
            PutMode::Upload { is_time_given } => {
                // With a TTL, a repeated upload extends the needle's life.
                if volume.locate(needle.key).is_some()
                    && volume.ttl().is_none()
                    && needle.meta.ttl.is_none()
                    && let Ok(true) =
                        Box::pin(reader::is_stored(volume, &needle, is_time_given)).await
                {
                    return Ok(PutOutcome::Unchanged);
                }
                self.append(volume, needle, None).await
            }
            PutMode::Create { is_time_given } => self.create(volume, needle, is_time_given).await,
            PutMode::Restore(condition) => {
                if let Some(secs) = Box::pin(earliest_modified_secs(volume, &needle)).await {
                    needle.meta.advance_modified(secs);
                }
                self.append(volume, needle, Some(condition)).await
            }
            PutMode::Continue(condition) => self.append(volume, needle, Some(condition)).await,
        }
    }

    async fn create(
        self,
        volume: &Arc<Volume>,
        needle: NewNeedle<NeedleData>,
        is_time_given: bool,
    ) -> Result<PutOutcome, WriteError> {
        let is_stored = async || {
            let is_stored = Box::pin(reader::is_stored(volume, &needle, is_time_given)).await;
            is_stored.map_err(|error| match error {
                ReadError::Corrupt { .. } | ReadError::NotFound => WriteError::Exists,
                ReadError::Io { source, .. } => WriteError::Unreadable(source),
                ReadError::NoLease(_) | ReadError::Undecided(_) => {
                    volume.refusal(Condition::Starting).into()
                }
            })
        };
        if volume.locate(needle.key).is_some() && is_stored().await? {
            return Ok(PutOutcome::Unchanged);
        }
        match self.append(volume, needle.clone(), Some(PutCondition::Absent)).await {
            // A repeat can meet its own first attempt, which has committed by the time of the refusal.
            Err(WriteError::Exists) if is_stored().await? => Ok(PutOutcome::Unchanged),
            outcome => outcome,
        }
    }

    async fn append(
        self,
        volume: &Arc<Volume>,
        mut needle: NewNeedle<NeedleData>,
        required: Option<PutCondition>,
    ) -> Result<PutOutcome, WriteError> {
        needle.body_size()?;
        let condition = volume.condition();
        if !matches!(self.mode, PutMode::Restore(_) | PutMode::Continue(_))
            && !condition.takes_begun_uploads()
        {
            return Err(volume.refusal(condition).into());
        }
        let received_bytes = needle.data.data_len();
        if self.may_compress {
            let abandoned = OptionFuture::from(self.abandoned.as_ref().map(|it| it.cancelled()));
            let compressed = tokio::select! {
                biased;
                compressed = compress(&needle, volume.dir()) => compressed,
                Some(()) = abandoned => return Err(WriteError::Unknown(volume.id())),
            };
            needle = compressed.unwrap_or(needle);
        }
        let stored_bytes = needle.data.data_len();
        enqueue_if(volume, Write::Put(needle), required).await?;
        if let Some(metrics) = &self.metrics {
            metrics.received_bytes.inc_by(received_bytes);
            metrics.stored_bytes.inc_by(stored_bytes);
        }
        Ok(PutOutcome::Stored)
    }
}

/// The earliest modification time that a restored needle may have, if it replaces a live one. Clients
/// that compare dates would otherwise keep the replaced data.
async fn earliest_modified_secs(
    volume: &Arc<Volume>,
    restored: &NewNeedle<NeedleData>,
) -> Option<u64> {
    let now_secs = volume.clock().wall_secs();
    match reader::read_ends(volume, restored.key, restored.cookie).await {
        Ok(live) if live.has_checksum(restored.checksum) => live.meta().last_modified_secs,
        Ok(live) => Some(now_secs.max(live.meta().last_modified_secs.unwrap_or(0) + 1)),
        Err(ReadError::NotFound) => None,
        Err(_) => Some(now_secs),
    }
}

/// Looks at a needle that is about to be restored, and returns the condition that it stays as it
/// is. Returns `None` if it is not as `mode` requires.
pub(crate) async fn prepare_restore(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
    mode: RestoreMode,
) -> Option<PutCondition> {
    let seen = volume.locate(key).map(|located| located.place());
    let is_as_required = match mode {
        RestoreMode::Replace => true,
        // An expired needle keeps its record until a vacuum.
        RestoreMode::Missing => {
            seen.is_none()
                || matches!(
                    reader::read_needle(volume, key, cookie).await.and_then(Found::unless_draft),
                    Err(ReadError::NotFound)
                )
        }
        RestoreMode::Version(stamp) => reader::read_ends(volume, key, cookie)
            .await
            .is_ok_and(|live| live.version().ts == stamp),
    };
    is_as_required.then_some(PutCondition::Restore { seen })
}

/// Deletes a needle. Returns the size of its body, which is never 0.
pub async fn delete(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
) -> Result<u64, WriteError> {
    commit_delete(volume, Write::Delete { key, cookie }).await
}

/// Like [`delete`], only if the needle is still the version with this stamp.
pub(crate) async fn delete_version(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
    stamp: Ts,
) -> Result<u64, WriteError> {
    let written = stamp_in_log(&volume.locate(key).ok_or(WriteError::NotFound)?, stamp);
    commit_delete(volume, Write::Expire { key, cookie, written }).await
}

async fn commit_delete(volume: &Arc<Volume>, write: Write) -> Result<u64, WriteError> {
    match enqueue(volume, write).await? {
        Written::Deleted { body_bytes } => Ok(body_bytes),
        Written::Stored => Err(WriteError::Unknown(volume.id())),
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::{clock::Clock, id::Ttl};

    use super::*;
    use crate::{
        disk::simulated::SimulatedDisk,
        store::test_store::{create_empty, needle, open},
    };

    #[tokio::test]
    async fn an_upload_whose_client_has_gone_is_not_stored_after_its_compression() {
        let (store, _jobs) = open(&SimulatedDisk::new(1), &Clock::System);
        let volume = create_empty(&store, Ttl::NONE);
        let abandoned = CancellationToken::new();
        abandoned.cancel();
        let mode = PutMode::Upload { is_time_given: false };
        let put = Put { mode, may_compress: true, metrics: None, abandoned: Some(abandoned) };
        let needle = needle(&volume, 1, 16 << 20);
        let key = needle.key;
        assert!(put.store(&volume, needle).await.is_err());
        assert!(volume.locate(key).is_none());
    }
}
