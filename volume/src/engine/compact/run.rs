//! Runs one compaction from start to end.
//!
//! It copies, syncs, reads back and compares the live needles. Only then does it swap the files,
//! and only after that release the old one. A failure before the swap leaves the volume unchanged.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use dulse_shared::{
    capacity::Work,
    wire::{Condition, Conversion},
};

use super::{
    copy::Copy,
    error::CompactionError,
    keep::{Keeper, Saving, spare_saved_files},
};
use crate::{
    disk::Claim,
    engine::{
        base::{base_of, may_switch},
        displaced::is_displaced,
        key_floor::keeps_tombstones,
        log::Log,
        volume::Volume,
    },
    erasure::{BaseReader, ROW_BYTES},
    format::TOMBSTONE_LEN,
};

/// The maximum bytes left for a compaction's last round of copying, which blocks writes for a few
/// milliseconds.
const LAST_ROUND_BYTES: u64 = 1 << 20;
/// The maximum number of rounds in which a compaction catches up with new writes. Each is shorter
/// than the last, unless writes arrive faster than they are copied.
const MAX_ROUNDS: u32 = 16;

/// The result of a compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compacted {
    /// The length of the volume file before the compaction, in bytes.
    pub before_bytes: u64,
    /// The length of the volume file after the compaction, in bytes.
    pub after_bytes: u64,
    /// The number of needles that were deleted because they had expired.
    pub expired: u64,
    /// How long writes were blocked at the end of the compaction.
    pub writes_stopped: Duration,
}

impl Volume {
    /// Copies the live needles into a new file, which replaces the old one. Reads and writes
    /// continue, except that writes block while at most the last megabyte is copied.
    ///
    /// `pace` is called with the number of bytes read. It may sleep to throttle the compaction, or
    /// return `false` to cancel it.
    pub fn compact(
        self: &Arc<Self>,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Compacted, CompactionError> {
        rewrite(self, Output::Compacted, Saving::IfPossible, pace)
    }
}

/// The kind of volume file that a compaction produces.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Output<'a> {
    /// A full replica without the garbage of the current one.
    Compacted,
    /// A full replica, decoded from the shards of an erasure-coded volume.
    Decoded,
    /// A stub, which reads its needles from these shards.
    Stub(&'a BaseReader),
}

impl Output<'_> {
    /// Checks that the configuration still calls for this kind of output. The masters retire a shard
    /// generation once the members have accepted an epoch without it, so the check is repeated
    /// under the log's lock before the swap.
    fn check(self, volume: &Volume, log: &Log) -> Result<(), CompactionError> {
        let may_be_sealed = match self {
            Self::Compacted => awaits_rewrite(volume, log),
            Self::Decoded => false,
            Self::Stub(_) => may_switch(volume),
        };
        if !may_be_sealed {
            volume.check_takes_deletes()?;
        }
        let config = &log.config;
        let base = base_of(volume);
        let conversion = Conversion::of(config.coding.as_deref(), base);
        match self {
            Self::Compacted if base.is_none() => Ok(()),
            Self::Compacted => Err(io::Error::other("the volume is erasure-coded").into()),
            Self::Decoded if conversion == Conversion::Decode => Ok(()),
            Self::Stub(new) if conversion == Conversion::Switch(new.descriptor.generation) => {
                Ok(())
            }
            Self::Decoded | Self::Stub(_) => {
                Err(io::Error::other("the volume's coding state has changed").into())
            }
        }
    }
}

/// Whether a sealed replica has lost its index. It cannot be copied, and so stays sealed, until it
/// is compacted. All of its indexed records must be committed, because a compaction is final.
fn awaits_rewrite(volume: &Volume, log: &Log) -> bool {
    volume.has_lost_index.load(Ordering::Relaxed)
        && volume.condition() == Condition::Sealed
        && log.replica.committed() >= log.indexed
}

/// Replaces a full replica by a stub, or a stub by a full replica, as a compaction.
pub(crate) fn convert(
    volume: &Arc<Volume>,
    output: Output<'_>,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<(), CompactionError> {
    rewrite(volume, output, Saving::IfPossible, pace).map(drop)
}

pub(crate) fn rewrite(
    volume: &Arc<Volume>,
    output: Output<'_>,
    saving: Saving,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<Compacted, CompactionError> {
    let _alone = volume.compaction.try_lock().ok_or(CompactionError::Busy)?;
    output.check(volume, &volume.log())?;
    spare_saved_files(volume, saving, compacted_bytes(volume))?;
    let claim = claim_space(volume, output)?;
    let mut keeper = Keeper::new(volume, saving)?;
    // Stop if the files are displaced, because their restore waits for the compaction lock.
    let pace = &mut |bytes| !is_displaced(volume) && pace(bytes);
    let compacted = copy_and_swap(volume, output, &claim, &mut keeper, pace);
    match &compacted {
        Err(error) => {
            abort(volume, keeper);
            let damaged =
                if let CompactionError::Damaged { key, .. } = error { Some(*key) } else { None };
            volume.ask_to_mend(damaged);
        }
        Ok(_) => {
            if let Err(error) = volume.checkpoint() {
                tracing::warn!(
                    volume = %volume.id(),
                    "cannot write the volume's recovery checkpoint after a vacuum: {error}; the \
                     next start may take longer"
                );
            }
        }
    }
    compacted
}

/// The size of the files that a compaction would write now, if it kept every tombstone. Those of the
/// collection `s3` are left out, because nearly all of them are dropped.
pub(crate) fn compacted_bytes(volume: &Volume) -> u64 {
    let (counters, keys) = {
        let published = volume.published();
        (published.counters, published.keys() as u64)
    };
    let tombstones = if keeps_tombstones(volume) && !volume.collection().is_s3() {
        keys.saturating_sub(counters.live_needles)
    } else {
        0
    };
    let framing = volume.superblock.first_needle_offset().as_bytes();
    let index_bytes = (counters.live_needles + tombstones) * volume.width.row_len() as u64;
    framing + counters.live_bytes + tombstones * TOMBSTONE_LEN as u64 + index_bytes
}

/// Reserves disk space for the compaction's output. The claim does not cover concurrent writes,
/// whose size is not known yet.
fn claim_space(volume: &Volume, output: Output<'_>) -> Result<Claim, CompactionError> {
    let space = volume.dir.space();
    match output {
        Output::Compacted => space.claim_for_rewrite(compacted_bytes(volume)).map_err(|error| {
            CompactionError::NoRoom { needed: error.needed_bytes, free: error.usable_bytes }
        }),
        Output::Decoded => Ok(space.claim(Work::Placement, compacted_bytes(volume))?),
        Output::Stub(base) => {
            let bytes_per_row = (ROW_BYTES + volume.width.row_len()) as u64;
            Ok(space.claim_for_rewrite(base.descriptor.rows.saturating_mul(bytes_per_row))?)
        }
    }
}

fn copy_and_swap(
    volume: &Arc<Volume>,
    output: Output<'_>,
    claim: &Claim,
    keeper: &mut Keeper<'_>,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<Compacted, CompactionError> {
    let before_bytes = volume.published().end;
    let level = volume.dir.space().level();
    let old_file = Arc::downgrade(&volume.published().dat);
    let mut copy = Copy::begin(volume, claim)?;
    match output {
        Output::Compacted | Output::Decoded => copy.copy_live(pace)?,
        Output::Stub(base) => copy.take_base(base)?,
    }
    copy.keep_tombstones(pace)?;
    copy.kept_after = keeper.keep(pace)?;
    let mut rounds = 0;
    // Loop, because `announce` takes several syncs, during which much may be written.
    let (mut log, stopped_at) = loop {
        catch_up(&mut copy, &mut rounds)?;
        announce(volume, &copy)?;
        let log = volume.log();
        // `log.end` includes the uncommitted records.
        if copy.left_bytes_until(log.end) <= LAST_ROUND_BYTES {
            break (log, volume.clock().boot());
        }
    };
    output.check(volume, &log)?;
    copy.copy_log(&mut |_| true)?;
    let after_bytes = copy.len;
    let expired = copy.expired;
    let replaced = copy.swap(&mut log)?;
    drop(log);
    let writes_stopped = volume.clock().since(stopped_at);
    drop(replaced);
    if matches!(output, Output::Compacted) {
        volume.dir.space().watch_vacuum(level, after_bytes, old_file);
    }
    Ok(Compacted { before_bytes, after_bytes, expired, writes_stopped })
}

/// Adds the new files to the sidecar, so that recovery can use whichever files it finds.
fn announce(volume: &Volume, copy: &Copy<'_>) -> Result<(), CompactionError> {
    copy.idx.sync()?;
    let mut log = volume.log();
    log.next = Some(copy.facts(&log));
    Ok(log.write_sidecar(volume)?)
}

/// Removes the new files, unless the volume has failed and recovery may need them.
fn abort(volume: &Volume, keeper: Keeper<'_>) {
    let mut log = volume.log();
    if volume.condition() == Condition::Failed {
        return;
    }
    log.next = None;
    let disk = volume.dir.files();
    let dir = volume.dir.path();
    for path in [volume.name.compacted_dat(dir), volume.name.compacted_idx(dir)] {
        // A file that stays is removed by the next start, or overwritten.
        drop(disk.remove(&path));
    }
    drop(log);
    keeper.undo();
}

/// Copies newly committed records in rounds until little is left, or fails after `MAX_ROUNDS`.
fn catch_up(copy: &mut Copy<'_>, rounds: &mut u32) -> Result<(), CompactionError> {
    loop {
        *rounds += 1;
        if *rounds > MAX_ROUNDS {
            return Err(CompactionError::Outrun);
        }
        copy.copy_log(&mut |_| true)?;
        if copy.left_bytes_until(copy.volume.published().end) <= LAST_ROUND_BYTES {
            return Ok(());
        }
    }
}
