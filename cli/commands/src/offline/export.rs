//! `dulse export`, which writes the needles of a stopped server to files.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use dulse_shared::{
    clock::Clock,
    eprintln,
    id::{Collection, VolumeId},
    process::{Exit, failed, progress_bar::Bar, restrict_file_permissions},
};
use dulse_volume::{
    disk::{Disk, RealDisk},
    offline::{
        check::{bytes_to_check, volumes_without_stub},
        export::{ExportOptions, ShardOptions, export_dir},
    },
};

use crate::{output::say, runtime::succeed_if};

/// Export the needles of a stopped server as files.
///
/// OUT gets a directory per volume and a file per needle, named as uploaded or by fid. Corrupt needles are
/// skipped and reported, with exit code 1. SeaweedFS directories can be exported too.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse export /srv/dulse --to ./out\n  \
    dulse export /srv/seaweedfs --to ./out --collection pics --raw")]
pub struct ExportArgs {
    /// The data directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Output directory; must be new or empty.
    #[arg(long, value_name = "OUT")]
    to: PathBuf,
    /// Export only this collection; "" is the default collection.
    #[arg(long, value_name = "NAME")]
    collection: Option<Collection>,
    /// Export only this volume.
    #[arg(long, value_name = "ID")]
    volume: Option<VolumeId>,
    /// Do not decompress needles that were uploaded as gzip.
    #[arg(long)]
    raw: bool,
    /// Another data directory with shards of erasure-coded volumes; repeat for each.
    #[arg(long, value_name = "DIR")]
    shards: Vec<PathBuf>,
    /// Also export erasure-coded volumes that have no volume file in DIR. This revives their deleted needles.
    #[arg(long)]
    may_lose: bool,
}

impl ExportArgs {
    /// Exports the needles as files, and prints those that could not be exported.
    pub(crate) fn run(&self) -> Result<(), Exit> {
        restrict_file_permissions();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        dulse_volume::offline::seaweedfs_ec::warn_about_shards(&*disk, &self.dir);
        let bytes = bytes_to_check(&*disk, &self.dir).map_err(failed)?;
        // Every byte counts twice: once for the search, and once for the export.
        let bar = Bar::new("exporting", Some(bytes.saturating_mul(2)));
        let options = ExportOptions {
            collection: self.collection.clone(),
            volume: self.volume,
            is_raw: self.raw,
        };
        let mut advance = |bytes| bar.add(bytes);
        let mut shards = ShardOptions::default();
        (shards.dirs, shards.without_stubs) = (self.shards.clone(), self.may_lose);
        let dir = &self.dir;
        let to = &self.to;
        let report = export_dir(&disk, dir, to, &options, &shards, &Clock::System, &mut advance);
        bar.clear();
        let report = report.map_err(failed)?;
        for problem in report.problems.as_slice() {
            eprintln!("{problem}");
        }
        if report.problems.more() > 0 {
            eprintln!("and {} more", report.problems.more());
        }
        if !self.may_lose && self.volume.is_none() {
            note_skipped(&*disk, dir);
        }
        say::line(&format!(
            "{} files with {} bytes written to {}; {} expired needles skipped",
            report.files,
            report.bytes,
            self.to.display(),
            report.expired,
        ))?;
        succeed_if(report.problems.is_empty())
    }
}

fn note_skipped(disk: &dyn Disk, dir: &Path) {
    let ids = volumes_without_stub(disk, dir).unwrap_or_default();
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    if !ids.is_empty() {
        eprintln!(
            "skipped the erasure-coded volumes that have only a shard in {} ({}): export them from a \
             directory with their .dat file",
            dir.display(),
            ids.join(", ")
        );
    }
}
