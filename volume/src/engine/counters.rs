//! A volume's needle and byte counts, and a digest with which replicas are compared.

use dulse_shared::id::{NeedleKey, Ts};

use super::map::Entry;
use crate::format::{RowSize, Version, record_len};

/// Needle and byte counts of a volume's committed records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// The number of needles that are neither deleted nor overwritten.
    pub live_needles: u64,
    /// The total size of the live needles' records.
    pub live_bytes: u64,
    /// The number of needle versions that were overwritten or deleted.
    pub garbage_needles: u64,
    /// The time of the last write, in seconds since 1970; 0 if there was none.
    pub modified_at_secs: u64,
    /// The wrapping sum of a hash of each live needle's key and size. It is equal on all replicas,
    /// whichever of them were compacted.
    pub digest: u64,
}

impl Counters {
    /// Updates the counts for a key whose map entry changes from `before` to `after`.
    pub fn moved(&mut self, key: NeedleKey, before: Option<Entry>, after: Entry, version: Version) {
        if let Some(Entry { size: RowSize::Live(size), .. }) = before {
            self.digest = self.digest.wrapping_sub(hash(key, size));
            self.live_needles = self.live_needles.saturating_sub(1);
            self.live_bytes = self.live_bytes.saturating_sub(record_len(size, version));
            self.garbage_needles += 1;
        }
        if let RowSize::Live(size) = after.size {
            self.digest = self.digest.wrapping_add(hash(key, size));
            self.live_needles += 1;
            self.live_bytes += record_len(size, version);
        }
    }

    /// Advances the time of the last write to a record's timestamp.
    pub fn written(&mut self, ts: Ts) {
        self.modified_at_secs = self.modified_at_secs.max(ts.0 / 1_000_000_000);
    }
}

/// Hashes a needle's key and size with the finalizer of SplitMix64 (Steele, Lea and Flood, 2014).
fn hash(key: NeedleKey, size: u32) -> u64 {
    let mut mixed = key.as_u64().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ u64::from(size);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
