//! The faults that the simulated disk can inject, and their triggers.

use std::{io, path::Path};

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
