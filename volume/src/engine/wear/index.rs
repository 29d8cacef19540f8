//! Verifies the index file of an open volume, and rebuilds it from the volume file.
//!
//! Only the index leads past a corrupt record, so it must be intact before the next start and
//! before it is sent. Writes continue during the scan, except for its last megabyte. The new index
//! is built under a compaction's name, which startup removes.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use dulse_shared::{capacity::Work, id::NeedleKey};

use crate::{
    disk::{Claim, OpenMode, VolumeFile, replace_file},
    engine::{
        displaced::is_displaced,
        log::{
            IndexFile, Log, load_rows,
            sidecar::{Checkpoint, FileFacts},
            surviving_rows,
        },
        open::{IndexRows, Subject, Walked, keep_damaged_index, walk},
        volume::Volume,
    },
    format::IndexRow,
};

/// The number of index rows in one write.
const ROWS_AT_ONCE: usize = 1 << 14;
/// The most that a rebuild leaves to scan while writes are blocked, unless writes outrun it.
const LAST_ROUND_BYTES: u64 = 1 << 20;
/// The maximum number of rounds in which a rebuild catches up with new writes.
const MAX_ROUNDS: usize = 16;

/// Rebuilds the index file if it is damaged. Blocks, and must be called without the log's lock.
pub(crate) fn verify_index(volume: &Volume) -> io::Result<()> {
    if !is_damaged(volume)? {
        volume.has_lost_index.store(false, Ordering::Relaxed);
        return Ok(());
    }
    let _alone = volume.compaction.lock();
    // A compaction or another rebuild may have replaced the index meanwhile.
    if !is_damaged(volume)? {
        return Ok(());
    }
    let replaced = replace_index(volume);
    if replaced.is_err() {
        // A file that stays is removed by the next start, or overwritten.
        drop(volume.dir.files().remove(&volume.name.compacted_idx(volume.dir.path())));
    }
    replaced
}

/// Rebuilds the index file if its last rows are only in memory, because of a bad sector.
pub fn repair_unwritable_index(volume: &Volume) -> io::Result<()> {
    let lacks_rows = volume.log().idx.is_read_only();
    if lacks_rows { verify_index(volume) } else { Ok(()) }
}

/// Whether the index file differs from the rows that were written to it. A volume that has failed
/// is left to its next start.
fn is_damaged(volume: &Volume) -> io::Result<bool> {
    let (file, len, crc) = {
        let log = volume.log();
        if volume.obstacle.condition().is_some() || is_displaced(volume) {
            return Ok(false);
        }
        if log.idx.is_read_only() {
            return Ok(true);
        }
        (log.idx.open_to_read(volume)?, log.idx.len(), log.idx.crc())
    };
    Ok(load_rows(&*file, volume.width, 0..len.min(file.len()?), |_| {})? != (len, crc))
}

fn replace_index(volume: &Volume) -> io::Result<()> {
    let old = {
        let log = volume.log();
        // Committed records are never truncated, so the scanned part cannot change.
        if log.replica.committed() < log.indexed {
            return Err(io::Error::other("the index file is damaged, and is rebuilt later"));
        }
        log.idx.open_to_read(volume)?
    };
    tracing::warn!(volume = %volume.id(), "the index file is damaged: rebuilding it");
    let rebuilt = rebuild_index(volume, Some(&*old))?;
    if rebuilt.is_complete() {
        keep_damaged_index(&volume.dir.trash(), &volume.name, old, volume.clock().wall_ns());
    }
    let mut log = volume.log();
    if volume.obstacle.condition().is_some() || is_displaced(volume) {
        return Err(io::Error::other("the replica left service while its index was rebuilt"));
    }
    let is_installed = rebuilt.install(volume, &mut log)?;
    volume.has_lost_index.store(!is_installed, Ordering::Relaxed);
    if !is_installed {
        return Err(io::Error::other(
            "the index file and the volume file are both damaged: keep the server running until a \
             vacuum has rewritten them, which first needs every corrupt file repaired or deleted",
        ));
    }
    log.write_sidecar(volume)
}

/// A new index file, with the rows of the records that have been scanned so far.
pub(in crate::engine) struct RebuiltIndex {
    file: IndexFile,
    /// The rows that lead past corrupt records.
    hints: Arc<dyn VolumeFile>,
    facts: FileFacts,
    walked: Walked,
    /// The offset that the scan was to reach.
    end: u64,
}

/// Scans the committed records into a new index file. The caller holds the compaction lock, and
/// passes the `old` index if that may still have valid rows.
pub(in crate::engine) fn rebuild_index(
    volume: &Volume,
    old: Option<&dyn VolumeFile>,
) -> io::Result<RebuiltIndex> {
    let (facts, idx_bytes) = {
        let log = volume.log();
        (log.facts(volume), log.idx.len())
    };
    // Space for the spooled map, the old rows and the new index.
    let claim = volume.dir.space().claim(Work::Reclaim, idx_bytes.saturating_mul(3))?;
    let hints = spool_hints(volume, old, &claim)?;
    let path = volume.name.compacted_idx(volume.dir.path());
    let file = volume.dir.files().open(&path, OpenMode::WriteOrCreate)?;
    let file = IndexFile::over(file, volume.width, 0, 0);
    file.trim()?;
    let mut walked = Walked::default();
    walked.end = volume.superblock.first_needle_offset().as_bytes();
    let mut rebuilt = RebuiltIndex { file, hints, facts, end: walked.end, walked };
    for _ in 0..MAX_ROUNDS {
        rebuilt.catch_up(volume)?;
        let left = volume.published().end.saturating_sub(rebuilt.end);
        if !rebuilt.is_complete() || left <= LAST_ROUND_BYTES {
            break;
        }
    }
    rebuilt.file.sync()?;
    Ok(rebuilt)
}

impl RebuiltIndex {
    /// Whether the scan got past every corrupt record.
    fn is_complete(&self) -> bool {
        self.walked.end == self.end
    }

    /// Adds the rows of the records that were committed since the last call.
    fn catch_up(&mut self, volume: &Volume) -> io::Result<()> {
        let dat = volume.published().dat.clone();
        self.end = volume.published().end;
        // With this checkpoint, the hints are consulted only about corrupt records.
        let facts = FileFacts { checkpoint: Checkpoint::of_copy(self.end), ..self.facts };
        let subject = Subject {
            dat: &*dat,
            dat_len: self.end,
            idx: &*self.hints,
            superblock: volume.superblock,
            width: volume.width,
            facts: Some(facts),
        };
        let mut rows = Vec::new();
        let mut write = |row: &IndexRow| {
            rows.push(*row);
            if rows.len() == ROWS_AT_ONCE { self.file.append(rows.drain(..)) } else { Ok(()) }
        };
        let walked = std::mem::take(&mut self.walked);
        let from = walked.end;
        self.walked =
            walk(&subject, walked, from, IndexRows { from: 0, is_sure: true }, &mut write)?;
        self.file.append(rows.into_iter())
    }

    /// Completes the index, and makes it the volume's. Returns `false`, and changes nothing, if the
    /// scan did not arrive at the needles that the volume has.
    pub(in crate::engine) fn install(mut self, volume: &Volume, log: &mut Log) -> io::Result<bool> {
        if self.is_complete() {
            self.catch_up(volume)?;
        }
        let is_complete = self.is_complete();
        let (_, counters, _) = self.walked.into_map(volume.version());
        if !is_complete || counters.digest != volume.published().counters.digest {
            return Ok(false);
        }
        self.file.sync()?;
        let name = &volume.name;
        let dir = volume.dir.path();
        let replaced =
            replace_file(&**volume.dir.files(), &name.compacted_idx(dir), &name.idx(dir));
        if let Err(error) = replaced {
            // Either file may be the index now.
            log.idx_is_broken = true;
            volume.fail("replacing the index file", &error);
            return Err(error);
        }
        (log.idx, log.idx_is_broken) = (self.file, false);
        Ok(true)
    }
}

/// Writes the needle map, and then the surviving rows of the `old` index, to a temporary file. They
/// tell the scan what the records do not: the length of a corrupt record, and which of another
/// program's records are empty needles and not tombstones.
fn spool_hints(
    volume: &Volume,
    old: Option<&dyn VolumeFile>,
    claim: &Claim,
) -> io::Result<Arc<dyn VolumeFile>> {
    let file = volume.dir.files().spool(volume.dir.path())?;
    let mut idx = IndexFile::over(file.clone(), volume.width, 0, 0);
    let mut append = |rows: &mut Vec<IndexRow>| -> io::Result<()> {
        claim.consume((rows.len() * volume.width.row_len()) as u64)?;
        idx.append(rows.drain(..))
    };
    let mut rows = Vec::new();
    let mut next = NeedleKey::new(1);
    while let Some(first) = next {
        let piece = volume.published().piece(first);
        let entries = piece.entries.into_iter();
        rows.extend(entries.map(|(key, entry)| IndexRow {
            key,
            offset: entry.offset,
            size: entry.size,
        }));
        append(&mut rows)?;
        next = piece.next;
    }
    let Some(old) = old else { return Ok(file) };
    let len = old.len()?;
    let piece_bytes = ROWS_AT_ONCE * volume.width.row_len();
    for start in (0..len).step_by(piece_bytes) {
        let piece = start..len.min(start + piece_bytes as u64);
        surviving_rows(old, volume.width, piece, |row| rows.push(row))?;
        append(&mut rows)?;
    }
    Ok(file)
}
