//! The file operations that the other modules share.

use std::{
    fs::{
        File, {self},
    },
    io::{
        Read, {self},
    },
    os::unix::fs::MetadataExt,
    path::Path,
};

use dulse_shared::disk;

/// The temporary name of the copy that replaces a hard-linked file. One name suffices, because only
/// the holder of the directory's lock makes such copies.
pub(crate) const UNSHARED: &str = ".dulse-unshared";

/// Returns a function that adds the path to an error's message.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Removes a file or a directory, if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(()),
    }
}

/// Whether a file also belongs to another backup, as after `cp -al`. Such a file is never changed in place.
pub(crate) fn is_shared(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| file.nlink() > 1)
}

/// Truncates a file durably. A hard-linked file is replaced by a shorter copy instead, because the
/// other backup may have published the bytes that are removed.
pub(crate) fn truncate(path: &Path, len: u64) -> io::Result<()> {
    if is_shared(path) {
        return unshare(path, len);
    }
    let file = File::options().write(true).open(path)?;
    file.set_len(len)?;
    file.sync_all()
}

/// Replaces a file with a copy of its first `len` bytes, so that it no longer shares a hard link.
pub(crate) fn unshare(path: &Path, len: u64) -> io::Result<()> {
    let copy_path = path.with_file_name(UNSHARED);
    remove(&copy_path)?;
    let original = File::open(path)?;
    let mut copy = File::create_new(&copy_path)?;
    let permissions = original.metadata()?.permissions();
    let copied = copy
        .set_permissions(permissions)
        .and_then(|()| io::copy(&mut original.take(len), &mut copy))
        .and_then(|_| copy.sync_all());
    copied.inspect_err(|_| drop(remove(&copy_path)))?;
    fs::rename(copy_path, path)?;
    disk::fsync_dir(disk::parent(path))
}
