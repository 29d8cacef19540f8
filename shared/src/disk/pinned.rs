//! Detects when a path no longer refers to the file or directory that a process has open.
//!
//! After an unmount, a path leads into the empty mount point. Data written there would be
//! acknowledged, and then be hidden as soon as the disk was mounted again.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// A path, and the inode that it referred to when it was pinned. The caller keeps that inode, or a
/// file inside it, open, so that the inode number is not reused.
#[derive(Clone, Debug)]
pub struct PinnedPath {
    path: PathBuf,
    inode: (u64, u64),
}

impl PinnedPath {
    /// Records the inode that `path` refers to now.
    pub fn new(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), inode: inode_at(path)? })
    }

    /// The path as it was given.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fails unless the path still refers to the pinned inode.
    pub fn check(&self) -> io::Result<()> {
        match inode_at(&self.path) {
            Ok(inode) if inode == self.inode => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Err(io::Error::other(format!(
                "{} was unmounted, removed or replaced",
                self.path.display()
            ))),
        }
    }
}

fn inode_at(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|metadata| (metadata.dev(), metadata.ino()))
}
