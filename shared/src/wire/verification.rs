//! A *verification* is the scrub that a volume's first member runs before another replica of the
//! volume is given up. The leader orders it in its heartbeat responses, and every master hears the
//! result.

use crate::{
    id::VolumeId,
    wire::{Epoch, Neighbour},
};
use serde::{Deserialize, Serialize};

/// A server's volumes that have a former replica. The first member of each verifies its replica, and
/// all members keep trying to repair theirs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VerificationOrders {
    /// Each volume, with its current epoch.
    pub volumes: Vec<(VolumeId, Epoch)>,
    /// The servers with the former replicas, which a member that has restarted does not know.
    pub donors: Vec<Neighbour>,
}

/// What a volume's first member reports while a verification is ordered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Verification {
    pub volume: VolumeId,
    /// The epoch of the order. The result counts in no other.
    pub epoch: Epoch,
    pub progress: VerificationProgress,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VerificationProgress {
    /// The scrub waits or runs, or what it has found is being repaired.
    Running,
    /// The scrub or the repair does not advance, or the scrub keeps failing.
    Stalled,
    /// Every live needle was read from the disk after the order, and is intact or repaired.
    Intact,
    /// The other servers were asked for the corrupt needles, and some are still corrupt.
    Corrupt,
}
