//! The marker file that commits the swap of a compaction.

use std::{io, path::Path};

use crate::disk::{Disk, OpenMode, VolumeName};

pub(super) fn put_marker(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
    disk.open(&name.swap_marker(dir), OpenMode::WriteOrCreate)?;
    disk.sync_dir(dir)
}

/// Durably removes any swap marker. A marker left by an earlier swap, or one whose removal a crash
/// undoes, would make recovery install unfinished files.
pub(super) fn remove_marker(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
    match disk.remove(&name.swap_marker(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(dir),
    }
}
