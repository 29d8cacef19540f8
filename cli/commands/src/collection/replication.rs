//! `dulse collection replication`: sets the replication of one collection.

use clap::Args;
use dulse_cli_roles::flags::ConfirmArgs;
use dulse_shared::{
    id::{Collection, ReplicaPlacement},
    process::Exit,
    wire::{ChangeCluster, ChangeCopies},
};

use crate::replica_changes::{change_cluster, change_copies};

/// Set the replication of a collection, including its existing volumes.
///
/// Lowering it needs --yes. So does a change of racks for existing volumes, as from 001 to 010.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse collection replication pictures 001\n  \
    dulse collection replication '' 001")]
pub struct ReplicationArgs {
    /// Collection name; '' is the default collection.
    #[arg(value_name = "NAME")]
    collection: Collection,
    /// Replication, as in --default-replication: 001 is two replicas on two servers.
    #[arg(value_name = "XYZ")]
    placement: ReplicaPlacement,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl ReplicationArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { collection, placement, confirm } = self;
        let client = confirm.admin.connect()?;
        if !confirm.yes {
            return change_copies(&client, &ChangeCopies::Replicate { collection, placement })
                .await;
        }
        let collection = Some(collection);
        let change =
            ChangeCluster::SetReplication { collection, placement, keep: None, is_sure: true };
        change_cluster(&client, &change).await
    }
}
