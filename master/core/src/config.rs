//! The settings of a master.

use std::{path::PathBuf, time::Duration};

use dulse_master_raft::config::{RaftOptions, VolumesBeside};
use dulse_shared::{
    id::ReplicaPlacement,
    net::{
        address::ServerAddress, admin_key::AdminKey, listening::Listening, trust::TrustedClients,
    },
    wire::{ErasurePolicy, undelete::DEFAULT_KEEP_DELETED},
};

/// Settings of a master; the command line fills them in.
#[derive(Clone, Debug)]
pub struct MasterConfig {
    /// The directory for the replicated state. It is created if it is missing.
    pub dir: PathBuf,
    /// Listening addresses, TLS and tokens.
    pub listening: Listening,
    /// The public port. With 0, a free port is chosen.
    pub port: u16,
    /// The cluster port. With 0, a free port is chosen.
    pub cluster_port: u16,
    /// The advertised addresses of all masters, including this one. Empty for a single master.
    pub peers: Vec<ServerAddress>,
    /// The volume servers in the same process, if they already belong to a cluster. A master that
    /// does not know that cluster has lost its directory.
    pub beside: Option<VolumesBeside>,
    /// The size at which a volume is full. With `None`, it is derived from the smallest disk.
    pub volume_size_limit_bytes: Option<u64>,
    /// The replication for assignments that do not specify one.
    pub default_replication: ReplicaPlacement,
    /// How long the leader waits for a lost replica to return before replacing it.
    pub repair_delay: Duration,
    /// The maximum size of a needle, in bytes.
    pub max_needle_bytes: u64,
    /// The clients of public ports that may change and delete files.
    pub trusted_clients: TrustedClients,
    pub options: MasterOptions,
}

/// The settings of a master that have defaults.
#[derive(Clone, Copy, Debug)]
pub struct MasterOptions {
    pub raft: RaftOptions,
    /// Whether the fid API is disabled, so that only S3 is served.
    pub s3_only: bool,
    /// Whether only trusted clients may add files.
    pub trusted_uploads_only: bool,
    /// Whether the trusted clients are a default instead of set by a flag.
    pub is_trust_implicit: bool,
    /// How long deleted and overwritten files can be undeleted.
    pub keep_deleted: Duration,
    /// The policy that chooses the erasure code for full volumes. `None` means `auto` in a new
    /// cluster, and `off` in an upgraded one.
    pub erasure_coding: Option<ErasurePolicy>,
    /// How long a volume must have been full before it is erasure-coded.
    pub erasure_after: Duration,
    /// How long the leader waits for an unreachable server before rebuilding its shards.
    pub shard_repair_delay: Duration,
    /// Whether the default replication is derived from the cluster's shape instead of set by a
    /// flag. Volumes that were created under such a default get more replicas when it rises.
    pub is_replication_implicit: bool,
    /// The key that authenticates administrators, derived from the admin token. `None` if there is
    /// no admin token.
    pub admin_key: Option<AdminKey>,
}

impl Default for MasterOptions {
    fn default() -> Self {
        Self {
            raft: RaftOptions::default(),
            s3_only: false,
            trusted_uploads_only: false,
            is_trust_implicit: false,
            keep_deleted: DEFAULT_KEEP_DELETED,
            erasure_coding: None,
            erasure_after: Duration::from_secs(3_600),
            shard_repair_delay: Duration::from_secs(15 * 60),
            is_replication_implicit: false,
            admin_key: None,
        }
    }
}
