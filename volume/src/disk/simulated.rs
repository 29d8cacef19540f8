//! A simulated disk in memory, which injects errors, bad sectors, torn and misdirected writes, and
//! power loss.
//!
//! Unsynced data and directory entries are tracked apart from synced ones. A crash keeps a random
//! subset: any mixture of a file's sector states, and any of a directory's changes. The seed and
//! the order of operations determine everything, so a failure can be replayed. Files that were
//! opened before a crash fail after it.
//!
//! It is part of the library because the engine's integration tests use it.

mod fault;
mod inode;
mod random;
mod state;

use std::{
    io::{self, IoSlice},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use dulse_shared::platform::StoragePool;
pub use fault::{
    EIO, ENODATA, ENOSPC, EROFS, Fault, Health, LINK_ERRORS, MEDIUM_ERRORS, Operation,
};
use fault::{PlannedFault, failure};
use parking_lot::{Mutex, MutexGuard};
use state::State;

use super::file::{CACHED_AS_ONE_BYTES, Capacity, DirEntry, Disk, Lock, OpenMode, VolumeFile};

/// The size of a sector that [`SimulatedDisk::add_bad_sector`] makes unreadable.
pub const BAD_SECTOR_BYTES: u64 = 4096;

/// A simulated disk in memory. Clones share the same disk.
#[derive(Clone, Debug)]
pub struct SimulatedDisk(Arc<Mutex<State>>);

impl SimulatedDisk {
    /// Creates an empty 1 TiB disk whose random choices are determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State::new(seed))))
    }

    /// Fails every operation after `operations` more modifying ones, until
    /// [`SimulatedDisk::crash`].
    pub fn stop_after(&self, operations: u64) {
        let mut state = self.0.lock();
        state.stop_at = Some(state.operations.len() as u64 + operations);
    }

    /// Whether the disk has reached the limit set by `stop_after`, and now fails every operation.
    pub fn is_stopped(&self) -> bool {
        self.0.lock().is_stopped
    }

    /// Simulates a power loss, which keeps only part of the unsynced state, and ends all faults.
    pub fn crash(&self) {
        self.0.lock().crash();
    }

    /// Simulates the death of the process that uses the disk. Returns the disk, with its page cache,
    /// for the next process. This handle, its clones and their files fail from now on, so that the
    /// threads of the dead process change nothing.
    #[must_use]
    pub fn kill_process(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().hand_over())))
    }

    /// The modifying operations performed so far, in order.
    pub fn operations(&self) -> Vec<Operation> {
        self.0.lock().operations.clone()
    }

    /// Injects `fault` into the `nth` matching `operation` from now on (0 is the next). If
    /// `extension` is given, only files with that extension match.
    pub fn plan(&self, operation: Operation, extension: Option<&str>, nth: u64, fault: Fault) {
        let extension = extension.map(str::to_owned);
        self.0.lock().faults.push(PlannedFault { operation, extension, countdown: nth, fault });
    }

    /// Drops the planned faults that have not occurred. Returns whether there were none.
    pub fn forgive(&self) -> bool {
        let faults = std::mem::take(&mut self.0.lock().faults);
        faults.is_empty()
    }

    /// Sets the capacity so that exactly `bytes` are free now.
    pub fn limit_free_bytes(&self, bytes: u64) {
        let mut state = self.0.lock();
        state.capacity = state.used_bytes() + bytes;
    }

    /// Makes `dir` report its space as a ZFS dataset with a quota does in `zfs_statvfs`, and an XFS
    /// project likewise. Writes are not limited.
    pub fn report_quota(&self, dir: &Path, bytes: u64) {
        self.0.lock().quotas.insert(dir.to_owned(), bytes);
    }

    /// Sets whether the free space omits what removed files have freed. ZFS does so until it has synced
    /// a transaction group and processed its delete queue.
    pub fn delay_frees(&self, is_delayed: bool) {
        self.0.lock().unreported_bytes = is_delayed.then_some(0);
    }

    /// Makes a file that ends inside a bad sector unable to grow, as on ext4 with a recent kernel,
    /// which clears the rest of the last block first.
    pub fn read_last_sector_before_growth(&self) {
        self.0.lock().reads_last_sector = true;
    }

    /// Sets the device number and the read-only flag that the file system reports.
    pub fn mount(&self, device: u64, is_read_only: bool) {
        self.0.lock().mounted = (device, is_read_only);
    }

    /// The bytes of a file, as reads see them.
    pub fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.0.lock();
        Some(state.inode(path)?.cache.clone())
    }

    /// The paths of all files.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.0.lock().entries.keys().cloned().collect()
    }

    /// Durably creates or replaces a file from outside the server, as restoring a backup would.
    pub fn put(&self, path: &Path, bytes: Vec<u8>) {
        self.0.lock().put(path, bytes);
    }

    /// Durably removes a file from outside the server.
    pub fn erase(&self, path: &Path) {
        self.0.lock().erase(path);
    }

    /// Flips a bit of a file on the disk alone: the cache still has what was written.
    pub fn flip_beneath_cache(&self, path: &Path, bit: usize) {
        if let Some(inode) = self.0.lock().inode_mut(path) {
            inode.flip_beneath_cache(bit);
        }
    }

    /// Flips a bit of a file, in the cache too.
    pub fn flip(&self, path: &Path, bit: usize) {
        if let Some(inode) = self.0.lock().inode_mut(path) {
            inode.flip(bit);
        }
    }

    /// Makes the sector at `offset` of a file unreadable, until it is written whole or freed. As on
    /// Linux, reads through the cache also fail around it, and so do partial writes of it.
    pub fn add_bad_sector(&self, path: &Path, offset: u64) {
        if let Some(inode) = self.0.lock().inode_mut(path) {
            inode.add_bad_sector(offset);
        }
    }

    /// Makes all bad sectors of a file readable again, with their contents.
    pub fn revive_bad_sectors(&self, path: &Path) {
        if let Some(inode) = self.0.lock().inode_mut(path) {
            inode.bad_sectors.clear();
        }
    }

    /// Sets the error number of a direct read of a bad sector, which is [`ENODATA`] by default. As
    /// on Linux, a read through the cache fails with [`EIO`].
    pub fn set_medium_error(&self, number: i32) {
        self.0.lock().medium_error = number;
    }

    /// Lets only the first `count` reads of bad sectors fail. Later ones wait until the limit is
    /// raised, as they do for seconds on a real disk. Other operations go on meanwhile.
    pub fn limit_failed_reads(&self, count: u64) {
        self.0.lock().max_failed_reads = count;
    }

    /// Sets the state of the whole file system, which lasts through crashes.
    pub fn set_health(&self, health: Health) {
        self.0.lock().health = health;
    }

    /// The offsets of a file's bad sectors.
    pub fn bad_sectors(&self, path: &Path) -> Vec<u64> {
        let state = self.0.lock();
        state.inode(path).iter().flat_map(|inode| &inode.bad_sectors).copied().collect()
    }

    /// The number of reads that have met a bad sector.
    pub fn failed_reads(&self) -> u64 {
        self.0.lock().failed_reads
    }

    /// Replaces `range` of a file by random bytes, as far as the file has it. Reads succeed.
    pub fn fill_with_garbage(&self, path: &Path, range: Range<u64>) {
        self.0.lock().overwrite(path, range, |random| random.below(256) as u8);
    }

    /// Replaces `range` of a file by zeros, as far as the file has it. Reads succeed.
    pub fn fill_with_zeros(&self, path: &Path, range: Range<u64>) {
        self.0.lock().overwrite(path, range, |_| 0);
    }
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn VolumeFile>> {
        let mut state = self.0.lock();
        let inode = state.open(path, mode)?;
        let boot = state.boot;
        let disk = self.clone();
        let access = if mode == OpenMode::Read { Access::Read } else { Access::Write };
        Ok(Arc::new(SimulatedFile { disk, inode, boot, access }))
    }

    fn spool(&self, dir: &Path) -> io::Result<Arc<dyn VolumeFile>> {
        let mut state = self.0.lock();
        let inode = state.spool(dir)?;
        let boot = state.boot;
        let disk = self.clone();
        Ok(Arc::new(SimulatedFile { disk, inode, boot, access: Access::Spool }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.lock().freeing(|state| state.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.lock().freeing(|state| state.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.lock().sync_dir(dir)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        state.alive()?;
        state.dirs.extend(path.ancestors().map(Path::to_owned));
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.lock().list(dir)
    }

    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(path.to_owned())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let mut state = self.0.lock();
        state.take_lock(path)?;
        let disk = self.clone();
        let boot = state.boot;
        Ok(Box::new(SimulatedLock { disk, path: path.to_owned(), boot }))
    }

    fn is_there(&self, path: &Path) -> io::Result<bool> {
        match self.open(path, OpenMode::Read) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn room(&self, dir: &Path) -> io::Result<Capacity> {
        let state = self.0.lock();
        let used_bytes = state.used_bytes() + state.unreported_bytes.unwrap_or(0);
        let mut free_bytes = state.capacity.saturating_sub(used_bytes);
        let mut total_bytes = state.capacity;
        if let Some(quota) = state.quotas.get(dir) {
            let used_bytes = state.used_bytes_in(dir);
            free_bytes = free_bytes.min(quota.saturating_sub(used_bytes));
            total_bytes = used_bytes + free_bytes;
        }
        let (device, is_read_only) = state.mounted;
        let free_files = u64::MAX;
        Ok(Capacity {
            total_bytes,
            free_bytes,
            withheld_bytes: 0,
            free_files,
            device,
            is_read_only,
        })
    }

    fn pool(&self, _dir: &Path) -> io::Result<StoragePool> {
        let state = self.0.lock();
        let has_sizes_by_directory = !state.quotas.is_empty();
        Ok(StoragePool { has_sizes_by_directory, ..StoragePool::of_device(state.mounted.0) })
    }

    fn modified_at_secs(&self, _path: &Path) -> u64 {
        0
    }
}

#[derive(Debug)]
struct SimulatedLock {
    disk: SimulatedDisk,
    path: PathBuf,
    boot: u64,
}

impl Lock for SimulatedLock {}

impl Drop for SimulatedLock {
    fn drop(&mut self) {
        let mut state = self.disk.0.lock();
        if state.boot == self.boot {
            state.locks.remove(&self.path);
        }
    }
}

#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    inode: usize,
    boot: u64,
    access: Access,
}

/// What a file was opened for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Access {
    Read,
    Write,
    /// An unnamed file for reading and writing, which is deleted when it is closed.
    Spool,
}

impl Drop for SimulatedFile {
    fn drop(&mut self) {
        let mut state = self.disk.0.lock();
        if self.access == Access::Spool && state.boot == self.boot {
            state.drop_spool(self.inode);
        }
    }
}

impl SimulatedFile {
    /// Begins an operation on this file. Returns the locked disk state, and the fault to inject, if
    /// any.
    fn begin(&self, operation: Operation) -> io::Result<(MutexGuard<'_, State>, Option<Fault>)> {
        let mut state = self.disk.0.lock();
        if state.boot != self.boot || (self.access == Access::Read && operation != Operation::Read)
        {
            return Err(failure(EIO));
        }
        let fault = state.begin_on(operation, self.inode)?;
        Ok((state, fault))
    }

    /// Reads at `offset`. The disk is asked for whole units of `unit_bytes`, so a bad sector in one
    /// of those fails the read.
    fn read(&self, buffer: &mut [u8], offset: u64, unit_bytes: u64) -> io::Result<usize> {
        let (mut state, _) = self.begin(Operation::Read)?;
        let end = offset.saturating_add(buffer.len() as u64);
        let units = offset - offset % unit_bytes..end.next_multiple_of(unit_bytes);
        if state.inodes[self.inode].bad_sectors.range(units).next().is_some() {
            state.failed_reads += 1;
            let is_direct = unit_bytes == BAD_SECTOR_BYTES;
            let number = if is_direct { state.medium_error } else { EIO };
            let ordinal = state.failed_reads;
            while ordinal > state.max_failed_reads {
                MutexGuard::unlocked(&mut state, || std::thread::sleep(Duration::from_millis(5)));
            }
            return Err(failure(number));
        }
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let held = state.inodes[self.inode].cache.get(offset..).unwrap_or_default();
        let len = held.len().min(buffer.len());
        buffer[..len].copy_from_slice(&held[..len]);
        Ok(len)
    }
}

impl VolumeFile for SimulatedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read(buffer, offset, CACHED_AS_ONE_BYTES)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        let state = self.disk.0.lock();
        let is_worn = state.inodes.get(self.inode).is_some_and(|it| !it.bad_sectors.is_empty());
        drop(state);
        if is_worn { Ok(None) } else { self.read_at(buffer, offset).map(Some) }
    }

    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> Option<io::Result<usize>> {
        Some(self.read(buffer, offset, BAD_SECTOR_BYTES))
    }

    fn retry_delay(&self) -> Duration {
        Duration::ZERO
    }

    fn direct_alignment(&self) -> usize {
        BAD_SECTOR_BYTES as usize
    }

    fn identity(&self) -> Option<(u64, u64)> {
        Some((0, self.inode as u64))
    }

    fn write_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let (mut state, fault) = self.begin(Operation::Write)?;
        let bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        match fault {
            Some(Fault::WritesShort) => {
                state.write(self.inode, offset, &bytes[..bytes.len().div_ceil(2)])
            }
            Some(Fault::Tears) => {
                state.write(self.inode, offset, &bytes[..bytes.len() / 2])?;
                Err(failure(ENOSPC))
            }
            Some(Fault::Misdirects) => {
                let elsewhere = state.elsewhere(self.inode, offset);
                state.write(self.inode, elsewhere, &bytes)?;
                Ok(bytes.len())
            }
            _ => state.write(self.inode, offset, &bytes),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let (mut state, fault) = self.begin(Operation::Sync)?;
        if let Some(Fault::LosesPages { keeps_cache }) = fault {
            state.lose_pages(self.inode, keeps_cache);
            return Err(failure(EIO));
        }
        state.inodes[self.inode].sync();
        Ok(())
    }

    fn begin_writeback(&self, _range: Range<u64>) {
        // Nothing to do: the simulation already assumes that writeback may happen at any time.
    }

    fn forget_cached(&self, range: Range<u64>) -> io::Result<()> {
        let (mut state, _) = self.begin(Operation::Read)?;
        let start = usize::try_from(range.start).map_err(io::Error::other)?;
        let end = usize::try_from(range.end).unwrap_or(usize::MAX);
        state.inodes[self.inode].forget_cached(start..end);
        Ok(())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let (mut state, _) = self.begin(Operation::Truncate)?;
        let len = usize::try_from(len).map_err(io::Error::other)?;
        state.inodes[self.inode].free_bad_sectors_from(len as u64)?;
        state.inodes[self.inode].truncate(len);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.disk.0.lock();
        if state.boot != self.boot {
            return Err(failure(EIO));
        }
        state.alive()?;
        Ok(state.inodes[self.inode].cache.len() as u64)
    }
}
