//! The flags of `dulse server`, `dulse master`, `dulse volume` and `dulse s3`.

use std::{num::NonZeroU64, path::PathBuf, time::Duration};

use clap::{
    Args,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};
use dulse_master::MasterOptions;
use dulse_shared::{
    id::ReplicaPlacement,
    net::{
        address::{ServerAddress, master_address},
        trust::TrustedClients,
    },
    process::Exit,
};
use dulse_volume::config::{MinFreeSpace, ReadMode, parse_max_volumes};

use super::{
    CatalogArgs, ChangesTokenArgs, FidApiArgs, ListenArgs,
    admin_token::AdminTokenArgs,
    coding::CodingArgs,
    gateway::S3Args,
    memory::MemoryArgs,
    raft::RaftArgs,
    values::{
        VolumeDir, parse_bytes, parse_dir, parse_interval, parse_positive_ratio, parse_public_url,
        parse_rate, parse_replication,
    },
};
use dulse_shared::duration::parse_duration;

/// The environment variable in which a package, such as a container image, lists its own defaults
/// for the servers' flags.
pub const DEFAULTS_VARIABLE: &str = "DULSE_DEFAULTS";

/// Run a master, a volume server and an S3 gateway in one process.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse server\n  \
    dulse server --dir /srv/dulse --master-port 9333 --volume-port 8080\n  \
    dulse server --dir /disk1 --dir /disk2 --dir /disk3 --dir /disk4\n  \
    dulse server --dir /disk1 --master-dir /ssd/dulse")]
pub struct ServerArgs {
    /// Data directory; repeat for each disk, to survive the loss of one [default: dulse in $XDG_DATA_HOME or
    /// ~/.local/share].
    #[arg(long, env = "DULSE_DIR")]
    pub dir: Vec<PathBuf>,
    /// Directory for the master's state and the S3 catalog, such as on an SSD. With several --dir and
    /// no --peers, give three, on separate devices [default: master in a --dir].
    #[arg(long, value_name = "DIR", env = "DULSE_MASTER_DIR")]
    pub master_dir: Vec<PathBuf>,
    /// Client port of the master; 0 picks a free port.
    #[arg(long, value_name = "PORT", env = "DULSE_MASTER_PORT", default_value_t = 9333)]
    pub(crate) master_port: u16,
    /// Cluster port of the master [default: client port + 10000].
    #[arg(long, value_name = "PORT", env = "DULSE_MASTER_CLUSTER_PORT")]
    pub(crate) master_cluster_port: Option<u16>,
    /// Client port of the volume server; 0 picks a free port.
    #[arg(long, value_name = "PORT", env = "DULSE_VOLUME_PORT", default_value_t = 8080)]
    pub(crate) volume_port: u16,
    /// Cluster port of the volume server [default: client port + 10000].
    #[arg(long, value_name = "PORT", env = "DULSE_VOLUME_CLUSTER_PORT")]
    pub(crate) volume_cluster_port: Option<u16>,
    #[command(flatten)]
    pub listen: ListenArgs,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub(crate) fid_api: FidApiArgs,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub store: StoreArgs,
    #[command(flatten)]
    pub s3: S3Args,
}

/// Run a master.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse master --dir /srv/dulse/master")]
pub struct MasterArgs {
    /// Directory for cluster metadata [default: dulse/master in $XDG_DATA_HOME or ~/.local/share].
    #[arg(long, env = "DULSE_DIR")]
    pub dir: Option<PathBuf>,
    /// Client port; 0 picks a free port.
    #[arg(long, visible_alias = "master-port", env = "DULSE_PORT", default_value_t = 9333)]
    pub port: u16,
    /// Cluster port, for traffic between servers [default: client port + 10000].
    #[arg(
        long,
        visible_alias = "master-cluster-port",
        value_name = "PORT",
        env = "DULSE_CLUSTER_PORT"
    )]
    pub cluster_port: Option<u16>,
    #[command(flatten)]
    pub listen: ListenArgs,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub(crate) fid_api: FidApiArgs,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

/// The flags of `dulse volume` without a subcommand.
#[derive(Debug, Args)]
pub struct VolumeServerArgs {
    /// Data directory; repeat for each disk [default: dulse in $XDG_DATA_HOME or ~/.local/share].
    #[arg(long, value_name = "DIR[:DISKTYPE]", env = "DULSE_DIR", value_delimiter = ',', value_parser = parse_dir)]
    pub dir: Vec<VolumeDir>,
    /// Client port; 0 picks a free port.
    #[arg(long, visible_alias = "volume-port", env = "DULSE_PORT", default_value_t = 8080)]
    pub port: u16,
    /// Cluster port, for traffic between servers [default: client port + 10000].
    #[arg(
        long,
        visible_alias = "volume-cluster-port",
        value_name = "PORT",
        env = "DULSE_CLUSTER_PORT"
    )]
    pub cluster_port: Option<u16>,
    /// Comma-separated master addresses; a host name may resolve to several masters [default: as
    /// --peers, or 127.0.0.1:9333].
    #[arg(
        long,
        value_name = "HOST[:PORT[.CLUSTERPORT]]",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        value_parser = master_address
    )]
    master: Vec<ServerAddress>,
    /// The masters' own list of peers. Unlike --master, it also selects this server's address.
    #[arg(long, value_name = "HOST[:PORT[.CLUSTERPORT]]", env = "DULSE_PEERS", value_delimiter = ',', value_parser = master_address)]
    pub peers: Vec<ServerAddress>,
    #[command(flatten)]
    pub listen: ListenArgs,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub(crate) fid_api: FidApiArgs,
    #[command(flatten)]
    pub store: StoreArgs,
    // Used only if a directory is a copy of a backup, whose catalog is restored at the start.
    #[command(flatten)]
    pub catalog: CatalogArgs,
}

impl VolumeServerArgs {
    /// The masters that the volume server reports to.
    pub fn masters(&self) -> Vec<ServerAddress> {
        match [&self.master, &self.peers].into_iter().find(|list| !list.is_empty()) {
            Some(list) => list.clone(),
            None => master_address("127.0.0.1").into_iter().collect(),
        }
    }
}

/// The flags of `dulse s3` without a subcommand.
#[derive(Debug, Args)]
pub struct GatewayArgs {
    #[command(flatten)]
    pub s3: S3Args,
    /// Comma-separated master addresses; a host name may resolve to several masters.
    #[arg(
        long,
        value_name = "HOST[:PORT[.CLUSTERPORT]]",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        default_value = "127.0.0.1:9333"
    )]
    pub master: Vec<String>,
    #[command(flatten)]
    pub listen: ListenArgs,
    #[command(flatten)]
    pub memory: MemoryArgs,
}

/// The master's flags for cluster-wide settings.
#[derive(Debug, Args)]
pub struct ClusterArgs {
    /// Size at which a volume is full [default: 1% of the smallest disk, at most 30GB].
    #[arg(long, value_name = "SIZE", env = "DULSE_VOLUME_SIZE_LIMIT", value_parser = parse_bytes)]
    pub volume_size_limit: Option<NonZeroU64>,
    /// Default replication, as digits XYZ: X extra replicas in other data centers, Y in other racks, Z on
    /// other servers, in the same rack if it has enough [default: 001 with --peers or several --dir, else 000].
    #[arg(long, value_name = "XYZ", env = "DULSE_DEFAULT_REPLICATION", value_parser = parse_replication)]
    pub(crate) default_replication: Option<ReplicaPlacement>,
    /// Delay before a missing replica is replaced.
    #[arg(long, value_name = "TIME", env = "DULSE_REPAIR_DELAY", default_value = "10s",
        value_parser = parse_interval)]
    pub(crate) repair_delay: Duration,
    /// How long, at least, `dulse undelete` can bring back a deleted or overwritten file, while the disks
    /// have the space; 0 keeps nothing past a vacuum. The longest value among the masters applies.
    #[arg(long, value_name = "TIME", env = "DULSE_KEEP_DELETED", default_value = "3d",
        value_parser = parse_duration)]
    pub(crate) keep_deleted: Duration,
    /// Comma-separated addresses of all masters; use three or five, and the same list on every machine.
    /// On a machine that is not listed, `dulse server` runs no master [default: a single master].
    #[arg(long, value_name = "HOST[:PORT[.CLUSTERPORT]]", env = "DULSE_PEERS", value_delimiter = ',', value_parser = master_address)]
    pub peers: Vec<ServerAddress>,
    /// Comma-separated clients that may change and delete files by fid, the same on every master: IP
    /// addresses, CIDR blocks, none, or owner, which is the server's own user while it listens only on
    /// loopback [default: none with an admin token, or with --public-url and no signing key; else owner].
    #[arg(long, value_name = "LIST", env = "DULSE_TRUSTED_CLIENTS", value_delimiter = ',')]
    trusted_clients: Vec<String>,
    /// Let only trusted clients add files by fid; the same on every master.
    #[arg(
        long,
        value_name = "BOOL",
        env = "DULSE_TRUSTED_UPLOADS_ONLY",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        default_value = "false",
        value_parser = clap::builder::BoolishValueParser::new(),
        action = clap::ArgAction::Set
    )]
    pub(crate) trusted_uploads_only: bool,
    #[command(flatten)]
    pub coding: CodingArgs,
    #[command(flatten)]
    pub raft: RaftArgs,
    #[command(flatten)]
    pub(crate) admin_token: AdminTokenArgs,
}

impl ClusterArgs {
    /// Whether `--trusted-clients` is absent or empty.
    pub(crate) fn is_trust_implicit(&self) -> bool {
        self.trusted_clients.iter().all(|entry| entry.trim().is_empty())
    }

    /// The value of `--trusted-clients`, or its default. A proxy that runs as the server's user would
    /// pass the trust of `owner` on to its visitors, and an admin token makes that trust unnecessary.
    pub(crate) fn trusted_clients(
        &self,
        options: &MasterOptions,
        is_behind_proxy: bool,
    ) -> Result<TrustedClients, Exit> {
        if self.is_trust_implicit() && (options.admin_key.is_some() || is_behind_proxy) {
            return Ok(TrustedClients::nobody());
        }
        let parsed = self.trusted_clients.join(",").parse();
        parsed.map_err(|error| Exit::Usage(format!("--trusted-clients: {error}")))
    }
}

/// The volume server's flags for storing and maintaining its volumes.
#[derive(Clone, Debug, Args)]
pub struct StoreArgs {
    /// Address of the volume server for external clients, or with a path, a proxy's location for downloads,
    /// such as example.com/files; {host} stands for the host that a request was sent to [default: the
    /// advertised address; {host}:PORT if that is loopback and --bind is a wildcard].
    #[arg(long, value_name = "HOST[:PORT][/PATH]", env = "DULSE_PUBLIC_URL", value_parser = parse_public_url)]
    pub public_url: Option<String>,
    /// Maximum number of volumes in a directory, not counting erasure-coded ones. One value for all
    /// directories, or one for each [default: auto, as many as fit].
    #[arg(long, value_name = "N[,N]", env = "DULSE_MAX_VOLUMES", value_delimiter = ',', value_parser = parse_max_volumes)]
    pub(crate) max_volumes: Vec<Option<u32>>,
    /// Raise the maximum size of new volumes from 32 GiB to 8 TiB.
    #[arg(
        long,
        value_name = "BOOL",
        env = "DULSE_LARGE_VOLUMES",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        default_value = "false",
        value_parser = clap::builder::BoolishValueParser::new(),
        action = clap::ArgAction::Set
    )]
    pub(crate) large_volumes: bool,
    /// Space that a disk reserves for deletes and vacuums, such as 10GB or 5%; it should hold two
    /// volumes. One value for all directories, or one for each [default: auto, 2% of the disk,
    /// at most 60GB].
    #[arg(
        long,
        value_name = "SIZE|PERCENT%[,...]",
        env = "DULSE_MIN_FREE_SPACE",
        value_delimiter = ','
    )]
    pub(crate) min_free_space: Vec<MinFreeSpace>,
    /// Rate limit for sending replicas and backups, and for rebuilding shards, in bytes per second.
    #[arg(long, value_name = "SIZE", env = "DULSE_REPAIR_RATE", default_value = "100MB", value_parser = parse_bytes)]
    pub(crate) repair_rate: NonZeroU64,
    /// How to serve reads of volumes on other servers: proxy, redirect, or local to refuse them.
    #[arg(long, value_name = "MODE", env = "DULSE_READ_MODE", default_value = "proxy")]
    pub(crate) read_mode: ReadMode,
    /// Whether new files are compressed if that saves space: on or off.
    #[arg(
        long,
        value_name = "on|off",
        env = "DULSE_COMPRESSION",
        default_value = "on",
        hide_possible_values = true,
        value_parser = PossibleValuesParser::new([
            PossibleValue::new("on").alias("true"),
            PossibleValue::new("off").alias("false"),
        ])
        .map(|word| word == "on" || word == "true"),
        action = clap::ArgAction::Set
    )]
    pub compression: bool,
    /// Interval at which every volume is scrubbed; 0 disables scrubbing.
    #[arg(
        long,
        value_name = "TIME",
        env = "DULSE_SCRUB_INTERVAL",
        default_value = "14d",
        value_parser = parse_interval
    )]
    pub(crate) scrub_interval: Duration,
    /// Scrub rate limit per disk, in bytes per second [default: 20MB, or more if --scrub-interval needs it;
    /// none for a scrub on command while no client uses the disk].
    #[arg(long, value_name = "SIZE", env = "DULSE_SCRUB_RATE", value_parser = parse_rate)]
    pub(crate) scrub_rate: Option<NonZeroU64>,
    /// Garbage ratio above which a volume is vacuumed; 1 disables automatic vacuum.
    #[arg(
        long,
        value_name = "RATIO",
        env = "DULSE_GARBAGE_THRESHOLD",
        default_value_t = 0.3,
        value_parser = parse_positive_ratio
    )]
    pub garbage_threshold: f64,
    /// Data center of this server.
    #[arg(
        long,
        value_name = "NAME",
        env = "DULSE_DATA_CENTER",
        default_value = "DefaultDataCenter"
    )]
    pub data_center: String,
    /// Rack of this server.
    #[arg(long, value_name = "NAME", env = "DULSE_RACK", default_value = "DefaultRack")]
    pub rack: String,
    #[command(flatten)]
    pub(crate) changes_token: ChangesTokenArgs,
}
