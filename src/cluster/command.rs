//! What `dulse cluster` can do, and the flags of each command.

use std::time::Duration;

use clap::{Args, Subcommand};
use dulse_shared::net::address::{ServerAddress, master_address};

use super::new_secret::NewSecretArgs;
use crate::{
    administration::{AdminArgs, SureArgs},
    backup::{BackupArgs, RestoreArgs, VerifyArgs},
    cli::{Masters, OutputArgs},
    cli_values::parse_interval,
};

/// Look at the cluster as a whole, and administer it.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Wait until a master leads and the cluster is as it is wanted; exit code 1 if it is not in time.
    #[command(before_help = "Example:\n  dulse cluster wait --healthy --servers 3 --timeout 60s")]
    Wait {
        /// Until nothing is at risk or unavailable.
        #[arg(long)]
        healthy: bool,
        /// Until so many volume servers are there.
        #[arg(long, value_name = "N", default_value_t = 0)]
        servers: usize,
        /// For so long at most.
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_interval)]
        timeout: Duration,
        #[command(flatten)]
        master: Masters,
    },
    /// Show what happened: servers that came and went, leaders, volumes.
    #[command(
        before_help = "Examples:\n  dulse cluster events\n  dulse cluster events --follow --json"
    )]
    Events {
        /// Go on with what happens next, until it is ended.
        #[arg(long, short)]
        follow: bool,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        master: Masters,
    },
    #[command(subcommand)]
    Masters(MastersCommand),
    /// Take a volume server down for a while without copies being made elsewhere of what it has.
    ///
    /// Run this before you stop it. Until it is back its volumes are read from their other copies and take no
    /// writes; new files go to other volumes.
    #[command(before_help = "Examples:\n  \
        dulse cluster maintenance 10.0.0.2:8080 --for 10m\n  \
        dulse cluster maintenance 10.0.0.2:8080 --for 0s")]
    Maintenance {
        /// The volume server.
        #[arg(value_name = "HOST:PORT")]
        server: String,
        /// How long it may be away, at most a day; 0s ends the wait.
        #[arg(long = "for", value_name = "TIME", value_parser = parse_interval)]
        time: Duration,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Move volumes from full volume servers to emptier ones, the fewest that even them out.
    ///
    /// New files go to new servers by themselves. It goes on when this command is stopped; run it again to see
    /// how far it is.
    #[command(before_help = "Examples:\n  \
        dulse cluster balance --dry-run\n  \
        dulse cluster balance")]
    Balance {
        /// Only say what would be moved.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Move everything that a volume server has to others, and say when it can be switched off.
    ///
    /// It goes on when this command is stopped; run it again to see how far it is.
    #[command(before_help = "Examples:\n  \
        dulse cluster drain 10.0.0.2:8080\n  \
        dulse cluster drain 10.0.0.2:8080 --cancel")]
    Drain {
        /// The volume server.
        #[arg(value_name = "HOST:PORT")]
        server: String,
        /// Keep it after all: what was moved stays where it is.
        #[arg(long)]
        cancel: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Give up a volume server that is gone for good, and what nobody else has.
    #[command(before_help = "Examples:\n  \
        dulse cluster forget 10.0.0.2:8080\n  \
        dulse cluster forget 10.0.0.2:8080 --yes")]
    Forget {
        /// The volume server.
        #[arg(value_name = "HOST:PORT")]
        server: String,
        #[command(flatten)]
        sure: SureArgs,
    },
    Backup(BackupArgs),
    VerifyBackup(VerifyArgs),
    Restore(RestoreArgs),
    /// Make the masters' state anew from the volume servers, after all masters lost theirs.
    ///
    /// Start the volume servers with their directories, then the masters with empty ones, then run this.
    /// Every volume is back as it was; ids go on far above the old ones. Masters of a cluster with volumes
    /// of its own refuse. It can be repeated, with volume servers that were away.
    #[command(before_help = "Examples:\n  \
        dulse cluster recover --from v1:8080,v2:8080,v3:8080 --dry-run\n  \
        dulse cluster recover --from v1:8080,v2:8080,v3:8080 --master a:9333,b:9333,c:9333")]
    Recover {
        /// All volume servers of the cluster.
        #[arg(
            long,
            value_name = "HOST:PORT[.CLUSTERPORT],…",
            value_delimiter = ',',
            required = true
        )]
        from: Vec<ServerAddress>,
        /// Only say what would be done.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Turn on the formats and rules of this version, once every server and gateway runs it.
    ///
    /// It raises the cluster's feature level, and is refused while a master or volume server is older or
    /// unreachable. It cannot be undone: older versions are refused afterwards.
    #[command(before_help = "Example:\n  dulse cluster finalize-upgrade --master a:9333")]
    FinalizeUpgrade(ReachArgs),
    NewSecret(NewSecretArgs),
}

/// Show the masters, take one in or out, or have another one lead.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse cluster masters list\n  \
    dulse cluster masters add 10.0.0.4:9333 --cluster-secret-file secret\n  \
    dulse cluster masters transfer")]
pub(crate) enum MastersCommand {
    /// Show who they are and how far each is.
    List(ReachArgs),
    /// Take in a new master, which runs already with --peers that name it and the present ones.
    Add(OneMasterArgs),
    /// Take a master out; stop it afterwards.
    Remove(OneMasterArgs),
    /// Have another master lead: the one named, or any.
    Transfer {
        /// The master that is to lead [default: the one that has most of the log].
        #[arg(long, value_name = "HOST[:PORT[.CLUSTERPORT]]", value_parser = master_address)]
        to: Option<ServerAddress>,
        #[command(flatten)]
        reach: ReachArgs,
    },
}

/// How the masters are reached.
#[derive(Debug, Args)]
pub(crate) struct ReachArgs {
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// One master.
#[derive(Debug, Args)]
pub(crate) struct OneMasterArgs {
    /// Its address, as its --peers have it.
    #[arg(value_name = "HOST[:PORT[.CLUSTERPORT]]", value_parser = master_address)]
    pub(crate) address: ServerAddress,
    #[command(flatten)]
    pub(crate) reach: ReachArgs,
}
