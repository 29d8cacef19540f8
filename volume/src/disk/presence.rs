//! Detects that a path no longer refers to a file that this server has open, and copies such a file
//! back.
//!
//! A file that was removed, moved or replaced is *displaced*. Its descriptor goes on working, so
//! nothing fails until the next start, which finds other data or none.

use std::{
    fs::Metadata,
    io::{self, IoSlice},
    os::unix::fs::MetadataExt,
    path::Path,
    time::Duration,
};

use dulse_shared::disk::parent;

use super::{
    file::{Disk, VolumeFile, write_all_at},
    space::Claim,
};

/// How long to wait before restoring a removed or replaced file, so that the command which moved it
/// can finish.
pub(crate) const RESTORE_DELAY: Duration = Duration::from_secs(1);
/// The pause after a failed attempt to restore a removed or replaced file.
pub(crate) const RESTORE_RETRY: Duration = Duration::from_secs(5);
const COPY_BYTES: usize = 1 << 20;
/// The maximum bytes that a file copy writes between syncs, because a longer sync would delay the
/// syncs of writers.
const UNSYNCED_BYTES: u64 = 32 << 20;

/// A file's inode, length and modification time, which identify the file and its contents without
/// reading them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileStamp {
    inode: (u64, u64),
    len: u64,
    modified: (i64, i64),
}

impl FileStamp {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let modified = (metadata.mtime(), metadata.mtime_nsec());
        Self { inode: (metadata.dev(), metadata.ino()), len: metadata.len(), modified }
    }

    pub(super) fn inode(self) -> (u64, u64) {
        self.inode
    }

    /// How long further changes may leave the modification time as it is. The kernel's clock for
    /// it advances every 10 ms or faster, but some file systems store only every other second.
    pub(super) fn granularity(self) -> Duration {
        let (_, nanos) = self.modified;
        Duration::from_millis(if nanos == 0 { 2_100 } else { 100 })
    }

    /// Whether both stamps have the same inode and length. An inode alone identifies only an open
    /// file, because the number of a removed one is reused at once.
    pub(crate) fn is_same_file(self, other: Self) -> bool {
        (self.inode, self.len) == (other.inode, other.len)
    }
}

/// Whether the file at `path` is missing, or its stamp fails the test `expected`. Other errors and
/// a missing directory return `false`: the directory's own probe reports those.
pub(crate) fn lacks(
    disk: &dyn Disk,
    path: &Path,
    expected: impl FnOnce(FileStamp) -> bool,
) -> bool {
    match disk.stamp(path) {
        Ok(found) => found.is_some_and(|found| !expected(found)),
        Err(error) => error.kind() == io::ErrorKind::NotFound && disk.stamp(parent(path)).is_ok(),
    }
}

/// Whether `path` no longer names the open `file`.
pub(crate) fn is_displaced(disk: &dyn Disk, path: &Path, file: &dyn VolumeFile) -> bool {
    file.stamp().is_some_and(|open| lacks(disk, path, |found| found.inode == open.inode))
}

/// Copies `from` over `to`, and syncs it. `check` runs before each chunk, and its error aborts the
/// copy.
pub(crate) fn copy_file(
    from: &dyn VolumeFile,
    to: &dyn VolumeFile,
    claim: &Claim,
    check: &dyn Fn() -> io::Result<()>,
) -> io::Result<()> {
    to.truncate(0)?;
    let mut buffer = vec![0; COPY_BYTES];
    let mut copied = 0;
    let mut synced = 0;
    loop {
        check()?;
        let read = from.read_at(&mut buffer, copied)?;
        if read == 0 {
            return to.sync_data();
        }
        claim.consume(read as u64)?;
        write_all_at(to, &mut [IoSlice::new(&buffer[..read])], copied)?;
        copied += read as u64;
        if copied - synced >= UNSYNCED_BYTES {
            to.sync_data()?;
            synced = copied;
        }
    }
}
