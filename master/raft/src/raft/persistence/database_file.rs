//! Opens the file of the Raft database, and recognizes a newer file format.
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
use redb::StorageBackend;

/// The first bytes of every redb file.
const MAGIC: &[u8] = b"redb\x1a\n\xa9\r\n";
/// The offsets of the format version in the two commit slots of redb's header.
const VERSION_OFFSETS: [usize; 2] = [64, 192];
/// The version of redb's file format that this build reads.
const FORMAT_VERSION: u8 = 3;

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

/// The version of redb's file format in `file`, if it is a newer one. redb reports such a file as
/// corrupt, but corruption does not write one number into both commit slots.
pub(super) fn newer_format(file: &impl StorageBackend) -> Option<u8> {
    let mut header = [0; VERSION_OFFSETS[1] + 1];
    // redb reads these bytes again, and reports the error.
    file.read(0, &mut header).ok()?;
    let [first, second] = VERSION_OFFSETS.map(|offset| header[offset]);
    (header.starts_with(MAGIC) && first == second && first > FORMAT_VERSION).then_some(first)
}
