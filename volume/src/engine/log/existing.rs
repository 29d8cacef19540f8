//! Looks up the version of a needle that a write would replace.
//!
//! A write must present that version's cookie, so its record is read and verified, except for the
//! data.
//!
//! A corrupt needle is lost, and overwriting or deleting it is the remedy. Its cookie still
//! protects it, allowing for one flipped bit, unless the record is gone or another one is in its
//! place. A read error may be transient, so an unreadable needle can be replaced only if it lies on a
//! bad sector, or after a scrub has marked it. The caller has first asked the other replicas, because
//! a needle is not lost while one of them has it intact.

use std::io;

use dulse_shared::id::{Cookie, NeedleKey, Ts};

use super::pending::NewRecord;
use crate::{
    disk::{is_bad_sector, read_exact_at},
    engine::volume::{Located, Volume},
    format::{DecodeError, HEAD_LEN, Head, NeedleHeader, RowSize, Tail},
};

/// The current version of a needle, which a write would replace.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct ExistingVersion {
    pub(super) size: RowSize,
    pub(super) cookie: Cookie,
    pub(super) ts: Ts,
    pub(super) is_committed: bool,
}

impl ExistingVersion {
    /// Describes the needle version in an appended but uncommitted record.
    pub(super) fn of(record: &NewRecord) -> Self {
        let NewRecord { row, cookie, ts } = *record;
        Self { size: row.size, cookie, ts, is_committed: false }
    }
}

/// Why a record's header and trailer cannot be trusted.
#[derive(Debug, thiserror::Error)]
pub(super) enum RecordError {
    /// The read failed.
    #[error(transparent)]
    Disk(#[from] io::Error),
    /// The record has a different key.
    #[error("the needle's record is not at the offset stored in the volume index")]
    Other,
    /// The record has the right key, but does not verify. The field is the record's first bytes.
    #[error("the needle's record in the volume file is corrupt")]
    Corrupt([u8; HEAD_LEN]),
}

impl Volume {
    /// The newest version of `key`, committed or not. Tombstones count, because their cookie still
    /// protects the fid. A corrupt record is assumed to have the caller's `cookie`, unless its
    /// header still shows another.
    pub(super) fn existing(
        &self,
        key: NeedleKey,
        cookie: Cookie,
    ) -> io::Result<Option<ExistingVersion>> {
        let located = {
            let published = self.published();
            if let Some(newer) = published.newer.get(&key) {
                return Ok(Some(newer.existing));
            }
            published.locate(key)
        };
        let Some(record) = located else {
            return Ok(None);
        };
        let failure = match read_ends(self, key, &record) {
            Ok(existing) if record.is_erased(existing.cookie) => {
                return Ok(Some(ExistingVersion { cookie, ..existing }));
            }
            Ok(existing) => return Ok(Some(existing)),
            Err(RecordError::Disk(error)) if !is_lost(self, &record, &error) => {
                return Err(error);
            }
            Err(failure) => failure,
        };
        let stored = match &failure {
            RecordError::Disk(_) | RecordError::Other => cookie,
            RecordError::Corrupt(head) => cookie_of(self, *head, &record, cookie),
        };
        if stored == cookie {
            tracing::warn!(
                volume = %self.id(), %key, offset = record.offset,
                "overwriting or deleting an unreadable needle: {failure}"
            );
        }
        Ok(Some(ExistingVersion {
            size: record.size,
            cookie: stored,
            ts: Ts::default(),
            is_committed: true,
        }))
    }
}

/// Whether `error`, from a read of `record`, is known to last. The cookies of erasure-coded records
/// are not lost, because the shards have them too.
fn is_lost(volume: &Volume, record: &Located, error: &io::Error) -> bool {
    let is_local = record.dat.stub().is_none_or(|stub| !stub.is_in_base(record.offset));
    (is_local && is_bad_sector(error)) || volume.scrubbed.has_bad_needle_at(record.place())
}

/// Reads and verifies a record's head and tail, but not its data.
pub(super) fn read_ends(
    volume: &Volume,
    key: NeedleKey,
    record: &Located,
) -> Result<ExistingVersion, RecordError> {
    if let Some(stub) = record.dat.stub().filter(|stub| stub.is_in_base(record.offset)) {
        let size = record.size;
        let cookie = stub.row_at(record.offset)?.cookie;
        return Ok(ExistingVersion { size, cookie, ts: Ts::default(), is_committed: true });
    }
    let mut bytes = [0; HEAD_LEN];
    read_exact_at(&*record.dat, &mut bytes, record.offset)?;
    if !has_key_within_one_bit(&bytes, key) {
        return Err(RecordError::Other);
    }
    let corrupt = |_| RecordError::Corrupt(bytes);
    let head = Head::parse(&bytes, volume.version()).map_err(corrupt)?;
    let NeedleHeader { key: found, cookie, size: body } = *head.header();
    if (found, body) != (key, record.body_len()) {
        return Err(RecordError::Corrupt(bytes));
    }
    let tail = read_tail(&head, record)?.map_err(corrupt)?;
    Ok(ExistingVersion { size: record.size, cookie, ts: tail.ts, is_committed: true })
}

/// Recovers the cookie of a corrupt record. Returns `claimed` if the stored cookie is zeros, or if
/// it differs in one bit and the record verifies with `claimed`. Otherwise returns the stored cookie.
fn cookie_of(
    volume: &Volume,
    mut head: [u8; HEAD_LEN],
    record: &Located,
    claimed: Cookie,
) -> Cookie {
    let [c0, c1, c2, c3, ..] = head;
    let stored = Cookie(u32::from_be_bytes([c0, c1, c2, c3]));
    // Zeros can cover the cookie and leave the key, whose first bytes are zeros anyway.
    if stored == Cookie(0) {
        return claimed;
    }
    if (stored.0 ^ claimed.0).count_ones() != 1 {
        return stored;
    }
    if let Some(cookie) = head.first_chunk_mut() {
        *cookie = claimed.0.to_be_bytes();
    }
    let verifies = Head::parse(&head, volume.version())
        .is_ok_and(|head| read_tail(&head, record).is_ok_and(|tail| tail.is_ok()));
    if verifies { claimed } else { stored }
}

fn has_key_within_one_bit(head: &[u8; HEAD_LEN], key: NeedleKey) -> bool {
    let [_, _, _, _, k0, k1, k2, k3, k4, k5, k6, k7, ..] = *head;
    let found = u64::from_be_bytes([k0, k1, k2, k3, k4, k5, k6, k7]);
    (found ^ key.as_u64()).count_ones() <= 1
}

fn read_tail(head: &Head, record: &Located) -> io::Result<Result<Tail, DecodeError>> {
    let mut tail = vec![0; usize::try_from(head.tail_len()).map_err(io::Error::other)?];
    read_exact_at(&*record.dat, &mut tail, record.offset + head.tail_start())?;
    Ok(head.parse_tail(tail.into(), record.is_own))
}
