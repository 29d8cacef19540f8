//! The subcommands of `dulse backup`.

use clap::Subcommand;
use dulse_process::Exit;

use super::{
    create::BackupArgs,
    generations::GenerationsArgs,
    mirror::{ForgetMirrorArgs, MirrorArgs},
    restore::RestoreArgs,
    serve::ServeArgs,
    verify::VerifyArgs,
};
use crate::commands::runtime::to_exit;

/// Create, verify and serve backups, or restore a whole cluster.
///
/// To get objects or files back, use `dulse restore`.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse backup create /mnt/backup/dulse --name nightly\n  \
    dulse backup verify /mnt/backup/dulse")]
pub(crate) enum BackupCommand {
    Create(BackupArgs),
    Generations(GenerationsArgs),
    Verify(VerifyArgs),
    Serve(ServeArgs),
    RestoreCluster(RestoreArgs),
    Mirror(MirrorArgs),
    Retire(ForgetMirrorArgs),
}

/// The same commands under their released names, as hidden subcommands of `dulse cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum FormerBackupCommand {
    #[command(hide = true)]
    Backup(BackupArgs),
    #[command(hide = true)]
    Generations(GenerationsArgs),
    #[command(hide = true)]
    VerifyBackup(VerifyArgs),
    #[command(hide = true)]
    ServeBackup(ServeArgs),
    #[command(hide = true)]
    Restore(RestoreArgs),
    #[command(hide = true)]
    Mirror(MirrorArgs),
    #[command(hide = true)]
    ForgetMirror(ForgetMirrorArgs),
}

impl BackupCommand {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        to_exit(Ok(match self {
            Self::Create(args) => args.run().await?,
            Self::Generations(args) => args.run()?,
            Self::Verify(args) => args.run().await?,
            Self::Serve(args) => args.run().await?,
            Self::RestoreCluster(args) => args.run().await?,
            Self::Mirror(args) => args.run().await?,
            Self::Retire(args) => args.run().await?,
        }))
    }
}

impl From<FormerBackupCommand> for BackupCommand {
    fn from(command: FormerBackupCommand) -> Self {
        match command {
            FormerBackupCommand::Backup(args) => Self::Create(args),
            FormerBackupCommand::Generations(args) => Self::Generations(args),
            FormerBackupCommand::VerifyBackup(args) => Self::Verify(args),
            FormerBackupCommand::ServeBackup(args) => Self::Serve(args),
            FormerBackupCommand::Restore(args) => Self::RestoreCluster(args),
            FormerBackupCommand::Mirror(args) => Self::Mirror(args),
            FormerBackupCommand::ForgetMirror(args) => Self::Retire(args),
        }
    }
}
