//! What the error of a file operation means. All code that acts on such an error asks
//! [`DiskFailure::of`].
//!
//! On Linux, a read through the page cache fails with `EIO`, whatever the disk reported
//! (`mm/filemap.c`). Direct I/O and syncs return the block layer's status instead
//! (`fs/iomap/direct-io.c`, `fs/ext4/page-io.c`), which `block/blk-core.c` maps to these numbers:
//!
//! | Error | Cause | Class |
//! |---|---|---|
//! | `ENODATA` | A medium error of an NVMe or SCSI disk | `Unreadable` |
//! | `EILSEQ` | A failed check of a sector's protection information | `Unreadable` |
//! | `EIO` | Any other error, including a checksum of btrfs, and ext4 or XFS after a shutdown | `Unreadable` |
//! | `EUCLEAN`, `EBADMSG` | ext4 or XFS found that its map of the file is corrupt | `Unreadable` |
//! | `ETIMEDOUT`, `ETIME`, `ENOLINK`, `EREMOTEIO`, `EBADE`, `ENODEV` | The link, the controller, or a disk that is offline | `Other` |
//! | `ENOSPC` | Also a thinly provisioned device that is full | `Full` |
//!
//! A file system's read-only flag proves nothing when it is clear: ext4 stops all writes after an
//! error without setting it (`fs/ext4/super.c`).

use std::io;

use rustix::io::Errno;

use crate::platform::CORRUPT_FILE_SYSTEM_ERRORS;

/// The class of a failed file operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFailure {
    /// The disk cannot read or write these bytes. A bad sector and a dead disk can give the same
    /// error, so only I/O elsewhere on the disk tells them apart.
    Unreadable,
    /// The file system or the user's quota has no space left.
    Full,
    /// The file system takes no writes, by its mount options or after an error.
    ReadOnly,
    /// The process or the system has too many open files, which says nothing about the disk.
    TooManyOpenFiles,
    /// The kernel has no memory for the operation, which says nothing about the disk.
    OutOfMemory,
    /// Any other error. It is never attributed to a sector.
    Other,
}

impl DiskFailure {
    /// Classifies `error`. An error without a number, such as dulse's own refusal to use its
    /// reserve, is classified by its kind.
    pub fn of(error: &io::Error) -> Self {
        match Errno::from_io_error(error) {
            Some(Errno::IO | Errno::NODATA | Errno::ILSEQ) => Self::Unreadable,
            Some(errno) if CORRUPT_FILE_SYSTEM_ERRORS.contains(&errno) => Self::Unreadable,
            Some(Errno::MFILE | Errno::NFILE) => Self::TooManyOpenFiles,
            _ => match error.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full,
                io::ErrorKind::ReadOnlyFilesystem => Self::ReadOnly,
                io::ErrorKind::OutOfMemory => Self::OutOfMemory,
                _ => Self::Other,
            },
        }
    }

    /// Whether `error` is of this class.
    pub fn caused(self, error: &io::Error) -> bool {
        Self::of(error) == self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_class(errnos: &[Errno], class: DiskFailure) {
        for errno in errnos {
            assert_eq!(DiskFailure::of(&(*errno).into()), class, "{errno}");
        }
    }

    #[test]
    fn every_error_of_a_medium_may_be_a_bad_sector() {
        assert_class(&[Errno::IO, Errno::NODATA, Errno::ILSEQ], DiskFailure::Unreadable);
        #[cfg(target_os = "linux")]
        assert_class(&[Errno::UCLEAN, Errno::BADMSG], DiskFailure::Unreadable);
    }

    #[test]
    fn no_error_of_a_link_or_a_controller_is_a_bad_sector() {
        let errnos = [Errno::TIMEDOUT, Errno::TIME, Errno::NOLINK, Errno::NODEV];
        assert_class(&errnos, DiskFailure::Other);
        #[cfg(target_os = "linux")]
        assert_class(&[Errno::REMOTEIO, Errno::BADE], DiskFailure::Other);
    }

    #[test]
    fn a_shortage_is_not_a_fault_of_the_disk() {
        assert_class(&[Errno::NOSPC, Errno::DQUOT], DiskFailure::Full);
        assert_class(&[Errno::MFILE, Errno::NFILE], DiskFailure::TooManyOpenFiles);
        assert_class(&[Errno::NOMEM], DiskFailure::OutOfMemory);
        assert!(DiskFailure::Full.caused(&io::Error::new(io::ErrorKind::StorageFull, "reserve")));
    }
}
