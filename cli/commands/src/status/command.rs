//! The flags of `dulse status`, which choose its report.

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs};
use dulse_client::admin::cluster_health::fetch_with_addresses;
use dulse_shared::process::{Exit, failed};

use super::{
    check::status_check,
    report::{by_machine, by_process, status_json},
};
use crate::output::say;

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
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let client = self.master.connect(None)?;
        if self.check {
            return status_check(&client).await;
        }
        let status = fetch_with_addresses(&client).await.map_err(failed)?;
        if self.output.json {
            say::json(&status_json(&status))?;
        } else if self.verbose {
            say::report(by_process(&status).trim_end())?;
        } else {
            say::report(by_machine(&status).trim_end())?;
        }
        Ok(())
    }
}
