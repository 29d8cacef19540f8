//! `dulse volume delete`: moves all replicas of a volume to the trash.

use clap::Args;
use dulse_cli_roles::flags::ConfirmArgs;
use dulse_shared::{id::VolumeId, process::Exit, wire::ChangeCopies};

use crate::replica_changes::change_copies;

/// Delete a volume and all files in it.
///
/// Its files stay in the trash of the volume servers for a day.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse volume delete 3 --yes")]
pub struct DeleteArgs {
    /// The volume's id, which is the part of a fid before the comma.
    #[arg(value_name = "ID")]
    volume: VolumeId,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl DeleteArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { volume, confirm } = self;
        let change = ChangeCopies::DeleteVolume { volume, is_sure: confirm.yes };
        change_copies(&confirm.admin.connect()?, &change).await
    }
}
