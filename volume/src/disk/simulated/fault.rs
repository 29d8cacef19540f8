//! The faults that the simulated disk can inject, and their triggers.

use std::{io, path::Path};

use rustix::io::Errno;

/// A kind of disk operation. All but reads modify the disk, and count towards `stop_after`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Bytes are read.
    Read,
    /// Bytes are written.
    Write,
    /// A file is synced.
    Sync,
    /// A file is truncated.
    Truncate,
    /// A file is created.
    Create,
    /// A file is renamed.
    Rename,
    /// A file is removed.
    Remove,
    /// A directory is synced.
    SyncDir,
}

/// How an operation goes wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The operation has no effect, and fails with this error number.
    Fails(i32),
    /// A write stores only half of its bytes, and returns that length.
    WritesShort,
    /// A write stores a part, and fails for lack of space.
    Tears,
    /// A write lands at a wrong offset in its file, and reports success.
    Misdirects,
    /// A sync fails, some pages are lost, and every later sync succeeds without them.
    LosesPages {
        /// Whether reads still return the lost pages, until they are evicted from the cache.
        keeps_cache: bool,
    },
}

/// The error number of a failing disk.
pub const EIO: i32 = 5;
/// The error number of a full disk.
pub const ENOSPC: i32 = 28;
/// The error number of a bad sector on an NVMe or SCSI disk.
pub const ENODATA: i32 = Errno::NODATA.raw_os_error();
/// The error number of a file system that takes no writes.
pub const EROFS: i32 = Errno::ROFS.raw_os_error();
/// The error numbers with which a direct read of a bad sector can fail.
pub const MEDIUM_ERRORS: [i32; 3] = [EIO, ENODATA, Errno::ILSEQ.raw_os_error()];
/// The error numbers of a loose cable or a controller that is reset.
pub const LINK_ERRORS: [i32; 3] =
    [EIO, Errno::TIMEDOUT.raw_os_error(), Errno::NOLINK.raw_os_error()];

/// The state of the whole file system. As with ext4, the read-only flag never shows it, and
/// names, lengths and the free space can still be looked up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    Working,
    /// An error has made the file system read-only: every change and sync fails with `EROFS`.
    ReadOnly,
    /// The disk fails every request: reads fail with `EIO`, and changes as in `ReadOnly`.
    Dead,
}

/// A fault that will be injected into a future operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PlannedFault {
    pub(super) operation: Operation,
    /// If set, the fault applies only to files with this extension.
    pub(super) extension: Option<String>,
    /// The number of matching operations that succeed before the fault occurs.
    pub(super) countdown: u64,
    pub(super) fault: Fault,
}

impl PlannedFault {
    pub(super) fn concerns(&self, operation: Operation, path: &Path) -> bool {
        let has = path.extension().and_then(|extension| extension.to_str());
        self.operation == operation
            && (self.extension.is_none() || self.extension.as_deref() == has)
    }
}

pub(super) fn failure(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}
