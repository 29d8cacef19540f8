//! Persists scrub results across restarts, in each data directory's `scrub.json`.
//!
//! Without this file, a server that restarts weekly would never finish scrubbing its volumes. The
//! results are not in the sidecars, whose writes sync the index and block clients. Nothing depends
//! on this file: its loss causes an early scrub, and resets the count of bad sectors. Only the
//! directory's worker writes it.

use std::{collections::BTreeMap, io, path::Path};

use dulse_shared::{id::VolumeId, wire::ScrubFinding};
use serde::{Deserialize, Serialize};

use super::wear::Wear;
use crate::{
    disk::{Disk, durable_replace, read_small_file},
    engine::scrub::{ScrubBook, ScrubFindings},
};

const FILE: &str = "scrub.json";
/// The maximum number of findings stored per volume. It is lower than in memory, because the file
/// covers all volumes and is rewritten after each scrub. After a restart, one needle that is still
/// corrupt keeps new needles off its volume; reads and the next scrub find the others.
const MAX_KEPT: usize = 100;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct ScrubFile {
    volumes: BTreeMap<VolumeId, ScrubRecord>,
    /// The wear of the directory's disk. Stored from feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) wear: Option<Wear>,
}

/// What is known of a volume's last scrub.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct ScrubRecord {
    /// When the volume was first seen in this directory, in seconds since 1970.
    pub(super) seen_at_secs: u64,
    /// When the volume's last scrub completed, in seconds since 1970. 0 if none has.
    pub(super) completed_at_secs: u64,
    pub(super) findings: Vec<ScrubFinding>,
    /// The number of findings that were dropped.
    pub(super) more_findings: u64,
}

impl ScrubFile {
    /// Reads a directory's file. One that cannot be read counts as empty.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Self {
        let path = dir.join(FILE);
        let file = read_small_file(disk, &path)
            .and_then(|bytes| Ok(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?));
        file.map(Option::unwrap_or_default).unwrap_or_else(|error| {
            tracing::warn!(
                "cannot read the scrub state in {}: {error}; all volumes will be scrubbed again",
                path.display()
            );
            Self::default()
        })
    }

    /// Replaces the directory's file.
    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        durable_replace(disk, &dir.join(FILE), &serde_json::to_vec(self)?)
    }

    pub(super) fn record(&self, volume: VolumeId) -> Option<&ScrubRecord> {
        self.volumes.get(&volume)
    }

    /// Records the result of a scrub.
    pub(super) fn complete(
        &mut self,
        volume: VolumeId,
        completed_at_secs: u64,
        findings: &ScrubFindings,
    ) {
        let kept: Vec<_> = findings.as_slice().iter().take(MAX_KEPT).cloned().collect();
        let record = self.volumes.entry(volume).or_default();
        record.completed_at_secs = completed_at_secs;
        record.more_findings = findings.len().saturating_sub(kept.len() as u64);
        record.findings = kept;
    }

    /// Adds the corrupt needles that reads have found since the last scrub. Returns whether any of
    /// them is new.
    pub(super) fn add_bad_needles(
        &mut self,
        volume: VolumeId,
        book: &ScrubBook,
        now_secs: u64,
    ) -> bool {
        let unseen = || ScrubRecord { seen_at_secs: now_secs, ..ScrubRecord::default() };
        let findings = &mut self.volumes.entry(volume).or_insert_with(unseen).findings;
        let mut bad = book.bad_needles(MAX_KEPT);
        let has = |list: &[ScrubFinding], key| list.iter().any(|finding| finding.key == key);
        if bad.iter().all(|finding| has(findings, finding.key)) {
            return false;
        }
        findings.retain(|finding| !has(&bad, finding.key));
        bad.append(findings);
        bad.truncate(MAX_KEPT);
        *findings = bad;
        true
    }

    /// Updates the file to list exactly these volumes, which must be sorted by id. Returns whether
    /// it changed.
    pub(super) fn see(&mut self, volumes: &[VolumeId], now_secs: u64) -> bool {
        let before = self.volumes.len();
        self.volumes.retain(|id, _| volumes.binary_search(id).is_ok());
        let mut is_news = self.volumes.len() != before;
        for volume in volumes {
            self.volumes.entry(*volume).or_insert_with(|| {
                is_news = true;
                ScrubRecord { seen_at_secs: now_secs, ..ScrubRecord::default() }
            });
        }
        is_news
    }

    /// When the least recently scrubbed volume was scrubbed, counting a new volume from its
    /// arrival. `None` if there are no volumes.
    pub(super) fn oldest_secs(&self) -> Option<u64> {
        let since = |record: &ScrubRecord| match record.completed_at_secs {
            0 => record.seen_at_secs,
            completed => completed,
        };
        self.volumes.values().map(since).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::simulated::SimulatedDisk;

    fn id(id: u32) -> VolumeId {
        VolumeId::new(id).unwrap()
    }

    #[test]
    fn the_scrub_file_round_trips_and_a_corrupt_one_counts_as_empty() {
        let disk = SimulatedDisk::new(1);
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        assert_eq!(ScrubFile::read(&disk, dir), ScrubFile::default());
        let mut file = ScrubFile::default();
        assert!(file.see(&[id(3), id(4)], 50));
        assert!(!file.see(&[id(3), id(4)], 60));
        let finding = ScrubFinding { offset: 8, key: None, fid: None, reason: "why".to_owned() };
        let findings = ScrubFindings::from_kept(vec![finding; MAX_KEPT + 2], 3);
        file.complete(id(3), 70, &findings);
        file.write(&disk, dir).unwrap();
        let read = ScrubFile::read(&disk, dir);
        assert_eq!(read, file);
        let record = read.record(id(3)).unwrap();
        assert_eq!((record.findings.len(), record.more_findings), (MAX_KEPT, 5));
        assert_eq!((record.seen_at_secs, read.oldest_secs()), (50, Some(50)));
        disk.put(&dir.join(FILE), b"{".to_vec());
        assert_eq!(ScrubFile::read(&disk, dir), ScrubFile::default());
    }

    #[test]
    fn wear_keeps_its_encoding_and_a_file_without_it_keeps_the_released_one() {
        let stored = include_str!("../../../tests/fixtures/scrub-wear-1.json").trim_end();
        let mut file: ScrubFile = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&file).unwrap(), stored);
        assert_eq!(file.wear.take().map(|wear| wear.sectors), Some(3));
        let released = format!("{}}}", stored.split_once(",\"wear\"").unwrap().0);
        assert_eq!(serde_json::to_string(&file).unwrap(), released);
        assert_eq!(serde_json::from_str::<ScrubFile>(&released).unwrap(), file);
    }

    #[test]
    fn volumes_that_are_gone_are_forgotten() {
        let mut file = ScrubFile::default();
        file.see(&[id(3), id(4)], 50);
        assert!(file.see(&[id(4)], 60));
        assert_eq!(file.record(id(3)), None);
        assert_eq!(file.oldest_secs(), Some(50));
    }
}
