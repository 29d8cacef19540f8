//! Rewrites a volume's removed or replaced files, from its open volume file and its memory.
//!
//! Such a replica neither appends nor truncates, so the long copy needs no lock on the log. The new
//! files are built under a compaction's names, which startup removes, and the `.dat` is renamed
//! last. Any other file that has taken the `.dat`'s name goes to the trash.

use std::{io, sync::Arc};

use dulse_shared::capacity::Work;

use super::probe::{has_ended, is_dat_displaced, is_displaced};
use crate::{
    disk::{Claim, OpenMode, VolumeFile, presence::copy_file, replace_file, write_file},
    engine::{
        log::Log,
        volume::Volume,
        wear::{RebuiltIndex, rebuild_index},
    },
    format::vif,
};

/// Restores the volume's files if they were found removed or replaced, and the next attempt is due.
/// Blocks.
pub(crate) fn restore_if_due(volume: &Volume) {
    if is_displaced(volume) && volume.displacement.is_restore_due(volume.clock().boot()) {
        restore(volume);
    }
}

/// Checks the volume's files, and restores any removed or replaced ones without delay. Called
/// before the process closes them.
pub(crate) fn restore_now(volume: &Volume) {
    if volume.log().probe_files(volume) {
        restore(volume);
    }
}

fn restore(volume: &Volume) {
    // A running compaction or encoding notices the displaced files, and releases this lock at its
    // next step.
    let _alone = volume.compaction.lock();
    if !is_displaced(volume) || has_ended(volume) {
        return;
    }
    let Err(error) = rewrite_files(volume) else {
        return tracing::info!(volume = %volume.id(), "restored the volume's files");
    };
    let dir = volume.dir.path();
    for path in [volume.name.compacted_dat(dir), volume.name.compacted_idx(dir)] {
        // A file that stays is removed by the next start, or overwritten.
        drop(volume.dir.files().remove(&path));
    }
    if volume.displacement.note_failure(error.to_string(), volume.clock().boot()) {
        tracing::error!(volume = %volume.id(), "cannot restore the volume's files: {error}");
    }
}

fn rewrite_files(volume: &Volume) -> io::Result<()> {
    remove_swap_marker(volume)?;
    let (needs_dat, needs_idx, repaired_records) = {
        let log = volume.log();
        let needs_idx = log.idx_is_broken || log.idx.is_displaced(volume);
        (is_dat_displaced(volume), needs_idx, log.repaired_records)
    };
    let dat = needs_dat.then(|| copy_dat(volume)).transpose()?;
    // The old index cannot be copied, because an idle volume keeps it closed.
    let idx = needs_idx.then(|| rebuild_index(volume, None)).transpose()?;
    // Keep the old file open until the log's lock is released, because freeing the blocks of a
    // large file is slow.
    let _old = volume.published().dat.clone();
    let mut log = volume.log();
    check_is_wanted(volume)?;
    if log.repaired_records != repaired_records || (log.idx_is_broken && !needs_idx) {
        return Err(io::Error::other("the files changed during the copy"));
    }
    if let Some(idx) = idx {
        install_index(volume, &mut log, idx)?;
    }
    let disk = &**volume.dir.files();
    let vif_path = volume.name.vif(volume.dir.path());
    if !disk.is_there(&vif_path)? {
        write_file(disk, &vif_path, vif::encode(volume.width, 0).as_bytes())?;
    }
    log.write_sidecar(volume)?;
    if let Some(dat) = dat {
        install_dat(volume, dat)?;
    }
    volume.displacement.clear();
    // More files may have been removed meanwhile.
    log.probe_files(volume);
    Ok(())
}

fn check_is_wanted(volume: &Volume) -> io::Result<()> {
    if has_ended(volume) { Err(io::Error::other("the replica was deleted")) } else { Ok(()) }
}

/// Durably removes the marker that a failed compaction may have left. With it, startup would
/// install the unfinished files.
fn remove_swap_marker(volume: &Volume) -> io::Result<()> {
    let disk = volume.dir.files();
    let dir = volume.dir.path();
    match disk.remove(&volume.name.swap_marker(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(dir),
    }
}

/// Reserves `bytes` for a restored file. The copy may use the reserve, because the removed file
/// frees its space once it is closed.
fn claim(volume: &Volume, bytes: u64) -> io::Result<Claim> {
    Ok(volume.dir.space().claim(Work::Reclaim, bytes)?)
}

fn copy_dat(volume: &Volume) -> io::Result<Arc<dyn VolumeFile>> {
    let old = volume.published().stored_file();
    let path = volume.name.compacted_dat(volume.dir.path());
    let claim = claim(volume, old.len()?)?;
    let new = volume.dir.files().open(&path, OpenMode::WriteOrCreate)?;
    copy_file(&*old, &*new, &claim, &|| check_is_wanted(volume))?;
    Ok(new)
}

/// Renames the restored `.dat` into place, and switches readers to it. The caller holds the log's
/// lock.
fn install_dat(volume: &Volume, new: Arc<dyn VolumeFile>) -> io::Result<()> {
    let name = &volume.name;
    let dir = volume.dir.path();
    // The preallocated zeros may have been trimmed since they were copied.
    let old = volume.published().stored_file();
    new.truncate(old.len()?)?;
    new.sync_data()?;
    let now_ns = volume.clock().wall_ns();
    volume.dir.space().move_to_trash(|trash| trash.take_volume_file(name, now_ns))?;
    replace_file(&**volume.dir.files(), &name.compacted_dat(dir), &name.dat(dir))?;
    let mut published = volume.published.write();
    published.dat = match published.dat.stub() {
        Some(stub) => Arc::new(stub.copied_to(new)),
        None => new,
    };
    Ok(())
}

fn install_index(volume: &Volume, log: &mut Log, rebuilt: RebuiltIndex) -> io::Result<()> {
    if !rebuilt.install(volume, log)? {
        // The volume file is still worth restoring.
        log.idx_is_broken = true;
        volume.fail("rebuilding the removed index", &"the volume file has a corrupt record");
    }
    Ok(())
}
