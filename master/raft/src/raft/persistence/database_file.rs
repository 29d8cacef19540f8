//! Opens the file of the Raft database.
//!
//! Invariants: once the file is open, the directory entries that lead to it are durable, and reads
//! return what is on the disk.

use std::{
    fs::{File, OpenOptions},
    io,
    path::Path,
};

use dulse_shared::{
    disk::{fsync_dir, parent},
    platform,
};

/// Opens or creates the file. Its directory must exist.
pub(super) fn open_file(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
    // The process that created the file and its directory may have been killed before it synced
    // them.
    let dir = parent(path);
    fsync_dir(dir)?;
    match fsync_dir(parent(dir)) {
        // If the parent is unreadable, another user created the directory earlier.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        synced => synced?,
    }
    // After a failed sync, Linux marks the pages as clean and shows them to the next process,
    // although the disk lacks them. Drop them, or whatever builds on them would be lost too.
    file.sync_data()?;
    platform::evict(&file, 0, None)?;
    Ok(file)
}
