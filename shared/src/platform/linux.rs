//! Information about a Linux system and its file systems.

use std::{
    ffi::CStr,
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
};

use ring::digest::{SHA256, digest};
use rustix::{
    fs::{
        AtFlags, CWD, Mode, OFlags, StatVfs, StatVfsMountFlags, fstatvfs, linkat, makedev, open,
        statvfs,
    },
    io::Errno,
    process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit},
    thread::set_name,
    time::ClockId,
};

use super::{Space, StoragePool};
use crate::mount_table::mounts;

/// The monotonic clock that keeps running while the machine sleeps.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Boottime;

/// The errors of ext4 and XFS for corrupt metadata, which they call `EFSCORRUPTED` and `EFSBADCRC`.
pub(crate) const CORRUPT_FILE_SYSTEM_ERRORS: &[Errno] = &[Errno::UCLEAN, Errno::BADMSG];

/// Returns the kernel's boot id. It is the same for all processes that share a kernel, and thus a
/// clock, including those in containers.
pub fn boot_id() -> Option<String> {
    kernel_value("random/boot_id")
}

pub fn host_name() -> Option<String> {
    kernel_value("hostname")
}

/// Whether `path` is a mount point in the mount table. A container's volumes often share one
/// device, so nothing else reveals them.
pub fn is_bind_mount(path: &Path) -> bool {
    path.canonicalize().is_ok_and(|path| mounts(&mount_info()).any(|mount| mount.point == path))
}

fn mount_info() -> String {
    let bytes = fs::read("/proc/self/mountinfo").unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Identifies the storage pool of an existing path.
pub fn storage_pool_of(path: &Path) -> io::Result<StoragePool> {
    let path = path.canonicalize()?;
    Ok(storage_pool_in(&mount_info(), &path, fs::metadata(&path)?.dev()))
}

/// `path` is canonical, and `device` is its device number.
pub(super) fn storage_pool_in(mount_info: &str, path: &Path, device: u64) -> StoragePool {
    /// The top bit of a ZFS pool's id, which sets it apart from device numbers.
    const ZFS_TAG: u64 = 1;
    let plain = StoragePool::of_device(device);
    let above = mounts(mount_info).filter(|mount| path.starts_with(&mount.point));
    let Some(mount) = above.max_by_key(|mount| mount.point.as_os_str().len()) else { return plain };
    match mount.file_system_type {
        "btrfs" => {
            let numbers = mount.device.split_once(':');
            let id = numbers.and_then(|it| Some(makedev(it.0.parse().ok()?, it.1.parse().ok()?)));
            StoragePool { id: id.unwrap_or(device), has_snapshots: true, ..plain }
        }
        "zfs" | "fuse.zfs" => {
            let name = mount.source.split(['/', '@']).next().unwrap_or_default();
            let hash = digest(&SHA256, name.as_bytes());
            let id = hash.as_ref()[..6].iter().fold(ZFS_TAG, |id, byte| id << 8 | u64::from(*byte));
            StoragePool { id, has_sizes_by_directory: true, has_snapshots: true }
        }
        _ => {
            let has_sizes_by_directory = mount.options.split(',').any(|it| it == "prjquota");
            StoragePool { has_sizes_by_directory, ..plain }
        }
    }
}

/// The machine's physical memory.
pub(crate) fn memory_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1 << 10)
}

/// The highest open file limit that the process may set for itself. `None` means unlimited.
pub fn max_open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum
}

/// A path that starts this process's own binary, even after an upgrade has replaced its file.
pub fn own_program() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Prepares a helper process that may be lost at any time: its allocations fail beyond
/// `memory_bytes`, it is the OOM killer's first choice, and no handler collects its core.
pub fn make_expendable(name: &CStr, memory_bytes: u64) -> io::Result<()> {
    // A container may have a read-only `/proc`. The limit holds without this.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    // The process would be named `exe`, after `own_program`.
    set_name(name)?;
    let bytes = Some(getrlimit(Resource::Data).current.unwrap_or(u64::MAX).min(memory_bytes));
    Ok(setrlimit(Resource::Data, Rlimit { current: bytes, maximum: bytes })?)
}

/// A path by which an open file can be opened again, with other flags.
pub fn path_of(file: &File) -> io::Result<PathBuf> {
    Ok(format!("/proc/self/fd/{}", file.as_raw_fd()).into())
}

/// Creates a file without a name in `dir`. Fails if the file system has no such files, or if
/// [`link_unnamed`] could not reach it, for lack of `/proc`.
pub fn create_unnamed(dir: &Path, mode: Mode) -> io::Result<File> {
    let file = File::from(open(dir, OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, mode)?);
    fs::metadata(path_of(&file)?)?;
    Ok(file)
}

/// Gives a file from [`create_unnamed`] the name `path`, which must not exist.
pub fn link_unnamed(file: &File, path: &Path) -> io::Result<()> {
    Ok(linkat(CWD, path_of(file)?, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
}

/// The size and free space of the file system that holds `path`.
pub fn space_at(path: &Path) -> io::Result<Space> {
    Ok(space(&statvfs(path)?))
}

/// The size and free space of the file system that holds `file`.
pub fn space_of(file: &File) -> io::Result<Space> {
    Ok(space(&fstatvfs(file)?))
}

fn space(stat: &StatVfs) -> Space {
    Space {
        total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
        free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        withheld_bytes: stat.f_bfree.saturating_sub(stat.f_bavail).saturating_mul(stat.f_frsize),
        free_files: (stat.f_files > 0).then_some(stat.f_favail),
        is_read_only: stat.f_flag.contains(StatVfsMountFlags::RDONLY),
    }
}

fn kernel_value(name: &str) -> Option<String> {
    let text = fs::read_to_string(Path::new("/proc/sys/kernel").join(name)).ok()?;
    Some(text.trim().to_owned())
}
