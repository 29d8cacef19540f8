//! What a volume file records of its deleted keys, and what a server must know of its cluster to drop
//! their tombstones. `key_floor` has the rules.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dulse_shared::wire::FeatureLevel;
use serde::{Deserialize, Serialize};

use crate::format::TOMBSTONE_LEN;

/// The bound until a leader has sent one.
const UNKNOWN: u64 = u64::MAX;

/// What the compactions of one volume file have done with tombstones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedKeys {
    /// The highest key whose tombstone was dropped, without the bit of plain files in the collection `s3`.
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

    pub(super) fn keeps_tombstones(&self) -> bool {
        self.keeps_tombstones.load(Ordering::Relaxed)
    }

    /// The bound below which the masters assign above every stored key, once a leader has sent it.
    pub(super) fn keys_below(&self) -> Option<u64> {
        Some(self.keys_below.load(Ordering::Relaxed)).filter(|bound| *bound != UNKNOWN)
    }
}
