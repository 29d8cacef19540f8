//! Finds the *unreadable* replicas: those with a lasting read error that is no known bad sector. A copy
//! cannot go past such an error, so the masters replace the replica from another. They do the same for
//! one whose repairs keep failing: ZFS reads a block before it overwrites a part of it.
//!
//! A failed read is repeated until it succeeds, or the replica has left its volume.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use dulse_shared::{disk::DiskFailure, id::VolumeId};
use parking_lot::Mutex;

use super::{frame, send::Replicator};
use crate::{
    disk::ZeroFilled,
    engine::{
        log::{BadRecord, RecordBytes, Records, repair_record},
        volume::Volume,
        wear::verify_index,
    },
    format::record_len,
    io::blocking::on_blocking_pool,
};

/// The number of failed repetitions after which an error counts as lasting. A reset of the disk's
/// link is shorter.
const LASTING_FAILURES: u32 = 10;
/// The number of failed repetitions during which staged copies wait. The masters then have time to
/// choose another primary, before a target fails for its source's fault.
const AWAITED_FAILURES: u32 = 20;
/// The pause between repetitions, and the longer one after [`AWAITED_FAILURES`], because each wears the
/// disk.
const PAUSE: Duration = Duration::from_secs(1);
const LONG_PAUSE: Duration = Duration::from_secs(10);

/// What a replica has failed to read.
#[derive(Clone, Debug)]
pub(super) enum FailedRead {
    Bytes(Records),
    Index,
    /// Records on bad sectors, and the index rows that their repair needs. Only a vacuum could rewrite
    /// that index, and it needs those records.
    RecordsAndIndex,
    /// A corrupt record that could not be overwritten with this intact copy.
    Repair(BadRecord, Arc<RecordBytes>),
}

impl FailedRead {
    /// The failed read of the next piece of `records`.
    pub(super) fn of_piece(mut records: Records) -> Self {
        records.range.end = records.range.end.min(records.range.start + frame::PIECE_BYTES);
        Self::Bytes(records)
    }

    /// The failed read that prevents the repair of a needle, if there is one.
    pub(super) fn of_needle(volume: &Volume) -> Option<Self> {
        if lacks_records_and_index(volume) {
            return Some(Self::RecordsAndIndex);
        }
        let found = volume.locate(volume.scrubbed().first_unreadable_key()?)?;
        let range = found.offset..found.offset + record_len(found.body_len(), volume.version());
        Some(Self::Bytes(Records { dat: found.dat, range }))
    }

    /// Reads again, and returns the error if it is the disk's fault. Blocks.
    fn repeat(self, volume: &Volume) -> Option<io::Error> {
        let error = match self {
            Self::Bytes(records) => read_past_bad_sectors(records).err()?,
            // An index that reads, but cannot be rebuilt, is left to a vacuum.
            Self::Index => verify_index(volume).err().filter(|it| it.raw_os_error().is_some())?,
            Self::RecordsAndIndex if lacks_records_and_index(volume) => {
                io::Error::other("its index and its records on bad sectors are both lost")
            }
            Self::RecordsAndIndex => return None,
            Self::Repair(bad, record) => return repair_record(volume, &bad, &record).err(),
        };
        let is_of_disk =
            matches!(DiskFailure::of(&error), DiskFailure::Unreadable | DiskFailure::Other)
                && error.kind() != io::ErrorKind::UnexpectedEof;
        is_of_disk.then_some(error)
    }
}

/// Whether a replica can be neither repaired nor vacuumed, although another may have its files. An
/// only replica is vacuumed once its operator has deleted them.
fn lacks_records_and_index(volume: &Volume) -> bool {
    volume.has_lost_index.load(Ordering::Relaxed)
        && volume.scrubbed().has_bad_needles()
        && volume.published().has_bad_sectors()
        && volume.config().members.len() > 1
}

fn read_past_bad_sectors(Records { dat, mut range }: Records) -> io::Result<()> {
    let dat = ZeroFilled::new(dat);
    while !range.is_empty() {
        frame::piece(&dat, &mut range)?;
    }
    Ok(())
}

/// The volumes whose failed read is being repeated, each with the number of further failures.
#[derive(Debug, Default)]
pub(crate) struct FailedReads(Mutex<BTreeMap<VolumeId, u32>>);

impl FailedReads {
    pub(crate) fn unreadable_volumes(&self) -> Vec<VolumeId> {
        let failures = self.0.lock();
        failures
            .iter()
            .filter(|(_, count)| **count >= LASTING_FAILURES)
            .map(|(id, _)| *id)
            .collect()
    }

    pub(super) fn is_unreadable(&self, id: VolumeId) -> bool {
        self.0.lock().get(&id).is_some_and(|count| *count >= LASTING_FAILURES)
    }

    /// Whether a staged copy should wait for the error to pass, or for another primary.
    pub(super) fn is_awaited(&self, id: VolumeId) -> bool {
        self.0.lock().get(&id).is_some_and(|count| *count < AWAITED_FAILURES)
    }
}

/// Repeats a failed read in the background, unless another of the volume is being repeated.
pub(super) fn watch(replicator: &Replicator, id: VolumeId, read: FailedRead) {
    let Some(volume) = replicator.store.volume(id) else { return };
    {
        let mut failures = replicator.failed_reads.0.lock();
        if failures.contains_key(&id) {
            return;
        }
        failures.insert(id, 0);
    }
    let tasks = &replicator.tasks;
    let replicator = replicator.clone();
    tasks.spawn_in_background(async move {
        repeat_while_failing(&replicator, volume, read).await;
        replicator.failed_reads.0.lock().remove(&id);
    });
}

async fn repeat_while_failing(replicator: &Replicator, volume: Arc<Volume>, read: FailedRead) {
    let id = volume.id();
    let revision = volume.report().compaction_revision;
    let is_in_use = || {
        replicator.store.volume(id).is_some_and(|open| Arc::ptr_eq(&open, &volume))
            && volume.report().compaction_revision == revision
            && volume.config().has_member(replicator.store.server())
    };
    let mut failures = 0_u32;
    while replicator.tasks.pause(if failures < AWAITED_FAILURES { PAUSE } else { LONG_PAUSE }).await
        && is_in_use()
    {
        let read = read.clone();
        let volume = volume.clone();
        let Ok(Some(error)) = on_blocking_pool(move || Ok(read.repeat(&volume))).await else {
            return;
        };
        failures = failures.saturating_add(1);
        replicator.failed_reads.0.lock().insert(id, failures);
        if failures == LASTING_FAILURES {
            tracing::error!(
                volume = %id,
                "this replica has a lasting disk error, so it must be replaced: {error}; see `dulse status`"
            );
        }
    }
}
