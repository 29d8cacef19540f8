//! How a volume's coding state changes: each step is a sealed epoch, which the members then reopen.
//!
//! A step applies only to the epoch that it was planned for, so of two competing steps one takes effect.

use std::sync::Arc;

use dulse_shared::{
    id::{ReplicaPlacement, ServerId, VolumeId},
    wire::{Coding, Epoch, Member},
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, NextEpoch, Outcome, VolumeChange};

/// The replication `001`: two replicas on any two servers of one rack.
pub const TWO_REPLICAS: ReplicaPlacement = ReplicaPlacement::from_byte(1);

/// A command that sets one volume's next erasure-coding state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Recoding {
    pub id: VolumeId,
    /// The epoch for which the step was planned.
    pub epoch: Epoch,
    pub coding: Option<Coding>,
    /// The members to remove from the volume, because its log no longer needs them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dismissed: Vec<ServerId>,
    /// Whether the volume is exempt from automatic erasure coding from now on. `None` leaves that
    /// unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stays_replicated: Option<bool>,
}

impl ClusterState {
    pub(super) fn recode_volume(&mut self, recoding: &Recoding) -> Outcome {
        let Recoding { id, epoch, .. } = *recoding;
        let Some(config) = self.volumes.get_mut(&id).filter(|config| config.epoch == epoch) else {
            return Outcome::Changed { ids: Vec::new() };
        };
        let stays = |member: &&Member| !recoding.dismissed.contains(&member.server);
        let members: Vec<Member> = config.members.iter().filter(stays).copied().collect();
        if members.is_empty() {
            return Outcome::Changed { ids: Vec::new() };
        }
        match recoding.stays_replicated {
            Some(true) => drop(self.replicated.insert(id)),
            Some(false) => drop(self.replicated.remove(&id)),
            None => {}
        }
        if config.coding.as_deref() == recoding.coding.as_ref() {
            return Outcome::Changed { ids: vec![id] };
        }
        let config = Arc::make_mut(config);
        config.coding = recoding.coding.clone().map(Box::new);
        // A log with several members needs read leases and the removal of surplus replicas. A
        // volume whose replication is a single replica gets neither.
        if config.placement.copies() == 1 {
            config.placement = TWO_REPLICAS;
        }
        self.change_volumes(&[VolumeChange { id, epoch, members, to: NextEpoch::Seal }])
    }
}
