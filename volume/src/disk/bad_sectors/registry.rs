//! The known bad sectors of one disk, and the test that confirms a new one.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use dulse_shared::disk::DiskFailure;
use parking_lot::{Mutex, RwLock};
use rustix::io::Errno;

use crate::disk::file::{Disk, FileIdentity, OpenMode, VolumeFile};

/// The maximum number of bad sectors in one file. A disk with more is failing as a whole, and its
/// further errors stay ordinary ones.
const MAX_IN_FILE: usize = 1024;

/// What is known about a sector that was found to be bad.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Bad,
    /// The sector was written since, or is due for another try. The next read decides.
    Doubtful,
}

/// The bad sectors of a disk's files.
#[derive(Debug)]
pub(crate) struct BadSectors {
    disk: Arc<dyn Disk>,
    probe: Option<PathBuf>,
    /// Whether `files` ever had an entry. Every read of a healthy disk checks only this.
    has_any: AtomicBool,
    /// The sectors by file, and by their offset in it.
    files: RwLock<HashMap<FileIdentity, BTreeMap<u64, Verdict>>>,
    found: AtomicU64,
    /// Held while sectors are tested, so that concurrent readers share the slow reads.
    testing: Mutex<()>,
}

impl BadSectors {
    pub(super) fn new(disk: Arc<dyn Disk>, probe: Option<PathBuf>) -> Self {
        let (has_any, files, found, testing) = Default::default();
        Self { disk, probe, has_any, files, found, testing }
    }

    /// The number of bad sectors that this process has found, repaired ones included.
    pub(crate) fn found(&self) -> u64 {
        self.found.load(Ordering::Relaxed)
    }

    /// The number of found sectors that no read has shown to be repaired.
    pub(crate) fn unrepaired(&self) -> u64 {
        self.files.read().values().map(|sectors| sectors.len() as u64).sum()
    }

    pub(super) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// The file's first known sector that begins in `range`.
    pub(super) fn first_in(&self, file: FileIdentity, range: Range<u64>) -> Option<(u64, Verdict)> {
        let files = self.files.read();
        files.get(&file)?.range(range).next().map(|(offset, verdict)| (*offset, *verdict))
    }

    /// The offsets of the file's known sectors, in order.
    pub(super) fn all_in(&self, file: FileIdentity) -> Vec<u64> {
        self.files.read().get(&file).into_iter().flat_map(BTreeMap::keys).copied().collect()
    }

    /// Makes the next read try the file's known sectors that begin in `range` again.
    pub(super) fn doubt(&self, file: FileIdentity, range: Range<u64>) {
        if let Some(sectors) = self.files.write().get_mut(&file) {
            sectors.range_mut(range).for_each(|(_, verdict)| *verdict = Verdict::Doubtful);
        }
    }

    /// Forgets the file's sectors that begin in `range`.
    pub(super) fn forget(&self, file: FileIdentity, range: Range<u64>) {
        let mut files = self.files.write();
        let Some(sectors) = files.get_mut(&file) else { return };
        sectors.retain(|offset, _| !range.contains(offset));
        if sectors.is_empty() {
            files.remove(&file);
        }
    }

    /// Reads the whole sectors of `range` one by one, and records which are bad. Fails if an error
    /// cannot be attributed to single sectors.
    pub(super) fn test(
        &self,
        file: &dyn VolumeFile,
        identity: FileIdentity,
        range: Range<u64>,
    ) -> io::Result<()> {
        let _testing = self.testing.lock();
        let sector_bytes = file.direct_alignment();
        let mut room = MAX_IN_FILE.saturating_sub(self.all_in(identity).len());
        let mut suspects = Vec::new();
        for offset in range.step_by(sector_bytes) {
            match self.first_in(identity, offset..offset + 1) {
                Some((_, Verdict::Bad)) => {}
                Some(_) if self.fails(file, offset)? => self.condemn(identity, offset),
                Some(_) => self.forget(identity, offset..offset + 1),
                None if self.fails(file, offset)? => {
                    room = room.checked_sub(1).ok_or(Errno::IO)?;
                    suspects.push(offset);
                }
                None => {}
            }
        }
        if !suspects.is_empty() {
            std::thread::sleep(file.retry_delay());
        }
        for offset in suspects {
            if self.fails(file, offset)? {
                self.condemn(identity, offset);
                self.found.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    fn condemn(&self, file: FileIdentity, offset: u64) {
        self.files.write().entry(file).or_default().insert(offset, Verdict::Bad);
        self.has_any.store(true, Ordering::Release);
    }

    /// Whether the sector at `offset` gives an I/O error although the disk works.
    fn fails(&self, file: &dyn VolumeFile, offset: u64) -> io::Result<bool> {
        // Without direct I/O, no error can be attributed to a sector.
        match read_sector(file, offset).ok_or(Errno::IO)? {
            Ok(_) => Ok(false),
            Err(error) if DiskFailure::Unreadable.caused(&error) && self.disk_works() => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn disk_works(&self) -> bool {
        self.probe.as_ref().is_none_or(|path| {
            let probe = self.disk.open(path, OpenMode::Read);
            probe.is_ok_and(|file| matches!(read_sector(&*file, 0), Some(Ok(_))))
        })
    }
}

fn read_sector(file: &dyn VolumeFile, offset: u64) -> Option<io::Result<usize>> {
    file.read_direct_at(&mut vec![0; file.direct_alignment()], offset)
}
