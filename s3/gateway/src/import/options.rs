//! What an operator asks of an import.

use dulse_s3_store::{metadata::access_keys::Keys, remote::client::Remote};

use super::source::Source;
use crate::api::{check_bucket_name, foreign::check_key};

pub(super) const MAX_PARTS: u32 = 10_000;
/// Of each key that is being copied.
pub(super) const CONCURRENT_PARTS: usize = 4;

/// The store to copy from.
pub struct ImportSource(#[doc(hidden)] pub Source);

impl ImportSource {
    /// Validates the settings without connecting. `certificates` in PEM replace the operating system's.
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

/// How to import.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ImportOptions {
    /// The user who owns the buckets. None for an administrator.
    pub owner: Option<String>,
    /// The prefix of the keys to copy. None for all.
    pub prefix: Option<String>,
    /// The bucket that receives the one named bucket. None for the bucket with the same name.
    pub destination: Option<String>,
    /// Whether to copy only current versions, as new uploads, where the current version here differs.
    pub overwrites: bool,
    /// Whether to delete the imported versions that the source no longer has.
    pub deletes: bool,
    /// The most that one bucket may lose. None for half of the versions imported before.
    pub max_delete: Option<u64>,
    /// Whether to compare all bytes, and to update metadata, tags and locks.
    pub verifies: bool,
    /// Whether earlier imports came from this source, whatever its buckets' creation dates say.
    pub is_same_source: bool,
    /// Whether to copy versions that do not match their own ETag or checksums.
    pub ignores_checksums: bool,
    /// Whether a source without buckets is no error.
    pub accepts_empty_source: bool,
    /// Keys that are copied at once.
    pub concurrency: u16,
    /// Repetitions of a step after a transient error.
    pub retries: u16,
    /// Whether lifecycle and notification rules are left to `Import::cut_over`.
    #[doc(hidden)]
    pub precedes_cut_over: bool,
    /// Whether a version in MinIO's directory is read to its end first, so that a damaged one leaves no garbage.
    #[doc(hidden)]
    pub reads_before_writing: bool,
}

impl ImportOptions {
    /// Whether the import is a restore, which leaves alone what the bucket here has gained since.
    #[doc(hidden)]
    pub fn restores(&self) -> bool {
        self.prefix.is_some() || self.destination.is_some() || self.overwrites
    }

    /// Refuses what a restore cannot honour.
    #[doc(hidden)]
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
            // An empty one is likely an unset shell variable, and would select the whole bucket.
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
