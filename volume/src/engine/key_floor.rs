//! What a volume remembers of its deleted keys, so that no stranger stores a file under an old link.
//!
//! A compaction keeps a tombstone for two days. After that the *floor*, which is the highest key whose
//! tombstone was dropped, stands for it: an untrusted upload cannot create a key at or below the floor.
//! The masters assign keys in rising order, and above every stored one that is below their *bound*. So
//! a fid stays usable for two days after its assignment. A key that is not below the bound keeps its
//! tombstone, because a floor up there would refuse the keys that the masters have yet to assign.

use std::time::Duration;

use dulse_shared::{
    id::{NeedleKey, Ts},
    net::gateway::PLAIN_KEY_BIT,
};

use super::volume::Volume;
use crate::format::CURRENT_VERSION;

/// The minimum age of a tombstone that is dropped.
const KEPT_FOR: Duration = Duration::from_secs(2 * 24 * 3_600);

/// Decides the fate of tombstones during one compaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct DropRule {
    keys_below: u64,
    /// The stamp before which a tombstone is old.
    old_before: Ts,
}

impl DropRule {
    /// The rule for a compaction that begins now. `None` if it keeps no tombstone.
    pub(super) fn of(volume: &Volume) -> Option<Self> {
        if !keeps_tombstones(volume) {
            return None;
        }
        let keys_below = volume.shared.tombstones.keys_below().unwrap_or(0);
        // A floor that is not below the bound is ignored, and so could stand for no tombstone.
        let can_drop = volume.published().deleted.floor < keys_below;
        let now_secs = match volume.shared.clock_trust.secs_to_delete_by() {
            Some(now_secs) if can_drop => now_secs,
            _ => 0,
        };
        let old_before_secs = now_secs.saturating_sub(KEPT_FOR.as_secs());
        Some(Self { keys_below, old_before: Ts(old_before_secs.saturating_mul(1_000_000_000)) })
    }

    /// Whether to drop a tombstone with the stamp `ts`, whose key has this [`assigned_key`].
    pub(super) fn drops(&self, assigned: u64, ts: Ts) -> bool {
        assigned < self.keys_below && ts < self.old_before
    }
}

pub(super) fn keeps_tombstones(volume: &Volume) -> bool {
    volume.shared.tombstones.keeps_tombstones() && volume.version() == CURRENT_VERSION
}

/// The number that the masters have assigned for `key`. `None` for S3's own keys, which the fid API can
/// never create.
pub(super) fn assigned_key(volume: &Volume, key: NeedleKey) -> Option<u64> {
    let key = key.as_u64();
    if !volume.collection().is_s3() {
        return Some(key);
    }
    (key & PLAIN_KEY_BIT != 0).then_some(key & !PLAIN_KEY_BIT)
}

/// Whether `key` may have been deleted, although the volume has no record of it.
pub(super) fn is_at_or_below_floor(volume: &Volume, key: NeedleKey) -> bool {
    let floor = volume.published().deleted.floor;
    // The masters do not assign above a floor beyond their bound, as after a restore from an old backup.
    assigned_key(volume, key).is_some_and(|assigned| assigned <= floor)
        && volume.shared.tombstones.keys_below().is_none_or(|bound| floor < bound)
}
