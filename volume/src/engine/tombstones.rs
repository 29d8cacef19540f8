//! What a volume remembers of its deleted keys, so that no stranger stores a file under an old link.
//!
//! A compaction keeps a tombstone for two days. After that the *floor*, which is the highest key whose
//! tombstone was dropped, stands for it: an untrusted upload cannot create a key at or below the floor.
//! The masters assign keys in rising order, and above every stored one that is below their *bound*. So
//! a fid stays usable for two days after its assignment. A key that is not below the bound keeps its
//! tombstone, because a floor up there would refuse the keys that the masters have yet to assign.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use dulse_shared::{
    id::{NeedleKey, Ts},
    net::gateway::PLAIN_KEY_BIT,
    wire::FeatureLevel,
};
use serde::{Deserialize, Serialize};

use super::volume::Volume;
use crate::format::{CURRENT_VERSION, TOMBSTONE_LEN};

/// The minimum age of a tombstone that is dropped.
const KEPT_FOR: Duration = Duration::from_secs(2 * 24 * 3_600);
/// The bound until a leader has sent one.
const UNKNOWN: u64 = u64::MAX;

/// What the compactions of one volume file have done with tombstones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedKeys {
    /// The highest key whose tombstone was dropped, without [`PLAIN_KEY_BIT`] in the collection `s3`.
    pub floor: u64,
    /// The number of tombstones that the last compaction kept. They are not garbage.
    pub kept_tombstones: u64,
}

impl DeletedKeys {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn kept_bytes(&self) -> u64 {
        self.kept_tombstones.saturating_mul(TOMBSTONE_LEN as u64)
    }
}

/// What a server knows of the cluster to decide about tombstones.
#[derive(Debug)]
pub struct TombstonePolicy {
    keeps_tombstones: AtomicBool,
    /// The bound in the leader's last response.
    keys_below: AtomicU64,
}

impl Default for TombstonePolicy {
    fn default() -> Self {
        Self { keeps_tombstones: false.into(), keys_below: UNKNOWN.into() }
    }
}

impl TombstonePolicy {
    /// Begins to keep tombstones if the cluster's `level` has that format.
    pub fn follow_level(&self, level: FeatureLevel) {
        self.keeps_tombstones.fetch_or(level >= FeatureLevel::KEY_FLOOR, Ordering::Relaxed);
    }

    pub fn note_keys_below(&self, bound: u64) {
        self.keys_below.store(bound, Ordering::Relaxed);
    }
}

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
        let keys_below = volume.shared.tombstones.keys_below.load(Ordering::Relaxed);
        // A floor that is not below the bound is ignored, and so could stand for no tombstone.
        let can_drop = keys_below != UNKNOWN && volume.published().deleted.floor < keys_below;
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
    volume.shared.tombstones.keeps_tombstones.load(Ordering::Relaxed)
        && volume.version() == CURRENT_VERSION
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
        && floor < volume.shared.tombstones.keys_below.load(Ordering::Relaxed)
}
