//! One compaction from start to end.
//!
//! Copy, sync, read back, compare what lives; only then swap, and only then let the old file go. Whatever goes
//! wrong before the swap leaves the volume as it was.

use std::{io, sync::Arc, time::Duration};

use dulse_shared::{
    capacity::Work,
    id::NeedleKey,
    wire::{Condition, Conversion, VolumeConfig},
};

use super::copy::Copy;
use crate::{
    disk::{Claim, NoSpace},
    engine::{
        base::{base_of, may_switch},
        log::WriteError,
        volume::{Refusal, Volume},
    },
    erasure::{BaseReader, ROW_BYTES},
};

/// Bytes that may be left for the last round, while which writes wait: some milliseconds.
const LAST_ROUND_BYTES: u64 = 1 << 20;
/// Rounds after the first: each is shorter than the one before, unless writes come faster than they
/// can be copied.
const MAX_ROUNDS: u32 = 16;

/// What a compaction did.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compacted {
    /// Length of the volume file before, in bytes.
    pub before_bytes: u64,
    /// Length of the volume file after, in bytes.
    pub after_bytes: u64,
    /// Needles that were deleted because they had expired.
    pub expired: u64,
    /// For how long writes waited at the end.
    pub writes_stopped: Duration,
}

/// Why a volume was not compacted; it is as it was before.
#[derive(Debug, thiserror::Error)]
pub enum CompactionError {
    /// Another compaction of it is under way.
    #[error("a vacuum of this volume is already running")]
    Busy,
    /// It takes no deletes either.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It would not fit beside the old file.
    #[error(
        "the vacuum needs {needed} bytes of free space, but {free} are available to it: free disk \
         space or add a disk"
    )]
    NoRoom {
        /// For the live needles and their index.
        needed: u64,
        free: u64,
    },
    /// It was asked to stop.
    #[error("the vacuum was cancelled before it finished")]
    Stopped,
    /// The record of a needle does not verify, or the disk does not give it.
    #[error(
        "cannot copy needle {key} at offset {offset}: {reason}; find its fid with `dulse volume \
         scrub`, upload it again or delete it, then retry the vacuum"
    )]
    Damaged {
        key: NeedleKey,
        offset: u64,
        /// What is wrong with it.
        reason: String,
    },
    /// Expired needles could not be deleted.
    #[error("cannot delete expired needles: {0}")]
    Expire(#[source] WriteError),
    /// What was written is not what was copied.
    #[error("the compacted file does not match the data written to it: check the disk for errors")]
    Differs,
    /// It never caught up with the writes.
    #[error("the vacuum cannot keep up with incoming writes: try again under lower load")]
    Outrun,
    /// The disk says no.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<NoSpace> for CompactionError {
    fn from(error: NoSpace) -> Self {
        Self::Io(error.into())
    }
}

impl Volume {
    /// Writes the live needles into a new file and puts it in the place of the old one. Readers and
    /// writers go on meanwhile; writes wait while the last megabyte at most is copied.
    ///
    /// `pace` hears how many bytes were read, and waits as long as others should have the disk; `false`
    /// stops the compaction.
    pub fn compact(
        self: &Arc<Self>,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Compacted, CompactionError> {
        rewrite(self, Output::Compacted, pace)
    }
}

/// What the new file is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Output<'a> {
    /// A full replica, from a full replica.
    Compacted,
    /// A full replica, from a stub.
    Decoded,
    /// A stub of this base.
    Stub(&'a BaseReader),
}

impl Output<'_> {
    /// Whether the accepted configuration calls for it. The masters retire a generation once the members have
    /// accepted an epoch without it, so this is checked again while the log is held for the swap.
    fn check(self, volume: &Volume, config: &VolumeConfig) -> Result<(), CompactionError> {
        if !(matches!(self, Self::Stub(_)) && may_switch(volume)) {
            volume.check_takes_deletes()?;
        }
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

/// Replaces a replica by a stub, or a stub by a full replica, in the way of a compaction.
pub(crate) fn convert(
    volume: &Arc<Volume>,
    output: Output<'_>,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<(), CompactionError> {
    rewrite(volume, output, pace).map(drop)
}

fn rewrite(
    volume: &Arc<Volume>,
    output: Output<'_>,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<Compacted, CompactionError> {
    let _alone = volume.compaction.try_lock().ok_or(CompactionError::Busy)?;
    output.check(volume, &volume.config())?;
    let claim = claim_space(volume, output)?;
    let compacted = copy_and_swap(volume, output, &claim, pace);
    match &compacted {
        Err(_) => abort(volume),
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

/// The size of the files that a compaction would write now.
pub(crate) fn compacted_bytes(volume: &Volume) -> u64 {
    let counters = volume.published().counters;
    let framing = volume.superblock.first_needle_offset().as_bytes();
    framing + counters.live_bytes + counters.live_needles * volume.width.row_len() as u64
}

/// What is written to the volume meanwhile is not known yet, and exceeds the claim.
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
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<Compacted, CompactionError> {
    let before_bytes = volume.published().end;
    let mut copy = Copy::begin(volume, claim)?;
    match output {
        Output::Compacted | Output::Decoded => copy.copy_live(pace)?,
        Output::Stub(base) => copy.take_base(base)?,
    }
    let mut rounds = 0;
    // Announcing takes some syncs, during which much may be written.
    let (mut log, stopped_at) = loop {
        catch_up(&mut copy, &mut rounds)?;
        announce(volume, &copy)?;
        let log = volume.log();
        // With what other members have not stored yet.
        if copy.left_bytes_until(log.end) <= LAST_ROUND_BYTES {
            break (log, volume.clock().boot());
        }
    };
    output.check(volume, &log.config)?;
    copy.copy_log(&mut |_| true)?;
    let (after_bytes, expired) = (copy.len, copy.expired);
    let replaced = copy.swap(&mut log)?;
    drop(log);
    let writes_stopped = volume.clock().since(stopped_at);
    drop(replaced);
    Ok(Compacted { before_bytes, after_bytes, expired, writes_stopped })
}

/// Has the sidecar speak of the new files as well, so that whichever a start finds is known.
fn announce(volume: &Volume, copy: &Copy<'_>) -> Result<(), CompactionError> {
    copy.idx.sync()?;
    let mut log = volume.log();
    log.next = Some(copy.facts(&log));
    Ok(log.write_sidecar(volume)?)
}

/// Removes what was begun, unless a start may still need it.
fn abort(volume: &Volume) {
    let mut log = volume.log();
    if volume.condition() == Condition::Failed {
        return;
    }
    log.next = None;
    let (disk, dir) = (volume.dir.files(), volume.dir.path());
    for path in [volume.name.compacted_dat(dir), volume.name.compacted_idx(dir)] {
        // One that stays is removed by the next start, or written over.
        drop(disk.remove(&path));
    }
}

/// Copies until little is left, in some rounds at most.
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
