//! Decides which writes a data directory admits, by the capacity model of
//! [`dulse_shared::capacity`].
//!
//! Work is admitted by the *available* space. Trash counts as available, so admitted work purges
//! the trash that it needs before it writes; a refusal purges nothing. All methods that admit or
//! count may block on the disk.

mod quota;
mod spool;
#[cfg(test)]
mod tests;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

use dulse_shared::{capacity::Work, clock::BootTime, platform::StoragePool};
use parking_lot::{Mutex, MutexGuard};

pub(crate) use self::spool::{SpaceShortage, SpoolClaim};
use super::{
    capacity::{FileSystemSpace, FileSystems, SpaceCounters},
    file::{Capacity, Disk, VolumeFile},
    releases::{Level, VacuumWatch, VacuumYield},
    trash::{Trash, TrashLedger, purge_oldest},
};
use crate::config::MinFreeSpace;

/// The size of a vacuum's output below which its yield is not watched, because other writes to the
/// disk would hide it.
const WATCHED_FROM_BYTES: u64 = 1 << 20;

/// A data directory's view of its file system's space.
#[derive(Debug)]
pub(crate) struct DirSpace {
    files: Arc<dyn Disk>,
    path: PathBuf,
    device: u64,
    pool: StoragePool,
    reserve: MinFreeSpace,
    file_system: Arc<FileSystemSpace>,
    /// The accounting of the storage pool, which is `file_system` unless the directory has a size of its own.
    whole_pool: Arc<FileSystemSpace>,
    trash: Arc<TrashLedger>,
    refusal: Mutex<Option<quota::Refusal>>,
}

/// The error for work that needs more disk space than is available.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "not enough free space in {dir}: {needed_bytes} bytes are needed, but {usable_bytes} are \
     available above the reserve: free disk space or add a disk"
)]
pub(crate) struct NoSpace {
    dir: PathBuf,
    pub(crate) needed_bytes: u64,
    pub(crate) usable_bytes: u64,
}

impl From<NoSpace> for io::Error {
    fn from(error: NoSpace) -> Self {
        Self::new(io::ErrorKind::StorageFull, error)
    }
}

impl DirSpace {
    /// Measures the directory's file system, and counts its trash.
    pub(super) fn open(
        files: &Arc<dyn Disk>,
        path: &Path,
        reserve: MinFreeSpace,
        file_systems: &FileSystems,
    ) -> io::Result<Self> {
        let device = files.room(path)?.device;
        let pool = files.pool(path)?;
        let file_system = file_systems.of_dir(pool, path);
        let whole_pool = file_systems.of_pool(pool);
        let space =
            Self { device, pool, file_system, whole_pool, ..Self::unusable(files, path, reserve) };
        space.file_system.add_trash(&space.trash);
        space.trash.recount();
        space.measure()?;
        Ok(space)
    }

    /// A placeholder without any free space, for a directory that cannot be opened.
    pub(super) fn unusable(files: &Arc<dyn Disk>, path: &Path, reserve: MinFreeSpace) -> Self {
        let trash = Arc::new(TrashLedger::new(Trash::of(files.clone(), path)));
        let files = files.clone();
        let path = path.to_owned();
        let pool = StoragePool::of_device(0);
        let (file_system, whole_pool, refusal) = Default::default();
        Self { files, path, device: 0, pool, reserve, file_system, whole_pool, trash, refusal }
    }

    pub(super) fn device(&self) -> u64 {
        self.device
    }

    /// Identifies the disks that hold the directory. Subvolumes and datasets of one pool share it.
    pub(crate) fn pool_id(&self) -> u64 {
        self.pool.id
    }

    /// Does what is due after a periodic measurement. Blocks.
    pub(super) fn tick(&self, now: BootTime) {
        self.file_system.tick(now);
        self.test_refusal(now);
    }

    pub(super) fn counts(&self) -> SpaceCounters {
        *self.file_system.counts()
    }

    pub(super) fn measure(&self) -> io::Result<Capacity> {
        self.file_system.measure(self.device, || self.files.room(&self.path))
    }

    /// Whether the file system reports neither a size nor free space, as ramfs and some FUSE file
    /// systems do.
    pub(crate) fn has_unknown_size(&self) -> bool {
        let measured = self.counts().measured;
        (measured.total_bytes, measured.free_bytes) == (0, 0)
    }

    /// The free space that the file system keeps for root or for itself, as last measured.
    pub(crate) fn withheld_bytes(&self) -> u64 {
        self.counts().measured.withheld_bytes
    }

    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.reserve.bytes(self.counts().measured.total_bytes)
    }

    /// Free space plus purgeable trash, minus the claims of running jobs.
    pub(crate) fn available_bytes(&self) -> u64 {
        self.counts().available_bytes()
    }

    /// Whether `work` could write `bytes` now. It never blocks.
    pub(crate) fn admits(&self, work: Work, bytes: u64) -> bool {
        let counts = self.counts();
        let must_leave = work.must_leave(self.reserve.bytes(counts.measured.total_bytes));
        counts.available_bytes() >= must_leave.saturating_add(bytes)
    }

    /// The largest claim that [`Self::claim_for_rewrite`] would get now.
    pub(crate) fn rewritable_bytes(&self) -> u64 {
        self.available_bytes().saturating_sub(self.rewrite_must_leave())
    }

    /// The unclaimed free space above the reserve, which can be written without a purge of the trash.
    pub(crate) fn spare_bytes(&self) -> u64 {
        let counts = self.counts();
        counts
            .free_bytes()
            .saturating_sub(counts.claimed_bytes)
            .saturating_sub(self.reserve_bytes())
    }

    /// Purges trash until `bytes` fit above the floor, which is the free space that even a vacuum
    /// should leave.
    pub(crate) fn clear_for(&self, bytes: u64) {
        self.purge_until_free(bytes.saturating_add(self.must_leave(Work::Reclaim)));
    }

    /// Counts `bytes` that are about to be written and cannot be refused.
    pub(crate) fn take(&self, bytes: u64) {
        self.clear_for(bytes);
        self.file_system.counts().taken_bytes += bytes;
    }

    /// Counts `bytes` that are about to be written, if `work` may write them.
    pub(crate) fn try_take(&self, work: Work, bytes: u64) -> Result<(), NoSpace> {
        self.admit(bytes, self.must_leave(work))?.taken_bytes += bytes;
        Ok(())
    }

    /// Reserves `bytes` of disk space for a job, if `work` may write that much.
    pub(crate) fn claim(self: &Arc<Self>, work: Work, bytes: u64) -> Result<Claim, NoSpace> {
        self.refresh();
        self.claim_leaving(bytes, self.must_leave(work))
    }

    /// Reserves `bytes` for a vacuum, or for a switch to a stub. Both free more than they take as
    /// soon as they end, so even on a nearly full disk they may use half of the available space.
    pub(crate) fn claim_for_rewrite(self: &Arc<Self>, bytes: u64) -> Result<Claim, NoSpace> {
        self.refresh();
        self.claim_leaving(bytes, self.rewrite_must_leave())
    }

    /// Takes the lock that allows one vacuum per storage pool. `None` if another vacuum holds it for
    /// longer than `limit`.
    pub(crate) fn vacuum_turn(&self, limit: Duration) -> Option<MutexGuard<'_, ()>> {
        self.whole_pool.vacuuming.try_lock_for(limit)
    }

    /// The level of the free space, which [`Self::watch_vacuum`] needs from before the vacuum.
    pub(crate) fn level(&self) -> Level {
        self.counts().level()
    }

    /// Begins to watch whether a snapshot keeps the file that a vacuum has replaced.
    pub(crate) fn watch_vacuum(
        &self,
        before: Level,
        written_bytes: u64,
        old: Weak<dyn VolumeFile>,
    ) {
        if self.pool.has_snapshots && written_bytes >= WATCHED_FROM_BYTES {
            // Other programs may have taken space during the vacuum.
            let level = before.min(self.level());
            self.file_system.watch_vacuum(VacuumWatch::new(level, written_bytes, old));
        }
    }

    pub(crate) fn vacuum_yield(&self) -> VacuumYield {
        self.counts().vacuum_yield
    }

    pub(crate) fn trash(&self) -> &TrashLedger {
        &self.trash
    }

    /// Runs `action`, which moves files to the trash, and then counts the new trash as available
    /// space.
    pub(crate) fn move_to_trash<T>(&self, action: impl FnOnce(&Trash) -> T) -> T {
        let result = self.trash.move_in(action);
        self.file_system.recount_trash();
        result
    }

    /// Whether trash occupies the reserve. It never blocks.
    pub(crate) fn has_trash_in_reserve(&self) -> bool {
        self.counts().trash_to_purge_for(self.reserve_bytes()) > 0
    }

    /// Purges the trash that occupies the reserve, so that writes rarely have to wait for a purge, and the masters
    /// and other programs on the disk find their space.
    pub(crate) fn clear_reserve(&self) {
        self.purge_until_free(self.reserve_bytes());
    }

    /// Purges what has expired at `now_ns`, and torn tails if nothing else restores the reserve.
    pub(crate) fn purge_expired(&self, now_ns: u64, keep_deleted: Duration) {
        let _purging = self.file_system.purging.lock();
        self.trash.recount();
        self.trash.purge_expired(now_ns, keep_deleted, &mut || {
            self.refresh();
            !self.admits(Work::Placement, 0)
        });
        self.refresh();
    }

    /// Purges the entries of the trash that have these paths.
    pub(crate) fn purge_listed(&self, paths: &[String]) {
        let _purging = self.file_system.purging.lock();
        self.trash.purge_listed(paths);
        self.refresh();
    }

    fn must_leave(&self, work: Work) -> u64 {
        work.must_leave(self.reserve_bytes())
    }

    fn rewrite_must_leave(&self) -> u64 {
        self.must_leave(Work::Reclaim).min(self.available_bytes() / 2)
    }

    /// Measures the free space again. On a failure the last measurement stands, and
    /// [`super::DataDir::measure`] reports the error.
    fn refresh(&self) {
        drop(self.measure());
    }

    fn claim_leaving(self: &Arc<Self>, bytes: u64, must_leave: u64) -> Result<Claim, NoSpace> {
        self.admit(bytes, must_leave)?.claimed_bytes += bytes;
        let overrun_must_leave = must_leave.min(self.must_leave(Work::Reclaim)) / 2;
        Ok(Claim { space: self.clone(), left_bytes: Mutex::new(bytes), overrun_must_leave })
    }

    /// Checks that writing `bytes` leaves `must_leave` available, and purges trash as needed.
    /// Returns the locked counters for the caller to update.
    fn admit(&self, bytes: u64, must_leave: u64) -> Result<MutexGuard<'_, SpaceCounters>, NoSpace> {
        let wanted = bytes.saturating_add(must_leave);
        if self.available_bytes() >= wanted {
            self.purge_until_free(wanted);
        }
        // A purge may have failed, and others may have been admitted meanwhile.
        let counts = self.file_system.counts();
        if counts.available_bytes() >= wanted {
            return Ok(counts);
        }
        let usable_bytes = counts.available_bytes().saturating_sub(must_leave);
        Err(NoSpace { dir: self.path.clone(), needed_bytes: bytes, usable_bytes })
    }

    /// Purges this file system's trash until `bytes` are free in addition to the claimed space, or
    /// no trash is left.
    fn purge_until_free(&self, bytes: u64) {
        if self.counts().trash_to_purge_for(bytes) == 0 {
            return;
        }
        let _purging = self.file_system.purging.lock();
        self.refresh();
        // Go by file sizes instead of measuring after each file: some file systems free blocks with
        // a delay.
        let missing_bytes = self.counts().trash_to_purge_for(bytes);
        if missing_bytes > 0 {
            purge_oldest(&self.file_system.trashes(), missing_bytes);
            self.refresh();
        }
    }
}

/// Disk space that is reserved for one job. Dropping the claim releases what the job has not
/// written.
#[derive(Debug)]
pub(crate) struct Claim {
    space: Arc<DirSpace>,
    left_bytes: Mutex<u64>,
    /// The available bytes that the job must leave when it exceeds its claim: at most half the
    /// floor. Sizes are estimates, and a job that is nearly done should not fail for a few bytes.
    overrun_must_leave: u64,
}

impl Claim {
    /// Counts `bytes` that the job is about to write.
    pub(crate) fn consume(&self, bytes: u64) -> Result<(), NoSpace> {
        // Other programs may have taken free space since the claim was made.
        self.space.purge_until_free(self.overrun_must_leave);
        let mut left_bytes = self.left_bytes.lock();
        let covered = bytes.min(*left_bytes);
        let mut counts = match bytes - covered {
            0 => self.space.file_system.counts(),
            overrun => self.space.admit(overrun, self.overrun_must_leave)?,
        };
        counts.claimed_bytes -= covered;
        counts.taken_bytes += bytes;
        *left_bytes -= covered;
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.space.file_system.counts().claimed_bytes -= *self.left_bytes.get_mut();
    }
}
