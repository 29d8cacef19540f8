//! The size of a file system, in the same units on every system.

/// A file system's size and free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Space {
    /// The file system's size. Some network file systems report 0.
    pub total_bytes: u64,
    /// The bytes available without privileges.
    pub free_bytes: u64,
    /// The number of free inodes; `None` if the number of files has no limit.
    pub free_files: Option<u64>,
    pub is_read_only: bool,
}
