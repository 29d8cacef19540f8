//! `dulse cluster backup`: one round.

use std::path::PathBuf;

use clap::Args;
use dulse_backup_rounds::{
    LossArgs, OUTDATED, Rounds, remind_of_master_key, show_in_status, verify_volume,
};
use dulse_client::{
    backup::{BackupWriter, inventory},
    command::{Outcome, report_backup},
};
use dulse_process::{Exit, failed, restrict_file_permissions};
use dulse_shared::clock::Clock;

use crate::flags::S3AdminArgs;

/// Back up the running cluster into a directory: its volumes, S3 catalog and access keys.
///
/// Run it again with the same directory, and only what has changed is copied. A run that fails or is
/// interrupted leaves the previous backup restorable.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster backup /mnt/backup\n  \
    dulse server --dir /mnt/copy-of-backup")]
pub(crate) struct BackupArgs {
    /// The backup directory; it is created if needed.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    losses: LossArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl BackupArgs {
    pub(crate) async fn run(&self) -> Result<Outcome, Exit> {
        restrict_file_permissions();
        let (client, catalog) = (self.admin.cluster.connect()?, self.admin.catalog()?);
        let mut writer = BackupWriter::open(&client, &self.dir).await.map_err(failed)?;
        if inventory(&client).await.map_err(failed)?.is_none() {
            return self.volumes_only(writer).await;
        }
        let begun = Clock::System.boot();
        let mut rounds = Rounds::new(catalog, &self.losses, true);
        rounds.begin(&mut writer).await?;
        let published = rounds.finish(writer).await?;
        report_backup(&self.dir, &published.manifest, published.summary).map_err(failed)?;
        published.master_keys().iter().for_each(remind_of_master_key);
        if published.is_outdated {
            eprintln!("{OUTDATED}");
        }
        if published.shortfall().is_some() {
            return Ok(Outcome::Partial);
        }
        show_in_status(&client, Clock::System.since(begun)).await;
        Ok(Outcome::Done)
    }

    async fn volumes_only(&self, mut writer: BackupWriter) -> Result<Outcome, Exit> {
        eprintln!(
            "the leader runs a version that cannot export the S3 catalog: upgrade the masters to back it up"
        );
        writer.set_options(self.losses.copy_options());
        writer.allow_volumes_only().map_err(failed)?;
        let summary = writer.copy_volumes_with(verify_volume).await.map_err(failed)?;
        let manifest = writer.publish(None).map_err(failed)?;
        let outcome = report_backup(&self.dir, &manifest, summary).map_err(failed)?;
        Ok(if manifest.lacks_catalog() { Outcome::Partial } else { outcome })
    }
}
