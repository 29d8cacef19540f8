//! Checks the volumes of a directory that no server has open, whether dulse or another program
//! wrote them. Nothing is written: the next server start repairs what can be repaired.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::id::VolumeId;

use super::{
    directory::{Directory, OfflineError},
    shards::{check_shards, list_shards},
    volume_files::VolumeFiles,
};
use crate::{
    disk::{Disk, OpenMode, SectorDisk, VolumeName},
    engine::{
        check::{Finding, check_files},
        findings::Findings,
        open::{OpenError, read_sidecar},
    },
};

/// The result of checking one data directory.
#[derive(Debug)]
pub struct DirReport {
    pub dir: PathBuf,
    pub volumes: Vec<VolumeReport>,
    /// Findings that belong to no volume.
    pub findings: Vec<Finding>,
}

/// The result of checking one volume.
#[derive(Debug)]
pub struct VolumeReport {
    pub name: VolumeName,
    /// Whether the volume has a readable sidecar.
    pub is_own: bool,
    /// Length of the volume file in bytes.
    pub bytes: u64,
    pub records: u64,
    /// The number of live needles in the volume.
    pub live_needles: u64,
    pub findings: Findings<Finding>,
}

impl DirReport {
    /// Whether the check had no findings, in the directory or in any volume.
    pub fn is_sound(&self) -> bool {
        self.findings.is_empty() && self.volumes.iter().all(|volume| volume.findings.is_empty())
    }
}

/// The total size of a directory's volume and shard files, which is what a check reads.
pub fn bytes_to_check(disk: &dyn Disk, dir: &Path) -> Result<u64, OfflineError> {
    let mut bytes = 0;
    let volumes = Directory::read(disk, dir)?.volumes.into_iter().map(|name| name.dat(dir));
    for path in volumes.chain(list_shards(disk, dir)?.into_iter().map(|(_, path)| path)) {
        let len = disk.open(&path, OpenMode::Read).and_then(|dat| dat.len());
        bytes += len.map_err(OfflineError::at(&path))?;
    }
    Ok(bytes)
}

/// Checks a directory. `progress` is called with the number of additional bytes read.
pub fn check_dir(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<DirReport, OfflineError> {
    let sector_disk = Arc::new(SectorDisk::new(disk.clone(), None));
    let disk: &Arc<dyn Disk> = &(sector_disk.clone() as _);
    let directory = Directory::read(&**disk, dir)?;
    let _lock = disk.lock(dir).map_err(OfflineError::at(dir))?;
    let volumes = directory.volumes.iter().map(|name| check_volume(disk, dir, name, progress));
    let volumes = volumes.collect();
    let mut findings = directory.findings;
    findings.extend(check_shards(&**disk, dir, progress)?);
    findings.extend(wear_of(&sector_disk));
    Ok(DirReport { dir: dir.to_owned(), volumes, findings })
}

/// The finding for a disk on which reads have met bad sectors, if only in deleted data.
pub(super) fn wear_of(disk: &SectorDisk) -> Option<Finding> {
    let text = "the disk has bad sectors: drain it with `dulse cluster drain`, and replace it";
    (disk.sectors().found() > 0).then(|| Finding::Unreadable(text.to_owned()))
}

/// The volumes of which a directory has a shard, but no volume file.
pub fn volumes_without_stub(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<BTreeSet<VolumeId>, OfflineError> {
    let volumes = Directory::read(disk, dir)?.volumes;
    let with_shard = list_shards(disk, dir)?.into_iter().map(|(shard, _)| shard.volume);
    Ok(with_shard.filter(|id| volumes.iter().all(|name| name.id != *id)).collect())
}

/// The number of shard files in a directory.
pub fn count_shards(disk: &dyn Disk, dir: &Path) -> Result<usize, OfflineError> {
    Ok(list_shards(disk, dir)?.len())
}

/// Checks a volume. A failure to open it is a finding too.
pub(super) fn check_volume(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    name: &VolumeName,
    progress: &mut dyn FnMut(u64),
) -> VolumeReport {
    let mut report = VolumeReport {
        name: name.clone(),
        is_own: false,
        bytes: 0,
        records: 0,
        live_needles: 0,
        findings: Findings::default(),
    };
    if let Err(error) = look_at(disk, dir, &mut report, progress) {
        report.findings.push(Finding::Unreadable(error.to_string()));
    }
    report
}

fn look_at(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    report: &mut VolumeReport,
    progress: &mut dyn FnMut(u64),
) -> Result<(), OpenError> {
    let name = report.name.clone();
    let sidecar = read_sidecar(&**disk, dir, &name)?;
    report.is_own = sidecar.is_some();
    let files = VolumeFiles::open(disk, dir, &name, sidecar.as_ref())?;
    if let Some(damage) = &files.damage {
        report.findings.push(Finding::Unreadable(damage.to_string()));
    }
    let subject = files.subject();
    report.bytes = subject.dat_len;
    let mut done = 0;
    let mut advance = |position: u64| {
        let position = files.dat.stub().map_or(position, |stub| stub.stored_offset(position));
        progress(position.saturating_sub(done));
        done = position;
    };
    let checked = check_files(&subject, &mut advance);
    let checked = checked.map_err(OpenError::at(&name.dat(dir)))?;
    report.records = checked.records;
    report.live_needles = checked.counters.live_needles;
    report.findings.append(checked.findings);
    Ok(())
}
