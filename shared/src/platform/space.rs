//! The size and the identity of a file system, in the same terms on every system.

/// A file system's size and free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Space {
    /// The file system's size. Some network file systems report 0.
    pub total_bytes: u64,
    /// The bytes available without privileges.
    pub free_bytes: u64,
    /// The free bytes that the file system keeps for root or for itself, such as ext4's 5 %.
    pub withheld_bytes: u64,
    /// The number of free inodes; `None` if the number of files has no limit.
    pub free_files: Option<u64>,
    pub is_read_only: bool,
}

/// The disks and the free space that a directory draws on. A Btrfs file system and a ZFS pool are one
/// pool each, although `stat` gives each subvolume or dataset a device number of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoragePool {
    /// Identifies the pool among those of one kernel.
    pub id: u64,
    /// Whether its directories may report different sizes, as datasets and project quotas do.
    pub has_sizes_by_directory: bool,
    /// Whether snapshots may keep the blocks of a removed file.
    pub has_snapshots: bool,
}

impl StoragePool {
    /// The pool of an ordinary file system.
    pub fn of_device(device: u64) -> Self {
        Self { id: device, has_sizes_by_directory: false, has_snapshots: false }
    }
}
