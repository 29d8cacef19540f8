//! Tells a bad sector in a master's file from a dead disk or a loose cable, which can give the same
//! error.
//!
//! A sector is bad only if it fails twice, seconds apart, and a test file in its directory can be
//! written and read after each failure. All I/O here is blocking.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path, thread, time::Duration};

use dulse_shared::disk::{DiskFailure, parent, probe::DiskProbe};

/// The time between the two reads of a sector, in which a link that was reset comes back.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const BLOCK_BYTES: usize = 4_096;

/// The offset of the first block that a bad sector makes unreadable in the file at `path`. `None`
/// if there is no such block, or if there is any doubt.
pub(crate) fn find(path: &Path) -> Option<u64> {
    let file = File::open(path).ok()?;
    let read = |offset| file.read_at(&mut [0; BLOCK_BYTES], offset).map(drop);
    let disk_works = || DiskProbe::of(parent(path)).test().is_ok();
    find_with(file.metadata().ok()?.len(), read, disk_works, || thread::sleep(RETRY_PAUSE))
}

fn find_with(
    file_bytes: u64,
    read: impl Fn(u64) -> io::Result<()>,
    disk_works: impl Fn() -> bool,
    pause: impl FnOnce(),
) -> Option<u64> {
    let mut offsets = (0..file_bytes).step_by(BLOCK_BYTES);
    let (offset, error) = offsets.find_map(|offset| Some((offset, read(offset).err()?)))?;
    if !DiskFailure::Unreadable.caused(&error) || !disk_works() {
        return None;
    }
    pause();
    (read(offset).is_err_and(|error| DiskFailure::Unreadable.caused(&error)) && disk_works())
        .then_some(offset)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use rustix::io::Errno;

    use super::*;

    const SECTOR: u64 = 8_192;

    /// What a disk does at one time: the error at `SECTOR`, and whether another file reads.
    type Disk = (Option<Errno>, bool);
    const WORN: Disk = (Some(Errno::IO), true);
    const DEAD: Disk = (Some(Errno::IO), false);
    const HEALTHY: Disk = (None, true);

    fn found(before_pause: Disk, after_pause: Disk) -> Option<u64> {
        let disk = Cell::new(before_pause);
        let read = |offset| match disk.get() {
            (Some(errno), _) if offset == SECTOR => Err(errno.into()),
            _ => Ok(()),
        };
        find_with(SECTOR * 2, read, || disk.get().1, || disk.set(after_pause))
    }

    #[test]
    fn a_sector_is_bad_only_if_it_fails_twice_while_the_disk_works() {
        assert_eq!(found(WORN, WORN), Some(SECTOR));
        let medium_error = (Some(Errno::NODATA), true);
        assert_eq!(found(medium_error, medium_error), Some(SECTOR));
        let forbidden = (Some(Errno::ACCESS), true);
        for (before, after) in [
            (HEALTHY, HEALTHY),
            (WORN, HEALTHY),
            (DEAD, DEAD),
            (DEAD, WORN),
            (WORN, DEAD),
            (forbidden, WORN),
            (WORN, forbidden),
        ] {
            assert_eq!(found(before, after), None, "{before:?}, then {after:?}");
        }
    }
}
