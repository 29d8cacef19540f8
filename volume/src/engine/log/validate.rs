//! Validates the writes of a batch, and encodes the accepted ones as records.
//!
//! Each write is checked against the newest version of its needle, which may be committed, pending,
//! or earlier in the same batch.

use std::collections::HashMap;

use dulse_shared::{
    id::{Cookie, NeedleKey, Ts},
    wire::Condition,
};

use super::{
    append::RecordBytes,
    existing::ExistingVersion,
    pending::NewRecord,
    volume_log::Log,
    write::{PutCondition, Write, WriteError, Written},
};
use crate::{
    engine::{
        base::is_converting, key_floor::is_at_or_below_floor, moving::is_handing_over,
        space::are_uploads_paused, verified::Place, volume::Volume,
    },
    format::{
        CURRENT_VERSION, IndexRow, Offset, RowSize, TOMBSTONE_LEN, encode_tombstone, record_len,
        stamp_after,
    },
};

/// The accepted writes of a batch, in log order.
pub(super) struct Batch {
    /// The file offset at which the batch's records will end.
    pub(super) end: u64,
    pub(super) records: Vec<AcceptedWrite>,
    /// The newest version of each key in the batch.
    newest: HashMap<NeedleKey, ExistingVersion>,
    /// For each write, whether its response depends on an uncommitted record: its own, or the one
    /// that it was validated against. Such a write shares that record's fate, even if it stores
    /// nothing itself.
    waits: Vec<bool>,
}

/// An accepted write: its index row and its encoded bytes.
pub(super) struct AcceptedWrite {
    pub(super) new: NewRecord,
    pub(super) bytes: RecordBytes,
}

impl Batch {
    /// Validates `writes`. Returns the batch, and for each write the outcome that holds if the
    /// batch commits.
    pub(super) fn validate(
        volume: &Volume,
        log: &mut Log,
        writes: Vec<(Write, Option<PutCondition>)>,
    ) -> (Self, Vec<Result<Written, WriteError>>) {
        // The volume may have been created while the feature level was being raised.
        log.begin_period(volume);
        let mut batch = Self {
            end: log.end,
            records: Vec::with_capacity(writes.len()),
            newest: HashMap::new(),
            waits: vec![false; writes.len()],
        };
        let least = if is_handing_over(volume) { Condition::Sealed } else { Condition::Writable };
        let condition = volume.condition().max(least);
        let validate =
            |(index, (write, required))| batch.add(volume, log, condition, index, write, required);
        let outcomes = writes.into_iter().enumerate().map(validate).collect();
        (batch, outcomes)
    }

    /// Whether the response to the write at this position must wait for the commit.
    pub(super) fn waits(&self, write: usize) -> bool {
        self.waits.get(write).copied().unwrap_or_default()
    }

    fn add(
        &mut self,
        volume: &Volume,
        log: &mut Log,
        condition: Condition,
        index: usize,
        write: Write,
        required: Option<PutCondition>,
    ) -> Result<Written, WriteError> {
        // A coded volume refuses even uploads that began earlier: the shards would lack them.
        let is_restore = matches!(required, Some(PutCondition::Restore { .. }));
        if log.config.coding.is_some()
            && matches!(write, Write::Put(_))
            && (!is_restore || is_converting(&log.config))
        {
            return Err(volume.refusal(Condition::Full).into());
        }
        take_space(volume, condition, &write)?;
        let key = write.key();
        let existing = match self.newest.get(&key) {
            Some(existing) => Some(*existing),
            None => volume.existing(key, write.cookie()).map_err(WriteError::Unreadable)?,
        };
        self.waits[index] = existing.is_some_and(|existing| !existing.is_committed);
        let appended = log.replica.log().end.after(self.records.len() as u64);
        let uncommitted = appended.0.saturating_sub(log.replica.committed().0);
        let last = log.last_ts.max(log.kept_after.unwrap_or_default());
        let ts = stamp_after(Ts::next(wall_ns_for(volume, &write), last), uncommitted);
        let (bytes, size, cookie, written) = match write {
            Write::Put(needle) => {
                check_cookie(volume, existing, needle.cookie, is_restore)?;
                match (required, existing) {
                    (Some(PutCondition::Absent), Some(_)) => return Err(WriteError::Exists),
                    (Some(PutCondition::Absent), None) if is_at_or_below_floor(volume, key) => {
                        return Err(WriteError::Exists);
                    }
                    (Some(PutCondition::Restore { seen }), _) => {
                        check_restore(volume, key, existing, seen)?;
                        self.check_offsets_remain(volume, needle.record_len()?)?;
                    }
                    // Otherwise clients' overwrites could grow a full volume without limit.
                    (None, Some(existing))
                        if !condition.takes_uploads() && !is_corrupt(volume, key, existing) =>
                    {
                        return Err(volume.refusal(condition).into());
                    }
                    _ => {}
                }
                let record = needle.encode(ts)?;
                let checksum = needle.checksum;
                let size = RowSize::Live(needle.body_size()?);
                (RecordBytes::Put { record, checksum }, size, needle.cookie, Written::Stored)
            }
            Write::Delete { cookie, .. } => delete(key, cookie, existing, ts)?,
            Write::Expire { cookie, written, .. } => {
                let expired = existing.filter(|existing| existing.ts == written);
                delete(key, cookie, expired, ts)?
            }
        };
        let offset = self.place(volume, &bytes)?;
        log.last_ts = ts;
        self.waits[index] = true;
        let new = NewRecord { row: IndexRow { key, offset, size }, cookie, ts };
        self.newest.insert(key, ExistingVersion::of(&new));
        self.records.push(AcceptedWrite { new, bytes });
        Ok(written)
    }

    /// Fails unless every live needle can still be deleted after a record of `len` bytes. Restores may go
    /// far past the size limit.
    fn check_offsets_remain(&self, volume: &Volume, len: u64) -> Result<(), WriteError> {
        let published = volume.published();
        let uncommitted = (published.newer.len() + self.records.len()) as u64;
        let tombstone_bytes =
            (published.counters.live_needles + uncommitted + 1) * TOMBSTONE_LEN as u64;
        let offset = Offset::from_bytes(self.end);
        match offset.and_then(|offset| volume.width.end_of(offset, len + tombstone_bytes)) {
            Some(_) => Ok(()),
            None => Err(WriteError::NoOffsets(volume.id())),
        }
    }

    /// Assigns the next file offset to a record. A volume counts as full long before its index runs
    /// out of offsets, but a batch can be large, and a full volume still accepts deletes.
    fn place(&mut self, volume: &Volume, bytes: &RecordBytes) -> Result<Offset, WriteError> {
        let offset = Offset::from_bytes(self.end);
        let end = offset.and_then(|offset| volume.width.end_of(offset, bytes.len()));
        let (Some(offset), Some(end)) = (offset, end) else {
            return Err(volume.refusal(Condition::Full).into());
        };
        self.end = end;
        Ok(offset)
    }
}

/// Fails if a put has another cookie than the version that it would replace. A restore may replace any
/// tombstone, because a stranger's file may have taken the key, and been deleted since.
fn check_cookie(
    volume: &Volume,
    existing: Option<ExistingVersion>,
    cookie: Cookie,
    is_restore: bool,
) -> Result<(), WriteError> {
    let Some(other) = existing.filter(|existing| existing.cookie != cookie) else { return Ok(()) };
    if other.size == RowSize::Tombstone {
        if is_restore {
            return Ok(());
        }
        // The reader has counted a wrong cookie for a live needle, which a put reads first.
        volume.shared.metrics.wrong_cookies.note();
    }
    Err(WriteError::CookieMismatch)
}

/// Fails if the needle was written since the restore looked at it, so that a concurrent upload wins.
fn check_restore(
    volume: &Volume,
    key: NeedleKey,
    existing: Option<ExistingVersion>,
    seen: Option<Place>,
) -> Result<(), WriteError> {
    let is_unchanged = existing.is_none_or(|existing| existing.is_committed)
        && volume.locate(key).map(|located| located.place()) == seen;
    if is_unchanged { Ok(()) } else { Err(WriteError::NotFound) }
}

/// Whether `existing` is a live needle that is known to be corrupt, for which an overwrite is the
/// remedy.
fn is_corrupt(volume: &Volume, key: NeedleKey, existing: ExistingVersion) -> bool {
    existing.is_committed
        && volume.locate(key).is_some_and(|live| volume.scrubbed.has_bad_needle_at(live.place()))
}

/// The time with which to stamp a write. A needle's TTL runs from it, and so does the time for which a
/// deleted or overwritten version is kept. A slow clock must shorten neither.
fn wall_ns_for(volume: &Volume, write: &Write) -> u64 {
    let trust = &volume.shared.clock_trust;
    match write {
        Write::Put(needle) if !needle.meta.ttl.is_none() => trust.ttl_start_ns(),
        _ => trust.stamp_ns(),
    }
}

/// Charges a write against the disk's free space. Deletes may use the reserve that uploads leave.
fn take_space(volume: &Volume, condition: Condition, write: &Write) -> Result<(), WriteError> {
    match write {
        Write::Put(_) if !condition.takes_begun_uploads() => Err(volume.refusal(condition).into()),
        Write::Put(_) if are_uploads_paused(volume) => {
            Err(volume.refusal(Condition::NoRoom).into())
        }
        Write::Put(needle) if volume.dir.try_take_room(needle.record_len()?) => Ok(()),
        Write::Put(_) => Err(volume.refusal(Condition::NoRoom).into()),
        Write::Delete { .. } | Write::Expire { .. } if condition.takes_deletes() => {
            volume.dir.take_room(TOMBSTONE_LEN as u64);
            Ok(())
        }
        Write::Delete { .. } | Write::Expire { .. } => Err(volume.refusal(condition).into()),
    }
}

/// The tombstone that deletes `existing`, with its row size, its cookie and the client's result.
fn delete(
    key: NeedleKey,
    cookie: Cookie,
    existing: Option<ExistingVersion>,
    ts: Ts,
) -> Result<(RecordBytes, RowSize, Cookie, Written), WriteError> {
    let body_bytes = deletable(existing, cookie)?;
    let record = encode_tombstone(key, cookie, ts);
    let written = Written::Deleted { body_bytes };
    Ok((RecordBytes::Tombstone(record), RowSize::Tombstone, cookie, written))
}

/// Checks that `existing` can be deleted with `cookie`, and returns the size that the delete
/// reports. An empty needle written by another program reports its record length, because some
/// clients read a size of 0 as "not found".
fn deletable(existing: Option<ExistingVersion>, cookie: Cookie) -> Result<u64, WriteError> {
    match existing {
        None | Some(ExistingVersion { size: RowSize::Tombstone, .. }) => Err(WriteError::NotFound),
        Some(existing) if existing.cookie != cookie => Err(WriteError::CookieMismatch),
        Some(ExistingVersion { size: RowSize::Live(0), .. }) => Ok(record_len(0, CURRENT_VERSION)),
        Some(ExistingVersion { size: RowSize::Live(size), .. }) => Ok(u64::from(size)),
    }
}
