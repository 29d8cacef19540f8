//! `dulse cluster balance`: spreads the volumes evenly over the servers.

use clap::Args;
use dulse_cli_roles::flags::AdminArgs;
use dulse_shared::{process::Exit, wire::ChangeCopies};

use crate::replica_changes::change_copies;

/// Spread volumes evenly over the servers, with as few moves as possible.
///
/// New servers receive new files without this. Rebalancing continues if this command is
/// interrupted; run it again to see progress.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster balance --dry-run\n  \
    dulse cluster balance")]
pub struct BalanceArgs {
    /// Show the plan without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl BalanceArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { dry_run, admin } = self;
        let change = ChangeCopies::Balance { is_dry_run: dry_run };
        change_copies(&admin.connect()?, &change).await
    }
}
