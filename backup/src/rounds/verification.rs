//! Verifies a backup: the checksums of all generations, and every needle and reference of the
//! latest.
//!
//! Each run verified the needles that it copied, so file checksums suffice to prove that an older
//! generation is intact.

use std::{env, io, path::Path};

use dulse_shared::{id::VolumeId, process::progress_bar::Bar};
use serde::Serialize;

use super::{needles::ScannedNeedles, references::ReferenceCheck, volume_files::open_volume};
use crate::directory::{
    AllGenerations, Damage, Generation, GenerationState, Mismatch, VolumeEntry,
};

/// What `dulse backup verify --json` prints. The counts are those of the latest generation.
#[derive(Default, Serialize)]
pub struct Verification {
    cluster: String,
    started_ms: u64,
    pub volumes: usize,
    pub needles: u64,
    /// The number of rows in the catalog. `None` if the backup has no catalog.
    pub catalog_rows: Option<u64>,
    pub references: u64,
    /// The number of referenced needles whose loss an operator has accepted.
    pub accepted_missing: u64,
    pub findings: Vec<String>,
    pub generations: usize,
    /// The older generations that their run could not complete. They do not count as findings.
    pub incomplete_generations: Vec<u64>,
    pub damaged_generations: Vec<u64>,
}

impl Verification {
    /// Verifies the backup in `dir` without changing it, and returns the report and the damage
    /// found. Blocks.
    pub fn run(dir: &Path) -> io::Result<(Self, Damage)> {
        let all = AllGenerations::open(dir)?;
        let manifest = &all.latest.manifest;
        let not_copied = |id| {
            format!(
                "volume {id} could not be copied in full: it is absent, older or has corrupt files"
            )
        };
        let incomplete = all.older.iter().filter(|it| it.state == GenerationState::Incomplete);
        let mut report = Self {
            cluster: manifest.cluster.clone(),
            started_ms: manifest.started_ms,
            volumes: manifest.volumes.len(),
            catalog_rows: manifest.catalog.map(|catalog| catalog.rows),
            findings: manifest.failed_volumes.iter().map(not_copied).collect(),
            generations: all.older.len() + 1,
            incomplete_generations: incomplete.map(|it| it.number).collect(),
            ..Self::default()
        };
        let volume_bytes: u64 = manifest.volumes.iter().map(|volume| volume.files[0].bytes).sum();
        let bar = Bar::new("verifying", Some(volume_bytes + all.retired_bytes()));
        let latest = all.latest.number;
        let corrupt = report.scan_latest(&all.latest, &bar)?;
        let (mismatches, mut damage) = all.verify(|bytes| bar.add(bytes));
        bar.clear();
        corrupt.into_iter().for_each(|id| damage.add_volume(id));
        report.findings.extend(mismatches.iter().map(|mismatch| describe(mismatch, latest)));
        report.damaged_generations = damage.generations().collect();
        Ok((report, damage))
    }

    /// Scans every needle of the latest generation. Returns the volumes that were intact when they
    /// were copied, and now have a corrupt needle.
    ///
    /// A file that cannot be opened, or that fails its checksum, is left for the later check of all
    /// files to report.
    fn scan_latest(&mut self, latest: &Generation, bar: &Bar) -> io::Result<Vec<VolumeId>> {
        let mut check = match latest.unverified_catalog() {
            Ok(Some(catalog)) if catalog.verify().is_ok() => {
                let accepted = latest.decisions.accepted_missing.clone();
                Some(ReferenceCheck::new(catalog.rows_from("")?, &env::temp_dir(), accepted)?)
            }
            Ok(_) | Err(_) => None,
        };
        let mut corrupt = Vec::new();
        for volume in &latest.manifest.volumes {
            if let Some(needles) = self.scan(latest, volume) {
                let was_intact = volume.snapshot.is_some()
                    && !latest.manifest.failed_volumes.contains(&volume.id);
                if was_intact && !needles.damage.is_empty() {
                    corrupt.push(volume.id);
                }
                if let Some(check) = &mut check {
                    self.record(check.check(volume.id, |fid| needles.contains(fid)));
                }
            }
            bar.add(volume.files[0].bytes);
        }
        let references = check.map(ReferenceCheck::finish).transpose()?.unwrap_or_default();
        self.references = references.references;
        self.accepted_missing = references.missing - references.newly_missing;
        self.findings.extend((references.newly_missing > 0).then(|| references.to_string()));
        Ok(corrupt)
    }

    fn scan(&mut self, latest: &Generation, volume: &VolumeEntry) -> Option<ScannedNeedles> {
        latest.volume_files(volume).ok()?;
        let files = open_volume(latest, volume);
        let needles = self.record(files.and_then(|files| ScannedNeedles::read(volume, files)))?;
        self.needles += needles.count;
        self.findings
            .extend(needles.damage.iter().map(|damage| format!("volume {}: {damage}", volume.id)));
        Some(needles)
    }

    fn record<T>(&mut self, result: io::Result<T>) -> Option<T> {
        result.map_err(|error| self.findings.push(error.to_string())).ok()
    }
}

fn describe(Mismatch { error, generations }: &Mismatch, latest: u64) -> String {
    match generations[..] {
        [only] if only == latest => error.to_string(),
        [only] => format!("{error} (in generation {only})"),
        [first, .., last] => format!("{error} (in generations {first} to {last})"),
        [] => error.to_string(),
    }
}
