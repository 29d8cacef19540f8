//! The state of S3's background work, which a gateway publishes in the catalog for the masters to show.

use serde::{Deserialize, Serialize};

/// The status of S3's garbage collection, quarantine and trusted clock, as last seen by the gateway
/// that holds the GC lease.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct S3Status {
    /// Garbage entries that are past their grace period and not yet deleted.
    pub gc_backlog: u64,
    /// How long the oldest garbage entry has been due for deletion.
    pub gc_backlog_age_secs: u64,
    /// The number of needles in quarantine.
    pub quarantined_needles: u64,
    /// The total size of the needles in quarantine.
    pub quarantined_bytes: u64,
    /// The health findings that need an operator, each as its code and its message.
    pub findings: Vec<(String, String)>,
}

impl S3Status {
    /// The key of the catalog row that holds this status as JSON.
    pub const KEY: &str = "s";
}
