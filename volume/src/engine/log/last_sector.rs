//! Moves the end of the log past a bad sector, where nothing can be appended.
//!
//! The sector is not overwritten, because it may become readable again, and its files with it. The
//! log skips the remaining bytes of the sector instead. The index must account for every byte of the
//! log, so it gets *fillers* for the skipped bytes: rows that look like tombstones, with keys that no
//! needle has. A filler has no record in the log, so the other replicas need not know of it. As after
//! a compaction, this replica's log begins anew.
//!
//! A crash can leave these states:
//! 1. Zeros follow the sector. They count as preallocation.
//! 2. The sidecar has the new start of the log, and the index has some of the rows. If the start is
//!    beyond the last row, opening the volume moves it back.
//! 3. A checkpoint covers all rows. Only then is a record appended after them.
//!
//! A file that itself ends inside the sector cannot grow, because ext4 would first have to read the
//! sector. It is then overwritten, but only for a write that no other volume can take.

use std::{
    io::{self, IoSlice},
    ops::Range,
};

use dulse_shared::{disk::DiskFailure, id::NeedleKey, wire::VolumeState};

use super::{fill::FillAhead, sidecar::LogStart, volume_log::Log};
use crate::{
    disk::{bad_sector_across, write_all_at},
    engine::{displaced::is_displaced, map::Entry, volume::Volume},
    format::{CURRENT_VERSION, IndexRow, Offset, RowSize, TOMBSTONE_LEN},
    replica::Event,
};

const FILLER_BYTES: u64 = TOMBSTONE_LEN as u64;

/// Whether `key` is among the highest ones, which fillers take.
pub(in crate::engine) fn is_filler_key(key: NeedleKey) -> bool {
    key.as_u64() > u64::MAX - u64::from(u32::MAX)
}

/// Makes room for an append if the log ends in a known bad sector. If that is not possible now, the
/// append fails. `is_needed_here` tells whether no other volume can take it.
pub(super) fn pass_bad_last_sector(
    log: &mut Log,
    volume: &Volume,
    is_needed_here: impl FnOnce() -> bool,
) {
    if !log.ends_in_bad_sector(volume) || !may_begin_anew(log, volume) {
        return;
    }
    // A compaction or a rebuild of the index follows the records of the log.
    let Some(_alone) = volume.compaction.try_lock() else { return };
    let skipped = match extend_file(log, volume) {
        Ok(skipped) => skipped,
        Err(error) => {
            tracing::warn!(volume = %volume.id(), "cannot write past a bad sector: {error}");
            if DiskFailure::Unreadable.caused(&error)
                && file_ends_in_bad_sector(volume)
                && is_needed_here()
                && let Err(error) = overwrite_sector(log, volume)
            {
                tracing::warn!(volume = %volume.id(), "cannot overwrite a bad sector: {error}");
            }
            return;
        }
    };
    match begin_after(log, volume, skipped) {
        Ok(()) => tracing::warn!(
            volume = %volume.id(),
            "the volume file ended in a bad sector: it continues at offset {}", log.end
        ),
        Err(error) => {
            log.idx_is_broken = true;
            volume.fail("writing past a bad sector", &error);
            log.replica.step(Event::DiskFailed, &mut Vec::new());
        }
    }
}

/// Whether every record is committed, so that none is truncated or sent again. The target of a
/// repair gets a new file instead, and the sectors of a stub can always be overwritten.
fn may_begin_anew(log: &Log, volume: &Volume) -> bool {
    log.replica.committed() >= log.replica.log().end
        && log.pending.len() == 0
        && !log.idx_is_broken
        && log.config.state != VolumeState::Repairing { target: volume.me.server }
        && volume.obstacle.condition().is_none()
        && !volume.is_foreign()
        && !is_displaced(volume)
        && volume.version() == CURRENT_VERSION
        && volume.published().dat.stub().is_none()
}

/// Makes the file end just after its bad sector, durably. Returns the range that the rows must cover.
fn extend_file(log: &mut Log, volume: &Volume) -> io::Result<Range<u64>> {
    log.idx.reopen(volume)?;
    if log.idx.stop_at_bad_sector() {
        return Err(io::Error::other("the index file must be rebuilt first"));
    }
    let dat = volume.published().dat.clone();
    let sector = bad_sector_across(&*dat, log.end)?;
    let sector = sector.ok_or_else(|| io::Error::other("it reads again"))?;
    let len = (sector.end + 1 - log.end).next_multiple_of(FILLER_BYTES);
    let end = Offset::from_bytes(log.end).and_then(|offset| volume.width.end_of(offset, len));
    let end = end.ok_or_else(|| io::Error::other("the volume file has its maximum size"))?;
    // The preallocated zeros may have bad sectors too.
    if dat.len()? > sector.end {
        dat.truncate(sector.end)?;
    }
    let zeros = vec![0; (end - sector.end) as usize];
    log.fill = FillAhead::at_rest(end);
    write_all_at(&*dat, &mut [IoSlice::new(&zeros)], sector.end)?;
    sync(log, volume)?;
    Ok(log.end..end)
}

fn file_ends_in_bad_sector(volume: &Volume) -> bool {
    let dat = volume.published().dat.clone();
    matches!(dat.len().and_then(|len| bad_sector_across(&*dat, len)), Ok(Some(_)))
}

/// Overwrites the bad sector in which the file ends. Its records stay corrupt until they are repaired.
fn overwrite_sector(log: &mut Log, volume: &Volume) -> io::Result<()> {
    let dat = volume.published().dat.clone();
    let sector = bad_sector_across(&*dat, log.end)?;
    let sector = sector.ok_or_else(|| io::Error::other("it reads again"))?;
    // Recovery must not read those records, and take them for a torn write.
    log.write_sidecar(volume)?;
    if log.checkpoint.dat_len != log.end {
        return Err(io::Error::other("no checkpoint covers its records"));
    }
    // Zeros would look like preallocation.
    let mut bytes = vec![0xff; (log.end - sector.start) as usize];
    bytes.resize((sector.end - sector.start) as usize, 0);
    write_all_at(&*dat, &mut [IoSlice::new(&bytes)], sector.start)?;
    log.fill = FillAhead::at_rest(log.end);
    log.fill.reaches(sector.end);
    sync(log, volume)?;
    tracing::warn!(
        volume = %volume.id(),
        "overwrote the bad sector at offset {}, because the volume file could not grow past it", sector.start
    );
    volume.ask_to_mend(None);
    Ok(())
}

fn sync(log: &mut Log, volume: &Volume) -> io::Result<()> {
    log.sync(volume).map_err(|failure| {
        log.replica.step(Event::DiskFailed, &mut Vec::new());
        io::Error::other(failure)
    })
}

/// Covers `skipped` with rows, and begins the log after them.
fn begin_after(log: &mut Log, volume: &Volume, skipped: Range<u64>) -> io::Result<()> {
    // The start is stored first, because recovery would count the rows as records of the log.
    log.start = LogStart { offset: skipped.end, index: log.indexed };
    log.replica.step(Event::Compacted { begin: log.indexed }, &mut Vec::new());
    log.write_sidecar(volume)?;
    let rows = filler_rows(volume, skipped.clone());
    log.idx.reopen(volume)?;
    log.idx.append(rows.iter().copied())?;
    let mut published = volume.published.write();
    for IndexRow { key, offset, size } in rows {
        published.map.insert(key, Entry { offset, size });
    }
    (published.end, log.end) = (skipped.end, skipped.end);
    drop(published);
    log.write_sidecar(volume)
}

/// Each row has its own key, so that the map can replace a lost index. The masters assign none of
/// the highest keys.
fn filler_rows(volume: &Volume, skipped: Range<u64>) -> Vec<IndexRow> {
    let published = volume.published();
    let keys = (1..=u64::MAX).rev().filter_map(NeedleKey::new);
    let unused = keys.filter(|key| published.map.lookup(*key).is_none());
    let offsets = skipped.step_by(TOMBSTONE_LEN).filter_map(Offset::from_bytes);
    offsets
        .zip(unused)
        .map(|(offset, key)| IndexRow { key, offset, size: RowSize::Tombstone })
        .collect()
}
