//! `dulse backup verify`, which reads and verifies a whole backup without a cluster.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use dulse_backup::rounds::{Verification, prepare_to_read, require_inventory};
use dulse_cli_roles::flags::{AdminArgs, OutputArgs};
use dulse_shared::{
    eprintln,
    process::{Exit, failed},
    shell::ShellCommand,
};
use tokio::{task::spawn_blocking, time::timeout};

use super::{reporter::Reporter, run_record::RunRecord};
use crate::{
    output::say::{self, PrintError},
    runtime::succeed_if,
};

/// How long to try to reach the cluster. It may be gone, as before a restore.
const REPORT_LIMIT: Duration = Duration::from_secs(15);

/// Verify a backup, without a cluster.
///
/// This checks the files of all generations, every needle, and every reference of the S3 catalog.
/// Exit code 1 if a generation is damaged, or the latest is incomplete. The next backup run copies
/// damaged files again. If this user's runs write the directory and their cluster is reachable,
/// damage also appears in its status.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse backup verify /mnt/backup")]
pub struct VerifyArgs {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl VerifyArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        prepare_to_read(&self.dir)?;
        let dir = self.dir.clone();
        let verified = spawn_blocking(move || Verification::run(&dir)).await.map_err(failed)?;
        let (report, damage) = match verified {
            Ok(verified) => verified,
            Err(error) => {
                self.report(format!("verification cannot read it: {error}"), false).await;
                return Err(failed(error));
            }
        };
        let noted = damage.save(&self.dir);
        // Damage is reported to the cluster even if it cannot be printed.
        let printed = if self.output.json { say::json(&report) } else { print(&report, &self.dir) };
        match noted {
            Ok(()) if damage.needs_repair() => {
                eprintln!("the next backup run copies the damaged files again");
            }
            Ok(()) => {}
            Err(error) => eprintln!(
                "cannot tell the next backup run what this has found ({error}): verify again where the \
                 directory is writable"
            ),
        }
        let older: Vec<String> = damage.older_generations().map(|it| it.to_string()).collect();
        if !older.is_empty() {
            eprintln!(
                "the damage in older generations cannot be repaired, but their other files can still be \
                 served. It is reported until they expire; only if you need none of them, run `{}`",
                ShellCommand::new("dulse backup generations")
                    .arg(&self.dir)
                    .option("--forget", older.join(","))
            );
        }
        if damage.needs_repair() || !older.is_empty() {
            let part = if damage.needs_repair() { "the latest" } else { "an older" };
            let error = format!(
                "verification has found damage in {part} generation: see the output of `dulse backup \
                 verify`"
            );
            self.report(error, damage.needs_repair()).await;
        }
        printed?;
        succeed_if(report.findings.is_empty())
    }

    /// Shows a failure in the status of the cluster that this user backs up into the directory.
    async fn report(&self, error: String, is_latest_damaged: bool) {
        let Some(RunRecord { cluster, kind, status, .. }) = RunRecord::of(&self.dir) else {
            eprintln!(
                "note: `dulse status` does not show this failure: this user has made no run into \
                 this directory, or XDG_STATE_HOME differs"
            );
            return;
        };
        let reported = async {
            let client = self.admin.connect()?;
            if require_inventory(&client).await?.cluster.to_string() != cluster {
                return Err(Exit::Failed("--master names another cluster".to_owned()));
            }
            let mut reporter = Reporter::new(client, kind, status);
            reporter.verification_failed(&self.dir, error, is_latest_damaged).await
        };
        let cause = match timeout(REPORT_LIMIT, reported).await {
            Ok(Ok(())) => return,
            Ok(Err(Exit::Failed(cause) | Exit::Usage(cause))) => cause,
            Ok(Err(_)) | Err(_) => "the cluster does not respond".to_owned(),
        };
        eprintln!("note: `dulse status` does not show this failure: {cause}");
    }
}

fn print(report: &Verification, dir: &Path) -> Result<(), PrintError> {
    let Verification { volumes, needles, references, findings, generations, .. } = report;
    for finding in findings {
        say::line(&finding.to_string())?;
    }
    if report.accepted_missing > 0 {
        say::line(&format!(
            "{} needles are missing, whose loss was accepted",
            report.accepted_missing
        ))?;
    }
    if *generations > 1 {
        let incomplete = match report.incomplete_generations.len() {
            0 => String::new(),
            count => format!("; {count} of the older ones come from incomplete runs"),
        };
        say::line(&format!("{generations} generations were verified{incomplete}"))?;
    }
    let catalog = report.catalog_rows.map_or("no S3 catalog".to_owned(), |rows| {
        format!("{rows} catalog rows, {references} references")
    });
    let verdict = if findings.is_empty() { "intact" } else { "damaged or incomplete" };
    say::line(&format!(
        "{}: {volumes} volumes, {needles} needles, {catalog}: {verdict}",
        dir.display()
    ))
}
