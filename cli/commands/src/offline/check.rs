//! `dulse check`, which reports the problems in a stopped server's volumes, and what `--repair`
//! fixed.

use std::{path::PathBuf, sync::Arc};

use clap::Args;
use dulse_shared::{
    clock::Clock,
    process::{Exit, failed, progress_bar::Bar},
};
use dulse_volume::{
    disk::{Disk, RealDisk},
    engine::check::Finding,
    offline::{
        check::{DirReport, VolumeReport, bytes_to_check, check_dir, count_shards},
        repair::repair_dir,
    },
};
use serde_json::{Value, json};

use crate::{
    output::{
        path_text,
        say::{self, PrintError},
    },
    runtime::succeed_if,
};

/// Verify the volumes in the data directories of a stopped server.
///
/// Exit code 1 if problems remain. Nothing is written without --repair. SeaweedFS directories can be
/// checked too.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse check /srv/dulse\n  \
    dulse check --repair /srv/disk1 /srv/disk2\n  \
    dulse check --json /srv/seaweedfs")]
pub struct CheckArgs {
    /// The data directories.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// Rebuild indexes, move torn tails to the trash and remove temporary files; volumes with corrupt records
    /// are left alone.
    #[arg(long)]
    repair: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The result of checking one directory: its current report, and the report from before the repair
/// if there was one.
struct CheckedDir {
    report: DirReport,
    before: Option<DirReport>,
    shards: usize,
}

impl CheckedDir {
    /// The findings that the repair removed from `volume`, or from the directory itself if `volume`
    /// is None.
    fn repaired(&self, volume: Option<&VolumeReport>) -> Vec<String> {
        let Some(before) = &self.before else { return Vec::new() };
        let (old, new) = match volume {
            None => (before.findings.as_slice(), self.report.findings.as_slice()),
            Some(new) => {
                let old = before.volumes.iter().find(|old| old.name == new.name);
                (old.unwrap_or(new).findings.as_slice(), new.findings.as_slice())
            }
        };
        old.iter().filter(|finding| !new.contains(finding)).map(ToString::to_string).collect()
    }
}

impl CheckArgs {
    /// Checks the directories and prints what was found.
    pub(crate) fn run(&self) -> Result<(), Exit> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let mut total = 0;
        for dir in &self.dirs {
            dulse_volume::offline::seaweedfs_ec::warn_about_shards(&*disk, dir);
            total += bytes_to_check(&*disk, dir).map_err(failed)?;
        }
        let bar = Bar::new("checking", Some(if self.repair { 2 * total } else { total }));
        let mut advance = |bytes| bar.add(bytes);
        let mut reports = Vec::new();
        for dir in &self.dirs {
            let report = check_dir(&disk, dir, &mut advance);
            let checked = report.and_then(|report| {
                let shards = count_shards(&*disk, dir)?;
                if !self.repair || report.is_sound() {
                    return Ok(CheckedDir { report, before: None, shards });
                }
                let after = repair_dir(&disk, dir, &Clock::System, &mut advance)?;
                Ok(CheckedDir { report: after, before: Some(report), shards })
            });
            reports.push(checked.map_err(failed)?);
        }
        bar.clear();
        if self.json {
            say::json(&as_json(&reports))?;
        } else {
            reports.iter().try_for_each(print)?;
        }
        succeed_if(are_sound(&reports))
    }
}

fn are_sound(reports: &[CheckedDir]) -> bool {
    reports.iter().all(|checked| checked.report.is_sound())
}

fn print(checked: &CheckedDir) -> Result<(), PrintError> {
    let report = &checked.report;
    let dir = report.dir.display();
    for finding in checked.repaired(None) {
        say::line(&format!("{dir}: repaired: {finding}"))?;
    }
    for finding in &report.findings {
        say::line(&format!("{dir}: {finding}"))?;
    }
    for volume in &report.volumes {
        let dat = volume.name.dat(&report.dir);
        for finding in checked.repaired(Some(volume)) {
            say::line(&format!("{}: repaired: {finding}", dat.display()))?;
        }
        for finding in volume.findings.as_slice() {
            say::line(&format!("{}: {finding}", dat.display()))?;
        }
        if volume.findings.more() > 0 {
            say::line(&format!("{}: and {} more", dat.display(), volume.findings.more()))?;
        }
    }
    let needles: u64 = report.volumes.iter().map(|volume| volume.live_needles).sum();
    let verdict = if report.is_sound() { "no errors" } else { "errors found" };
    let shards =
        if checked.shards == 0 { String::new() } else { format!(", {} shards", checked.shards) };
    say::line(&format!(
        "{dir}: {} volumes, {needles} live needles{shards}: {verdict}",
        report.volumes.len()
    ))
}

fn as_json(reports: &[CheckedDir]) -> Value {
    let dirs: Vec<Value> = reports
        .iter()
        .map(|checked| {
            let report = &checked.report;
            let volumes = report.volumes.iter().map(|volume| volume_as_json(checked, volume));
            json!({
                "dir": path_text(&report.dir),
                "volumes": volumes.collect::<Vec<_>>(),
                "findings": report.findings.iter().map(finding_as_json).collect::<Vec<_>>(),
                "repaired": checked.repaired(None),
                "shards": checked.shards,
                "sound": report.is_sound(),
            })
        })
        .collect();
    json!({ "directories": dirs, "sound": are_sound(reports) })
}

fn volume_as_json(checked: &CheckedDir, volume: &VolumeReport) -> Value {
    let findings = volume.findings.as_slice().iter().map(finding_as_json);
    json!({
        "id": volume.name.id.as_u32(),
        "collection": volume.name.collection.as_str(),
        "has_sidecar": volume.is_own,
        "bytes": volume.bytes,
        "records": volume.records,
        "live_needles": volume.live_needles,
        "findings": findings.collect::<Vec<_>>(),
        "more_findings": volume.findings.more(),
        "repaired": checked.repaired(Some(volume)),
    })
}

fn finding_as_json(finding: &Finding) -> Value {
    json!({ "code": finding.code(), "text": finding.to_string() })
}
