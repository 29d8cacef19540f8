//! Information about a macOS system and its file systems.

use std::{
    ffi::{CStr, OsString},
    fs::File,
    io,
    net::SocketAddr,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use rustix::{
    fs::{Mode, StatFs, fstatfs, getpath, statfs},
    io::Errno,
    process::{Resource, getrlimit},
    time::ClockId,
};

use super::Space;

/// The errors that only corrupt metadata causes. macOS has none.
pub(crate) const CORRUPT_FILE_SYSTEM_ERRORS: &[Errno] = &[];

/// The monotonic clock that keeps running while the machine sleeps. On Linux, the clock of the same
/// name stops during sleep.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Monotonic;

/// The open file limit to assume if the kernel's cannot be read, from `<sys/syslimits.h>`.
const OPEN_MAX: u64 = 10_240;
/// The flag of a read-only mount, from `<sys/mount.h>`.
const MNT_RDONLY: u32 = 1;

/// Returns the kernel's boot id. It is the same for all processes that share a kernel, and thus a
/// clock.
pub fn boot_id() -> Option<String> {
    static ID: LazyLock<Option<String>> = LazyLock::new(|| sysctl("kern.bootsessionuuid"));
    ID.clone()
}

/// Always `false`, because macOS has no bind mounts.
pub fn is_bind_mount(_path: &Path) -> bool {
    false
}

/// Identifies the storage pool of an existing path, which is its file system.
pub fn storage_pool_of(path: &Path) -> io::Result<super::StoragePool> {
    let device = std::os::unix::fs::MetadataExt::dev(&path.metadata()?);
    Ok(super::StoragePool::of_device(device))
}

/// Always fails, because macOS tells the owner of a TCP socket only through private interfaces.
pub(crate) fn socket_owner(_bound: SocketAddr, _peer: SocketAddr) -> io::Result<Option<u32>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// macOS has no user namespaces.
pub(crate) fn unmapped_uid() -> Option<u32> {
    None
}

pub fn host_name() -> Option<String> {
    sysctl("kern.hostname")
}

/// The machine's physical memory.
pub(crate) fn memory_bytes() -> Option<u64> {
    sysctl("hw.memsize")?.parse().ok()
}

/// The highest open file limit that the process may set for itself. The hard limit is usually
/// infinite, which the kernel does not grant.
pub fn max_open_files() -> Option<u64> {
    let granted = sysctl("kern.maxfilesperproc").and_then(|text| text.parse().ok());
    let hard = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    Some(hard.min(granted.unwrap_or(OPEN_MAX)))
}

/// The path of this process's binary, where an upgrade may have put another version.
pub fn own_program() -> io::Result<PathBuf> {
    std::env::current_exe()
}

/// Does nothing, because macOS has neither an OOM killer nor a limit that allocations obey.
pub fn make_expendable(_name: &CStr, _memory_bytes: u64) -> io::Result<()> {
    Ok(())
}

/// A path by which an open file can be opened again, with other flags. `/dev/fd` would only
/// duplicate the descriptor.
pub fn path_of(file: &File) -> io::Result<PathBuf> {
    Ok(OsString::from_vec(getpath(file)?.into_bytes()).into())
}

/// Fails, because macOS cannot create a file without a name.
pub fn create_unnamed(_dir: &Path, _mode: Mode) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Fails, like [`create_unnamed`].
pub fn link_unnamed(_file: &File, _path: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The size and free space of the file system that holds `path`.
pub fn space_at(path: &Path) -> io::Result<Space> {
    Ok(space(&statfs(path)?))
}

/// The size and free space of the file system that holds `file`.
pub fn space_of(file: &File) -> io::Result<Space> {
    Ok(space(&fstatfs(file)?))
}

/// Converts the result of `statfs`. On macOS, `statvfs` is unusable: it counts blocks in 32 bits,
/// which wrap around on a large disk.
fn space(stat: &StatFs) -> Space {
    Space {
        total_bytes: stat.f_blocks.saturating_mul(stat.f_bsize.into()),
        free_bytes: stat.f_bavail.saturating_mul(stat.f_bsize.into()),
        withheld_bytes: stat
            .f_bfree
            .saturating_sub(stat.f_bavail)
            .saturating_mul(stat.f_bsize.into()),
        free_files: (stat.f_files > 0).then_some(stat.f_ffree),
        is_read_only: stat.f_flags & MNT_RDONLY != 0,
    }
}

/// Reads a kernel value by running the `sysctl` program, because the library call needs unsafe
/// code. Each value is read only at startup.
fn sysctl(name: &str) -> Option<String> {
    let output = Command::new("/usr/sbin/sysctl").args(["-n", name]).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
