//! Replaces a volume's files by the output of a compaction, atomically with respect to crashes.
//!
//! A marker file is the commit point. A crash can leave these states:
//! 1. No durable marker: the old files count, and recovery removes the new ones.
//! 2. The marker: the new files are complete and synced, and the sidecar has an entry for either
//!    `.dat`. Recovery finishes the renames.
//! 3. Both renames done: the new files count, and a remaining marker has no effect.
//!
//! Writes are blocked from the last round on, so no acknowledged write exists only in the old file.

use std::{io, path::Path, sync::atomic::Ordering};

use super::{
    copy::Copy,
    error::CompactionError,
    marker::{put_marker, remove_marker},
};
use crate::{
    disk::{Disk, OpenMode, VolumeName},
    engine::{
        counters::Counters,
        log::{FillAhead, IndexFile, Log, sidecar::FileFacts},
        open::OpenError,
        published::Published,
        volume::Volume,
    },
    replica::Event,
};

/// The files that a compaction replaced, to be dropped after writes have resumed. Closing a large
/// deleted file frees its blocks and pages, which takes 0.1 s for the index of 30 million needles
/// alone.
pub(super) struct ReplacedFiles {
    _published: Published,
    _idx: IndexFile,
}

impl Copy<'_> {
    /// Replaces the volume's files by the new ones, on disk and in memory. The caller holds the
    /// log's lock, and the sidecar must describe both the old and the new files.
    pub(super) fn swap(mut self, log: &mut Log) -> Result<ReplacedFiles, CompactionError> {
        let facts = self.facts(log);
        let volume = self.volume.clone();
        // The digest covers exactly the live needles and their sizes.
        if volume.published().counters.digest != self.counters.digest {
            return Err(CompactionError::Differs);
        }
        let end = self.copy_pending(log)?;
        // Keep the old index open, so that its blocks are freed only after writes have resumed.
        log.idx.reopen(&volume)?;
        let disk = &**volume.dir.files();
        let dir = volume.dir.path();
        put_marker(disk, dir, &volume.name).inspect_err(|_| take_marker_back(&volume))?;
        if let Err(error) = rename_all(disk, dir, &volume.name) {
            // It is unknown which file recovery will use, so neither may be appended to.
            volume.fail("switching to the compacted files", &error);
            return Err(error.into());
        }
        let replaced = self.take_over(log, facts, end);
        drop(disk.remove(&volume.name.swap_marker(dir)));
        Ok(replaced)
    }

    fn take_over(self, log: &mut Log, facts: FileFacts, end: u64) -> ReplacedFiles {
        // The checkpoint that the stored sidecar has for the new file.
        log.checkpoint = log.next.take().map_or(facts.checkpoint, |next| next.checkpoint);
        log.sidecar_is_unknown = true;
        log.start = facts.log;
        log.kept_after = facts.kept_after;
        log.begin_period(self.volume);
        log.replica.step(Event::Compacted { begin: facts.log.index }, &mut Vec::new());
        self.volume.scrubbed.keep_revision(facts.revision);
        // Every live needle of the new file was verified.
        self.volume.scrubbed.note_all_read(0);
        log.idx_is_broken = false;
        self.volume.has_lost_index.store(false, Ordering::Relaxed);
        log.sector_copies.clear();
        (log.end, log.fill) = (end, FillAhead::at_rest(end));
        log.pending.moved(self.copied_to, self.len);
        if let Some(stub) = self.dat.stub() {
            stub.follow(&log.config);
        }
        let idx = std::mem::replace(&mut log.idx, self.idx);
        let mut published = self.volume.published.write();
        let modified_at_secs = published.counters.modified_at_secs;
        let new = Published {
            dat: self.dat,
            superblock: self.superblock,
            revision: facts.revision,
            end: self.len,
            log_end: published.log_end,
            own_from: facts.own_from,
            deleted: facts.deleted,
            map: self.map,
            counters: Counters { modified_at_secs, ..self.counters },
            repair_end: 0,
            newer: std::mem::take(&mut published.newer),
        };
        ReplacedFiles { _published: std::mem::replace(&mut *published, new), _idx: idx }
    }
}

/// Removes the swap marker after a failed attempt to create it. If the marker may remain, recovery
/// would swap the files, so the volume is marked as failed.
fn take_marker_back(volume: &Volume) {
    let disk = &**volume.dir.files();
    let dir = volume.dir.path();
    if let Err(error) = remove_marker(disk, dir, &volume.name) {
        volume.fail("rolling back the switch to the compacted files", &error);
    }
}

fn rename_all(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
    disk.rename(&name.compacted_dat(dir), &name.dat(dir))?;
    disk.rename(&name.compacted_idx(dir), &name.idx(dir))?;
    disk.sync_dir(dir)
}

/// Completes a compaction's file swap that a crash interrupted. Returns whether there was one.
pub fn finish_swap(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> Result<bool, OpenError> {
    let marker = name.swap_marker(dir);
    match disk.open(&marker, OpenMode::Read) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(OpenError::at(&marker)(error)),
    }
    let pairs =
        [(name.compacted_dat(dir), name.dat(dir)), (name.compacted_idx(dir), name.idx(dir))];
    for (new, old) in pairs {
        match disk.rename(&new, &old) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(OpenError::at(&new)(error));
            }
            _ => {}
        }
    }
    let finished = disk.sync_dir(dir).and_then(|()| disk.remove(&marker));
    finished.map_err(OpenError::at(&marker))?;
    tracing::info!(
        volume = %name.id,
        "completed a switch to compacted files that was interrupted by a crash"
    );
    Ok(true)
}
