//! The settings of a master.

use std::{num::NonZeroU32, ops::RangeInclusive, path::PathBuf, time::Duration};

use dulse_shared::{
    id::{ClusterId, ReplicaPlacement},
    net::{address::ServerAddress, admin_key::AdminKey, listening::Listening},
    wire::ErasurePolicy,
};

/// Keeps the log in memory, and its replay at start, small.
const SNAPSHOT_ENTRIES: NonZeroU32 = NonZeroU32::new(5_000).unwrap();

/// Settings of a master; the command line fills them in.
#[derive(Clone, Debug)]
pub struct MasterConfig {
    /// The directory for the replicated state. It is created if it is missing.
    pub dir: PathBuf,
    /// Listening addresses, TLS and tokens.
    pub listening: Listening,
    /// The public port; 0 picks one.
    pub port: u16,
    /// The cluster port; 0 picks one.
    pub cluster_port: u16,
    /// The advertised addresses of all masters, including this one. Empty for a single master.
    pub peers: Vec<ServerAddress>,
    /// The volumes in the same process, if they already belong to a cluster. A master that does not
    /// know that cluster has lost its directory.
    pub beside: Option<VolumesBeside>,
    /// The size at which a volume is full. By default it follows from the smallest disk.
    pub volume_size_limit_bytes: Option<u64>,
    /// The replica placement of an assignment that names none.
    pub default_replication: ReplicaPlacement,
    /// How long a lost replica is waited for before it is replaced.
    pub repair_delay: Duration,
    /// The largest needle, in bytes.
    pub max_needle_bytes: u64,
}

/// Optional settings of a master. Start from the default and set fields.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct MasterOptions {
    /// Log entries between two snapshots. A fifth as many are kept before the latest snapshot.
    pub snapshot_entries: NonZeroU32,
    /// The silence after which a follower calls an election. `None` derives it from measured latency.
    pub election_timeout: Option<Duration>,
    /// Time between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Time between two scrubs of the catalog file. Zero scrubs only at start.
    pub scrub_interval: Duration,
    /// Closes the unauthenticated fid API.
    pub s3_only: bool,
    /// Which code full volumes get. `None` is `auto` in a new cluster, and `off` in an upgraded one.
    pub erasure_coding: Option<ErasurePolicy>,
    /// How long a volume is full before it is coded.
    pub erasure_after: Duration,
    /// How long an unreachable server is waited for before its shards are rebuilt.
    pub shard_repair_delay: Duration,
    /// Whether the default replication follows from the cluster's shape, and not from a flag. Volumes that were
    /// created under such a default get more replicas when it rises.
    pub is_replication_implicit: bool,
    /// Derived from the admin token.
    pub admin_key: Option<AdminKey>,
}

impl MasterOptions {
    /// Valid election timeouts. Leases rely on no master having a shorter one.
    pub const ELECTION_TIMEOUTS: RangeInclusive<Duration> =
        Duration::from_millis(500)..=Duration::from_secs(30);
    /// Valid heartbeat intervals. Three fit into any other master's election timeout.
    pub const HEARTBEAT_INTERVALS: RangeInclusive<Duration> =
        Duration::from_millis(10)..=Duration::from_millis(150);
}

impl Default for MasterOptions {
    fn default() -> Self {
        Self {
            snapshot_entries: SNAPSHOT_ENTRIES,
            election_timeout: None,
            heartbeat_interval: Duration::from_millis(125),
            scrub_interval: Duration::from_secs(3_600),
            s3_only: false,
            erasure_coding: None,
            erasure_after: Duration::from_secs(3_600),
            shard_repair_delay: Duration::from_secs(15 * 60),
            is_replication_implicit: false,
            admin_key: None,
        }
    }
}

/// The volumes in a master's process, whose cluster that master may have forgotten.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumesBeside {
    /// Their server's address: `host:port`, or `host:port.clusterport`. Commas separate several.
    pub server: String,
    /// Their cluster.
    pub cluster: ClusterId,
}
