//! The state of S3's event targets, which a gateway publishes in the same row as [`super::S3Status`].

use serde::{Deserialize, Serialize};

/// The queue status of one S3 event target or replication target. It is shown without
/// authentication, so it has no URL, bucket or key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct EventTargetStatus {
    /// The name that the operator gave the target.
    pub name: String,
    /// Whether the target replicates a bucket. If so, the counters count object versions, the queue
    /// is never full, and only versions that cannot be copied are dropped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_replication: bool,
    /// The target's state: `active`, `failing`, `paused`, or `scanning` until all versions of a
    /// replicated bucket are queued. The masters show `unknown` once no gateway measures the
    /// target.
    pub state: String,
    /// Events that await delivery.
    pub backlog: u64,
    /// The backlog at which the queue is full.
    pub max_backlog: u64,
    /// The age of the oldest event that awaits delivery.
    pub lag_secs: u64,
    /// Events that the target has acknowledged.
    pub delivered: u64,
    /// The number of failed delivery attempts.
    pub failures: u64,
    /// The number of events dropped because the queue was full, since the target was last resumed.
    pub dropped: u64,
    /// The time since a scan last finished comparing the replicated bucket with its destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_scan_age_secs: Option<u64>,
    /// The number of keys that the latest scan was not allowed to read at the destination.
    #[serde(skip_serializing_if = "is_zero")]
    pub unreadable: u64,
}

impl EventTargetStatus {
    /// Formats [`Self::last_scan_age_secs`] for a status table.
    pub fn last_scan(&self) -> String {
        match self.last_scan_age_secs {
            _ if !self.is_replication => "-".to_owned(),
            _ if self.state == "unknown" => "unknown".to_owned(),
            None => "none".to_owned(),
            Some(secs @ ..7_200) => format!("{} min ago", secs / 60),
            Some(secs) => format!("{} h ago", secs / 3_600),
        }
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
