//! `dulse cluster verify-backup`: reads all of a backup, without a cluster.

use std::{
    env, io,
    path::{Path, PathBuf},
};

use clap::Args;
use dulse_backup_rounds::{ReferenceCheck, ScannedNeedles};
use dulse_client::{
    backup::{BackupDir, CatalogRows, Manifest, NeedleSet, VolumeEntry},
    command::{Bar, Outcome},
};
use dulse_process::{Exit, failed};
use serde::Serialize;
use tokio::task::spawn_blocking;

use crate::flags::OutputArgs;

/// Verify a backup offline: every file's checksum, every needle, and every reference of the S3 catalog.
///
/// Exit code 1 if the backup is damaged or incomplete.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse cluster verify-backup /mnt/backup")]
pub(crate) struct VerifyArgs {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Default, Serialize)]
struct Report {
    cluster: String,
    started_ms: u64,
    volumes: usize,
    needles: u64,
    /// None without a catalog.
    catalog_rows: Option<u64>,
    references: u64,
    /// Referenced needles whose loss an operator has accepted.
    accepted_missing: u64,
    findings: Vec<String>,
}

/// Opens a finished backup that no server has changed.
pub(super) fn open_backup(path: &Path) -> Result<(BackupDir, Manifest), Exit> {
    let dir = BackupDir::open(path).map_err(failed)?;
    if dir.is_served() {
        return Err(Exit::Failed(format!(
            "{} is a server's data directory, not a backup: `dulse check` verifies it, and `dulse \
             server --dir` serves it",
            path.display()
        )));
    }
    let manifest = dir.manifest().map_err(failed)?;
    Ok((dir, manifest))
}

impl VerifyArgs {
    pub(crate) async fn run(&self) -> Result<Outcome, Exit> {
        let (dir, manifest) = open_backup(&self.dir)?;
        let accepted = dir.decisions().map_err(failed)?.accepted_missing;
        let report = spawn_blocking(move || Report::of(&manifest, &dir, accepted)).await;
        let report = report.map_err(failed)?.map_err(failed)?;
        if self.output.json {
            println!("{}", serde_json::to_string(&report).map_err(failed)?);
        } else {
            report.print(&self.dir);
        }
        Ok(if report.findings.is_empty() { Outcome::Done } else { Outcome::Partial })
    }
}

impl Report {
    fn of(manifest: &Manifest, backup: &BackupDir, accepted: NeedleSet) -> io::Result<Self> {
        let dir = backup.path();
        let not_copied =
            |id| format!("volume {id} could not be copied: it is absent, older or corrupt");
        let mut report = Self {
            cluster: manifest.cluster.clone(),
            started_ms: manifest.started_ms,
            volumes: manifest.volumes.len(),
            catalog_rows: manifest.catalog.map(|catalog| catalog.rows),
            findings: manifest.failed_volumes.iter().map(not_copied).collect(),
            ..Self::default()
        };
        report.record(backup.verify_reference_index());
        let rows =
            manifest.catalog.and_then(|catalog| report.record(CatalogRows::open(dir, &catalog)));
        let mut check =
            rows.map(|rows| ReferenceCheck::new(rows, &env::temp_dir(), accepted)).transpose()?;
        let size = |volume: &VolumeEntry| volume.files[0].bytes;
        let bar = Bar::new("verifying", Some(manifest.volumes.iter().map(size).sum()));
        for volume in &manifest.volumes {
            if let (Some(needles), Some(check)) = (report.scan(volume, dir), &mut check) {
                report.record(check.check(volume.id, |fid| needles.contains(fid)));
            }
            bar.add(size(volume));
        }
        bar.clear();
        let references = check.map(ReferenceCheck::finish).transpose()?.unwrap_or_default();
        report.references = references.references;
        report.accepted_missing = references.missing - references.newly_missing;
        report.findings.extend((references.newly_missing > 0).then(|| references.to_string()));
        Ok(report)
    }

    fn scan(&mut self, volume: &VolumeEntry, dir: &Path) -> Option<ScannedNeedles> {
        self.record(volume.verify(dir));
        let needles = self.record(ScannedNeedles::read(volume, dir))?;
        self.needles += needles.count;
        self.findings
            .extend(needles.damage.iter().map(|damage| format!("volume {}: {damage}", volume.id)));
        Some(needles)
    }

    fn record<T>(&mut self, result: io::Result<T>) -> Option<T> {
        result.map_err(|error| self.findings.push(error.to_string())).ok()
    }

    fn print(&self, dir: &Path) {
        let Self { volumes, needles, references, findings, .. } = self;
        for finding in findings {
            println!("{finding}");
        }
        if self.accepted_missing > 0 {
            println!("{} needles are missing, whose loss was accepted", self.accepted_missing);
        }
        let catalog = self.catalog_rows.map_or("no S3 catalog".to_owned(), |rows| {
            format!("{rows} catalog rows, {references} references")
        });
        let verdict = match findings.is_empty() {
            true => "intact",
            false => "damaged or incomplete; move damaged files away and back up again",
        };
        println!("{}: {volumes} volumes, {needles} needles, {catalog}: {verdict}", dir.display());
    }
}
