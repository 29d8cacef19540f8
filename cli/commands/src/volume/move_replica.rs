//! `dulse volume move`: moves one replica to another volume server.

use clap::Args;
use dulse_cli_roles::flags::AdminArgs;
use dulse_shared::{id::VolumeId, process::Exit, wire::ChangeCopies};

use crate::replica_changes::change_copies;

/// Move a replica to another volume server.
///
/// The move continues if this command is interrupted; run it again to see progress.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume move 3 --to 10.0.0.4:8080\n  \
    dulse volume move 3 --from 10.0.0.2:8080 --to 10.0.0.4:8080")]
pub struct MoveArgs {
    /// The volume's id, which is the part of a fid before the comma.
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
}

impl MoveArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { volume, to, from, admin } = self;
        let change = ChangeCopies::Move { volume, from, to };
        change_copies(&admin.connect()?, &change).await
    }
}
