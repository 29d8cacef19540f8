//! The settings of a master's Raft node.

use std::{num::NonZeroU32, ops::RangeInclusive, time::Duration};

use dulse_shared::id::ClusterId;

/// The default number of log entries between snapshots. It keeps the in-memory log, and its replay
/// at start, small.
const SNAPSHOT_ENTRIES: NonZeroU32 = NonZeroU32::new(5_000).unwrap();

/// The settings of a master's Raft node and catalog file.
#[derive(Clone, Copy, Debug)]
pub struct RaftOptions {
    /// The number of log entries between two snapshots. At least a fifth as many are kept from
    /// before the latest snapshot.
    pub snapshot_entries: NonZeroU32,
    /// How long a follower waits without hearing from the leader before it calls an election.
    /// `None` derives the timeout from measured latency.
    pub election_timeout: Option<Duration>,
    /// Time between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// The time between two scrubs of the catalog file. With zero, the file is scrubbed only at
    /// start.
    pub scrub_interval: Duration,
    /// Whether the scrub interval is a default instead of set by a flag. It then grows with the
    /// catalog, up to a week.
    pub is_scrub_interval_implicit: bool,
}

impl RaftOptions {
    /// The range of valid election timeouts. Leases rely on no master having a shorter one.
    pub const ELECTION_TIMEOUTS: RangeInclusive<Duration> =
        Duration::from_millis(500)..=Duration::from_secs(30);
    /// The range of valid heartbeat intervals. Three heartbeats fit into any other master's
    /// election timeout.
    pub const HEARTBEAT_INTERVALS: RangeInclusive<Duration> =
        Duration::from_millis(10)..=Duration::from_millis(150);
}

impl Default for RaftOptions {
    fn default() -> Self {
        Self {
            snapshot_entries: SNAPSHOT_ENTRIES,
            election_timeout: None,
            heartbeat_interval: Duration::from_millis(125),
            scrub_interval: Duration::from_secs(3_600),
            is_scrub_interval_implicit: false,
        }
    }
}

/// The volume servers that run in a master's process, and the cluster that they belong to, which
/// that master may no longer know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumesBeside {
    /// The volume servers' addresses, separated by commas. Each is `host:port` or
    /// `host:port.clusterport`.
    pub server: String,
    /// The cluster that the volume servers belong to.
    pub cluster: ClusterId,
}
