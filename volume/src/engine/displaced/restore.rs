//! Rewrites a volume's removed or replaced files, from its open volume file and its memory.
//!
//! Such a replica neither appends nor truncates, so the long copy needs no lock on the log. The new
//! files are built under a compaction's names, which startup removes, and the `.dat` is renamed
//! last. Any other file that has taken the `.dat`'s name goes to the trash.

use std::{io, sync::Arc};

use dulse_shared::{capacity::Work, id::NeedleKey};

use super::probe::{has_ended, is_dat_displaced, is_displaced, stored_file};
use crate::{
    disk::{Claim, OpenMode, VolumeFile, presence::copy_file, replace_file, write_file},
    engine::{
        log::{IndexFile, Log},
        open::{IndexRows, Subject, Walked, walk},
        volume::Volume,
    },
    format::{IndexRow, vif},
};

/// The number of index rows in one write.
const ROWS_AT_ONCE: usize = 1 << 14;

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
    let idx = needs_idx.then(|| rebuild_index(volume)).transpose()?;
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
    let old = stored_file(volume);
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
    new.truncate(stored_file(volume).len()?)?;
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

/// A rebuilt index of the records that were committed when the rebuild began.
struct RebuiltIndex {
    /// The new index file. `None` if the scan could not get past a corrupt record.
    file: Option<IndexFile>,
    /// The rows of the records that were still uncommitted when the rebuild began.
    pending_rows: Vec<IndexRow>,
}

/// Rebuilds the index by scanning the volume file. The old index cannot be copied, because an idle
/// volume keeps it closed.
fn rebuild_index(volume: &Volume) -> io::Result<RebuiltIndex> {
    let (dat, end, facts, pending_rows) = {
        let log = volume.log();
        let facts = log.facts(volume);
        let pending_rows = log.pending_rows().collect();
        let published = volume.published();
        (published.dat.clone(), published.end, facts, pending_rows)
    };
    let idx_bytes = volume.log().idx.len();
    // Space for two files: the spooled map, and the new index.
    let claim = claim(volume, idx_bytes.saturating_mul(2))?;
    let live_rows = spool_map(volume, &claim)?;
    let superblock = volume.superblock;
    let width = volume.width;
    let subject = Subject {
        dat: &*dat,
        dat_len: end,
        idx: &*live_rows,
        superblock,
        width,
        facts: Some(facts),
    };
    let path = volume.name.compacted_idx(volume.dir.path());
    let mut idx =
        IndexFile::over(volume.dir.files().open(&path, OpenMode::WriteOrCreate)?, width, 0, 0);
    idx.trim()?;
    let mut rows = Vec::with_capacity(ROWS_AT_ONCE);
    let mut write = |row: &IndexRow| {
        rows.push(*row);
        if rows.len() == ROWS_AT_ONCE { idx.append(rows.drain(..)) } else { Ok(()) }
    };
    let hints = IndexRows { from: 0, is_sure: false };
    let walked = walk(&subject, Walked::default(), subject.first(), hints, &mut write)?;
    idx.append(rows.into_iter())?;
    idx.sync()?;
    Ok(RebuiltIndex { file: (walked.end == end).then_some(idx), pending_rows })
}

/// Writes the needle map to a temporary file in index format. That tells the scan what the records
/// do not: the length of a corrupt record, and which of another program's records are empty needles
/// and not tombstones.
fn spool_map(volume: &Volume, claim: &Claim) -> io::Result<Arc<dyn VolumeFile>> {
    let file = volume.dir.files().spool(volume.dir.path())?;
    let mut idx = IndexFile::over(file.clone(), volume.width, 0, 0);
    let mut next = NeedleKey::new(1);
    while let Some(first) = next {
        let piece = volume.published().piece(first);
        claim.consume((piece.entries.len() * volume.width.row_len()) as u64)?;
        let rows = piece.entries.into_iter();
        idx.append(rows.map(|(key, entry)| IndexRow {
            key,
            offset: entry.offset,
            size: entry.size,
        }))?;
        next = piece.next;
    }
    Ok(file)
}

fn install_index(volume: &Volume, log: &mut Log, rebuilt: RebuiltIndex) -> io::Result<()> {
    let Some(mut idx) = rebuilt.file else {
        // The volume file is still worth restoring.
        log.idx_is_broken = true;
        volume.fail("rebuilding the removed index", &"the volume file has a corrupt record");
        return Ok(());
    };
    let committed = rebuilt.pending_rows.len().saturating_sub(log.pending_rows().count());
    idx.append(rebuilt.pending_rows.into_iter().take(committed))?;
    idx.sync()?;
    let name = &volume.name;
    let dir = volume.dir.path();
    replace_file(&**volume.dir.files(), &name.compacted_idx(dir), &name.idx(dir))?;
    (log.idx, log.idx_is_broken) = (idx, false);
    Ok(())
}
