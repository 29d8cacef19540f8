//! The commands for bucket replication.

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::{KeyFileArgs, OutputArgs, S3AdminArgs};
use dulse_s3::{ReplicationReport, TargetAdmin};
use dulse_shared::{
    eprintln,
    plural::counted,
    process::{Exit, request_failed},
};
use serde_json::json;

use crate::output::say;

/// Verify the replication of a bucket. `dulse s3 target` defines its destination.
#[derive(Debug, Subcommand)]
#[command(before_help = "Example:\n  dulse s3 replication check photos")]
pub enum ReplicationCommand {
    Check(CheckArgs),
}

/// Compare each replicated key's current version with the destination's, from this machine.
///
/// Exit code 1 if a key differs and is not queued again. Keys that await replication, that no rule
/// covers, or that exist only at the destination are counted separately.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 replication check photos\n  \
    dulse s3 replication check photos --repair")]
pub struct CheckArgs {
    /// The source bucket.
    bucket: String,
    /// Queue the versions that differ, so that they are sent again.
    #[arg(long)]
    repair: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

pub(super) async fn run(ReplicationCommand::Check(args): ReplicationCommand) -> Result<(), Exit> {
    let CheckArgs { bucket, repair, output, key_file, admin } = args;
    let admin = TargetAdmin::new(admin.catalog()?, key_file.read()?);
    let show = |key: &str, cause: &str| {
        if output.json {
            say::log(&json!({"key": key, "difference": cause}).to_string())
        } else {
            say::log(&format!("{key}: {cause}"))
        }
    };
    let report = admin.check_replication(&bucket, repair, show).await.map_err(request_failed)?;
    say::log(&if output.json { json!(report).to_string() } else { summary(report) });
    if report.unlisted > 0 {
        eprintln!(
            "warning: the destination does not list {}: a failback by import would miss them",
            counted(report.unlisted, "key")
        );
    }
    if report.different > 0 {
        let advice = if repair { "" } else { ": pass --repair to send those keys again" };
        return Err(Exit::Failed(format!("the destination of bucket {bucket} differs{advice}")));
    }
    Ok(())
}

fn summary(report: ReplicationReport) -> String {
    let ReplicationReport { equal, pending, different, requeued, not_replicated, .. } = report;
    let only_there =
        report.only_at_destination.map_or("an unknown number".to_owned(), |it| it.to_string());
    format!(
        "{equal} keys equal, {pending} pending, {different} different, {requeued} queued again, \
         {not_replicated} not replicated, {only_there} only at the destination"
    )
}
