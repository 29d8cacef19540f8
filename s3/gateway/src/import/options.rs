//! The source and the options of an import.

use dulse_s3_store::{metadata::access::access_keys::Keys, remote::client::Remote};

use super::source::Source;
use crate::api::{check_bucket_name, foreign::check_key};

pub(super) const MAX_PARTS: u32 = 10_000;
/// The number of parts that are copied concurrently for each key.
pub(super) const CONCURRENT_PARTS: usize = 4;

/// The store to copy from.
pub struct ImportSource(pub Source);

impl ImportSource {
    /// Creates a source for an S3 endpoint, and validates the settings without connecting.
    /// `certificates`, in PEM, replace the operating system's CA certificates.
    pub fn new(
        url: &str,
        keys: Keys,
        region: Option<&str>,
        certificates: Option<&str>,
    ) -> Result<Self, String> {
        Remote::new(url, keys, region, certificates)
            .map(|remote| Self(Source::Online(remote.into())))
    }
}

/// The options of an import.
#[derive(Clone, Debug)]
pub struct ImportOptions {
    /// The user who owns the imported buckets. `None` for an administrator.
    pub owner: Option<String>,
    /// The prefix of the keys to copy. `None` for all keys.
    pub prefix: Option<String>,
    /// The local bucket to import a single source bucket into. `None` for the bucket with the same
    /// name.
    pub destination: Option<String>,
    /// Whether to copy only the source's current versions, as new uploads, for the keys whose local
    /// current version differs.
    pub overwrites: bool,
    /// Whether to delete the imported versions that the source no longer has.
    pub deletes: bool,
    /// The maximum number of versions to delete in one bucket. `None` for half of the versions
    /// imported before.
    pub max_delete: Option<u64>,
    /// Whether to compare all bytes with the source's, and to update changed metadata, tags and
    /// locks.
    pub verifies: bool,
    /// Whether to assume that earlier imports came from this source, even if its buckets' creation
    /// dates differ.
    pub is_same_source: bool,
    /// Whether to copy versions that do not match their own ETag or checksums.
    pub ignores_checksums: bool,
    /// Whether a source without buckets is accepted instead of being an error.
    pub accepts_empty_source: bool,
    /// The number of keys that are copied concurrently.
    pub concurrency: u16,
    /// The maximum number of retries of a step after transient errors.
    pub retries: u16,
    /// Whether `Import::cut_over` will follow this import, which therefore postpones the lifecycle
    /// and notification rules.
    pub precedes_cut_over: bool,
    /// Whether to verify each version in MinIO's directory before copying it, so that a corrupt one
    /// leaves no garbage.
    pub reads_before_writing: bool,
}

impl ImportOptions {
    /// Whether the import is a restore: it has a prefix or a destination, or overwrites. A restore
    /// keeps what was added to the local bucket since.
    pub fn restores(&self) -> bool {
        self.prefix.is_some() || self.destination.is_some() || self.overwrites
    }

    /// Rejects the options and sources that cannot be combined with a restore.
    pub fn validate(&self, source: &ImportSource, buckets: &[String]) -> Result<(), String> {
        if !self.restores() {
            return Ok(());
        }
        let refuse = |cause: &str| Err(format!("--prefix, --to and --overwrite {cause}"));
        if matches!(source.0, Source::Directory(..)) {
            return refuse("apply only to a URL");
        }
        if self.deletes || self.is_same_source {
            return refuse("cannot be used with --delete or --same-source");
        }
        if buckets.is_empty() {
            return refuse("need the name of the source's bucket");
        }
        if let Some(prefix) = &self.prefix {
            // An empty prefix is probably an unset shell variable, and would select the whole
            // bucket.
            check_key(prefix)
                .map_err(|cause| format!("--prefix is the start of a key: {cause}"))?;
        }
        match &self.destination {
            Some(_) if buckets.len() > 1 => Err("--to takes one bucket of the source".to_owned()),
            Some(name) => check_bucket_name(name),
            None => Ok(()),
        }
    }
}

impl Default for ImportOptions {
    fn default() -> Self {
        Self {
            owner: None,
            prefix: None,
            destination: None,
            overwrites: false,
            deletes: false,
            max_delete: None,
            verifies: false,
            is_same_source: false,
            ignores_checksums: false,
            accepts_empty_source: false,
            concurrency: 32,
            retries: 6,
            precedes_cut_over: false,
            reads_before_writing: false,
        }
    }
}
