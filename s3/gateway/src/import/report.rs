//! What an import has done, and what it could not do.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use serde::Serialize;

/// The progress of an import. Delete markers count as versions.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct ImportCounts {
    /// Versions that the source has listed.
    pub listed: u64,
    /// Versions that this run has stored.
    pub copied: u64,
    /// Versions that equal the source's after a comparison.
    pub verified: u64,
    /// Versions that got new metadata, tags or locks.
    pub updated: u64,
    /// Versions that were deleted because the source no longer has them.
    pub deleted: u64,
    /// Object data received from the source.
    pub read_bytes: u64,
    /// Findings that are failures.
    pub failures: u64,
    /// The other findings.
    pub warnings: u64,
}

/// Something that is not as in the source.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ImportFinding {
    /// Otherwise it is a warning.
    pub is_failure: bool,
    /// The bucket's name.
    pub bucket: String,
    /// None if it concerns the bucket.
    pub key: Option<String>,
    /// The source's version id. None if it concerns the key.
    pub version_id: Option<String>,
    /// What is different, and why.
    pub message: String,
}

/// One line, with control characters escaped.
impl fmt::Display for ImportFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = if self.is_failure { "failed" } else { "warning" };
        write!(f, "{level}: {}", self.bucket.escape_debug())?;
        if let Some(key) = &self.key {
            write!(f, "/{}", key.escape_debug())?;
        }
        if let Some(id) = &self.version_id {
            write!(f, " (version {})", id.escape_debug())?;
        }
        write!(f, ": {}", self.message.replace(char::is_control, " "))
    }
}

/// What a finding is about, within its bucket.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    Bucket,
    Key(&'a str),
    /// A key and the source's version id.
    Version(&'a str, &'a str),
}

pub(super) struct Report {
    pub(super) counts: Arc<Mutex<ImportCounts>>,
    pub(super) on_finding: Box<dyn Fn(&ImportFinding) + Send + Sync>,
}

impl Report {
    pub(super) fn add(
        &self,
        is_failure: bool,
        bucket: &str,
        subject: Subject<'_>,
        message: impl ToString,
    ) {
        if is_failure {
            self.counts.lock().failures += 1;
        } else {
            self.counts.lock().warnings += 1;
        }
        let (key, version_id) = match subject {
            Subject::Bucket => (None, None),
            Subject::Key(key) => (Some(key.to_owned()), None),
            Subject::Version(key, id) => (Some(key.to_owned()), Some(id.to_owned())),
        };
        let bucket = bucket.to_owned();
        let message = message.to_string();
        (self.on_finding)(&ImportFinding { is_failure, bucket, key, version_id, message });
    }
}
