//! `dulse cluster recover`: rebuilds the masters' state, and reports what is still missing.

use std::{fmt::Write, path::PathBuf};

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, OutputArgs};
use dulse_client::files::client::Client;
use dulse_shared::{
    eprintln,
    net::address::ServerAddress,
    plural::counted,
    process::{Exit, failed},
    wire::{AbsentServer, RecoveredServer, RecoveryReport, StartRecovery},
};

use super::survivor::{Consent, continue_alone};
use crate::{
    output::{add_table, say},
    runtime::succeed_if,
};

/// Recover a cluster that has lost a majority of its masters.
///
/// If one master's directory is left, stop that master and name it with --survivor. It becomes
/// the only master and keeps its S3 catalog; empty masters then join it through --peers.
///
/// If none is left, move aside what remains of the masters' directories (DIR/master or the
/// --master-dir of `dulse server`), start all servers, and use --from. All volumes are registered
/// again, and new ids start far above the old ones. Masters that already have volumes refuse the
/// recovery.
/// Repeat the command to add volume servers that were offline.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster recover --survivor /var/lib/dulse --yes\n  \
    dulse cluster recover --from v1:8080,v2:8080,v3:8080 --dry-run\n  \
    dulse cluster recover --from v1:8080,v2:8080,v3:8080 --master a:9333,b:9333,c:9333")]
pub struct RecoverArgs {
    /// All volume servers of the cluster.
    #[arg(
        long,
        value_name = "HOST:PORT[.CLUSTERPORT],…",
        value_delimiter = ',',
        value_parser = |text: &str| text.trim().parse::<ServerAddress>(),
        required_unless_present = "survivor"
    )]
    from: Vec<ServerAddress>,
    /// The --dir or --master-dir of a stopped master that is to continue alone.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["from", "json"])]
    survivor: Option<PathBuf>,
    /// Confirm that the unreachable masters are permanently lost.
    #[arg(long, requires = "survivor", conflicts_with = "from")]
    yes: bool,
    /// Show the plan without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl RecoverArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        if let Some(dir) = &self.survivor {
            let consent = Consent::of(self.dry_run, self.yes);
            return continue_alone(dir, consent, &self.admin.peers()?).await;
        }
        let from = self.from.iter().map(ToString::to_string).collect();
        let request = StartRecovery { from, dry_run: self.dry_run };
        recover(&self.admin.connect()?, &request, self.output.json).await
    }
}

/// Runs a recovery or a dry run. Fails if any volume or server was left out.
async fn recover(client: &Client, asked: &StartRecovery, json: bool) -> Result<(), Exit> {
    let outcome = client.recover_with_notices(asked).await.map_err(failed)?;
    let report = &outcome.report;
    say::result(json, &outcome, render(report, asked.dry_run).trim())?;
    for notice in &outcome.notices {
        eprintln!("notice: {notice}");
    }
    for what in &report.left_out {
        eprintln!("not recovered: {what}");
    }
    for AbsentServer { server, url } in &report.absent {
        match url {
            Some(url) => eprintln!(
                "volume server {url} is not in --from: repeat the recovery with it included"
            ),
            None => eprintln!(
                "volume server {server} has replicas but is unreachable: repeat the recovery with \
                 it when it is available"
            ),
        }
    }
    succeed_if(report.left_out.is_empty() && report.absent.is_empty())
}

fn render(report: &RecoveryReport, is_dry_run: bool) -> String {
    let RecoveryReport { cluster, restored, known, next_key, next_volume_id, .. } = report;
    let (did, go) =
        if is_dry_run { ("would recover", "would continue") } else { ("recovered", "continue") };
    let mut text = format!(
        "{did} {} of cluster {cluster} ({known} already known)\n",
        counted(restored, "volume")
    );
    // Writing into a String cannot fail.
    let _ = writeln!(text, "needle keys {go} at {next_key}, volume IDs at {next_volume_id}");
    let row = |server: &RecoveredServer| {
        [server.address.clone(), server.volumes.to_string(), server.server.to_string()]
    };
    if !is_dry_run {
        text += "if the cluster serves S3, run `dulse s3 rebuild --replace` next\n";
    }
    add_table(
        &mut text,
        ["ADDRESS", "VOLUMES", "SERVER"],
        report.servers.iter().map(row).collect(),
    );
    text
}
