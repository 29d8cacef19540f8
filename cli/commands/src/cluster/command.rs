//! The subcommands of `dulse cluster`, and their flags.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::{AdminArgs, ClientArgs, ConfirmArgs, OutputArgs, parse_interval};
use dulse_shared::{
    id::ReplicaPlacement,
    net::address::{ServerAddress, master_address},
    process::Exit,
    wire::{ChangeCluster, ChangeCopies, ChangeMasters, StartRecovery},
};

use super::{
    new_secret::NewSecretArgs,
    survivor::{self, Consent},
};
use crate::{calls, runtime::to_exit};

/// Maintain and recover the cluster.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse cluster wait --healthy\n  \
    dulse cluster drain 10.0.0.2")]
pub enum ClusterCommand {
    /// Wait until the cluster has a leader, or is healthy.
    ///
    /// Exit code 1 on timeout.
    #[command(before_help = "Example:\n  dulse cluster wait --healthy --servers 3 --timeout 60s")]
    Wait {
        /// Wait until the cluster is healthy.
        #[arg(long)]
        healthy: bool,
        /// Wait until at least N volume servers are connected.
        #[arg(long, value_name = "N", default_value_t = 0)]
        servers: usize,
        /// Maximum time to wait.
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_interval)]
        timeout: Duration,
        #[command(flatten)]
        master: ClientArgs,
    },
    /// Show cluster events: servers joining and leaving, elections and volume changes.
    #[command(
        before_help = "Examples:\n  dulse cluster events\n  dulse cluster events --follow --json"
    )]
    Events {
        /// Keep printing new events.
        #[arg(long, short)]
        follow: bool,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        master: ClientArgs,
    },
    #[command(subcommand)]
    Masters(MastersCommand),
    /// Wait until a server may stop in a rolling restart, and reserve its turn.
    ///
    /// Exit code 1 on timeout. A server may stop once no replica, shard or master is missing. Stop
    /// it within a minute. No other server gets a turn during that minute, or until this server's
    /// replicas are back.
    #[command(
        before_help = "Example:\n  dulse cluster prepare-stop 10.0.0.2 && systemctl restart dulse"
    )]
    PrepareStop {
        /// The machine, or one of its volume servers.
        #[arg(value_name = "HOST[:PORT]")]
        server: String,
        /// Maximum time to wait.
        #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_interval)]
        timeout: Duration,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Announce planned downtime of a machine or volume server.
    ///
    /// Run this before stopping the server. Until the server returns, its replicas are not
    /// replaced, and its volumes are read-only and served by their other replicas; new files go to
    /// other volumes.
    #[command(before_help = "Examples:\n  \
        dulse cluster maintenance 10.0.0.2 --for 10m\n  \
        dulse cluster maintenance 10.0.0.2 --for 0s")]
    Maintenance {
        /// The machine, or one of its volume servers.
        #[arg(value_name = "HOST[:PORT]")]
        server: String,
        /// Length of the maintenance window, at most 1d; 0s ends it.
        #[arg(long = "for", value_name = "TIME", value_parser = parse_interval)]
        time: Duration,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Spread volumes evenly over the servers, with as few moves as possible.
    ///
    /// New servers receive new files without this. Rebalancing continues if this command is
    /// interrupted; run it again to see progress.
    #[command(before_help = "Examples:\n  \
        dulse cluster balance --dry-run\n  \
        dulse cluster balance")]
    Balance {
        /// Show the plan without changing anything.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Move all replicas off a machine or volume server, to retire it.
    ///
    /// The drain continues if this command is interrupted; run it again to see progress. It fails if
    /// the remaining servers have no intact copy of some files, and names them.
    #[command(before_help = "Examples:\n  \
        dulse cluster drain 10.0.0.2\n  \
        dulse cluster drain 10.0.0.2 --cancel")]
    Drain {
        /// The machine, or one of its volume servers.
        #[arg(value_name = "HOST[:PORT]")]
        server: String,
        /// Cancel the drain. Replicas that have moved are not moved back.
        #[arg(long)]
        cancel: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Remove a permanently lost machine or volume server.
    ///
    /// The volumes that have no other replica are removed with it.
    #[command(before_help = "Examples:\n  \
        dulse cluster forget 10.0.0.2\n  \
        dulse cluster forget 10.0.0.2 --yes")]
    Forget {
        /// The machine, or one of its volume servers.
        #[arg(value_name = "HOST[:PORT]")]
        server: String,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Serve a server's old or moved files, because its current ones are lost.
    ///
    /// Use this only if the loss is permanent. Start the server on them first. Volumes that have a
    /// current replica elsewhere are not affected. Without --yes, this only prints which volumes
    /// may lose their later writes.
    #[command(before_help = "Example:\n  dulse cluster accept-copy 10.0.0.2 --yes")]
    AcceptCopy {
        /// The machine or volume server that runs on the copy.
        #[arg(value_name = "HOST[:PORT]")]
        server: String,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Set the default replication.
    ///
    /// Volumes that have at least as many replicas get it too, so 010 after 001 moves replicas to
    /// other racks. Collections with their own replication keep it. A volume drops one replica at a
    /// time. Without --yes, the command only describes what a lower replication would do.
    #[command(before_help = "Example:\n  dulse cluster set-replication 000 --keep 10.0.0.1 --yes")]
    SetReplication {
        /// Replication, as in --default-replication: 000 is a single replica.
        #[arg(value_name = "XYZ")]
        placement: ReplicaPlacement,
        /// The machine or volume server whose replicas are kept, where there is a choice.
        #[arg(long, value_name = "HOST[:PORT]")]
        keep: Option<String>,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Recover a cluster that has lost a majority of its masters.
    ///
    /// If one master's directory is left, stop that master and name it with --survivor. It becomes
    /// the only master and keeps its S3 catalog; empty masters then join it through --peers.
    ///
    /// If none is left, move aside what remains of the masters' directories (DIR/master or the
    /// --master-dir of `dulse server`), start all servers, and use --from. All volumes are registered
    /// again, and new ids start far above the old ones. Masters that already have volumes refuse the
    /// recovery.
    /// Repeat the command to add volume servers that were offline.
    #[command(before_help = "Examples:\n  \
        dulse cluster recover --survivor /var/lib/dulse --yes\n  \
        dulse cluster recover --from v1:8080,v2:8080,v3:8080 --dry-run\n  \
        dulse cluster recover --from v1:8080,v2:8080,v3:8080 --master a:9333,b:9333,c:9333")]
    Recover {
        /// All volume servers of the cluster.
        #[arg(
            long,
            value_name = "HOST:PORT[.CLUSTERPORT],…",
            value_delimiter = ',',
            value_parser = |text: &str| text.trim().parse::<ServerAddress>(),
            required_unless_present = "survivor"
        )]
        from: Vec<ServerAddress>,
        /// The --dir or --master-dir of a stopped master that is to continue alone.
        #[arg(long, value_name = "DIR", conflicts_with_all = ["from", "json"])]
        survivor: Option<PathBuf>,
        /// Confirm that the unreachable masters are permanently lost.
        #[arg(long, requires = "survivor", conflicts_with = "from")]
        yes: bool,
        /// Show the plan without changing anything.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Finish an upgrade, once every server and gateway runs this version.
    ///
    /// This turns on the version's formats and rules, by raising the cluster's feature level. It is
    /// refused while a master or volume server is older or unreachable. It cannot be undone: older
    /// versions are refused afterwards.
    #[command(before_help = "Example:\n  dulse cluster finalize-upgrade --master a:9333")]
    FinalizeUpgrade(AdminOutputArgs),
    NewSecret(NewSecretArgs),
}

impl ClusterCommand {
    pub async fn run(self) -> Result<(), Exit> {
        to_exit(match self {
            Self::Wait { healthy, servers, timeout, master } => {
                let wanted = calls::Wanted { healthy, servers, timeout };
                calls::cluster_wait(&master.connect(None)?, wanted).await
            }
            Self::Events { follow, output, master } => {
                calls::cluster_events(&master.connect(None)?, follow, output.json).await
            }
            Self::Masters(command) => return command.run().await,
            Self::PrepareStop { server, timeout, admin } => {
                calls::prepare_stop(&admin.connect()?, &server, timeout).await
            }
            Self::Maintenance { server, time, admin } => {
                let change = ChangeCopies::WaitFor { server, secs: time.as_secs() };
                calls::change_copies(&admin.connect()?, &change).await
            }
            Self::Balance { dry_run, admin } => {
                let change = ChangeCopies::Balance { is_dry_run: dry_run };
                calls::change_copies(&admin.connect()?, &change).await
            }
            Self::Drain { server, cancel, admin } => {
                let change = ChangeCopies::Drain { server, stays: cancel };
                calls::change_copies(&admin.connect()?, &change).await
            }
            Self::Forget { server, confirm } => {
                let change = ChangeCopies::Forget { server, is_sure: confirm.yes };
                calls::change_copies(&confirm.admin.connect()?, &change).await
            }
            Self::AcceptCopy { server, confirm } => {
                let change = ChangeCluster::AcceptCopy { server, is_sure: confirm.yes };
                calls::change_cluster(&confirm.admin.connect()?, &change).await
            }
            Self::SetReplication { placement, keep, confirm } => {
                let is_sure = confirm.yes;
                let change =
                    ChangeCluster::SetReplication { collection: None, placement, keep, is_sure };
                calls::change_cluster(&confirm.admin.connect()?, &change).await
            }
            Self::Recover { survivor: Some(dir), yes, dry_run, admin, .. } => {
                let consent = Consent::of(dry_run, yes);
                return survivor::continue_alone(&dir, consent, &admin.peers()?).await;
            }
            Self::Recover { from, dry_run, output, admin, .. } => {
                let from = from.iter().map(ToString::to_string).collect();
                let request = StartRecovery { from, dry_run };
                calls::recover(&admin.connect()?, &request, output.json).await
            }
            Self::FinalizeUpgrade(flags) => {
                calls::finalize_upgrade(&flags.admin.connect()?, flags.output.json).await
            }
            Self::NewSecret(args) => return args.run(),
        })
    }
}

/// List, add or remove masters, or transfer leadership.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse cluster masters list\n  \
    dulse cluster masters add 10.0.0.4:9333 --cluster-secret-file secret\n  \
    dulse cluster masters transfer")]
pub enum MastersCommand {
    /// List the masters with their roles and replication lag.
    List(AdminOutputArgs),
    /// Add a master. It must be running, with --peers listing itself and the current masters.
    Add(OneMasterArgs),
    /// Remove a master; stop it afterwards.
    Remove(OneMasterArgs),
    /// Transfer leadership to another master.
    Transfer {
        /// The new leader [default: the most up-to-date follower].
        #[arg(long, value_name = "HOST[:PORT[.CLUSTERPORT]]", value_parser = master_address)]
        to: Option<ServerAddress>,
        #[command(flatten)]
        flags: AdminOutputArgs,
    },
}

impl MastersCommand {
    async fn run(self) -> Result<(), Exit> {
        let (change, flags) = match self {
            Self::List(flags) => (None, flags),
            Self::Add(one) => (Some(ChangeMasters::Add(one.address)), one.flags),
            Self::Remove(one) => (Some(ChangeMasters::Remove(one.address)), one.flags),
            Self::Transfer { to, flags } => (Some(ChangeMasters::Transfer(to)), flags),
        };
        to_exit(calls::masters(&flags.admin.connect()?, change.as_ref(), flags.output.json).await)
    }
}

/// The flags that say how to reach the masters and how to print the result.
#[derive(Debug, Args)]
pub struct AdminOutputArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The arguments of a command that acts on one master.
#[derive(Debug, Args)]
pub struct OneMasterArgs {
    /// The master's address, as in --peers.
    #[arg(value_name = "HOST[:PORT[.CLUSTERPORT]]", value_parser = master_address)]
    address: ServerAddress,
    #[command(flatten)]
    flags: AdminOutputArgs,
}
