//! The state that all steps of one bucket's import share.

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
        access::identity::Dialect,
        keys::{ObjectPath, Table},
        rows::Origin,
        store::Store,
        walk::Walk,
    },
};
use futures_util::TryStreamExt;

use super::{
    failure::{ImportFailure, ImportResult, retry},
    options::ImportOptions,
    report::{Report, Subject},
    source::{ByteStream, Listings, Source},
};

/// The maximum number of changed ETags that get their own warning in each bucket. MinIO with
/// `--no-compat` gives every object a random ETag.
const MAX_NAMED_ETAGS: u64 = 20;

pub(super) struct Job<'a> {
    pub(super) source: &'a Source,
    pub(super) options: &'a ImportOptions,
    pub(super) report: &'a Report,
    pub(super) storage: Arc<Storage>,
    pub(super) source_bucket: &'a str,
    /// The name of the local bucket that receives the objects.
    pub(super) bucket: &'a str,
    /// When the source's bucket was created.
    pub(super) created_ms: u64,
    /// Whether an operator has confirmed with `--same-source`, in this or an earlier run, that
    /// earlier imports came from this source bucket.
    pub(super) is_same_source: bool,
    pub(super) has_default_encryption: bool,
    /// Whether the source supports object ACLs. MinIO does not, which saves a request for each
    /// version.
    pub(super) source_has_acls: bool,
    /// Whether the source's bucket has or has had versioning.
    pub(super) source_has_versioning: bool,
    /// The dialect of the local store.
    pub(super) dialect: Dialect,
    /// The number of versions in MinIO's directory whose ETag does not match their bytes, and so
    /// changes on import.
    pub(super) changed_etags: AtomicU64,
    pub(super) listings: Listings,
}

impl Job<'_> {
    pub(super) fn store(&self) -> &Store {
        &self.storage.store
    }

    pub(super) fn reads_directory(&self) -> bool {
        matches!(self.source, Source::Directory(..))
    }

    /// Whether a later step copies this bucket subresource or reports why it cannot, so that the
    /// first pass over the settings skips it.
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

    /// Scans the local bucket's objects, versions or uploads under the import's prefix.
    pub(super) fn walk(&self, table: Table) -> Walk<'_> {
        self.store().walk(table.in_bucket(self.bucket) + self.prefix())
    }

    pub(super) async fn retry<T>(
        &self,
        step: impl AsyncFnMut(bool) -> ImportResult<T>,
    ) -> ImportResult<T> {
        retry(self.options.retries, step).await
    }

    pub(super) fn check_source(&self, origin: &Origin) -> ImportResult<()> {
        if origin.bucket_created_ms == self.created_ms || self.is_same_source {
            return Ok(());
        }
        let text = "it was imported from a bucket with another creation date: check the URL, and pass \
                    --same-source only if the source still has the same data";
        Err(self.conflict(text))
    }

    /// The failure for a bucket or key whose local history differs from the source's. Adds advice
    /// on restoring, if the source is a URL.
    pub(super) fn conflict(&self, text: &str) -> ImportFailure {
        if self.reads_directory() {
            return ImportFailure::Refused(text.to_owned());
        }
        ImportFailure::Refused(format!(
            "{text}. To restore it, --overwrite writes the source's current version as a new one, \
             and --to BUCKET copies the history into another bucket"
        ))
    }

    /// Counts listed versions that this run does not copy.
    pub(super) fn count_uncopied(&self, present: usize, omitted: usize) {
        let mut counts = self.report.counts.lock();
        counts.present += present as u64;
        counts.omitted += omitted as u64;
    }

    pub(super) fn warn(&self, subject: Subject<'_>, message: impl ToString) {
        self.report.add(false, self.bucket, subject, message);
    }

    pub(super) fn fail(&self, subject: Subject<'_>, message: impl ToString) {
        self.report.add(true, self.bucket, subject, message);
    }

    /// Reports a skipped setting without which the bucket's data is less protected. It is a failure
    /// instead of a warning before a cut-over, because clients then switch over without an
    /// operator's review.
    pub(super) fn lose_protection(&self, message: impl ToString) {
        self.report.add(self.options.precedes_cut_over, self.bucket, Subject::Bucket, message);
    }

    /// Counts and warns about a version from MinIO's directory whose blocks are intact, but whose
    /// ETag changed because it was recomputed from the bytes.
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

    /// Reports a difference that is normal while the source takes writes. It is a warning, or a
    /// failure under `--verify`.
    pub(super) fn differ(&self, subject: Subject<'_>, message: impl ToString) {
        self.report.add(self.options.verifies, self.bucket, subject, message);
    }

    /// Reports a failure that affects only `subject`, so that the import continues. Returns any
    /// wider failure as an error.
    pub(super) async fn tolerate(
        &self,
        subject: Subject<'_>,
        failure: ImportFailure,
    ) -> ImportResult<()> {
        if failure.ends_bucket() || self.is_outage(&failure).await {
            return Err(failure);
        }
        match failure {
            ImportFailure::Changed => self.differ(subject, failure),
            ImportFailure::Local(Error::BadDigest { .. }) => {
                let advice = "it may be damaged in the source; `dulse s3 import` with --ignore-checksums copies it as it is";
                self.fail(subject, format!("{failure}: {advice}"));
            }
            _ => self.fail(subject, failure),
        }
        Ok(())
    }

    /// Whether a failure means that the cluster is full, or that the cluster or the source is down.
    /// The source is probed first, because it can also fail on a single corrupt version.
    pub(super) async fn is_outage(&self, failure: &ImportFailure) -> bool {
        let ImportFailure::RetriesExhausted(failure) = failure else { return false };
        match **failure {
            ImportFailure::Source(_) => self.source.list_buckets().await.is_err(),
            ImportFailure::Local(Error::Cluster(_) | Error::OutcomeUnknown(_)) => true,
            _ => false,
        }
    }

    /// Passes the source's bytes to `write` as an upload. If the stream breaks, the failure is
    /// attributed to the source.
    pub(super) async fn receive<T>(
        &self,
        body: ByteStream,
        size: u64,
        write: impl AsyncFnOnce(Payload) -> Result<T>,
    ) -> ImportResult<T> {
        let broken = Arc::new(OnceLock::new());
        let counts = self.report.counts.clone();
        let cause = broken.clone();
        let body = body
            .inspect_ok(move |bytes| counts.lock().read_bytes += bytes.len() as u64)
            .map_err(move |error| io::Error::other(cause.get_or_init(|| error).clone()));
        let written = Box::pin(write(Payload::new(Body::from_stream(body), size))).await;
        written.map_err(|error| broken.get().cloned().unwrap_or(ImportFailure::Local(error)))
    }
}
