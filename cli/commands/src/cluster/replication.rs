//! `dulse cluster set-replication`: sets the default replication.

use clap::Args;
use dulse_cli_roles::flags::ConfirmArgs;
use dulse_shared::{id::ReplicaPlacement, process::Exit, wire::ChangeCluster};

use crate::replica_changes::change_cluster;

/// Set the default replication.
///
/// Volumes that have at least as many replicas get it too, so 010 after 001 moves replicas to
/// other racks. Collections with their own replication keep it. A volume drops one replica at a
/// time. Without --yes, the command only describes what a lower replication would do.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse cluster set-replication 000 --keep 10.0.0.1 --yes")]
pub struct SetReplicationArgs {
    /// Replication, as in --default-replication: 000 is a single replica.
    #[arg(value_name = "XYZ")]
    placement: ReplicaPlacement,
    /// The machine or volume server whose replicas are kept, where there is a choice.
    #[arg(long, value_name = "HOST[:PORT]")]
    keep: Option<String>,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl SetReplicationArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { placement, keep, confirm } = self;
        let change = ChangeCluster::SetReplication {
            collection: None,
            placement,
            keep,
            is_sure: confirm.yes,
        };
        change_cluster(&confirm.admin.connect()?, &change).await
    }
}
