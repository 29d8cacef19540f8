//! `dulse cluster recover`: rebuilds the masters' state, and reports what is still missing.

use std::fmt::Write;

use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{
    eprintln,
    plural::counted,
    wire::{AbsentServer, RecoveredServer, RecoveryReport, StartRecovery},
};

use super::{Outcome, say, table::add_table};

/// Runs a recovery or a dry run. Returns `Partial` if any volume or server was left out.
pub async fn recover(
    client: &Client,
    asked: &StartRecovery,
    json: bool,
) -> Result<Outcome, ClientError> {
    let outcome = client.recover_with_notices(asked).await?;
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
    Ok(Outcome::of(report.left_out.is_empty() && report.absent.is_empty()))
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
