//! The commands that tell the masters what becomes of a server: `dulse cluster maintenance`, `drain`,
//! `forget` and `accept-copy`.

use std::time::Duration;

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, ConfirmArgs, parse_interval};
use dulse_shared::{
    process::Exit,
    wire::{ChangeCluster, ChangeCopies},
};

use crate::replica_changes::{change_cluster, change_copies};

/// Announce planned downtime of a machine or volume server.
///
/// Run this before stopping the server. Until the server returns, its replicas are not
/// replaced, and its volumes are read-only and served by their other replicas; new files go to
/// other volumes.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster maintenance 10.0.0.2 --for 10m\n  \
    dulse cluster maintenance 10.0.0.2 --for 0s")]
pub struct MaintenanceArgs {
    /// The machine, or one of its volume servers.
    #[arg(value_name = "HOST[:PORT]")]
    server: String,
    /// Length of the maintenance window, at most 1d; 0s ends it.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_interval)]
    time: Duration,
    #[command(flatten)]
    admin: AdminArgs,
}

impl MaintenanceArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { server, time, admin } = self;
        let change = ChangeCopies::WaitFor { server, secs: time.as_secs() };
        change_copies(&admin.connect()?, &change).await
    }
}

/// Move all replicas off a machine or volume server, to retire it.
///
/// The drain continues if this command is interrupted; run it again to see progress. It fails if
/// the remaining servers have no intact copy of some files, and names them.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster drain 10.0.0.2\n  \
    dulse cluster drain 10.0.0.2 --cancel")]
pub struct DrainArgs {
    /// The machine, or one of its volume servers.
    #[arg(value_name = "HOST[:PORT]")]
    server: String,
    /// Cancel the drain. Replicas that have moved are not moved back.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl DrainArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { server, cancel, admin } = self;
        let change = ChangeCopies::Drain { server, stays: cancel };
        change_copies(&admin.connect()?, &change).await
    }
}

/// Remove a permanently lost machine or volume server.
///
/// The volumes that have no other replica are removed with it.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster forget 10.0.0.2\n  \
    dulse cluster forget 10.0.0.2 --yes")]
pub struct ForgetArgs {
    /// The machine, or one of its volume servers.
    #[arg(value_name = "HOST[:PORT]")]
    server: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl ForgetArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { server, confirm } = self;
        let change = ChangeCopies::Forget { server, is_sure: confirm.yes };
        change_copies(&confirm.admin.connect()?, &change).await
    }
}

/// Serve a server's old or moved files, because its current ones are lost.
///
/// Use this only if the loss is permanent. Start the server on them first. Volumes that have a
/// current replica elsewhere are not affected. Without --yes, this only prints which volumes
/// may lose their later writes.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse cluster accept-copy 10.0.0.2 --yes")]
pub struct AcceptCopyArgs {
    /// The machine or volume server that runs on the copy.
    #[arg(value_name = "HOST[:PORT]")]
    server: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl AcceptCopyArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { server, confirm } = self;
        let change = ChangeCluster::AcceptCopy { server, is_sure: confirm.yes };
        change_cluster(&confirm.admin.connect()?, &change).await
    }
}
