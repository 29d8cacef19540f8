//! `dulse backup create`, which updates a backup directory once.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use dulse_backup::{
    directory::{BackupWriter, CopySummary, Manifest},
    rounds::{LossArgs, OUTDATED, Published, RetentionArgs, Rounds, remind_of_master_key},
};
use dulse_cli_roles::flags::{S3AdminArgs, parse_interval};
use dulse_client::Client;
use dulse_shared::{
    clock::Clock,
    eprintln,
    plural::counted,
    process::{Exit, failed, restrict_file_permissions},
    wire::status::{DestinationKind, DestinationReport},
};

use super::{destination, reporter::Reporter, run_record::StatusRecord};
use crate::output::say;

/// Back up the running cluster into a directory.
///
/// The backup holds its volumes, S3 catalog and access keys. Run it again with the same directory,
/// and only what has changed is copied. A run that fails or is interrupted leaves the previous
/// backup restorable. A new or named backup keeps the last 3 and 7 daily generations, unless the
/// directory was given --keep flags.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse backup create /mnt/backup/dulse --name nightly --max-age 2d\n  \
    dulse backup create /mnt/offsite/dulse --name offsite --keep-last 3 --keep-daily 14 --keep-monthly 12")]
pub struct BackupArgs {
    /// The local backup directory; it is created if needed.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Show the backup and its failures in the cluster's status under this name.
    #[arg(long, value_name = "NAME", value_parser = DestinationReport::parse_name)]
    name: Option<String>,
    /// Age above which the cluster reports the named backup as late.
    #[arg(long, value_name = "TIME", default_value = "8d", value_parser = parse_interval, requires = "name")]
    max_age: Duration,
    #[command(flatten)]
    retention: RetentionArgs,
    #[command(flatten)]
    losses: LossArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl BackupArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        self.retention.validate()?;
        restrict_file_permissions();
        let client = self.admin.cluster.connect()?;
        let record = self.name.clone().map_or(StatusRecord::Shared, StatusRecord::Named);
        let mut reporter = Reporter::new(client.clone(), DestinationKind::Backup, record);
        // Report before any check of the directory, so that the status also shows a first run that
        // is refused.
        reporter.started(self.max_age).await;
        let result = self.back_up(&client, &mut reporter).await;
        match &result {
            // The run has already reported its end.
            Ok(()) | Err(Exit::Reported) => {}
            Err(Exit::Failed(error)) => reporter.failed(error).await,
            // A usage error's message may quote a password.
            Err(_) => reporter.failed("a setting is invalid: see the command's output").await,
        }
        result
    }

    /// Runs the backup. If it publishes a generation, complete or not, it reports that to the
    /// masters. The caller reports errors.
    async fn back_up(&self, client: &Client, reporter: &mut Reporter) -> Result<(), Exit> {
        destination::refuse_remote(&self.dir)?;
        destination::refuse_unmounted(&self.dir)?;
        let catalog = self.admin.catalog()?;
        // This fails at a feature level that is too low, before the directory is touched.
        client.inventory().await.map_err(failed)?;
        let mut writer = BackupWriter::open(client, &self.dir).await.map_err(failed)?;
        reporter.opened(&self.dir, &mut writer).await?;
        let begun = Clock::System.boot();
        // An unnamed directory with a single backup keeps its format, and the space that it needs.
        let has_default_retention = self.name.is_some() || writer.previous().is_none();
        let mut rounds = Rounds::new(catalog, &self.losses, true)
            .keeping(&self.retention, has_default_retention);
        rounds.begin(&mut writer).await?;
        if writer.previous().is_none() {
            rounds.prefetch(&mut writer).await?;
        }
        let published = rounds.finish(writer).await?;
        reporter.published(&self.dir, &published);
        self.print(&published);
        if let Some(shortfall) = published.shortfall() {
            reporter.failed(&shortfall).await;
            return Err(Exit::Reported);
        }
        reporter.completed(Clock::System.since(begun)).await;
        Ok(())
    }

    /// The backup is published, whether or not its log can be written.
    fn print(&self, published: &Published) {
        print_summary(&self.dir, &published.manifest, published.summary);
        if let Some(note) = published.retention_note() {
            say::log(&note);
        } else {
            eprintln!(
                "note: {} keeps only the latest backup, so the next run also applies a mistaken delete; \
                 to keep more, pass --name NAME or --keep-daily N",
                self.dir.display()
            );
        }
        published.master_keys().iter().for_each(remind_of_master_key);
        if published.is_outdated {
            eprintln!("{OUTDATED}");
        }
    }
}

/// Prints a summary of a published backup, and warns of anything that is missing from it.
fn print_summary(dir: &Path, manifest: &Manifest, summary: CopySummary) {
    let CopySummary { total, copied, retained, failed, .. } = summary;
    let dir = dir.display();
    say::log(&format!(
        "{dir} has {}, {copied} of them copied in this run",
        counted(total, "volume")
    ));
    if retained > 0 {
        say::log(&format!("{retained} of them are no longer in the cluster, and stay in {dir}"));
    }
    if let Some(catalog) = manifest.catalog {
        let rows = catalog.rows;
        let references = catalog.references;
        say::log(&format!("its S3 catalog has {rows} rows, which reference {references} needles"));
    }
    if failed > 0 {
        eprintln!(
            "the backup is incomplete for {}: see the messages above and `dulse status`, then try \
             again",
            counted(failed, "volume")
        );
    }
    if manifest.lacks_catalog() {
        eprintln!(
            "the backup has no S3 catalog: it cannot restore access keys, ACLs, locks or bucket settings"
        );
    }
}
