//! The known bad sectors of one disk, and the search that confirms new ones.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use dulse_shared::disk::{DiskFailure, parent};
use parking_lot::{Mutex, RwLock};
use rustix::io::Errno;

use crate::disk::file::{CACHED_AS_ONE_BYTES, Disk, FileIdentity, OpenMode, VolumeFile};

/// The maximum number of bad sectors in one file. A disk with more is failing as a whole, and its
/// further errors stay ordinary ones.
const MAX_IN_FILE: usize = 1024;
/// The maximum number of suspect units that wait for their search. Every read of a dead disk would
/// add one.
const MAX_SUSPECT_UNITS: usize = 1024;
/// How many other files are read if the probe fails, which may itself lie on a bad sector.
const MAX_OTHER_PROBES: usize = 3;

/// What is known about a sector that was found to be bad.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Bad,
    /// The sector was written since, or is due for another try. The next read decides.
    Doubtful,
}

/// The bad sectors of a disk's files.
#[derive(Debug)]
pub(crate) struct BadSectors {
    disk: Arc<dyn Disk>,
    probe: Option<PathBuf>,
    /// Whether the disk ever had a suspect unit or a bad sector. Every read of a healthy disk checks only this.
    has_any: AtomicBool,
    /// The sectors by file, and by their offset in it.
    files: RwLock<HashMap<FileIdentity, BTreeMap<u64, Verdict>>>,
    found: AtomicU64,
    /// The units of the page cache in which a read has failed and that await their search, by file
    /// and offset.
    suspect_units: RwLock<BTreeMap<(FileIdentity, u64), Weak<dyn VolumeFile>>>,
    /// Held during a search, so that concurrent searches share the slow reads.
    searching: Mutex<()>,
}

impl BadSectors {
    pub(super) fn new(disk: Arc<dyn Disk>, probe: Option<PathBuf>) -> Self {
        let (has_any, files, found, suspect_units, searching) = Default::default();
        Self { disk, probe, has_any, files, found, suspect_units, searching }
    }

    /// The number of bad sectors that this process has found, repaired ones included.
    pub(crate) fn found(&self) -> u64 {
        self.found.load(Ordering::Relaxed)
    }

    /// The number of found sectors that no read has shown to be repaired.
    pub(crate) fn unrepaired(&self) -> u64 {
        self.files.read().values().map(|sectors| sectors.len() as u64).sum()
    }

    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// The offset of the file's first known sector that begins in `range`.
    pub(super) fn first_in(&self, file: FileIdentity, range: Range<u64>) -> Option<u64> {
        self.files.read().get(&file)?.range(range).next().map(|(offset, _)| *offset)
    }

    /// Whether a known sector begins in `range`, or a suspect unit overlaps it.
    pub(super) fn may_have_bad_sector_in(&self, file: FileIdentity, range: Range<u64>) -> bool {
        let units = (file, unit_of(range.start))..(file, range.end);
        self.suspect_units.read().range(units).next().is_some()
            || self.first_in(file, range).is_some()
    }

    /// Records that a read of `range` through the page cache has failed.
    pub(super) fn suspect(
        &self,
        file: &Arc<dyn VolumeFile>,
        identity: FileIdentity,
        range: Range<u64>,
    ) {
        let mut units = self.suspect_units.write();
        let room = MAX_SUSPECT_UNITS.saturating_sub(units.len());
        let starts = (unit_of(range.start)..range.end).step_by(CACHED_AS_ONE_BYTES as usize);
        units.extend(starts.take(room).map(|start| ((identity, start), Arc::downgrade(file))));
        self.has_any.store(true, Ordering::Release);
    }

    /// Searches one suspect unit, which can take minutes. `None` if there is none.
    pub(crate) fn search_suspect_unit(&self) -> Option<io::Result<()>> {
        let (unit, file) =
            self.suspect_units.read().first_key_value().map(|(unit, it)| (*unit, it.upgrade()))?;
        let (identity, start) = unit;
        let searched = file.map_or(Ok(()), |file| {
            self.search(&*file, identity, start..file.len()?.min(start + CACHED_AS_ONE_BYTES))
        });
        self.suspect_units.write().remove(&unit);
        Some(searched)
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

    /// Whether the sector at `offset` is known to be bad. A doubtful one is read again.
    pub(super) fn is_bad(
        &self,
        file: &dyn VolumeFile,
        identity: FileIdentity,
        offset: u64,
    ) -> io::Result<bool> {
        let verdict = self.files.read().get(&identity).and_then(|it| it.get(&offset).copied());
        if verdict != Some(Verdict::Doubtful) {
            return Ok(verdict.is_some());
        }
        let is_bad = self.fails(file, offset)?;
        if is_bad {
            self.condemn(identity, offset);
        } else {
            self.forget(identity, offset..offset + 1);
        }
        Ok(is_bad)
    }

    /// Reads the sectors that begin in `range` one by one, and records which are bad. Fails if an
    /// error cannot be attributed to single sectors.
    pub(super) fn search(
        &self,
        file: &dyn VolumeFile,
        identity: FileIdentity,
        range: Range<u64>,
    ) -> io::Result<()> {
        let _searching = self.searching.lock();
        let mut room = MAX_IN_FILE.saturating_sub(self.all_in(identity).len());
        let mut failed_once = Vec::new();
        for offset in range.step_by(file.direct_alignment()) {
            if !self.is_bad(file, identity, offset)? && self.fails(file, offset)? {
                room = room.checked_sub(1).ok_or(Errno::IO)?;
                failed_once.push(offset);
            }
        }
        if !failed_once.is_empty() {
            std::thread::sleep(file.retry_delay());
        }
        for offset in failed_once {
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

    /// Whether the disk returns the first sector of the probe, or of another file beside it.
    fn disk_works(&self) -> bool {
        let Some(probe) = &self.probe else { return true };
        let reads = |path: &Path| {
            let file = self.disk.open(path, OpenMode::Read);
            // An empty file reads without the disk.
            file.is_ok_and(|file| matches!(read_sector(&*file, 0), Some(Ok(1..))))
        };
        let dir = parent(probe);
        reads(probe)
            || self.disk.list(dir).is_ok_and(|entries| {
                let paths = entries.iter().filter(|it| !it.is_dir).map(|it| dir.join(&it.name));
                paths.filter(|path| path != probe).take(MAX_OTHER_PROBES).any(|path| reads(&path))
            })
    }
}

/// The start of the page cache's unit that has `offset`.
fn unit_of(offset: u64) -> u64 {
    offset - offset % CACHED_AS_ONE_BYTES
}

fn read_sector(file: &dyn VolumeFile, offset: u64) -> Option<io::Result<usize>> {
    file.read_direct_at(&mut vec![0; file.direct_alignment()], offset)
}
