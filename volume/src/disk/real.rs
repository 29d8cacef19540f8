//! The operating system's file system, behind the [`Disk`] and [`VolumeFile`] traits.
//!
//! Every write and sync counts towards the progress of its disk, whichever job performs it.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, IoSlice},
    num::NonZeroU64,
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::UNIX_EPOCH,
};

use dulse_shared::{
    disk::{DirLock, create_dir, fsync_dir, lock_dir, parent, progress::DiskProgress},
    platform::{StoragePool, evict, space_at, storage_pool_of},
};
use rustix::io::pwritev;

use super::{
    FileStamp,
    file::{Capacity, DirEntry, Disk, Lock, OpenMode, VolumeFile},
    platform::{self, FastPaths},
};

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn VolumeFile>> {
        Ok(Arc::new(RealFile::open(path, mode)?))
    }

    fn spool(&self, dir: &Path) -> io::Result<Arc<dyn VolumeFile>> {
        let progress = DiskProgress::of(dir);
        let file = progress.change_metadata(|| tempfile::tempfile_in(dir))?;
        Ok(Arc::new(RealFile { file, fast_paths: FastPaths::default(), progress }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        DiskProgress::of(dir).sync(|| fsync_dir(dir))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        create_dir(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if let Some(name) = entry.file_name().to_str()
                && !(name.starts_with("._") && is_apple_double(&entry.path()))
            {
                entries.push(DirEntry { name: name.to_owned(), is_dir: entry.path().is_dir() });
            }
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        fs::canonicalize(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        Ok(Box::new(RealLock(lock_dir(path)?)))
    }

    fn is_there(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn stamp(&self, path: &Path) -> io::Result<Option<FileStamp>> {
        Ok(Some(FileStamp::of(&fs::metadata(path)?)))
    }

    fn room(&self, dir: &Path) -> io::Result<Capacity> {
        let space = space_at(dir)?;
        Ok(Capacity {
            total_bytes: space.total_bytes,
            free_bytes: space.free_bytes,
            withheld_bytes: space.withheld_bytes,
            free_files: space.free_files.unwrap_or(u64::MAX),
            device: fs::metadata(dir)?.dev(),
            is_read_only: space.is_read_only,
        })
    }

    fn pool(&self, dir: &Path) -> io::Result<StoragePool> {
        storage_pool_of(dir)
    }

    fn modified_at_secs(&self, path: &Path) -> u64 {
        let modified = fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
        let since = modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        since.map_or(0, |since| since.as_secs())
    }
}

/// Whether this is a file in which macOS keeps another's attributes. The name does not tell, because
/// `._1.dat` may be volume 1 of the collection `.`.
fn is_apple_double(path: &Path) -> bool {
    const MAGIC_AND_VERSION: [u8; 8] = [0, 5, 0x16, 7, 0, 2, 0, 0];
    let mut start = [0; 8];
    path.is_file()
        && File::open(path).and_then(|file| file.read_exact_at(&mut start, 0)).is_ok()
        && start == MAGIC_AND_VERSION
}

#[derive(Debug)]
struct RealLock(DirLock);

impl Lock for RealLock {
    fn is_removed(&self) -> bool {
        self.0.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }
}

/// A file of the operating system.
#[derive(Debug)]
pub struct RealFile {
    file: File,
    fast_paths: FastPaths,
    progress: DiskProgress,
}

impl RealFile {
    pub fn open(path: &Path, mode: OpenMode) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(mode != OpenMode::Read);
        match mode {
            OpenMode::Read => return options.open(path).map(Self::from),
            OpenMode::Write => {}
            OpenMode::WriteOrCreate => {
                options.create(true).truncate(false);
            }
            OpenMode::CreateNew => {
                options.create_new(true);
            }
        }
        let progress = DiskProgress::of(parent(path));
        let file = progress.change_metadata(|| options.open(path))?;
        Ok(Self { file, fast_paths: FastPaths::default(), progress })
    }
}

impl From<File> for RealFile {
    fn from(file: File) -> Self {
        Self { file, fast_paths: FastPaths::default(), progress: DiskProgress::default() }
    }
}

impl VolumeFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        self.fast_paths.read_cached(&self.file, buffer, offset)
    }

    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> Option<io::Result<usize>> {
        platform::read_direct(&self.file, buffer, offset)
    }

    fn begin_reading(&self, range: Range<u64>) {
        platform::begin_reading(&self.file, range);
    }

    fn write_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        Ok(self.progress.write(|| pwritev(&self.file, slices, offset))?)
    }

    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.progress.write(|| {
            if let Some(written) = self.fast_paths.write_direct(&self.file, bytes, offset) {
                return Ok(written);
            }
            let written = self.file.write_at(bytes, offset)?;
            self.begin_writeback(offset..offset + written as u64);
            Ok(written)
        })
    }

    fn direct_alignment(&self) -> usize {
        platform::direct_alignment(&self.file)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.progress.sync(|| self.file.sync_data())
    }

    fn begin_writeback(&self, range: Range<u64>) {
        platform::begin_writeback(&self.file, range);
    }

    fn forget_cached(&self, range: Range<u64>) -> io::Result<()> {
        match NonZeroU64::new(range.end.saturating_sub(range.start)) {
            // A length of 0 would evict everything up to the end of the file.
            None => Ok(()),
            len => evict(&self.file, range.start, len),
        }
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.progress.change_metadata(|| self.file.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn stamp(&self) -> Option<FileStamp> {
        self.file.metadata().ok().as_ref().map(FileStamp::of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{durable_replace, read_exact_at, staged_path, write_all_at};

    #[test]
    fn what_is_written_in_many_slices_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFile::open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
        let pieces: Vec<Vec<u8>> = (0..3000_u32).map(|n| n.to_be_bytes()[1..].to_vec()).collect();
        let mut slices: Vec<IoSlice<'_>> = pieces.iter().map(|p| IoSlice::new(p)).collect();
        write_all_at(&file, &mut slices, 5).unwrap();
        let mut read = vec![0; 9000];
        read_exact_at(&file, &mut read, 5).unwrap();
        assert_eq!(read, pieces.concat());
        let beyond = read_exact_at(&file, &mut [0; 2], 9004).unwrap_err();
        assert_eq!(beyond.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn a_direct_write_that_is_refused_goes_through_the_page_cache() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let file = RealFile::open(&path, OpenMode::CreateNew).unwrap();
        assert_eq!(file.write_direct_at(b"not aligned", 1).unwrap(), 11);
        assert_eq!(fs::read(&path).unwrap(), b"\0not aligned");
        let page = memmap2::MmapMut::map_anon(4096).unwrap();
        assert!(RealFile::open(&path, OpenMode::Read).unwrap().write_direct_at(&page, 0).is_err());
    }

    #[test]
    fn a_direct_read_sees_unsynced_writes_and_ends_with_the_file() {
        let file = RealFile::from(tempfile::tempfile().unwrap());
        let sector_bytes = file.direct_alignment();
        write_all_at(&file, &mut [IoSlice::new(b"direct")], sector_bytes as u64).unwrap();
        let mut sectors = vec![1; 2 * sector_bytes];
        // Not every file system has direct I/O.
        if let Some(read) = file.read_direct_at(&mut sectors, sector_bytes as u64) {
            assert_eq!(&sectors[..read.unwrap()], b"direct");
        }
    }

    /// Shows that a run with the feature has tested the portable path.
    #[test]
    #[cfg(feature = "portable-io")]
    fn the_portable_path_reads_nothing_without_blocking() {
        let file = RealFile::from(tempfile::tempfile().unwrap());
        write_all_at(&file, &mut [IoSlice::new(b"cached")], 0).unwrap();
        assert_eq!(file.read_cached_at(&mut [0; 6], 0).unwrap(), None);
    }

    #[test]
    fn a_replaced_file_is_whole_and_a_stray_from_a_crash_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.json");
        fs::write(staged_path(&path), "half of someth").unwrap();
        durable_replace(&RealDisk, &path, b"one").unwrap();
        durable_replace(&RealDisk, &path, b"two").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two");
        assert_eq!(RealDisk.list(dir.path()).unwrap().len(), 1);
    }

    #[test]
    fn directories_are_made_with_those_above_and_making_them_again_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let deep = dir.path().join("a/b/c");
        RealDisk.create_dir(&deep).unwrap();
        RealDisk.create_dir(&deep).unwrap();
        assert!(deep.is_dir());
        fs::write(dir.path().join("file"), "").unwrap();
        assert!(RealDisk.create_dir(&dir.path().join("file/x")).is_err());
    }

    #[test]
    fn a_spool_file_has_no_name_and_holds_what_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.spool(dir.path()).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(b"spooled")], 3).unwrap();
        file.begin_writeback(0..10);
        let mut read = [0; 10];
        read_exact_at(&*file, &mut read, 0).unwrap();
        assert_eq!(&read, b"\0\0\0spooled");
        assert!(RealDisk.list(dir.path()).unwrap().is_empty());
        assert!(RealDisk.spool(&dir.path().join("missing")).is_err());
    }
}
