//! `dulse cluster backup`: hold garbage collection → export → list and copy volumes → check → publish.
//!
//! The hold precedes the export, so every needle that the export references outlives the copying.

use std::path::PathBuf;

use clap::Args;
use dulse_catalog::{Catalog, Problem};
use dulse_client::{
    backup::{BackupWriter, CatalogEntry, CatalogRows, CopySummary, Series, inventory},
    command::{Outcome, report_backup},
};
use dulse_s3::backup::{GcHold, continue_series, is_catalog_outdated};
use tokio::{task::spawn_blocking, time::sleep};

use super::{
    needles::verify_volume,
    references::{ReferenceCheck, ReferenceReport},
};
use crate::{
    admin::{failed, refuse_unfinished_restore},
    flags::S3AdminArgs,
    process::{Exit, restrict_file_permissions},
};

/// Back up the running cluster into a directory: its volumes, S3 catalog and access keys.
///
/// Run it again with the same directory, and only volumes that changed are copied. A run that fails or is
/// interrupted leaves the previous backup restorable.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster backup /mnt/backup\n  \
    dulse server --dir /mnt/copy-of-backup")]
pub(crate) struct BackupArgs {
    /// The backup directory; it is created if needed.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Replace the previous backup even if the data of some S3 objects is missing.
    #[arg(long)]
    allow_missing: bool,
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
        refuse_unfinished_restore(&*catalog).await?;
        begin_run(&mut writer, &*catalog).await?;
        let hold = GcHold::acquire(catalog.clone()).await.map_err(failed)?;
        let staged = while_held(&hold, stage(&mut writer, &*catalog)).await;
        let released = hold.release().await;
        let (export, summary) = staged?;
        released.map_err(lost_hold)?;
        let is_outdated = check_current(&writer, &*catalog).await?;
        let report = check_references(&writer, export).await?;
        if report.missing > 0 {
            eprintln!("{report}");
            if writer.previous().is_some() && !self.allow_missing {
                let message = "the previous backup is kept: see `dulse status` and `dulse s3 check`, or pass \
                               --allow-missing to replace it anyway";
                return Err(Exit::Failed(message.to_owned()));
            }
        }
        let export =
            CatalogEntry { references: report.references, missing: report.missing, ..export };
        for version in &report.master_keys {
            writer.require_master_key(&version.name, &version.fingerprint);
        }
        let manifest = writer.publish(Some(export)).map_err(failed)?;
        let outcome = report_backup(&self.dir, &manifest, summary).map_err(failed)?;
        for version in &report.master_keys {
            eprintln!("the backup needs {version}, which it does not contain");
        }
        if is_outdated {
            eprintln!("the S3 catalog is older than the volumes: run `dulse s3 rebuild`");
        }
        Ok(if is_outdated { Outcome::Partial } else { outcome })
    }

    async fn volumes_only(&self, mut writer: BackupWriter) -> Result<Outcome, Exit> {
        eprintln!(
            "the leader runs a version that cannot export the S3 catalog: upgrade the masters to back it up"
        );
        writer.allow_volumes_only().map_err(failed)?;
        let summary = writer.copy_volumes_with(verify_volume).await.map_err(failed)?;
        let manifest = writer.publish(None).map_err(failed)?;
        let outcome = report_backup(&self.dir, &manifest, summary).map_err(failed)?;
        Ok(if manifest.lacks_catalog() { Outcome::Partial } else { outcome })
    }
}

/// Refuses unless the cluster's catalog descends from the previous backup's.
async fn begin_run(writer: &mut BackupWriter, catalog: &dyn Catalog) -> Result<(), Exit> {
    check_current(writer, catalog).await?;
    let previous = writer.previous().and_then(|previous| previous.series);
    let Series { id, run } = previous.unwrap_or(Series { id: rand::random(), run: 0 });
    let run = continue_series(catalog, id, run).await.map_err(failed)?.ok_or_else(lost_state)?;
    writer.set_series(Series { id, run });
    Ok(())
}

/// Returns whether the catalog is outdated, which only a first backup accepts.
async fn check_current(writer: &BackupWriter, catalog: &dyn Catalog) -> Result<bool, Exit> {
    let is_outdated = is_catalog_outdated(catalog).await.map_err(failed)?;
    if is_outdated && writer.previous().is_some() { Err(lost_state()) } else { Ok(is_outdated) }
}

fn lost_state() -> Exit {
    let message = "the previous backup is kept: the catalog has lost state that it may still contain; \
                   restore it with `dulse cluster restore`, or back up into a new directory";
    Exit::Failed(message.to_owned())
}

async fn stage(
    writer: &mut BackupWriter,
    catalog: &dyn Catalog,
) -> Result<(CatalogEntry, CopySummary), Exit> {
    let export = catalog.export().await.map_err(failed)?;
    let export = writer.write_catalog(export).await.map_err(failed)?;
    Ok((export, writer.copy_volumes_with(verify_volume).await.map_err(failed)?))
}

/// Renews the hold until the work ends. A renewal is never cancelled: its outcome would be unknown.
async fn while_held<T>(
    hold: &GcHold,
    work: impl Future<Output = Result<T, Exit>>,
) -> Result<T, Exit> {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            () = sleep(GcHold::RENEW_INTERVAL) => hold.renew().await.map_err(lost_hold)?,
        }
    }
}

fn lost_hold(problem: Problem) -> Exit {
    Exit::Failed(format!(
        "the backup was not completed because it lost its hold (the lease that pauses S3 garbage \
         collection): {problem}"
    ))
}

async fn check_references(
    writer: &BackupWriter,
    export: CatalogEntry,
) -> Result<ReferenceReport, Exit> {
    let (staging, volumes) = (writer.staging(), writer.volumes().cloned().collect::<Vec<_>>());
    let checked = spawn_blocking(move || {
        let mut check = ReferenceCheck::new(CatalogRows::open(&staging, &export)?, &staging)?;
        for (volume, dir) in &volumes {
            check.check_copied(volume, dir)?;
        }
        check.finish()
    });
    checked.await.map_err(failed)?.map_err(failed)
}
