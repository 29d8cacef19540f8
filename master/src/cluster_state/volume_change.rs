//! How a volume that exists changes its members: sealed, repaired, opened.
//!
//! Each change is made on the epoch that it was planned for, or not at all, and raises the epoch by
//! one. The members are never none and never one server twice. Who is alive, whose log is longest and
//! whose lease is over is for the plans: they know, this does not.

use std::sync::Arc;

use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Epoch, LastWritable, Member, ReadOnlyReason, VolumeConfig, VolumeState},
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Outcome};

/// One volume's next epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VolumeChange {
    pub id: VolumeId,
    /// Its epoch until now.
    pub epoch: Epoch,
    /// Its members from now on, each as it runs. The first has the longest log.
    pub members: Vec<Member>,
    /// What the epoch is for.
    #[serde(flatten)]
    pub to: NextEpoch,
}

/// What a volume's next epoch is for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "to", rename_all = "snake_case")]
pub enum NextEpoch {
    /// To hear how far the log of each member goes. Nothing is written.
    Seal,
    /// To give this server, and the other members, the log of the first one. Nothing is written.
    Repair { target: ServerId },
    /// To write. The members have the same log, all of it is committed. With fewer copies than the
    /// placement asks for it is only read.
    Open,
}

impl ClusterState {
    /// Changes those volumes that are still at the epoch of their change.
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
