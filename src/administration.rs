//! The commands that administer volumes and collections of a running cluster, and their flags.

use clap::{Args, Subcommand};
use dulse_client::Client;
use dulse_shared::{
    id::{Collection, ReplicaPlacement, VolumeId},
    net::{address::ServerAddress, peer::PeerClient},
    wire::ErasureCode,
};

use crate::{
    backup::RestoreVolumeArgs,
    cli::{ListenArgs, Masters, OutputArgs},
    cli_values::parse_garbage,
    cluster::SecretArgs,
    exit::Exit,
};

/// Administration of volumes: what a running cluster is told to do.
#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCommand {
    /// Verify the checksums of stored needles and report corruption.
    #[command(before_help = "Examples:\n  \
        dulse volume scrub\n  \
        dulse volume scrub --volume 3 --json")]
    Scrub {
        /// Volume to scrub [default: all].
        #[arg(long, value_name = "ID")]
        volume: Option<VolumeId>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Compact volumes to reclaim the space of deleted and overwritten needles.
    #[command(before_help = "Examples:\n  \
        dulse volume vacuum\n  \
        dulse volume vacuum --volume 3 --garbage-threshold 0")]
    Vacuum {
        /// Volume to vacuum [default: all].
        #[arg(long, value_name = "ID")]
        volume: Option<VolumeId>,
        /// Skip volumes at or below this garbage ratio [default: each server's own threshold].
        #[arg(long, value_name = "RATIO", value_parser = parse_garbage)]
        garbage_threshold: Option<f64>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Compare the replicas of a volume, or choose the authoritative one.
    ///
    /// Missing replicas are replaced automatically. Use this command when replicas have diverged, or when
    /// only a stale replica remains.
    #[command(before_help = "Examples:\n  \
        dulse volume repair 3\n  \
        dulse volume repair 3 --from 10.0.0.2:8080\n  \
        dulse volume repair 3 --from 10.0.0.2:8080 --may-lose")]
    Repair {
        #[arg(value_name = "ID")]
        volume: VolumeId,
        /// Volume server with the authoritative replica. The others are moved to the trash and replaced.
        #[arg(long, value_name = "HOST:PORT")]
        from: Option<String>,
        /// Accept a stale replica. Writes that exist only on unreachable replicas are lost.
        #[arg(long, requires = "from")]
        may_lose: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    Restore(RestoreVolumeArgs),
    /// Erasure-code volumes now, or change their code.
    ///
    /// A coded volume serves reads and deletes, and refuses uploads. The work continues if this command is
    /// interrupted; run it again to see progress.
    #[command(before_help = "Examples:\n  \
        dulse volume encode 3 4 5\n  \
        dulse volume encode 3 --code 4+2")]
    Encode {
        #[arg(value_name = "ID", required = true)]
        volumes: Vec<VolumeId>,
        /// Data and parity shards; with one parity shard, a second failure before the repair loses the volume
        /// [default: that of --erasure-coding, or the automatic one].
        #[arg(long, value_name = "K+M")]
        code: Option<ErasureCode>,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Turn erasure-coded volumes back into replicated ones, or cancel their encoding.
    ///
    /// They are then exempt from automatic coding until `dulse volume encode`.
    #[command(before_help = "Example:\n  dulse volume decode 3")]
    Decode {
        #[arg(value_name = "ID", required = true)]
        volumes: Vec<VolumeId>,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// List the erasure-coded volumes, or the shards of one.
    #[command(before_help = "Examples:\n  \
        dulse volume shards\n  \
        dulse volume shards 3 --json")]
    Shards {
        #[arg(value_name = "ID")]
        volume: Option<VolumeId>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Move a replica to another volume server.
    ///
    /// The move continues if this command is interrupted; run it again to see progress.
    #[command(before_help = "Examples:\n  \
        dulse volume move 3 --to 10.0.0.4:8080\n  \
        dulse volume move 3 --from 10.0.0.2:8080 --to 10.0.0.4:8080")]
    Move {
        #[arg(value_name = "ID")]
        volume: VolumeId,
        /// Destination volume server.
        #[arg(long, value_name = "HOST:PORT")]
        to: String,
        /// Source volume server [default: the only replica].
        #[arg(long, value_name = "HOST:PORT")]
        from: Option<String>,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Delete a volume and all files in it.
    ///
    /// Its files stay in the trash of the volume servers for a day.
    #[command(before_help = "Example:\n  dulse volume delete 3 --yes")]
    Delete {
        #[arg(value_name = "ID")]
        volume: VolumeId,
        #[command(flatten)]
        sure: SureArgs,
    },
}

/// Administer collections.
#[derive(Debug, Subcommand)]
pub(crate) enum CollectionCommand {
    /// Set the replication of a collection, including its existing volumes.
    #[command(before_help = "Examples:\n  \
        dulse collection replication pictures 001\n  \
        dulse collection replication '' 001")]
    Replication {
        /// Collection name; '' is the default collection.
        #[arg(value_name = "NAME")]
        collection: Collection,
        /// Replication, as in --default-replication: 001 is two replicas on two servers.
        #[arg(value_name = "XYZ")]
        placement: ReplicaPlacement,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Delete a collection: all its volumes and the files in them.
    ///
    /// They stay in the trash of the volume servers for a day.
    #[command(before_help = "Example:\n  dulse collection delete pictures --yes")]
    Delete {
        /// Collection name; '' is the default collection.
        #[arg(value_name = "NAME")]
        collection: Collection,
        #[command(flatten)]
        sure: SureArgs,
    },
}

/// What a command needs to reach cluster ports.
#[derive(Debug, Args)]
pub(crate) struct AdminArgs {
    #[command(flatten)]
    secret: SecretArgs,
    #[command(flatten)]
    master: Masters,
}

impl AdminArgs {
    /// How a server with these flags administers its own cluster.
    pub(crate) fn of_server(listen: &ListenArgs, masters: &[ServerAddress]) -> Self {
        let master = masters.iter().map(ToString::to_string).collect();
        Self {
            secret: listen.secret.clone(),
            master: Masters { master, tls: listen.tls.authority.clone() },
        }
    }

    pub(crate) fn connect(&self) -> Result<Client, Exit> {
        self.master.connect(self.secret.identity()?.as_ref())
    }

    /// For cluster ports.
    pub(crate) fn peers(&self) -> Result<PeerClient, Exit> {
        Ok(PeerClient::new(self.secret.identity()?.as_ref()))
    }

    /// For the ports of clients.
    pub(crate) fn http(&self) -> Result<PeerClient, Exit> {
        Ok(PeerClient::for_public_ports(self.master.tls.authorities()?.as_ref()))
    }

    /// Public ports of masters.
    pub(crate) fn masters(&self) -> Vec<String> {
        self.master.master.clone()
    }
}

/// What every command needs that deletes.
#[derive(Debug, Args)]
pub(crate) struct SureArgs {
    /// Confirm the deletion; without it, only show what would be deleted.
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}
