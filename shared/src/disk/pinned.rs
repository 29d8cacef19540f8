//! Notices when a path stops naming the file or directory that a process has open.
//!
//! After an unmount, a path leads into the bare mount point. What was written there would be
//! acknowledged, and be hidden as soon as the disk returned.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// A path, and the inode that it named. The caller keeps that inode open, or a file in it, so its
/// number is not reused.
#[derive(Clone, Debug)]
pub struct PinnedPath {
    path: PathBuf,
    inode: (u64, u64),
}

impl PinnedPath {
    /// Pins what `path` names now.
    pub fn new(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), inode: inode_at(path)? })
    }

    /// The path as it was given.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fails unless the path still names the same inode.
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
