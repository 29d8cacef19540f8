//! The new files take the place of the old ones.
//!
//! What a crash can leave, and why each is whole:
//! 1. Before the marker is durable: the old files, and new ones that nobody counts on. A start
//!    removes them.
//! 2. With the marker: the new files are complete and synced, and the sidecar says what holds for
//!    either `.dat`. A start renames what is not renamed yet.
//! 3. After both renames: the new files. A marker that is left renames nothing.
//!
//! Writes wait from the last round on, so nothing that was answered is in the old file alone.

use std::{io, path::Path};

use super::{copy::Copy, run::CompactionError};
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

/// What was replaced, to be let go once nobody waits: the system frees a large file's blocks and pages
/// as it is closed, which takes a tenth of a second for the index alone of 30 million needles.
pub(super) struct Replaced {
    _published: Published,
    _idx: IndexFile,
}

impl Copy<'_> {
    /// Puts the new files in the place of the old ones, on the disk and in memory. The caller holds
    /// the log, and the sidecar speaks of both.
    pub(super) fn swap(mut self, log: &mut Log) -> Result<Replaced, CompactionError> {
        let facts = self.facts(log);
        let volume = self.volume.clone();
        // Every live needle and no other, each with its size.
        if volume.published().counters.digest != self.counters.digest {
            return Err(CompactionError::Differs);
        }
        let end = self.copy_pending(log)?;
        // Held until nobody waits: see `Replaced`.
        log.idx.reopen(&volume)?;
        let (disk, dir) = (&**volume.dir.files(), volume.dir.path());
        put_marker(disk, dir, &volume.name).inspect_err(|_| take_marker_back(&volume))?;
        if let Err(error) = rename_all(disk, dir, &volume.name) {
            // Which file the next start finds is open, so neither may grow.
            volume.fail("switching to the compacted files", &error);
            return Err(error.into());
        }
        let replaced = self.take_over(log, facts, end);
        drop(disk.remove(&volume.name.swap_marker(dir)));
        Ok(replaced)
    }

    fn take_over(self, log: &mut Log, facts: FileFacts, end: u64) -> Replaced {
        // What the sidecar on the disk says of this file.
        log.checkpoint = log.next.take().map_or(facts.checkpoint, |next| next.checkpoint);
        log.sidecar_is_unknown = true;
        log.start = facts.log;
        log.replica.step(Event::Compacted { begin: facts.log.index }, &mut Vec::new());
        self.volume.scrubbed.keep_revision(facts.revision);
        // Every live needle of the new file was verified.
        self.volume.scrubbed.note_all_read(0);
        log.idx_is_broken = false;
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
            revision: facts.revision,
            end: self.len,
            log_end: published.log_end,
            own_from: facts.own_from,
            map: self.map,
            counters: Counters { modified_at_secs, ..self.counters },
            newer: std::mem::take(&mut published.newer),
        };
        Replaced { _published: std::mem::replace(&mut *published, new), _idx: idx }
    }
}

/// Takes the marker away again; if it may have stayed, a start would swap.
fn take_marker_back(volume: &Volume) {
    let (disk, dir) = (&**volume.dir.files(), volume.dir.path());
    if let Err(error) = remove_marker(disk, dir, &volume.name) {
        volume.fail("rolling back the switch to the compacted files", &error);
    }
}

fn put_marker(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
    disk.open(&name.swap_marker(dir), OpenMode::WriteOrCreate)?;
    disk.sync_dir(dir)
}

/// Makes sure that no marker is there: one that an earlier swap left, or one whose removal a crash
/// undoes, would have a start take unfinished files for finished ones.
pub(super) fn remove_marker(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
    match disk.remove(&name.swap_marker(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(dir),
    }
}

fn rename_all(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
    disk.rename(&name.compacted_dat(dir), &name.dat(dir))?;
    disk.rename(&name.compacted_idx(dir), &name.idx(dir))?;
    disk.sync_dir(dir)
}

/// Finishes a swap that a crash interrupted; whether there was one.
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
