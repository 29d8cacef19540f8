//! The subcommands of `dulse backup`.

use clap::Subcommand;
use dulse_shared::process::Exit;

use super::{
    create::BackupArgs,
    generations::GenerationsArgs,
    mirror::{ForgetMirrorArgs, MirrorArgs},
    restore::RestoreArgs,
    serve::ServeArgs,
    verify::VerifyArgs,
};

/// Create, verify and serve backups, or restore a whole cluster.
///
/// To get objects or files back, use `dulse restore`.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse backup create /mnt/backup/dulse --name nightly\n  \
    dulse backup verify /mnt/backup/dulse")]
pub enum BackupCommand {
    Create(BackupArgs),
    Generations(GenerationsArgs),
    Verify(VerifyArgs),
    Serve(ServeArgs),
    RestoreCluster(RestoreArgs),
    Mirror(MirrorArgs),
    Retire(ForgetMirrorArgs),
}

impl BackupCommand {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        match self {
            Self::Create(args) => args.run().await,
            Self::Generations(args) => args.run(),
            Self::Verify(args) => args.run().await,
            Self::Serve(args) => args.run().await,
            Self::RestoreCluster(args) => args.run().await,
            Self::Mirror(args) => args.run().await,
            Self::Retire(args) => args.run().await,
        }
    }
}
