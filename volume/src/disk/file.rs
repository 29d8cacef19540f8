//! The file system as the engine uses it: positional reads and writes, syncs, and creating,
//! renaming and removing files.
//!
//! The engine sees only these traits, so tests can substitute a disk that fails, tears writes and
//! loses power. Written data is durable only after a sync of its file, and a created or renamed
//! file only after a sync of its directory.

use std::{
    fmt::Debug,
    io::{self, IoSlice, Read},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{disk::parent, platform::StoragePool};

use super::{FileStamp, Stub};

/// The largest unit in which the kernel caches a file. Units are aligned to their size.
pub const CACHED_AS_ONE_BYTES: u64 = 2 << 20;

/// The time between two failed reads that make a sector bad. A reset of the disk's link is shorter.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The device and inode numbers of an open file.
pub(super) type FileIdentity = (u64, u64);

/// A file with positional reads and writes. The default methods are those of a read-only file
/// without a page cache.
pub trait VolumeFile: Send + Sync + Debug {
    /// Reads up to `buffer.len()` bytes at `offset`; fewer at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Like [`VolumeFile::read_at`], for a client that waits: the disk's first error is returned,
    /// without a search for bad sectors. A second call reads no sectors but the wanted ones.
    fn read_once(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buffer, offset)
    }

    /// Reads without waiting for the disk. `None` if the bytes are not cached.
    fn read_cached_at(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<Option<usize>> {
        Ok(None)
    }

    /// Reads from the disk, past the page cache. The offset and the buffer's length must be
    /// multiples of [`VolumeFile::direct_alignment`]. `None` if the file has no direct I/O.
    fn read_direct_at(&self, _buffer: &mut [u8], _offset: u64) -> Option<io::Result<usize>> {
        None
    }

    /// How long to wait after a failed read, before another failure shows that the sector is bad.
    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    /// The ranges of the sectors that were found to be bad, and have not been read since, in order.
    fn bad_sectors(&self) -> Vec<Range<u64>> {
        Vec::new()
    }

    /// Makes the next read of each bad sector that begins in `range` ask the disk again.
    fn retry_bad_sectors(&self, _range: Range<u64>) {}

    /// Returns a non-empty prefix of `range` without copying, if this process holds those bytes in
    /// memory.
    fn shared_bytes(&self, _range: Range<u64>) -> Option<Bytes> {
        None
    }

    /// The address of the upload buffer whose data is stored at `offset`, if this process still
    /// holds the buffer. The address serves as the buffer's identity.
    fn buffer_address(&self, _offset: u64) -> Option<usize> {
        None
    }

    /// Starts read-ahead of `range` into the page cache. It is only a hint, and does not block.
    fn begin_reading(&self, _range: Range<u64>) {}

    /// Writes a prefix of `slices` at `offset` in one call, and returns its length.
    fn write_vectored_at(&self, _slices: &[IoSlice<'_>], _offset: u64) -> io::Result<usize> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    /// Writes a prefix of `bytes`, bypassing the page cache if possible. Bypassing needs an
    /// address, a length and an offset that are multiples of [`VolumeFile::direct_alignment`].
    /// Either way the bytes are durable only after a sync.
    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.write_vectored_at(&[IoSlice::new(bytes)], offset)
    }

    /// The alignment that a direct write needs, in bytes: at least a page.
    fn direct_alignment(&self) -> usize {
        rustix::param::page_size()
    }

    /// Returns once everything written is durable, the length included.
    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    /// Starts writeback of `range`, so that the next sync has less to do. It is only a hint, and
    /// does not block.
    fn begin_writeback(&self, _range: Range<u64>) {}

    /// Evicts the clean pages of `range`, so that the next reads come from the disk. After a failed
    /// sync the cache may hold what the disk does not. Pages in concurrent use stay, and so do
    /// units (see [`CACHED_AS_ONE_BYTES`]) that the range covers only partly. macOS evicts nothing.
    fn forget_cached(&self, _range: Range<u64>) -> io::Result<()> {
        Ok(())
    }

    /// Truncates the file to `len` bytes.
    fn truncate(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    /// The file's length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file's length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// The inode, length and modification time of the open file. `None` if its file system has no
    /// inodes.
    fn stamp(&self) -> Option<FileStamp> {
        None
    }

    /// What all descriptors of this file have in common, and no other file that exists.
    fn identity(&self) -> Option<(u64, u64)> {
        self.stamp().map(FileStamp::inode)
    }

    /// Returns this file as a stub, if it belongs to an erasure-coded volume whose needles are
    /// stored in shards.
    fn stub(&self) -> Option<&Stub> {
        None
    }
}

/// Stands in for a missing file, and reads as empty.
#[derive(Clone, Copy, Debug)]
pub struct NoFile;

impl VolumeFile for NoFile {
    fn read_at(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
        Ok(0)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }
}

/// How a file is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// An existing file, read-only.
    Read,
    /// An existing file, for reading and writing.
    Write,
    /// For reading and writing; created if it is missing.
    WriteOrCreate,
    /// For reading and writing; it must not exist yet.
    CreateNew,
}

/// An entry of a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirEntry {
    /// The file name. Entries whose names are not UTF-8 are never dulse's, and are skipped.
    pub name: String,
    pub is_dir: bool,
}

/// The size and the free space of a file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capacity {
    pub total_bytes: u64,
    /// The bytes available to this process.
    pub free_bytes: u64,
    /// The free bytes that the file system keeps from this process.
    pub withheld_bytes: u64,
    /// The number of free inodes.
    pub free_files: u64,
    /// The device number, which changes if the disk is unmounted.
    pub device: u64,
    /// Whether the file system is mounted read-only.
    pub is_read_only: bool,
}

/// A lock, held until it is dropped or its process ends.
pub trait Lock: Send + Sync + Debug {
    /// Whether the locked directory is known to have been removed.
    fn is_removed(&self) -> bool {
        false
    }
}

/// A file system: real, or simulated in tests.
pub trait Disk: Send + Sync + Debug {
    /// Opens a file. A new file is durable after a sync of its directory.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn VolumeFile>>;

    /// Creates an unnamed file on the file system of `dir`. It disappears when it is closed, even
    /// by a crash.
    fn spool(&self, dir: &Path) -> io::Result<Arc<dyn VolumeFile>>;

    /// Renames a file, replacing any target. It is atomic, and durable after a sync of the
    /// directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Durable after a sync of its directory.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Durably creates a directory and its missing parents.
    fn create_dir(&self, path: &Path) -> io::Result<()>;

    /// The entries of a directory, sorted by name.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;

    /// The absolute path, without symbolic links.
    fn resolve(&self, path: &Path) -> io::Result<PathBuf>;

    /// Locks a directory; `WouldBlock` if another process has it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;

    /// Whether a path exists, without opening it.
    fn is_there(&self, path: &Path) -> io::Result<bool>;

    /// The inode, length and modification time of the file at `path`. `None` if this file system
    /// has no inodes.
    fn stamp(&self, _path: &Path) -> io::Result<Option<FileStamp>> {
        Ok(None)
    }

    /// The capacity of the file system that holds `dir`.
    fn room(&self, dir: &Path) -> io::Result<Capacity>;

    /// The storage pool that holds `dir`.
    fn pool(&self, dir: &Path) -> io::Result<StoragePool> {
        Ok(StoragePool::of_device(self.room(dir)?.device))
    }

    /// A file's modification time in seconds since 1970; 0 if it is unknown.
    fn modified_at_secs(&self, path: &Path) -> u64;
}

/// The maximum number of slices in one system call (`IOV_MAX`).
const MAX_SLICES: usize = 1024;
/// The maximum file size that [`read_small_file`] accepts. Our metadata files have a few hundred
/// bytes.
const MAX_SMALL_FILE_BYTES: u64 = 16 << 20;

/// The size of one read-ahead hint. The kernel cuts off a hint that exceeds both a disk's
/// read-ahead and its largest request, and this is the default of the former.
const HINT_BYTES: u64 = 128 << 10;

/// Starts reading `range` into the page cache, and nothing else. A read of `range` then misses no
/// page, and so triggers none of the kernel's read-ahead beyond it.
pub(crate) fn begin_reading_only(file: &dyn VolumeFile, range: Range<u64>) {
    for start in range.clone().step_by(HINT_BYTES as usize) {
        file.begin_reading(start..range.end.min(start + HINT_BYTES));
    }
}

/// Reads exactly `buffer.len()` bytes; an end of file before that is `UnexpectedEof`.
pub fn read_exact_at(file: &dyn VolumeFile, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    read_until_error(file, buffer, offset).1
}

/// Like [`read_exact_at`], but also returns the number of bytes that were read before an error.
pub(crate) fn read_until_error(
    file: &dyn VolumeFile,
    buffer: &mut [u8],
    offset: u64,
) -> (usize, io::Result<()>) {
    fill_with(|buffer, offset| file.read_at(buffer, offset), buffer, offset)
}

/// Like [`read_exact_at`], through [`VolumeFile::read_once`].
pub(crate) fn read_exact_once(
    file: &dyn VolumeFile,
    buffer: &mut [u8],
    offset: u64,
) -> io::Result<()> {
    fill_with(|buffer, offset| file.read_once(buffer, offset), buffer, offset).1
}

/// Repeats `read` until `buffer` is full or an error occurs. Also returns the bytes read until then.
fn fill_with(
    read: impl Fn(&mut [u8], u64) -> io::Result<usize>,
    buffer: &mut [u8],
    offset: u64,
) -> (usize, io::Result<()>) {
    let mut filled = 0;
    while filled < buffer.len() {
        match read(&mut buffer[filled..], offset + filled as u64) {
            Ok(0) => return (filled, Err(io::ErrorKind::UnexpectedEof.into())),
            Ok(len) => filled += len,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return (filled, Err(error)),
        }
    }
    (filled, Ok(()))
}

/// Writes all of `slices` one after the other from `offset` on.
pub fn write_all_at(
    file: &dyn VolumeFile,
    mut slices: &mut [IoSlice<'_>],
    mut offset: u64,
) -> io::Result<()> {
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        let some = &slices[..slices.len().min(MAX_SLICES)];
        match file.write_vectored_at(some, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                offset += written as u64;
                IoSlice::advance_slices(&mut slices, written);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// A range of a file as a [`Read`].
#[derive(Debug)]
pub struct FileRange<'a> {
    file: &'a dyn VolumeFile,
    from: u64,
    to: u64,
}

impl<'a> FileRange<'a> {
    /// Creates a reader of the bytes of `file` in `range`.
    pub fn new(file: &'a dyn VolumeFile, range: Range<u64>) -> Self {
        Self { file, from: range.start, to: range.end }
    }
}

impl Read for FileRange<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.to - self.from).unwrap_or(usize::MAX);
        let len = left.min(buffer.len());
        let read = self.file.read_at(&mut buffer[..len], self.from)?;
        self.from += read as u64;
        Ok(read)
    }
}

/// Reads a small file whole. `None` if the file does not exist.
pub fn read_small_file(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let len = file.len()?;
    if len > MAX_SMALL_FILE_BYTES {
        return Err(io::Error::other(format!(
            "the metadata file has {len} bytes, which exceeds the limit of {MAX_SMALL_FILE_BYTES}"
        )));
    }
    let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    read_exact_at(&*file, &mut bytes, 0)?;
    Ok(Some(bytes))
}

/// Durably replaces `old` by the synced file `new`.
pub fn replace_file(disk: &dyn Disk, new: &Path, old: &Path) -> io::Result<()> {
    disk.rename(new, old)?;
    disk.sync_dir(parent(old))
}

/// Atomically replaces `path` by `contents`: writes a staged file, syncs it, renames it, and syncs
/// the directory.
///
/// On success the new contents survive a power loss. After a failure or a crash, either the old or
/// the new file is there, complete. Calls for one path must not overlap: the staged name is fixed,
/// so that a crash leaves at most one stray file, which the next call overwrites.
pub fn durable_replace(disk: &dyn Disk, path: &Path, contents: &[u8]) -> io::Result<()> {
    let staged = staged_path(path);
    let renamed = write_file(disk, &staged, contents).and_then(|()| disk.rename(&staged, path));
    if renamed.is_err() {
        // A stray file is harmless, and the first error is the one to report.
        drop(disk.remove(&staged));
    }
    renamed?;
    disk.sync_dir(parent(path))
}

/// Overwrites and syncs a file. A new file is durable once its directory is synced.
pub fn write_file(disk: &dyn Disk, path: &Path, contents: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::WriteOrCreate)?;
    file.truncate(0)?;
    write_all_at(&*file, &mut [IoSlice::new(contents)], 0)?;
    file.sync_data()
}

/// The path at which the replacement of `path` is written.
pub fn staged_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    PathBuf::from(name)
}
