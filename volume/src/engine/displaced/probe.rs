//! Compares a volume's paths with the files that it uses.
//!
//! Whoever renames or replaces those files holds the log's lock, and so does the probe. It therefore
//! never sees a compaction, a transfer or a move to the trash half done.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    wire::{Condition, bounded_sentence},
};

use crate::{
    disk::{
        DirtyFlag,
        presence::{self, RESTORE_DELAY, RESTORE_RETRY},
    },
    engine::{log::Log, tracked::Tracked, volume::Volume},
};

/// How often a volume that is being written checks that its files are still in place.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Tracks whether a volume's files were removed, moved or replaced while open, and the attempts to
/// restore them.
#[derive(Debug)]
pub(in crate::engine) struct Displacement {
    /// Whether `found` is set. Every write checks this, so it needs no lock.
    is_found: AtomicBool,
    found: Tracked<Option<DisplacedFile>>,
}

#[derive(Debug)]
struct DisplacedFile {
    /// The name of the first file that was found removed, moved or replaced.
    file: String,
    /// Why the last attempt to restore the files failed.
    error: Option<String>,
    restore_at: BootTime,
}

impl Displacement {
    pub(in crate::engine) fn new(dirty: &DirtyFlag) -> Self {
        Self { is_found: AtomicBool::new(false), found: Tracked::new(None, dirty) }
    }

    /// A status message for the operator about the missing file and its restore. `None` if all
    /// files are in place.
    pub(in crate::engine) fn message(&self) -> Option<String> {
        let found = self.found.read();
        let DisplacedFile { file, error, .. } = found.as_ref()?;
        let state = match error {
            None => "it is being restored from the open volume file".to_owned(),
            Some(error) => format!("restoring it failed and is retried: {error}"),
        };
        Some(bounded_sentence(&format!(
            "{file} was removed, moved or replaced, so keep the server running: {state}"
        )))
    }

    pub(super) fn is_restore_due(&self, now: BootTime) -> bool {
        self.found.read().as_ref().is_some_and(|found| found.restore_at <= now)
    }

    /// Records a failed restore, and postpones the next attempt. Returns whether the error differs
    /// from the last one.
    pub(super) fn note_failure(&self, error: String, now: BootTime) -> bool {
        self.found.write().as_mut().is_some_and(|found| {
            found.restore_at = now.plus(RESTORE_RETRY);
            found.error.replace(error) != found.error
        })
    }

    fn set(&self, found: Option<DisplacedFile>) {
        let mut known = self.found.write();
        self.is_found.store(found.is_some(), Ordering::Relaxed);
        *known = found;
    }

    pub(super) fn clear(&self) {
        self.set(None);
    }
}

/// Whether a file of the volume was found removed, moved or replaced, and is not restored yet.
pub(crate) fn is_displaced(volume: &Volume) -> bool {
    volume.displacement.is_found.load(Ordering::Relaxed)
}

/// Checks that the volume's files are still in place, unless its log is locked. Returns whether it
/// did.
pub(crate) fn probe_unless_busy(volume: &Volume) -> bool {
    let Some(mut log) = volume.log.try_lock() else { return false };
    log.probe_files(volume);
    true
}

pub(super) fn is_dat_displaced(volume: &Volume) -> bool {
    let disk = &**volume.dir.files();
    let path = volume.name.dat(volume.dir.path());
    let stored = volume.published().stored_file();
    presence::is_displaced(disk, &path, &*stored)
}

/// Whether the volume has expired or was deleted, so that its files no longer matter.
pub(in crate::engine) fn has_ended(volume: &Volume) -> bool {
    matches!(volume.obstacle.condition(), Some(Condition::Expired | Condition::Deleted))
}

impl Log {
    pub(in crate::engine) fn probe_files_if_due(&mut self, volume: &Volume) {
        if volume.clock().since(self.probed_at) >= PROBE_INTERVAL {
            self.probe_files(volume);
        }
    }

    /// Checks the volume's paths, and returns whether a file was removed, moved or replaced.
    pub(in crate::engine) fn probe_files(&mut self, volume: &Volume) -> bool {
        self.probed_at = volume.clock().boot();
        if has_ended(volume) || volume.is_foreign() || is_displaced(volume) {
            return is_displaced(volume);
        }
        self.check_length(volume);
        let Some(suffix) = self.displaced_suffix(volume) else { return false };
        let file = volume.name.with_suffix(suffix);
        let dir = volume.dir.path().display();
        tracing::error!(
            volume = %volume.id(),
            "{file} in {dir} was removed, moved or replaced: the replica is read-only until it is \
             restored from the open volume file"
        );
        let restore_at = self.probed_at.plus(RESTORE_DELAY);
        volume.displacement.set(Some(DisplacedFile { file, error: None, restore_at }));
        true
    }

    fn displaced_suffix(&self, volume: &Volume) -> Option<&'static str> {
        let disk = &**volume.dir.files();
        let sidecar = volume.name.sidecar(volume.dir.path());
        let written = self.sidecar_stamp.filter(|_| !self.sidecar_is_unknown);
        if is_dat_displaced(volume) {
            Some("dat")
        } else if !self.idx_is_broken && self.idx.is_displaced(volume) {
            Some("idx")
        } else {
            let differs = |written| presence::lacks(disk, &sidecar, |found| found == written);
            written.is_some_and(differs).then_some("dulse")
        }
    }

    /// Marks the volume as damaged if its file has become shorter than the log. That detects an
    /// older copy written over the file, which keeps its inode and destroys the data.
    fn check_length(&self, volume: &Volume) {
        let dat = volume.published().dat.clone();
        let Ok(len) = dat.len() else { return };
        if len < self.end && volume.obstacle.condition().is_none() {
            let message = format!(
                "another program truncated or overwrote the volume file, which has {len} of {} \
                 bytes: restore it from a replica or backup",
                self.end
            );
            tracing::error!(volume = %volume.id(), "{message}");
            volume.obstacle.set(Condition::Damaged, Some(&message));
        }
    }
}
