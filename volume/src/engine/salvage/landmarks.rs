//! Identifies the version of a corrupt record whose own timestamp is destroyed.
//!
//! Records keep their order in every replica, except for the tombstones that a compaction keeps. So a replica that has the record's successor has also
//! had the record, as the needle's last version before that successor. So has a replica whose log
//! agrees with this one's up to a later position.

use dulse_shared::id::{LogIndex, NeedleKey, Ts};

use crate::{
    engine::{records::Scanner, volume::Volume},
    format::record_len,
    replica::LogExtent,
};

/// How far a successor is searched for, because the search tries every offset.
const MAX_DISTANCE_BYTES: u64 = 8 << 20;

/// Places in another replica before which a corrupt record is its needle's last version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Landmarks {
    pub(crate) successor: Option<Successor>,
    /// The log index up to which that replica's log is the same.
    pub(crate) shared_end: Option<LogIndex>,
}

/// The next intact record after a corrupt one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Successor {
    pub(crate) key: NeedleKey,
    pub(crate) ts: Ts,
}

/// The successor of the live needle `key`, if it has one. Blocks on the disk.
pub(crate) fn successor_of(volume: &Volume, key: NeedleKey) -> Option<Successor> {
    let log_start = volume.log().start.offset;
    let (found, end) = {
        let published = volume.published();
        (published.locate(key)?, published.end)
    };
    let from = found.offset + record_len(found.body_len(), volume.version());
    let mut scanner = Scanner::new(&*found.dat, volume.version(), 0, from, end).in_small_steps();
    let mut first_from =
        |from: u64| scanner.search_in(from..end.min(from + MAX_DISTANCE_BYTES)).ok()?;
    let mut record = first_from(from)?;
    if record.is_kept_tombstone(log_start) {
        record = first_from(log_start)?;
    }
    Some(Successor { key: record.key, ts: record.ts })
}

/// The index up to which the log `other` is the same as this replica's, if that part has the live
/// needle `key`. Blocks on the disk.
pub(crate) fn shared_end_after(
    volume: &Volume,
    key: NeedleKey,
    other: &LogExtent,
) -> Option<LogIndex> {
    let mut log = volume.log();
    let (index, end) = log.divergence_from(volume, other)?;
    (volume.locate(key)?.offset < end.offset).then_some(index)
}
