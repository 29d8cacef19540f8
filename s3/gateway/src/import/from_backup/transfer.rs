//! Streams one version from the backup into the upload path. It keeps its part boundaries, and so
//! its ETag and checksums. An encrypted version is encrypted again, in the same mode.

use std::{
    io,
    ops::Range,
    sync::{Arc, OnceLock},
};

use axum::body::Body;
use dulse_s3_store::{
    data::{
        arrival::{Arrival, Restored},
        completion::{self, Completion, ExpectedObject, ListedPart},
        encryption::read::read_plaintext,
        ingest::Payload,
        write::{put_part, put_version},
    },
    error::{Error, Result},
    metadata::{
        encryption::{
            digests,
            envelope::{self, DataKey, Sse},
        },
        keys,
        object::{history::Preconditions, uploads},
        rows::{Checksums, CompletedUpload, Object, Upload},
    },
    remote::description::part_count,
};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    attempts::{RETRIES, in_backup},
    task::Task,
};
use crate::import::{
    failure::{ImportFailure, ImportResult, retry},
    options::CONCURRENT_PARTS,
};

/// The initiator that marks the multipart uploads of a restore.
const INITIATOR: &str = "dulse restore";
const SSE_C: &str = "it is encrypted with a customer's key (SSE-C): download it with that key from \
                     `dulse backup serve`";

pub(super) struct Transfer<'a> {
    task: &'a Task<'a>,
    key: &'a str,
    saved: &'a Object,
    /// The key that decrypts the backup's version.
    data_key: Option<DataKey>,
    sse: Option<Sse>,
    /// The version's checksums, decrypted.
    checksums: Checksums,
}

impl<'a> Transfer<'a> {
    /// Prepares the transfer, and fails if a master key that it needs is missing.
    pub(super) fn new(task: &'a Task<'a>, key: &'a str, saved: &'a Object) -> ImportResult<Self> {
        let encryption = saved.encryption.as_deref();
        let mut sse = None;
        if let Some(envelope) = encryption {
            let mode = envelope.managed_mode();
            sse = Some(mode.ok_or_else(|| ImportFailure::Refused(SSE_C.to_owned()))?);
        }
        let keyring = &task.backup.store.keyring;
        let data_key = envelope::unlock(keyring, task.backup_path(key), encryption, None)?;
        if let Some(sse) = &sse {
            sse.wrapping_key(&task.store().keyring)?;
        }
        let mut revealed = saved.clone();
        digests::reveal_object(&mut revealed, data_key.as_ref()).map_err(in_backup)?;
        Ok(Self { task, key, saved, data_key, sse, checksums: revealed.checksums })
    }

    /// Stores the version. Does nothing in a dry run.
    pub(super) async fn write(&self, restored: &Restored) -> ImportResult<()> {
        let Self { task, key, saved, .. } = *self;
        if task.request.is_dry_run {
            return Ok(());
        }
        let arrival = Arrival::Restore(restored);
        if let Some(upload) = &saved.upload {
            return Box::pin(self.write_multipart(upload, arrival)).await;
        }
        let mut checksums = self.checksums.clone();
        checksums.retain(|_, checksum| part_count(checksum).is_none());
        let put = async |payload| {
            let payload = Payload { checksums, sse: self.sse.clone(), ..payload };
            put_version(&task.cluster, task.path(key), payload, arrival).await
        };
        self.send(0..saved.size, put).await.map(drop)
    }

    async fn write_multipart(
        &self,
        original: &CompletedUpload,
        arrival: Arrival<'_>,
    ) -> ImportResult<()> {
        let Self { task, key, saved, .. } = *self;
        let path = task.path(key);
        let ranges = self.part_ranges(original).await?;
        self.abort_unfinished().await?;
        // A multipart upload has at most one checksum algorithm.
        let checksum = self.checksums.clone().into_iter().next();
        let upload = Upload {
            initiator: INITIATOR.to_owned(),
            checksum: checksum.clone().map(|(name, sum)| (name, part_count(&sum).is_some())),
            ..Upload::default()
        };
        let (upload_id, _) = uploads::create(task.store(), path, upload, self.sse.as_ref()).await?;
        let completed = async {
            let parts = stream::iter(ranges)
                .map(|(number, range)| self.write_part(&upload_id, number, range))
                .buffered(CONCURRENT_PARTS);
            let request = Completion {
                path,
                upload_id: &upload_id,
                parts: parts.try_collect().await?,
                preconditions: Preconditions::default(),
                expected: ExpectedObject {
                    checksums: checksum.into_iter().collect(),
                    is_composite: None,
                    size: Some(saved.size),
                },
                customer_key: None,
            };
            completion::complete_as(&task.cluster, &request, Some(arrival)).await?;
            ImportResult::Ok(())
        };
        let completed = completed.await;
        if completed.is_err()
            && let Err(error) = self.abort_unfinished().await
        {
            tracing::warn!("the next restore will abort the unfinished upload of {path}: {error}");
        }
        completed
    }

    /// The number of each of the version's parts, and its range of bytes.
    async fn part_ranges(
        &self,
        original: &CompletedUpload,
    ) -> ImportResult<Vec<(u32, Range<u64>)>> {
        let parts =
            uploads::parts(&self.task.backup.store, &original.id).await.map_err(in_backup)?;
        let mut ranges = Vec::new();
        let mut end: u64 = 0;
        for (number, part) in parts {
            let start = end;
            end = start.saturating_add(part.size);
            ranges.push((number, start..end));
        }
        if end != self.saved.size {
            return Err(in_backup("the catalog lacks some of its parts"));
        }
        Ok(ranges)
    }

    async fn write_part(
        &self,
        upload_id: &str,
        number: u32,
        range: Range<u64>,
    ) -> ImportResult<ListedPart> {
        let Self { task, key, .. } = *self;
        let put = async |payload| {
            put_part(&task.cluster, task.path(key), upload_id, number, payload).await
        };
        retry(RETRIES, async |_| self.send(range.clone(), &put).await).await?;
        Ok(ListedPart { number, ..ListedPart::default() })
    }

    /// Aborts the key's multipart uploads that a restore has begun, which frees their parts.
    async fn abort_unfinished(&self) -> Result<()> {
        let store = self.task.store();
        let path = self.task.path(self.key);
        let mut walk = store.walk(keys::upload(path, ""));
        while let Some(upload) = walk.next::<Upload>().await? {
            if upload.value.initiator == INITIATOR {
                match uploads::abort(store, path, keys::upload_id_of(&upload.key)).await {
                    Ok(()) | Err(Error::NoSuchUpload) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Passes a range of the version's bytes to `write`. If their stream breaks, the failure is
    /// attributed to the backup.
    async fn send<T>(
        &self,
        range: Range<u64>,
        write: impl AsyncFnOnce(Payload) -> Result<T>,
    ) -> ImportResult<T> {
        let Self { task, key, saved, .. } = *self;
        let size = range.end - range.start;
        let path = task.backup_path(key);
        let body = read_plaintext(task.backup, path, saved, self.data_key.as_ref(), range).await;
        let broken = Arc::new(OnceLock::new());
        let cause = broken.clone();
        let body = body
            .map_err(in_backup)?
            .into_data_stream()
            .map_err(move |error| io::Error::other(cause.get_or_init(|| in_backup(error)).clone()));
        let written = Box::pin(write(Payload::new(Body::from_stream(body), size))).await;
        written.map_err(|error| broken.get().cloned().unwrap_or(ImportFailure::Local(error)))
    }
}
