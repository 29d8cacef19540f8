//! `dulse status`, which shows the health of a cluster.

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs};
use dulse_shared::process::Exit;

use super::runtime::to_exit;
use crate::calls;

/// Show the cluster's health, disk usage and machines.
#[derive(Debug, Args)]
#[command(
    before_help = "Examples:\n  dulse status\n  dulse status --check\n  dulse status --json --master a:9333,b:9333"
)]
pub struct StatusArgs {
    /// Print only what needs an operator, and exit with 1 if anything does
    ///
    /// Work in progress passes, and a late backup fails. Waits for up to 20 seconds while the cluster
    /// is starting.
    #[arg(long, conflicts_with = "json")]
    check: bool,
    /// List every master, volume server and gateway, instead of each machine
    #[arg(long, conflicts_with_all = ["json", "check"])]
    verbose: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl StatusArgs {
    pub async fn run(&self) -> Result<(), Exit> {
        let client = self.master.connect(None)?;
        if self.check {
            return to_exit(calls::status_check(&client).await);
        }
        if self.verbose {
            return to_exit(calls::verbose_status(&client).await);
        }
        to_exit(calls::status(&client, self.output.json).await)
    }
}
