//! Locations of records, and the locks under which large ones are verified whole.
//!
//! Reads no longer use the list of recent verifications. It remains because it is released API.

use std::{collections::VecDeque, time::Duration};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

/// The maximum number of verified records that a volume remembers. Players and downloaders read few
/// needles at once.
const MAX_REMEMBERED: usize = 256;
/// How long a verification stays valid.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// A record's location: the compaction revision of the volume file, and the offset in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Place {
    /// The file's compaction revision.
    pub revision: u16,
    /// The record's offset in the file, in bytes.
    pub offset: u64,
}

/// Locks that keep concurrent readers from verifying the same large record, and a deprecated list
/// of recently verified records.
#[derive(Debug, Default)]
pub struct VerifiedLately {
    records: Mutex<VecDeque<(Place, BootTime)>>,
    /// Striped locks by location, so that concurrent readers of one record verify it only once.
    turns: [tokio::sync::Mutex<()>; 16],
}

impl VerifiedLately {
    /// Records that the record at `place` was verified at `now`.
    #[deprecated(note = "every read is verified")]
    pub fn note(&self, place: Place, now: BootTime) {
        let mut records = self.records.lock();
        if records.len() == MAX_REMEMBERED {
            records.pop_front();
        }
        records.push_back((place, now));
    }

    /// Waits until no other reader is verifying the record at `place`, and returns the guard to
    /// hold while verifying it.
    pub async fn turn(&self, place: Place) -> tokio::sync::MutexGuard<'_, ()> {
        self.turns[(place.offset / 8 % 16) as usize].lock().await
    }

    /// Whether the record at `place` was verified not long before `now`.
    #[deprecated(note = "every read is verified")]
    pub fn contains(&self, place: Place, now: BootTime) -> bool {
        let mut records = self.records.lock();
        while records.front().is_some_and(|(_, at)| now.since(*at) >= REMEMBERED_FOR) {
            records.pop_front();
        }
        records.iter().any(|(known, _)| *known == place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(deprecated, reason = "released methods keep working")]
    fn a_verification_counts_for_a_minute_and_few_are_kept() {
        let verified = VerifiedLately::default();
        let at = |offset| Place { revision: 0, offset };
        let start = BootTime::default();
        verified.note(at(8), start);
        assert!(verified.contains(at(8), start.plus(Duration::from_secs(59))));
        assert!(!verified.contains(Place { revision: 1, offset: 8 }, start), "another file");
        assert!(!verified.contains(at(8), start.plus(Duration::from_secs(60))));
        for offset in 0..=MAX_REMEMBERED as u64 {
            verified.note(at(offset), start);
        }
        assert!(!verified.contains(at(0), start) && verified.contains(at(1), start));
    }
}
