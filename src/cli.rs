//! The command line: every flag of every command, its environment variable and its default.
//!
//! A setting comes from its flag, else from `DULSE_…`, else from the file given with `--config`,
//! else from its default; [`Cli::read`] is where the four meet. What a setting means is decided
//! where the typed configurations are made.

use std::{
    ffi::OsString,
    num::NonZeroU64,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use dulse_client::{AssignOptions, Client, command};
use dulse_shared::{
    id::{Collection, Fid, ReplicaPlacement, Ttl},
    net::{
        address::{ServerAddress, master_address},
        cluster_identity::ClusterIdentity,
    },
};
use dulse_volume::config::{MinFreeSpace, ReadMode, parse_max_volumes};

use crate::{
    administration::{CollectionCommand, VolumeCommand},
    cli_values::{
        VolumeDir, parse_bytes, parse_dir, parse_fid, parse_interval, parse_part, parse_public_url,
        parse_rate, parse_replication,
    },
    cluster::{AuthorityArgs, ClusterCommand, SecretArgs, TlsArgs, TokenArgs},
    config_file,
    exit::{Exit, one_line},
    offline::{CheckArgs, ExportArgs},
    role::{FidApiArgs, RaftArgs},
    s3::{S3Args, S3GatewayArgs},
    seaweedfs_flags,
};

/// A volume-based distributed object store.
#[derive(Debug, Parser)]
#[command(
    name = "dulse",
    version,
    before_help = "Examples:\n  \
        dulse server                            a whole store on this machine\n  \
        dulse put README.md                     store a file, print its fid\n  \
        dulse get 3,01637037d6 -o README.md     fetch it\n  \
        dulse status                            what is running",
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(crate) struct Cli {
    /// Read settings from this TOML file; its keys are the flags' names.
    #[arg(long, global = true, value_name = "FILE", env = "DULSE_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// How log lines on stderr look.
    #[arg(long, global = true, env = "DULSE_LOG_FORMAT", default_value = "text", value_parser = ["text", "json"])]
    pub(crate) log_format: String,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Server(ServerArgs),
    Master(MasterArgs),
    Volume(VolumeArgs),
    S3(Box<S3GatewayArgs>),
    Put(PutArgs),
    Get(GetArgs),
    Delete(DeleteArgs),
    Lookup(LookupArgs),
    Status(StatusArgs),
    #[command(subcommand)]
    Cluster(ClusterCommand),
    #[command(subcommand)]
    Collection(CollectionCommand),
    Check(CheckArgs),
    Export(ExportArgs),
    /// Print what a shell needs to complete commands and flags.
    #[command(before_help = "Example:\n  dulse completions bash > /etc/bash_completion.d/dulse")]
    Completions {
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command.
    #[command(before_help = "Example:\n  dulse man /usr/local/share/man/man1")]
    Man {
        dir: PathBuf,
    },
}

/// Run a master and a volume server in one process.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse server\n  \
    dulse server --dir /srv/dulse --master-port 9333 --volume-port 8080")]
pub(crate) struct ServerArgs {
    /// Where the data is kept [default: dulse in $XDG_DATA_HOME or ~/.local/share].
    #[arg(long, env = "DULSE_DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// The master's port; 0 picks one.
    #[arg(long, value_name = "PORT", env = "DULSE_MASTER_PORT", default_value_t = 9333)]
    pub(crate) master_port: u16,
    /// The master's port for other servers [default: the port + 10000].
    #[arg(long, value_name = "PORT", env = "DULSE_MASTER_CLUSTER_PORT")]
    pub(crate) master_cluster_port: Option<u16>,
    /// The volume server's port; 0 picks one.
    #[arg(long, value_name = "PORT", env = "DULSE_VOLUME_PORT", default_value_t = 8080)]
    pub(crate) volume_port: u16,
    /// The volume server's port for other servers [default: the port + 10000].
    #[arg(long, value_name = "PORT", env = "DULSE_VOLUME_CLUSTER_PORT")]
    pub(crate) volume_cluster_port: Option<u16>,
    #[command(flatten)]
    pub(crate) listen: ListenArgs,
    #[command(flatten)]
    pub(crate) fid_api: FidApiArgs,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    #[command(flatten)]
    pub(crate) s3: S3Args,
}

/// Run a master.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse master --dir /srv/dulse/master")]
pub(crate) struct MasterArgs {
    /// Where the cluster's state is kept [default: dulse/master in $XDG_DATA_HOME or ~/.local/share].
    #[arg(long, env = "DULSE_DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// The port for clients; 0 picks one.
    #[arg(long, visible_alias = "master-port", env = "DULSE_PORT", default_value_t = 9333)]
    pub(crate) port: u16,
    /// The port for other servers [default: the port + 10000].
    #[arg(
        long,
        visible_alias = "master-cluster-port",
        value_name = "PORT",
        env = "DULSE_CLUSTER_PORT"
    )]
    pub(crate) cluster_port: Option<u16>,
    #[command(flatten)]
    pub(crate) listen: ListenArgs,
    #[command(flatten)]
    pub(crate) fid_api: FidApiArgs,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// Run a volume server.
#[derive(Debug, Args)]
#[command(
    before_help = "Examples:\n  \
        dulse volume --dir /srv/disk1 --dir /srv/disk2:ssd --master 127.0.0.1:9333\n  \
        dulse volume --dir ./second --port 8081\n  \
        dulse volume scrub --volume 3",
    args_conflicts_with_subcommands = true
)]
pub(crate) struct VolumeArgs {
    /// What to do to volumes, instead of running a server of them.
    #[command(subcommand)]
    pub(crate) command: Option<VolumeCommand>,
    /// Where volumes are kept; once for each disk [default: dulse in $XDG_DATA_HOME or ~/.local/share].
    #[arg(long, value_name = "DIR[:DISKTYPE]", env = "DULSE_DIR", value_delimiter = ',', value_parser = parse_dir)]
    pub(crate) dir: Vec<VolumeDir>,
    /// The port for clients; 0 picks one.
    #[arg(long, visible_alias = "volume-port", env = "DULSE_PORT", default_value_t = 8080)]
    pub(crate) port: u16,
    /// The port for other servers [default: the port + 10000].
    #[arg(
        long,
        visible_alias = "volume-cluster-port",
        value_name = "PORT",
        env = "DULSE_CLUSTER_PORT"
    )]
    pub(crate) cluster_port: Option<u16>,
    /// The masters, separated by commas; every address of a name is one.
    #[arg(
        long,
        value_name = "HOST[:PORT[.CLUSTERPORT]]",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        default_value = "127.0.0.1:9333",
        value_parser = master_address
    )]
    pub(crate) master: Vec<ServerAddress>,
    #[command(flatten)]
    pub(crate) listen: ListenArgs,
    #[command(flatten)]
    pub(crate) fid_api: FidApiArgs,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
}

/// Where to listen and what others are told.
#[derive(Debug, Args)]
pub(crate) struct ListenArgs {
    /// Address to listen on and to tell others: sets --bind and --advertise.
    #[arg(long, value_name = "HOST", env = "DULSE_IP")]
    pub(crate) ip: Option<String>,
    /// Address to listen on [default: 127.0.0.1].
    #[arg(long, value_name = "HOST", env = "DULSE_BIND")]
    pub(crate) bind: Option<String>,
    /// Name or address that others are told [default: what --bind says].
    #[arg(long, value_name = "HOST", env = "DULSE_ADVERTISE")]
    pub(crate) advertise: Option<String>,
    #[command(flatten)]
    pub(crate) secret: SecretArgs,
    #[command(flatten)]
    pub(crate) tokens: TokenArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// What a master decides for the cluster.
#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    /// Size at which a volume is full [default: a hundredth of the smallest disk, at most 30GB].
    #[arg(long, value_name = "SIZE", env = "DULSE_VOLUME_SIZE_LIMIT", value_parser = parse_bytes)]
    pub(crate) volume_size_limit: Option<NonZeroU64>,
    /// Copies of each volume unless an upload says otherwise: 000 is one, 001 two, on two servers
    /// [default: 001 with --peers, else 000].
    #[arg(long, value_name = "XYZ", env = "DULSE_DEFAULT_REPLICATION", value_parser = parse_replication)]
    pub(crate) default_replication: Option<ReplicaPlacement>,
    /// How long a lost copy is waited for before another one is made.
    #[arg(long, value_name = "TIME", env = "DULSE_REPAIR_DELAY", default_value = "10s",
        value_parser = parse_interval)]
    pub(crate) repair_delay: Duration,
    /// All masters, this one included, separated by commas and the same for each; three or five
    /// [default: this one alone].
    #[arg(long, value_name = "HOST[:PORT[.CLUSTERPORT]]", env = "DULSE_PEERS", value_delimiter = ',', value_parser = master_address)]
    pub(crate) peers: Vec<ServerAddress>,
    #[command(flatten)]
    pub(crate) raft: RaftArgs,
}

/// How a volume server keeps volumes.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// host:port that clients outside are told.
    #[arg(long, value_name = "HOST:PORT", env = "DULSE_PUBLIC_URL", value_parser = parse_public_url)]
    pub(crate) public_url: Option<String>,
    /// Volumes in each directory, or in one after the other as 7,9 [default: auto, as many as have
    /// room].
    #[arg(long, value_name = "N[,N]", env = "DULSE_MAX_VOLUMES", value_delimiter = ',', value_parser = parse_max_volumes)]
    pub(crate) max_volumes: Vec<Option<u32>>,
    /// Give new volumes offsets of five bytes: up to 8 TB instead of 32 GB each.
    #[arg(
        long,
        value_name = "BOOL",
        env = "DULSE_LARGE_VOLUMES",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        default_value = "false",
        action = clap::ArgAction::Set
    )]
    pub(crate) large_volumes: bool,
    /// Room to leave free on each disk, or on one after the other as 10GB,5%; below it, no new data
    /// [default: auto, by the disk's size].
    #[arg(
        long,
        value_name = "SIZE|PART%[,...]",
        env = "DULSE_MIN_FREE_SPACE",
        value_delimiter = ','
    )]
    pub(crate) min_free_space: Vec<MinFreeSpace>,
    /// Bytes a second that the server sends to others which lack copies.
    #[arg(long, value_name = "SIZE", env = "DULSE_REPAIR_RATE", default_value = "100MB", value_parser = parse_bytes)]
    pub(crate) repair_rate: NonZeroU64,
    /// What becomes of a read of a volume that is on another server.
    #[arg(long, value_name = "MODE", env = "DULSE_READ_MODE", default_value = "proxy")]
    pub(crate) read_mode: ReadMode,
    /// Within this time every volume is read again from its disk; 0 never.
    #[arg(
        long,
        value_name = "TIME",
        env = "DULSE_SCRUB_INTERVAL",
        default_value = "14d",
        value_parser = parse_interval
    )]
    pub(crate) scrub_interval: Duration,
    /// Bytes a second that are read for it from each disk.
    #[arg(long, value_name = "SIZE", env = "DULSE_SCRUB_RATE", default_value = "20MB", value_parser = parse_rate)]
    pub(crate) scrub_rate: NonZeroU64,
    /// Part of a volume that is garbage before it is compacted; 1 never.
    #[arg(
        long,
        value_name = "PART",
        env = "DULSE_GARBAGE_THRESHOLD",
        default_value_t = 0.3,
        value_parser = parse_part
    )]
    pub(crate) garbage_threshold: f64,
    /// Data center of this server.
    #[arg(
        long,
        value_name = "NAME",
        env = "DULSE_DATA_CENTER",
        default_value = "DefaultDataCenter"
    )]
    pub(crate) data_center: String,
    /// Rack of this server.
    #[arg(long, value_name = "NAME", env = "DULSE_RACK", default_value = "DefaultRack")]
    pub(crate) rack: String,
}

/// Which masters a client asks.
#[derive(Debug, Args)]
pub(crate) struct Masters {
    /// The masters, separated by commas; tried in turn, at every address of a name.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        default_value = "127.0.0.1:9333"
    )]
    pub(crate) master: Vec<String>,
    #[command(flatten)]
    pub(crate) tls: AuthorityArgs,
}

impl Masters {
    /// A client; one that has an identity may administer a cluster with a secret.
    pub(crate) fn connect(&self, identity: Option<&ClusterIdentity>) -> Result<Client, Exit> {
        let authorities = self.tls.authorities()?;
        let client = Client::with_trust(&self.master, identity, authorities.as_ref());
        client.map_err(|error| Exit::Usage(one_line(&error)))
    }
}

/// How results are printed.
#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Store files and print their fids.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse put photo.jpg\n  \
    dulse put *.jpg --collection pictures --json\n  \
    dulse put -r photos\n  \
    tar c src | dulse put - --name src.tar")]
pub(crate) struct PutArgs {
    /// Files to store; - is standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Store all files below directories.
    #[arg(short, long)]
    recursive: bool,
    /// Collection to put them in.
    #[arg(long, env = "DULSE_COLLECTION")]
    collection: Option<Collection>,
    /// Copies to keep [default: what the master was started with].
    #[arg(long, value_name = "XYZ", env = "DULSE_REPLICATION")]
    replication: Option<ReplicaPlacement>,
    /// Time after which they are gone, as 3d (m, h, d, w, M, y).
    #[arg(long, env = "DULSE_TTL")]
    ttl: Option<Ttl>,
    /// Name to store with the file instead of its own; for one file only.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}

impl PutArgs {
    pub(crate) fn request(&self) -> Result<command::PutRequest, Exit> {
        if self.name.is_some() && (self.files.len() > 1 || self.recursive) {
            let reason = "--name names one file: put them one by one, or leave it out";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(command::PutRequest {
            files: self.files.clone(),
            recursive: self.recursive,
            name: self.name.clone(),
            assign: AssignOptions {
                collection: self.collection.clone().unwrap_or_default(),
                replication: self.replication,
                ttl: self.ttl.unwrap_or(Ttl::NONE),
                ..AssignOptions::default()
            },
            json: self.output.json,
        })
    }
}

/// Fetch files.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse get 3,01637037d6 -o photo.jpg\n  \
    dulse get 3,01637037d6 http://10.0.0.2:8080/4,02d6aab0c1 -o photos/\n  \
    dulse get 3,01637037d6 | less")]
pub(crate) struct GetArgs {
    /// What to fetch; of a URL the fid counts.
    #[arg(required = true, value_name = "FID|URL", value_parser = parse_fid)]
    fids: Vec<Fid>,
    /// File to write, which appears when it is whole, or a directory, where files are named by their fids;
    /// - is standard output.
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    output: PathBuf,
    #[command(flatten)]
    pub(crate) master: Masters,
}

impl GetArgs {
    pub(crate) fn request(&self) -> Result<command::GetRequest, Exit> {
        let output = self.output.clone();
        if self.fids.len() > 1 && output != Path::new("-") && !output.is_dir() {
            let reason = "several files go into a directory: name one that is there with --output";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(command::GetRequest { fids: self.fids.clone(), output })
    }
}

/// Delete needles.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse delete 3,01637037d6 3,02b4f1a2c9")]
pub(crate) struct DeleteArgs {
    /// What to delete; of a URL the fid counts.
    #[arg(required = true, value_name = "FID|URL", value_parser = parse_fid)]
    pub(crate) fids: Vec<Fid>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}

/// Show which servers hold a volume.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse lookup 3\n  dulse lookup 3,01637037d6")]
pub(crate) struct LookupArgs {
    /// A volume's number, or a fid in it.
    #[arg(value_name = "VOLUME|FID", value_parser = command::parse_subject)]
    pub(crate) subject: command::LookupSubject,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}

/// Show masters, volume servers, volumes by state, and what is wrong.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse status\n  dulse status --json --master a:9333,b:9333")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) master: Masters,
}

impl Cli {
    /// Reads the arguments (program name first), the environment and the configuration file.
    pub(crate) fn read(args: impl IntoIterator<Item = OsString>) -> Result<Self, Exit> {
        let args = seaweedfs_flags::rewrite(args);
        let mut args = args.map_err(|reason| Exit::Usage(reason.to_owned()))?;
        let matches = Self::command().try_get_matches_from(&args).map_err(Exit::Clap)?;
        let Some(path) = matches.get_one::<PathBuf>("config") else {
            return Self::from_arg_matches(&matches).map_err(Exit::Clap);
        };
        let blame = |what: String| {
            Exit::Usage(format!("the configuration file {}: {what}", path.display()))
        };
        let (command, given) = innermost(&matches);
        let flags = config_file::read_flags(path, given).map_err(blame)?;
        // Behind -- there are no flags.
        let end = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
        args.splice(end..end, flags);
        // The arguments were fine without the file.
        Self::try_parse_from(args).map_err(|error| blame(format!("{} ({command})", reason(&error))))
    }
}

/// What clap has to say, in one line, without what it says about help.
fn reason(error: &clap::Error) -> String {
    let text = error.to_string();
    let is_reason = |line: &&str| !line.starts_with("Usage: ") && !line.starts_with("For more");
    let lines = text.trim_start_matches("error: ").lines().map(str::trim).take_while(is_reason);
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
}

/// The command that is run, as `dulse volume scrub`, and what was given to it.
fn innermost(matches: &ArgMatches) -> (String, &ArgMatches) {
    let (mut name, mut innermost) = ("dulse".to_owned(), matches);
    while let Some((command, matches)) = innermost.subcommand() {
        name = format!("{name} {command}");
        innermost = matches;
    }
    (name, innermost)
}
