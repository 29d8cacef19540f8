//! Identifies the version of a corrupt record whose own timestamp is destroyed.
//!
//! Records keep their order in every replica. So a replica that has the record's successor has also
//! had the record, as the needle's last version before that successor.

use dulse_shared::id::{NeedleKey, Ts};

use crate::{
    engine::{records::Scanner, volume::Volume},
    format::record_len,
};

/// How far a successor is searched for, because the search tries every offset.
const MAX_DISTANCE_BYTES: u64 = 8 << 20;

/// The next intact record after a corrupt one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Successor {
    pub(crate) key: NeedleKey,
    pub(crate) ts: Ts,
}

/// The successor of the live needle `key`, if it has one. Blocks on the disk.
pub(crate) fn successor_of(volume: &Volume, key: NeedleKey) -> Option<Successor> {
    let (found, end) = {
        let published = volume.published();
        (published.locate(key)?, published.end)
    };
    let from = found.offset + record_len(found.body_len(), volume.version());
    let mut scanner = Scanner::new(&*found.dat, volume.version(), 0, from, end).in_small_steps();
    let record = scanner.search_in(from..end.min(from + MAX_DISTANCE_BYTES)).ok()??;
    Some(Successor { key: record.key, ts: record.ts })
}
