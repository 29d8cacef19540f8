//! The commands that administer volumes and collections of a running cluster, and their flags.

use clap::{Args, Subcommand};
use dulse_client::Client;
use dulse_shared::{
    id::{Collection, ReplicaPlacement, VolumeId},
    net::{address::ServerAddress, peer::PeerClient},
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
    /// Read volumes again from their disks, and show what does not verify.
    #[command(before_help = "Examples:\n  \
        dulse volume scrub\n  \
        dulse volume scrub --volume 3 --json")]
    Scrub {
        /// The volume to read [default: all].
        #[arg(long, value_name = "ID")]
        volume: Option<VolumeId>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Write the live needles of volumes into new files, so that garbage no longer takes up room.
    #[command(before_help = "Examples:\n  \
        dulse volume vacuum\n  \
        dulse volume vacuum --volume 3 --garbage-threshold 0")]
    Vacuum {
        /// The volume to compact [default: all].
        #[arg(long, value_name = "ID")]
        volume: Option<VolumeId>,
        /// Leave alone what has no more than this part of garbage [default: what each server was told].
        #[arg(long, value_name = "PART", value_parser = parse_garbage)]
        garbage_threshold: Option<f64>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Show in what the copies of a volume differ, or go on with one of them.
    ///
    /// Volumes get back copies that are lost by themselves. This is for what the cluster must not decide: two
    /// copies that differ, or a volume of which only an older copy is left.
    #[command(before_help = "Examples:\n  \
        dulse volume repair 3\n  \
        dulse volume repair 3 --from 10.0.0.2:8080\n  \
        dulse volume repair 3 --from 10.0.0.2:8080 --may-lose")]
    Repair {
        #[arg(value_name = "ID")]
        volume: VolumeId,
        /// The volume server whose copy is the good one. The others go to the trash, and new ones are made.
        #[arg(long, value_name = "HOST:PORT")]
        from: Option<String>,
        /// Take an older copy, though newer ones may come back with their servers: what only they have is lost.
        #[arg(long, requires = "from")]
        may_lose: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    Restore(RestoreVolumeArgs),
    /// Move a copy of a volume to another volume server.
    ///
    /// It goes on when this command is stopped; run it again to see how far it is.
    #[command(before_help = "Examples:\n  \
        dulse volume move 3 --to 10.0.0.4:8080\n  \
        dulse volume move 3 --from 10.0.0.2:8080 --to 10.0.0.4:8080")]
    Move {
        #[arg(value_name = "ID")]
        volume: VolumeId,
        /// The volume server that is to have the copy.
        #[arg(long, value_name = "HOST:PORT")]
        to: String,
        /// The one whose copy goes [default: the only one].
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
    /// Set how many copies the volumes of a collection have, those that are there included.
    #[command(before_help = "Examples:\n  \
        dulse collection replication pictures 001\n  \
        dulse collection replication '' 001")]
    Replication {
        /// The collection; '' is the one of files that were stored without any.
        #[arg(value_name = "NAME")]
        collection: Collection,
        /// Copies, as in --default-replication: 001 is two, on two servers.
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
        /// The collection; '' is the one of files that were stored without any.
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
    /// Do it, instead of showing what would be deleted.
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}
