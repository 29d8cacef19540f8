//! The messages about *staged copies*, which the target of a move fetches while the volume takes
//! writes. They travel with the leader's polls: see [`crate::wire::replicas::ConfigureReplicas`].

use std::time::Duration;

use crate::id::{ServerId, VolumeId};
use serde::{Deserialize, Serialize};

/// How long a [`StagingOrder`] holds unless a poll repeats it. It outlasts an election, so that a
/// new leader can continue the copy.
pub const ORDER_LIFETIME: Duration = Duration::from_secs(30);

/// Tells `target` to stage a copy of a volume, and the volume's members to postpone vacuums. A poll
/// that has the volume's configuration but no order cancels the earlier one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StagingOrder {
    pub volume: VolumeId,
    pub target: ServerId,
    /// Whether the target is to keep what it has, but fetch nothing.
    pub is_paused: bool,
}

/// The state of a staged copy, as its target reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StagingProgress {
    Copying,
    /// The copy is verified, and lacks only the latest writes.
    Ready,
    Failed,
}
