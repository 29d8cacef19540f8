//! The list of the subcommands of `dulse collection`.

use clap::Subcommand;
use dulse_shared::process::Exit;

use super::{delete::DeleteArgs, list::ListArgs, replication::ReplicationArgs};

/// Administer collections.
#[derive(Debug, Subcommand)]
pub enum CollectionCommand {
    List(ListArgs),
    Replication(ReplicationArgs),
    Delete(DeleteArgs),
}

impl CollectionCommand {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        match self {
            Self::List(args) => args.run().await,
            Self::Replication(args) => args.run().await,
            Self::Delete(args) => args.run().await,
        }
    }
}
