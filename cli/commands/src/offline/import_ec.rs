//! `dulse import-ec`, which converts SeaweedFS's erasure-coded volumes to ordinary volumes.

use std::path::PathBuf;

use clap::Args;
use dulse_shared::{
    eprintln,
    id::VolumeId,
    process::{Exit, failed, one_line, progress_bar::Bar},
};
use dulse_volume::{
    disk::RealDisk,
    offline::seaweedfs_ec::{
        EcVolume, ImportOptions, ImportReport, Importer, Outcome, Phase, Progress, find_volumes,
    },
};

use crate::output::say;

/// Convert SeaweedFS's erasure-coded volumes to ordinary volumes.
///
/// Stop SeaweedFS first, and list the directories of all its servers: each may hold deletes that
/// the others lack. The directories are only read. Missing and corrupt shards are reconstructed,
/// and every needle is verified. An interrupted import can be repeated. Exit code 1 if a volume is
/// not imported completely.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse import-ec /mnt/server1 /mnt/server2 /mnt/server3 --to /srv/imported\n  \
    dulse import-ec /mnt/server* --to /srv/imported --volume 7 --salvage")]
pub struct ImportEcArgs {
    /// SeaweedFS's data and index directories.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// Output directory, for use as a volume server's --dir.
    #[arg(long, value_name = "OUT")]
    to: PathBuf,
    /// Import only this volume; may be repeated.
    #[arg(long, value_name = "ID")]
    volume: Vec<VolumeId>,
    /// Also write volumes with unrecoverable needles, and omit those needles.
    #[arg(long)]
    salvage: bool,
}

impl ImportEcArgs {
    /// Imports the volumes one by one. A failure does not affect the others.
    pub(crate) fn run(&self) -> Result<(), Exit> {
        let volumes = self.select()?;
        let options = ImportOptions { salvage: self.salvage, ..ImportOptions::default() };
        let importer = Importer::new(&RealDisk, &self.dirs, &self.to, options).map_err(failed)?;
        let total = volumes.len();
        let out = self.to.display();
        let complete = volumes.iter().filter(|volume| import(&importer, volume)).count();
        if complete < total {
            return Err(Exit::Failed(format!(
                "{} of {total} volumes were not imported completely: keep their shards",
                total - complete
            )));
        }
        say::log(&format!("{complete} of {total} volumes imported to {out}"));
        Ok(())
    }

    fn select(&self) -> Result<Vec<EcVolume>, Exit> {
        let mut volumes = find_volumes(&RealDisk, &self.dirs).map_err(failed)?;
        volumes.retain(|volume| self.volume.is_empty() || self.volume.contains(&volume.name.id));
        let is_absent = |id: &&VolumeId| volumes.iter().all(|volume| volume.name.id != **id);
        let absent = match self.volume.iter().find(is_absent) {
            Some(id) => format!("volume {id}"),
            None if volumes.is_empty() => "volumes".to_owned(),
            None => return Ok(volumes),
        };
        Err(Exit::Failed(format!(
            "the directories contain no erasure-coded {absent}: specify those with the .ecx and \
             .ec00 to .ec13 files"
        )))
    }
}

/// Imports a volume and prints the result. Returns whether nothing was lost.
fn import(importer: &Importer<'_>, volume: &EcVolume) -> bool {
    let label = format!("volume {}", volume.name.stem());
    let mut report = ImportReport::default();
    let mut bar = None::<(Phase, Bar)>;
    let mut show = |Progress { phase, done_bytes, total_bytes }| {
        if let Some((_, finished)) = bar.take_if(|(shown, _)| *shown != phase) {
            finished.clear();
        }
        let start = || (phase, Bar::new(&format!("{label}: {}", title(phase)), Some(total_bytes)));
        bar.get_or_insert_with(start).1.advance(done_bytes);
    };
    let result = importer.import(volume, &mut report, &mut show);
    if let Some((_, bar)) = bar {
        bar.clear();
    }
    for warning in &report.warnings {
        eprintln!("{label}: warning: {warning}");
    }
    for problem in report.problems.as_slice() {
        eprintln!("{label}: {problem}");
    }
    if report.problems.more() > 0 {
        eprintln!("{label}: and {} more", report.problems.more());
    }
    let ImportReport { needles, deleted_needles, bytes, ref missing_shards, .. } = report;
    match result.as_ref().map(|()| report.outcome) {
        Ok(Outcome::Imported) => say::log(&format!(
            "{label}: imported {needles} needles ({bytes} bytes), omitted {deleted_needles} deleted \
             needles, {} shards were missing",
            missing_shards.len()
        )),
        Ok(Outcome::AlreadyImported) => {
            say::log(&format!("{label}: already imported ({needles} needles)"))
        }
        Ok(Outcome::Rejected) => eprintln!(
            "{label}: not imported: restore the missing or corrupt files, or use --salvage to import \
             the {needles} needles that verify"
        ),
        Err(error) => eprintln!("{label}: not imported: {}", one_line(error)),
    }
    result.is_ok() && report.problems.is_empty()
}

fn title(phase: Phase) -> &'static str {
    match phase {
        Phase::VerifyingShards => "verifying shards",
        Phase::CopyingNeedles => "copying needles",
        Phase::VerifyingVolume => "verifying the volume",
    }
}
