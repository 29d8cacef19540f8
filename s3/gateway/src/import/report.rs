//! What an import has done, and what it could not do.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use serde::Serialize;

/// The progress of an import. Delete markers count as versions.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct ImportCounts {
    /// The number of versions that the source has listed.
    pub listed: u64,
    /// The number of versions that this run has stored.
    pub copied: u64,
    /// The number of listed versions that the bucket already had.
    pub present: u64,
    /// The number of listed versions that the bucket still lacks.
    pub omitted: u64,
    /// The number of versions that were compared with the source's and found equal.
    pub verified: u64,
    /// The number of versions whose metadata, tags or locks were updated.
    pub updated: u64,
    /// The number of versions that were deleted because the source no longer has them.
    pub deleted: u64,
    /// The bytes of object data received from the source.
    pub read_bytes: u64,
    /// The number of findings that are failures.
    pub failures: u64,
    /// The number of findings that are warnings.
    pub warnings: u64,
}

/// A warning or failure about something that the import did not reproduce exactly as in the source.
#[derive(Clone, Debug, Serialize)]
pub struct ImportFinding {
    /// Whether the finding is a failure instead of a warning.
    pub is_failure: bool,
    /// The bucket's name.
    pub bucket: String,
    /// The object's key. `None` if the finding is about the whole bucket.
    pub key: Option<String>,
    /// The version's id in the source. `None` if the finding is about a whole key or bucket.
    pub version_id: Option<String>,
    /// What is different, and why.
    pub message: String,
}

/// Formats the finding as one line, with control characters escaped.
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
