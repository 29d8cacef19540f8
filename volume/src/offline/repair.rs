//! Runs the recovery of a server start on a stopped directory: finishes an interrupted compaction,
//! rebuilds indexes, moves torn tails to the trash and removes temporary files.
//!
//! A volume with corrupt or lost records is left alone, because its files may be the only evidence
//! of those records.

use std::{path::Path, sync::Arc};

use dulse_shared::clock::Clock;

use super::{
    check::{DirReport, VolumeReport, check_volume, wear_of},
    directory::{Directory, OfflineError},
    shards::check_shards,
};
use crate::{
    disk::{Disk, IDENTITY_FILE, OpenMode, SectorDisk, Trash},
    engine::{
        check::Finding,
        compact::finish_swap,
        log::sidecar::{Checkpoint, FileFacts, Sidecar},
        open::{Files, OpenError, Recovered, read_sidecar, remove_leftovers, stray_names},
    },
    format::OffsetWidth,
};

/// Repairs what is safe to repair, and reports what remains. `progress` is called with the number
/// of additional bytes read.
pub fn repair_dir(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    clock: &Clock,
    progress: &mut dyn FnMut(u64),
) -> Result<DirReport, OfflineError> {
    // Before a file is changed because of a bad sector, a read of another file must show that the
    // disk still works. A check changes nothing, and needs no such file.
    let probed: Arc<dyn Disk> =
        Arc::new(SectorDisk::new(disk.clone(), Some(dir.join(IDENTITY_FILE))));
    let sector_disk = Arc::new(SectorDisk::new(disk.clone(), None));
    let disk: &Arc<dyn Disk> = &(sector_disk.clone() as _);
    let _lock = disk.lock(dir).map_err(OfflineError::at(dir))?;
    let directory = Directory::read(&**disk, dir)?;
    let mut volumes = Vec::new();
    for name in &directory.volumes {
        let swapped = finish_swap(&*probed, dir, name);
        let mut report = check_volume(disk, dir, name, progress);
        if let Err(error) = swapped.and_then(|_| repair_volume(&probed, dir, clock, &mut report)) {
            report.findings.push(Finding::Unreadable(format!("repair failed: {error}")));
        }
        volumes.push(report);
    }
    let unsound = volumes.iter().filter(|volume| !volume.findings.is_empty());
    let kept: Vec<String> = unsound.flat_map(|volume| stray_names(&volume.name)).collect();
    let strays = directory.findings.into_iter().filter_map(|finding| match finding {
        Finding::Stray(file) if !kept.contains(&file) => Some(file),
        _ => None,
    });
    let strays: Vec<String> = strays.collect();
    remove_leftovers(&**disk, dir, &strays).map_err(OfflineError::at(dir))?;
    let mut findings = Directory::read(&**disk, dir)?.findings;
    findings.extend(check_shards(&**disk, dir, progress)?);
    findings.extend(wear_of(&sector_disk));
    Ok(DirReport { dir: dir.to_owned(), volumes, findings })
}

/// Repairs a volume whose findings are all safe to repair, and updates `report`. Each step runs
/// only if a new check shows that it is still needed.
fn repair_volume(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    clock: &Clock,
    report: &mut VolumeReport,
) -> Result<(), OpenError> {
    if !is_repairable(report) {
        return Ok(());
    }
    let name = report.name.clone();
    let trash = Trash::of(disk.clone(), dir);
    let check = || check_volume(disk, dir, &name, &mut |_| {});
    let open = || Files::open(disk, dir, &name, OffsetWidth::default(), OpenMode::Write);
    let files = open()?;
    let sidecar = read_sidecar(&**disk, dir, &name)?;
    let facts = sidecar.as_ref().map(|sidecar| files.check_superblock(sidecar)).transpose()?;
    let mut recovered = files.recover(facts, &trash, clock.wall_ns())?;
    *report = check();
    let is_index = |finding: &Finding| matches!(finding, Finding::Index { .. });
    if is_repairable(report) && report.findings.as_slice().iter().any(is_index) {
        // Force a rebuild, because recovery trusts an index that matches its checkpoint or came
        // with a foreign volume.
        let files = open()?;
        recovered = files.rebuild(&files.subject(facts), &trash, clock.wall_ns())?;
        *report = check();
    }
    if let (Some(old), Some(facts), [Finding::Checkpoint]) =
        (sidecar, facts, report.findings.as_slice())
    {
        let Recovered { end, next_index, idx, counters, last_ts, .. } = recovered;
        let checkpoint = Checkpoint::covering(end, next_index, &idx, &counters, last_ts);
        let new = Sidecar { file: FileFacts { checkpoint, ..facts }, next: None, ..old };
        new.write(&**disk, dir, &name).map_err(OpenError::at(&name.sidecar(dir)))?;
        *report = check();
    }
    Ok(())
}

fn is_repairable(report: &VolumeReport) -> bool {
    let is_safe = |finding: &Finding| {
        matches!(finding, Finding::TornTail { .. } | Finding::Index { .. } | Finding::Checkpoint)
    };
    !report.findings.is_empty() && report.findings.as_slice().iter().all(is_safe)
}
