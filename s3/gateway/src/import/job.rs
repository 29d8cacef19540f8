//! What all steps of one bucket's import share.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use axum::body::Body;
use dulse_s3_store::{
    data::{ingest::Payload, storage::Storage},
    error::{Error, Result},
    metadata::{
        identity::Dialect,
        keys::{ObjectPath, Table},
        rows::Origin,
        store::Store,
        walk::Walk,
    },
};
use futures_util::TryStreamExt;

use super::{
    failure::{Failure, Outcome, retry},
    options::ImportOptions,
    report::{Report, Subject},
    source::{ByteStream, Source},
};

/// In each bucket. A MinIO with `--no-compat` gives every object a random ETag.
const MAX_NAMED_ETAGS: u64 = 20;

pub(super) struct Job<'a> {
    pub(super) source: &'a Source,
    pub(super) options: &'a ImportOptions,
    pub(super) report: &'a Report,
    pub(super) storage: Arc<Storage>,
    pub(super) source_bucket: &'a str,
    /// The bucket here.
    pub(super) bucket: &'a str,
    /// When the source's bucket was created.
    pub(super) created_ms: u64,
    /// Whether an operator has said so, now or for the same date before.
    pub(super) is_same_source: bool,
    pub(super) has_default_encryption: bool,
    /// MinIO has none, which saves a request for each version.
    pub(super) source_has_acls: bool,
    /// Of the store here.
    pub(super) dialect: Dialect,
    /// The versions in MinIO's directory whose ETag does not follow from their bytes.
    pub(super) changed_etags: AtomicU64,
}

impl Job<'_> {
    pub(super) fn store(&self) -> &Store {
        &self.storage.store
    }

    pub(super) fn reads_directory(&self) -> bool {
        matches!(self.source, Source::Directory(..))
    }

    /// Whether another step copies this subresource, or says why not.
    pub(super) fn copies_later(&self, name: &str) -> bool {
        match name {
            "policy" => self.reads_directory(),
            "lifecycle" | "notification" => self.options.precedes_cut_over,
            _ => false,
        }
    }

    pub(super) fn path<'a>(&'a self, key: &'a str) -> ObjectPath<'a> {
        ObjectPath { bucket: self.bucket, key }
    }

    pub(super) fn source_path<'a>(&'a self, key: &'a str) -> ObjectPath<'a> {
        ObjectPath { bucket: self.source_bucket, key }
    }

    pub(super) fn prefix(&self) -> &str {
        self.options.prefix.as_deref().unwrap_or_default()
    }

    /// The bucket's objects, versions or uploads that have the prefix.
    pub(super) fn walk(&self, table: Table) -> Walk<'_> {
        self.store().walk(table.in_bucket(self.bucket) + self.prefix())
    }

    pub(super) async fn retry<T>(&self, step: impl AsyncFnMut(bool) -> Outcome<T>) -> Outcome<T> {
        retry(self.options.retries, step).await
    }

    pub(super) fn check_source(&self, origin: &Origin) -> Outcome<()> {
        if origin.bucket_created_ms == self.created_ms || self.is_same_source {
            return Ok(());
        }
        let text = "it was imported from a bucket with another creation date: check the URL, and pass \
                    --same-source only if the source still has the same data";
        Err(self.conflict(text))
    }

    /// The refusal of what has another history here than in the source.
    pub(super) fn conflict(&self, text: &str) -> Failure {
        if self.reads_directory() {
            return Failure::Refused(text.to_owned());
        }
        Failure::Refused(format!(
            "{text}. To restore it, --overwrite writes the source's current version as a new one, \
             and --to BUCKET copies the history into another bucket"
        ))
    }

    pub(super) fn warn(&self, subject: Subject<'_>, message: impl ToString) {
        self.report.add(false, self.bucket, subject, message);
    }

    pub(super) fn fail(&self, subject: Subject<'_>, message: impl ToString) {
        self.report.add(true, self.bucket, subject, message);
    }

    /// For a setting without which the bucket's data is less protected. It is a failure if clients switch over
    /// without an operator's look.
    pub(super) fn lose_protection(&self, message: impl ToString) {
        self.report.add(self.options.precedes_cut_over, self.bucket, Subject::Bucket, message);
    }

    /// For a version in MinIO's directory whose blocks were verified, and which has got the ETag of its bytes.
    pub(super) fn note_changed_etag(&self, subject: Subject<'_>) {
        if self.changed_etags.fetch_add(1, Ordering::Relaxed) < MAX_NAMED_ETAGS {
            let text = "its ETag has changed, because MinIO's does not follow from its bytes, as \
                        with --no-compat. Its blocks match their checksums";
            self.warn(subject, text);
        }
    }

    pub(super) fn report_changed_etags(&self) {
        let count = self.changed_etags.load(Ordering::Relaxed);
        if count > MAX_NAMED_ETAGS {
            self.warn(
                Subject::Bucket,
                format!("the ETags of {count} versions in all have changed"),
            );
        }
    }

    /// For a difference that is normal while the source takes writes, and a failure only under `--verify`.
    pub(super) fn differ(&self, subject: Subject<'_>, message: impl ToString) {
        self.report.add(self.options.verifies, self.bucket, subject, message);
    }

    /// Reports a failure that concerns only its subject, and returns any other.
    pub(super) async fn tolerate(&self, subject: Subject<'_>, failure: Failure) -> Outcome<()> {
        if failure.ends_bucket() || self.is_outage(&failure).await {
            return Err(failure);
        }
        match failure {
            Failure::Changed => self.differ(subject, failure),
            Failure::Local(Error::BadDigest { .. }) => {
                let advice = "it may be damaged in the source; `dulse s3 import` with --ignore-checksums copies it as it is";
                self.fail(subject, format!("{failure}: {advice}"));
            }
            _ => self.fail(subject, failure),
        }
        Ok(())
    }

    /// Whether the cluster is full, or either end is down. A source can also fail for one damaged version.
    pub(super) async fn is_outage(&self, failure: &Failure) -> bool {
        let Failure::Lasting(failure) = failure else { return false };
        match **failure {
            Failure::Source(_) => self.source.list_buckets().await.is_err(),
            Failure::Local(Error::Cluster(_) | Error::OutcomeUnknown(_)) => true,
            _ => false,
        }
    }

    /// Passes the source's bytes to `write`. If their stream breaks off, the failure is the source's.
    pub(super) async fn receive<T>(
        &self,
        body: ByteStream,
        size: u64,
        write: impl AsyncFnOnce(Payload) -> Result<T>,
    ) -> Outcome<T> {
        let broken = Arc::new(OnceLock::new());
        let counts = self.report.counts.clone();
        let cause = broken.clone();
        let body = body
            .inspect_ok(move |bytes| counts.lock().read_bytes += bytes.len() as u64)
            .map_err(move |error| io::Error::other(cause.get_or_init(|| error).clone()));
        let written = Box::pin(write(Payload::new(Body::from_stream(body), size))).await;
        written.map_err(|error| broken.get().cloned().unwrap_or(Failure::Local(error)))
    }
}
