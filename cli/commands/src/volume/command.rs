//! The subcommands of `dulse volume`, which administer the volumes of a running cluster.

use std::time::Duration;

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::{
    AdminArgs, ClientArgs, ConfirmArgs, OutputArgs, VolumeServerArgs, parse_duration, parse_ratio,
};
use dulse_shared::{
    id::VolumeId,
    process::Exit,
    wire::{ChangeCluster, ChangeCoding, ChangeCopies, ErasureCode},
};

use super::{backup::RestoreVolumeArgs, runtime::to_exit};
use crate::{calls, erase::erase};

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
    /// Show a volume's state, replicas and shards.
    #[command(before_help = "Example:\n  dulse volume show 3")]
    Show {
        /// The volume's id, which is the part of a fid before the comma.
        #[arg(value_name = "ID")]
        volume: VolumeId,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        master: ClientArgs,
    },
    /// Verify the checksums of stored needles and report corruption.
    #[command(before_help = "Examples:\n  \
        dulse volume scrub\n  \
        dulse volume scrub --volume 3 --json")]
    Scrub {
        /// Volume to scrub [default: all].
        #[arg(long, value_name = "ID")]
        volume: Option<VolumeId>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Compact volumes to reclaim the space of deleted and overwritten needles.
    ///
    /// Recently deleted files move to the trash, where `dulse undelete` finds them.
    #[command(before_help = "Examples:\n  \
        dulse volume vacuum\n  \
        dulse volume vacuum --volume 3 --garbage-threshold 0\n  \
        dulse volume vacuum --erase")]
    Vacuum {
        /// Volume to vacuum [default: all].
        #[arg(long, value_name = "ID")]
        volume: Option<VolumeId>,
        /// Skip volumes at or below this garbage ratio [default: each server's own threshold].
        #[arg(long, value_name = "RATIO", value_parser = parse_ratio)]
        garbage_threshold: Option<f64>,
        /// Erase deleted files for good: vacuum all garbage, and empty the trash. Exit code 1 if any may
        /// remain. Backups keep theirs.
        // A file's chunks are in other volumes than its fid.
        #[arg(long, conflicts_with_all = ["garbage_threshold", "volume"])]
        erase: bool,
        /// Also erase the deleted volumes and torn tails in the trash, and old chunks whose manifests may be in a
        /// volume that is gone.
        #[arg(long, requires = "erase")]
        yes: bool,
        /// How long an upload must have stored no chunk before an erase deletes its chunks [default: 2d].
        #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "erase")]
        older_than: Option<Duration>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Compare the replicas of a volume, or choose the authoritative one.
    ///
    /// Missing replicas are replaced automatically. Use this command when replicas have diverged, or when
    /// `dulse status` names a replica that is stale, unassigned, set aside or partly destroyed.
    #[command(before_help = "Examples:\n  \
        dulse volume repair 3\n  \
        dulse volume repair 3 --from 10.0.0.2:8080\n  \
        dulse volume repair 3 --from 10.0.0.2:8080 --may-lose\n  \
        dulse volume repair 3 --discard 10.0.0.2:8080/3.1798650000000 --may-lose")]
    Repair {
        /// The volume's id, which is the part of a fid before the comma.
        #[arg(value_name = "ID")]
        volume: VolumeId,
        /// The replica to continue with, as `dulse status` names it. The others are rebuilt from it.
        #[arg(long, value_name = "HOST:PORT", group = "replica")]
        from: Option<String>,
        /// Move a replica that is not in service to the trash.
        #[arg(long, value_name = "HOST:PORT", group = "replica")]
        discard: Option<String>,
        /// Accept the loss of the writes that the remaining replica lacks.
        #[arg(long, requires = "replica")]
        may_lose: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    Restore(RestoreVolumeArgs),
    /// Erasure-code volumes now, or change their code.
    ///
    /// An erasure-coded volume serves reads and deletes, and refuses uploads. The work continues if
    /// this command is interrupted; run it again to see progress.
    #[command(before_help = "Examples:\n  \
        dulse volume encode 3 4 5\n  \
        dulse volume encode 3 --code 4+2")]
    Encode {
        /// The volumes' ids.
        #[arg(value_name = "ID", required = true)]
        volumes: Vec<VolumeId>,
        /// Data and parity shards; with one parity shard, a second failure before the repair loses the volume
        /// [default: that of --erasure-coding, or the automatic one].
        #[arg(long, value_name = "K+M")]
        code: Option<ErasureCode>,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Turn erasure-coded volumes back into replicated ones, or cancel their encoding.
    ///
    /// They are then exempt from automatic coding until `dulse volume encode`.
    #[command(before_help = "Example:\n  dulse volume decode 3")]
    Decode {
        /// The volumes' ids.
        #[arg(value_name = "ID", required = true)]
        volumes: Vec<VolumeId>,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// List the erasure-coded volumes, or the shards of one.
    #[command(before_help = "Examples:\n  \
        dulse volume shards\n  \
        dulse volume shards 3 --json")]
    Shards {
        /// Show the shards of this volume.
        #[arg(value_name = "ID")]
        volume: Option<VolumeId>,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Move a replica to another volume server.
    ///
    /// The move continues if this command is interrupted; run it again to see progress.
    #[command(before_help = "Examples:\n  \
        dulse volume move 3 --to 10.0.0.4:8080\n  \
        dulse volume move 3 --from 10.0.0.2:8080 --to 10.0.0.4:8080")]
    Move {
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
    },
    /// Delete a volume and all files in it.
    ///
    /// Its files stay in the trash of the volume servers for a day.
    #[command(before_help = "Example:\n  dulse volume delete 3 --yes")]
    Delete {
        /// The volume's id, which is the part of a fid before the comma.
        #[arg(value_name = "ID")]
        volume: VolumeId,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

impl VolumeCommand {
    pub async fn run(self) -> Result<(), Exit> {
        to_exit(match self {
            Self::Show { volume, output, master } => {
                calls::show_volume(&master.connect(None)?, volume, output.json).await
            }
            Self::Scrub { volume, output, admin } => {
                calls::scrub(&admin.connect()?, volume, output.json).await
            }
            Self::Vacuum { erase: true, yes, older_than, output, admin, .. } => {
                return erase(&admin.connect()?, yes, older_than, output.json).await;
            }
            Self::Vacuum { volume, garbage_threshold, output, admin, .. } => {
                calls::vacuum(&admin.connect()?, volume, garbage_threshold, output.json).await
            }
            Self::Repair { volume, discard: Some(replica), may_lose, admin, .. } => {
                let change = ChangeCluster::DiscardReplica { volume, replica, may_lose };
                calls::change_cluster(&admin.connect()?, &change).await
            }
            Self::Repair { volume, from, discard: None, may_lose, admin } => {
                calls::repair(&admin.connect()?, volume, from, may_lose).await
            }
            Self::Restore(args) => Ok(args.run().await?),
            Self::Encode { volumes, code, admin } => {
                let changes: Vec<_> = volumes
                    .into_iter()
                    .map(|volume| ChangeCoding::Encode { volume, code })
                    .collect();
                calls::change_coding(&admin.connect()?, &changes).await
            }
            Self::Decode { volumes, admin } => {
                let changes: Vec<_> =
                    volumes.into_iter().map(|volume| ChangeCoding::Decode { volume }).collect();
                calls::change_coding(&admin.connect()?, &changes).await
            }
            Self::Shards { volume, output, admin } => {
                calls::shards(&admin.connect()?, volume, output.json).await
            }
            Self::Move { volume, to, from, admin } => {
                let change = ChangeCopies::Move { volume, from, to };
                calls::change_copies(&admin.connect()?, &change).await
            }
            Self::Delete { volume, confirm } => {
                let change = ChangeCopies::DeleteVolume { volume, is_sure: confirm.yes };
                calls::change_copies(&confirm.admin.connect()?, &change).await
            }
        })
    }
}
