//! The epoch changes of an existing volume: seal, repair and open.
//!
//! A change applies only to the epoch for which it was planned, and increments it. A stale plan,
//! such as a deposed leader's, thus has no effect. The members are never empty and never name a
//! server twice. Liveness, log positions and leases are unknown here: `plan::replication` checks
//! them.

use std::sync::Arc;

use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Epoch, LastWritable, Member, ReadOnlyReason, VolumeConfig, VolumeState},
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Outcome};

/// A planned change that begins one volume's next epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VolumeChange {
    pub id: VolumeId,
    /// The epoch for which the change was planned.
    pub epoch: Epoch,
    /// The new members, each with its current run. The first member is the source in a repair, and
    /// the primary in a writable epoch.
    pub members: Vec<Member>,
    #[serde(flatten)]
    pub to: NextEpoch,
}

/// The purpose of a volume's next epoch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "to", rename_all = "snake_case")]
pub enum NextEpoch {
    /// Stops writes, so that the members can report their log positions.
    Seal,
    /// Copies the first member's log to `target` and to the other members. Writes stay stopped.
    Repair { target: ServerId },
    /// Commits the members' common log, and resumes writes. With too few replicas, the volume stays
    /// read-only.
    Open,
}

impl ClusterState {
    /// Applies each change whose volume is still at the planned epoch, and skips the others.
    pub(super) fn change_volumes(&mut self, changes: &[VolumeChange]) -> Outcome {
        let mut ids = Vec::with_capacity(changes.len());
        for change in changes.iter().filter(|change| names_each_once(&change.members)) {
            let current = self.volumes.get_mut(&change.id);
            if let Some(config) = current.filter(|config| config.epoch == change.epoch) {
                begin_epoch(Arc::make_mut(config), change);
                ids.push(change.id);
            }
        }
        Outcome::Changed { ids }
    }
}

fn names_each_once(members: &[Member]) -> bool {
    let mut servers: Vec<ServerId> = members.iter().map(|member| member.server).collect();
    servers.sort_unstable();
    servers.dedup();
    !members.is_empty() && servers.len() == members.len()
}

fn begin_epoch(config: &mut VolumeConfig, change: &VolumeChange) {
    config.epoch = Epoch(config.epoch.0.saturating_add(1));
    config.members.clone_from(&change.members);
    let has_all_replicas = config.members.len() >= config.log_copies();
    let reason =
        if has_all_replicas { ReadOnlyReason::Resolving } else { ReadOnlyReason::MissingCopies };
    config.state = match change.to {
        NextEpoch::Open if has_all_replicas => VolumeState::Writable,
        NextEpoch::Open | NextEpoch::Seal => VolumeState::ReadOnly { reason },
        NextEpoch::Repair { target } => VolumeState::Repairing { target },
    };
    if change.to == NextEpoch::Open {
        let members = config.members.clone();
        config.last_writable = Some(LastWritable { epoch: config.epoch, members });
    }
}
