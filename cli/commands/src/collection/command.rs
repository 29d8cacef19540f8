//! The subcommands of `dulse collection`.

use clap::Subcommand;
use dulse_cli_roles::flags::{ClientArgs, ConfirmArgs, OutputArgs};
use dulse_shared::{
    id::{Collection, ReplicaPlacement},
    process::Exit,
    wire::{ChangeCluster, ChangeCopies},
};

use super::runtime::to_exit;
use crate::calls;

/// Administer collections.
#[derive(Debug, Subcommand)]
pub enum CollectionCommand {
    /// List the collections with their sizes, and the size of the trash.
    #[command(before_help = "Example:\n  dulse collection list --json")]
    List {
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        master: ClientArgs,
    },
    /// Set the replication of a collection, including its existing volumes.
    ///
    /// Lowering it needs --yes. So does a change of racks for existing volumes, as from 001 to 010.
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
        confirm: ConfirmArgs,
    },
    /// Delete a collection: all its volumes and the files in them.
    ///
    /// The volumes stay in the trash of the volume servers for a day.
    #[command(before_help = "Example:\n  dulse collection delete pictures --yes")]
    Delete {
        /// Collection name; '' is the default collection.
        #[arg(value_name = "NAME")]
        collection: Collection,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

impl CollectionCommand {
    pub async fn run(self) -> Result<(), Exit> {
        let (change, admin) = match self {
            Self::List { output, master } => {
                return to_exit(calls::list_collections(&master.connect(None)?, output.json).await);
            }
            Self::Replication { collection, placement, confirm } if confirm.yes => {
                let collection = Some(collection);
                let keep = None;
                let change =
                    ChangeCluster::SetReplication { collection, placement, keep, is_sure: true };
                return to_exit(calls::change_cluster(&confirm.admin.connect()?, &change).await);
            }
            Self::Replication { collection, placement, confirm } => {
                (ChangeCopies::Replicate { collection, placement }, confirm.admin)
            }
            Self::Delete { collection, confirm } => {
                (ChangeCopies::DeleteCollection { collection, is_sure: confirm.yes }, confirm.admin)
            }
        };
        to_exit(calls::change_copies(&admin.connect()?, &change).await)
    }
}
