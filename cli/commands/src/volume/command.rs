//! The arguments of `dulse volume`, and its list of subcommands.

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::VolumeServerArgs;
use dulse_shared::process::Exit;

use super::{
    coding::{DecodeArgs, EncodeArgs, ShardsArgs},
    delete::DeleteArgs,
    move_replica::MoveArgs,
    repair::RepairArgs,
    scrub::ScrubArgs,
    show::ShowArgs,
    vacuum::VacuumArgs,
};
use crate::{backup::RestoreVolumeArgs, runtime::run_patiently};

/// Administer volumes, or run a volume server.
#[derive(Debug, Args)]
#[command(
    before_help = "Examples:\n  \
        dulse volume --dir /srv/disk1 --dir /srv/disk2:ssd --master 127.0.0.1:9333\n  \
        dulse volume --dir ~/dulse-second --port 8081\n  \
        dulse volume scrub --volume 3",
    args_conflicts_with_subcommands = true
)]
pub struct VolumeArgs {
    /// Administer volumes instead of running a volume server.
    #[command(subcommand)]
    pub command: Option<VolumeCommand>,
    #[command(flatten)]
    pub server: VolumeServerArgs,
}

/// Administer the volumes of a running cluster.
#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    Show(ShowArgs),
    Scrub(ScrubArgs),
    Vacuum(VacuumArgs),
    Repair(RepairArgs),
    Restore(RestoreVolumeArgs),
    Encode(EncodeArgs),
    Decode(DecodeArgs),
    Shards(ShardsArgs),
    Move(MoveArgs),
    Delete(DeleteArgs),
}

impl VolumeCommand {
    pub fn run_to_end(self) -> Result<(), Exit> {
        run_patiently(self.run())
    }

    async fn run(self) -> Result<(), Exit> {
        match self {
            Self::Show(args) => args.run().await,
            Self::Scrub(args) => args.run().await,
            Self::Vacuum(args) => args.run().await,
            Self::Repair(args) => args.run().await,
            Self::Restore(args) => args.run().await,
            Self::Encode(args) => args.run().await,
            Self::Decode(args) => args.run().await,
            Self::Shards(args) => args.run().await,
            Self::Move(args) => args.run().await,
            Self::Delete(args) => args.run().await,
        }
    }
}
