//! What readers see of a volume: its file, its needle map and its counters.
//!
//! A reader takes the location and the file together under a short lock, and then reads without
//! one. A record appears here only once it is committed. A compaction replaces everything
//! atomically.

use std::{collections::HashMap, sync::Arc};

use dulse_shared::id::{Cookie, LogIndex, NeedleKey};

use super::{
    counters::Counters,
    log::{ExistingVersion, sidecar::FileFacts},
    map::{Entry, NeedleMap},
    open::Files,
    tombstones::DeletedKeys,
    verified::Place,
};
use crate::{
    disk::{ReadQueue, VolumeFile},
    format::{Offset, RowSize, Superblock},
};

/// The maximum number of map entries that are copied during one hold of the lock.
const ENTRIES_AT_ONCE: usize = 4096;

#[derive(Debug)]
pub struct Published {
    pub(super) dat: Arc<dyn VolumeFile>,
    /// The file's superblock, and its compaction revision.
    pub(super) superblock: Superblock,
    pub(super) revision: u16,
    /// The file offset after the last committed record.
    pub(super) end: u64,
    /// The file offset after the last record received during a repair of this replica, committed or
    /// not. 0 if there was none.
    pub(super) repair_end: u64,
    /// The log index after the last committed record.
    pub(super) log_end: LogIndex,
    /// The offset from which records were written by dulse, and so have checksums over header and
    /// metadata.
    pub(super) own_from: u64,
    pub(super) deleted: DeletedKeys,
    pub(super) map: NeedleMap,
    pub(super) counters: Counters,
    /// The needles that have a newer, uncommitted version in the file. Only replicated volumes
    /// track them.
    pub(super) newer: HashMap<NeedleKey, UncommittedVersion>,
}

/// An uncommitted version of a needle.
#[derive(Clone, Copy, Debug)]
pub(super) struct UncommittedVersion {
    pub(super) index: LogIndex,
    pub(super) existing: ExistingVersion,
}

/// Where a needle's newest record is, and the file to read it from.
#[derive(Clone, Debug)]
pub struct Located {
    pub dat: Arc<dyn VolumeFile>,
    /// The file's compaction revision. The offset is valid only in that revision.
    pub revision: u16,
    /// The record's offset in the file, in bytes.
    pub offset: u64,
    /// The record's body size according to the index, or a tombstone.
    pub size: RowSize,
    /// Whether dulse wrote the record, so that its padding holds checksums.
    pub is_own: bool,
    pub policy: ReadPolicy,
}

/// How a record is read from async code. The default suits the server's own reads.
#[derive(Clone, Debug, Default)]
pub struct ReadPolicy {
    /// The queue in which a read waits if it is not cached.
    pub(crate) queue: Option<Arc<ReadQueue>>,
    pub(crate) on_error: OnReadError,
    /// Whether all of the record's data will probably be read.
    pub(crate) is_whole: bool,
}

/// What a read does after an error of the disk. Each failure can take seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum OnReadError {
    /// The read searches for the bad sectors.
    #[default]
    Search,
    /// The read is tried once more, in case the bad sector only lies nearby.
    Retry,
    /// The read fails, because another replica can serve the client.
    Fail,
}

/// Consecutive map entries, in key order.
pub(super) struct MapPiece {
    pub(super) revision: u16,
    pub(super) entries: Vec<(NeedleKey, Entry)>,
    /// The key at which the next piece starts; `None` after the last piece.
    pub(super) next: Option<NeedleKey>,
}

impl Located {
    /// The record's location, which stays unambiguous across compactions.
    pub fn place(&self) -> Place {
        Place { revision: self.revision, offset: self.offset }
    }

    /// Whether `cookie`, from the record's header, may have been overwritten by zeros. No checksum
    /// shows that in an imported or restored record, or in a tombstone that a compaction could not read.
    pub(crate) fn is_erased(&self, cookie: Cookie) -> bool {
        cookie == Cookie(0) && (!self.is_own || self.size == RowSize::Tombstone)
    }

    /// The body length according to the index; 0 for a tombstone.
    pub fn body_len(&self) -> u32 {
        self.size.body_len()
    }
}

impl Published {
    /// The state of a volume that was just opened, which has no uncommitted records.
    pub(super) fn opened(
        files: &Files,
        end: u64,
        log_end: LogIndex,
        facts: FileFacts,
        map: NeedleMap,
        counters: Counters,
    ) -> Self {
        let dat = files.dat.clone();
        let superblock = files.superblock;
        let revision = superblock.compaction_revision;
        let repair_end = 0;
        let newer = HashMap::new();
        let FileFacts { own_from, deleted, .. } = facts;
        Self {
            dat,
            superblock,
            revision,
            end,
            repair_end,
            log_end,
            own_from,
            deleted,
            map,
            counters,
            newer,
        }
    }

    /// The number of keys in the map, tombstones included.
    pub fn keys(&self) -> usize {
        self.map.len()
    }

    /// The volume's local `.dat` file. For a stub, that is the underlying file without the
    /// erasure-coded needles.
    pub(crate) fn stored_file(&self) -> Arc<dyn VolumeFile> {
        self.dat.stub().map_or(&self.dat, |stub| stub.stored_file()).clone()
    }

    /// Whether the local file has a known bad sector.
    pub(crate) fn has_bad_sectors(&self) -> bool {
        !self.stored_file().bad_sectors().is_empty()
    }

    /// The highest key below `bound`; 0 if there is none.
    pub fn max_key_below(&self, bound: u64) -> u64 {
        self.map.max_key_below(bound)
    }

    /// The highest key whose tombstone a compaction has dropped; 0 if there is none.
    pub fn key_floor(&self) -> u64 {
        self.deleted.floor
    }

    /// Whether the file holds a newer version of a needle that is not committed yet.
    pub fn has_newer(&self, key: NeedleKey) -> bool {
        self.newer.contains_key(&key)
    }

    /// One page of the live needles from `first` on, each with its body length, and the first key
    /// of the next page.
    pub fn needles_from(
        &self,
        first: Option<NeedleKey>,
    ) -> (Vec<(NeedleKey, u32)>, Option<NeedleKey>) {
        let Some(first) = first.or(NeedleKey::new(1)) else { return (Vec::new(), None) };
        let piece = self.piece(first);
        let live = piece.entries.into_iter().filter_map(|(key, entry)| match entry.size {
            RowSize::Live(size) => Some((key, size)),
            RowSize::Tombstone => None,
        });
        (live.collect(), piece.next)
    }

    /// One page of the keys from `first` on, those of deleted needles included, and the first key of
    /// the next page.
    pub(crate) fn keys_from(&self, first: NeedleKey) -> (Vec<NeedleKey>, Option<NeedleKey>) {
        let piece = self.piece(first);
        (piece.entries.into_iter().map(|(key, _)| key).collect(), piece.next)
    }

    pub(super) fn locate(&self, key: NeedleKey) -> Option<Located> {
        let Entry { offset, size } = self.map.lookup(key)?;
        Some(self.record_at(offset, size))
    }

    pub(super) fn record_at(&self, offset: Offset, size: RowSize) -> Located {
        let offset = offset.as_bytes();
        let dat = self.dat.clone();
        let revision = self.revision;
        let is_own = offset >= self.own_from;
        Located { dat, revision, offset, size, is_own, policy: ReadPolicy::default() }
    }

    /// Drops the uncommitted version of `key` if it precedes the commit index `end`.
    pub(super) fn forget_newer(&mut self, key: NeedleKey, end: LogIndex) {
        if self.newer.get(&key).is_some_and(|newer| newer.index < end) {
            self.newer.remove(&key);
        }
    }

    /// Copies up to `ENTRIES_AT_ONCE` map entries, starting at key `first`.
    pub(super) fn piece(&self, first: NeedleKey) -> MapPiece {
        let entries: Vec<_> = self.map.iter_from(first).take(ENTRIES_AT_ONCE).collect();
        let last = entries.last().map(|(key, _)| key.as_u64());
        let next = last.and_then(|last| NeedleKey::new(last.checked_add(1)?));
        MapPiece { revision: self.revision, entries, next }
    }
}
