//! `dulse status`, which shows the health of a cluster.

use clap::Args;
use dulse_client::command;
use dulse_process::Exit;

use super::runtime::to_exit;
use crate::flags::{ClientArgs, OutputArgs};

/// Show the cluster's health, disk usage and servers.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse status\n  dulse status --json --master a:9333,b:9333")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl StatusArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        to_exit(command::status(&self.master.connect(None)?, self.output.json).await)
    }
}
