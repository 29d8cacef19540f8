//! `dulse collection delete`: moves all volumes of a collection to the trash.

use clap::Args;
use dulse_cli_roles::flags::ConfirmArgs;
use dulse_shared::{id::Collection, process::Exit, wire::ChangeCopies};

use crate::replica_changes::change_copies;

/// Delete a collection: all its volumes and the files in them.
///
/// The volumes stay in the trash of the volume servers for a day.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse collection delete pictures --yes")]
pub struct DeleteArgs {
    /// Collection name; '' is the default collection.
    #[arg(value_name = "NAME")]
    collection: Collection,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl DeleteArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { collection, confirm } = self;
        let change = ChangeCopies::DeleteCollection { collection, is_sure: confirm.yes };
        change_copies(&confirm.admin.connect()?, &change).await
    }
}
