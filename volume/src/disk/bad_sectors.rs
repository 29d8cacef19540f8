//! Finds the bad sectors of a disk, and confines read errors to them.
//!
//! A read through the page cache fails for up to 2 MiB around a bad sector, and a disk takes
//! seconds for each failure. So after an I/O error, [`SectorDisk`] treats that unit of the page
//! cache as *suspect*, and reads it with direct I/O, which fails only for the bytes that are bad.
//!
//! A *search* reads a range sector by sector, and remembers the sectors that fail. Reads of those
//! then fail at once, with an error that [`is_bad_sector`] recognizes, and reads near them bypass
//! the page cache. A read that fails searches its own range, unless a client waits for it. The
//! directory's worker searches the rest of each suspect unit.
//!
//! A dead disk or a loose cable must not pass for wear, because a bad sector counts as corruption
//! and may be overwritten. A sector is therefore bad only if it fails, another file of the disk
//! then reads, and it fails again seconds later. Every other error is returned unchanged.

mod file;
mod registry;

use std::{
    io::{self, IoSlice},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use self::file::SectorFile;
pub(crate) use self::registry::BadSectors;
use super::{
    FileStamp,
    file::{Capacity, DirEntry, Disk, Lock, OpenMode, VolumeFile, write_all_at},
};

/// The error of a read that begins in a bad sector.
#[derive(Debug, thiserror::Error)]
#[error("the disk cannot read the sector at offset {}", .0.start)]
struct BadSector(Range<u64>);

/// Whether a read failed because of a bad sector, and not because of the whole disk.
pub fn is_bad_sector(error: &io::Error) -> bool {
    bad_sector_of(error).is_some()
}

/// The offset in `file` after the bad sector that made the read at `offset` fail with `error`. Any
/// other error is returned.
pub(crate) fn end_of_bad_sector(
    file: &dyn VolumeFile,
    error: io::Error,
    offset: u64,
) -> io::Result<u64> {
    let sector = bad_sector_of(&error).ok_or(error)?;
    let stored = file.stub().map_or(offset, |stub| stub.stored_offset(offset));
    Ok(offset + sector.end.saturating_sub(stored))
}

/// The bad sector that has the bytes on both sides of `offset`, if there is one. A write cannot
/// begin or end there, and the file cannot be truncated there.
pub(crate) fn bad_sector_across(
    file: &dyn VolumeFile,
    offset: u64,
) -> io::Result<Option<Range<u64>>> {
    let (stored, at) = match file.stub() {
        Some(stub) => (&**stub.stored_file(), stub.stored_offset(offset)),
        None => (file, offset),
    };
    let Some(before) = at.checked_sub(1) else { return Ok(None) };
    let Err(error) = stored.read_at(&mut [0], before) else { return Ok(None) };
    let sector = bad_sector_of(&error).ok_or(error)?;
    let start = offset.saturating_sub(at - sector.start);
    Ok((sector.end > at).then_some(start..offset + (sector.end - at)))
}

/// Writes `bytes` at `offset`, except into a bad sector that they cover only partly. Returns the
/// range that was written.
pub(crate) fn write_unless_bad_edges(
    file: &dyn VolumeFile,
    bytes: &[u8],
    offset: u64,
) -> io::Result<Range<u64>> {
    let end = offset + bytes.len() as u64;
    let from = bad_sector_across(file, offset)?.map_or(offset, |sector| sector.end.min(end));
    let to = bad_sector_across(file, end)?.map_or(end, |sector| sector.start.max(from));
    let inner = &bytes[(from - offset) as usize..(to - offset) as usize];
    write_all_at(file, &mut [IoSlice::new(inner)], from)?;
    Ok(from..to)
}

/// The range of the bad sector that caused `error`, in the file that the disk stores.
fn bad_sector_of(error: &io::Error) -> Option<Range<u64>> {
    let BadSector(range) = error.get_ref()?.downcast_ref()?;
    Some(range.clone())
}

/// A disk whose files tell bad sectors from other errors.
#[derive(Debug)]
pub(crate) struct SectorDisk {
    disk: Arc<dyn Disk>,
    sectors: Arc<BadSectors>,
}

impl SectorDisk {
    /// Wraps `disk`. A read of the file `probe` shows that the disk still works. Without a probe
    /// any lasting error counts as a bad sector, so that is only for readers that change nothing.
    pub(crate) fn new(disk: Arc<dyn Disk>, probe: Option<PathBuf>) -> Self {
        let sectors = Arc::new(BadSectors::new(disk.clone(), probe));
        Self { disk, sectors }
    }

    pub(crate) fn sectors(&self) -> &Arc<BadSectors> {
        &self.sectors
    }
}

impl Disk for SectorDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn VolumeFile>> {
        let file = SectorFile::new(self.disk.open(path, mode)?, self.sectors.clone());
        // A new file may have the inode of a removed one.
        file.forget_sectors_beyond_end();
        Ok(Arc::new(file))
    }

    /// Returns a plain file: its data is checksummed, and can be sent again.
    fn spool(&self, dir: &Path) -> io::Result<Arc<dyn VolumeFile>> {
        self.disk.spool(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        self.disk.resolve(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.disk.lock(path)
    }

    fn is_there(&self, path: &Path) -> io::Result<bool> {
        self.disk.is_there(path)
    }

    fn stamp(&self, path: &Path) -> io::Result<Option<FileStamp>> {
        self.disk.stamp(path)
    }

    fn room(&self, dir: &Path) -> io::Result<Capacity> {
        self.disk.room(dir)
    }

    fn modified_at_secs(&self, path: &Path) -> u64 {
        self.disk.modified_at_secs(path)
    }
}

#[cfg(test)]
mod tests;
