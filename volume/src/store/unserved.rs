//! The volumes that have files on this server but are not served, each with its reason.
//!
//! They are reported to the masters and shown on the status pages, because a volume that cannot be
//! opened, or whose `.dat` is missing, may be lost data. Their ids stay taken.

use std::{collections::BTreeSet, io};

use dulse_shared::{
    disk::DiskFailure,
    id::VolumeId,
    wire::{MAX_UNSERVED, UnservedVolume, bounded_sentence},
};

use crate::{
    disk::{DataDir, VolumeName, seaweedfs_shards::warn_about_shards},
    engine::open::{Leftovers, find_leftovers, remove_leftovers},
};

/// The volumes that have files here but are not served, in the order of discovery.
#[derive(Debug, Default)]
pub(crate) struct Unserved(Vec<UnservedVolume>);

impl Unserved {
    /// Records and logs an unserved volume.
    pub(crate) fn note(&mut self, name: &VolumeName, reason: &str) {
        tracing::error!(
            "volume {} failed to load, so requests for it are not served: {reason}",
            name.id
        );
        let id = name.id;
        let collection = name.collection.clone();
        self.0.push(UnservedVolume { id, collection, reason: bounded_sentence(reason) });
    }

    /// Removes the files of interrupted creations from a directory, and records the volumes whose
    /// `.dat` is missing.
    pub(crate) fn scan_leftovers(&mut self, dir: &DataDir) -> io::Result<()> {
        let disk = &**dir.files();
        let entries = disk.list(dir.path())?;
        warn_about_shards(disk, dir.path());
        let files: BTreeSet<&str> =
            entries.iter().filter(|entry| !entry.is_dir).map(|entry| entry.name.as_str()).collect();
        for (name, leftovers) in find_leftovers(&files) {
            match leftovers {
                Leftovers::Unmade(files) => match remove_leftovers(disk, dir.path(), &files) {
                    // These files hold no data, and must not keep the other volumes out of service.
                    Err(error) if DiskFailure::ReadOnly.caused(&error) => {}
                    removed => removed?,
                },
                Leftovers::Lost(beside) => {
                    let reason = format!(
                        "{} is missing although {} exists: restore it from a backup, or move the \
                         volume's remaining files away if it was deleted intentionally",
                        name.dat(dir.path()).display(),
                        beside.join(", "),
                    );
                    self.note(&name, &reason);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn remove(&mut self, id: VolumeId) {
        self.0.retain(|volume| volume.id != id);
    }

    pub(crate) fn has(&self, id: VolumeId) -> bool {
        self.0.iter().any(|volume| volume.id == id)
    }

    /// Why the volume with this id is not served. `None` if it is not in this list.
    pub(crate) fn reason_of(&self, id: VolumeId) -> Option<&str> {
        let volume = self.0.iter().find(|volume| volume.id == id)?;
        Some(&volume.reason)
    }

    /// The unserved volumes for a heartbeat, truncated to its limit.
    pub(crate) fn reports(&self) -> Vec<UnservedVolume> {
        self.0.iter().take(MAX_UNSERVED).cloned().collect()
    }
}
