//! The state of S3's background work, which a gateway publishes in the catalog for the masters to show.

use serde::{Deserialize, Serialize};

/// Garbage collection, quarantine and the trusted clock, as the holder of the GC lease last saw them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct S3Status {
    /// Garbage entries that are past their grace period and not yet deleted.
    pub gc_backlog: u64,
    /// How long the oldest of them has been due.
    pub gc_backlog_age_secs: u64,
    /// Needles in quarantine.
    pub quarantined_needles: u64,
    /// Their total size.
    pub quarantined_bytes: u64,
    /// What needs an operator: the code of a health finding, and its message.
    pub findings: Vec<(String, String)>,
}

impl S3Status {
    /// The catalog row that holds it as JSON.
    pub const KEY: &str = "s";
}
