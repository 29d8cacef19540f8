//! Assigns a lost volume to the server that receives its files from a backup.
//!
//! A restore can bring back a deleted id, because the id then names the same volume again.

use dulse_shared::wire::{Epoch, LastWritable, Member, VolumeSpec};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Outcome, Refusal, state::writable_config};

/// A volume that is being restored from a backup, with one server as its only member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RestoredVolume {
    pub volume: VolumeSpec,
    pub member: Member,
    /// The volume's epoch when it was found to be lost, or `None` if the cluster had no such
    /// volume.
    pub replaces: Option<Epoch>,
    /// The restored volume's epoch, which is above that of every old replica that might return.
    pub epoch: Epoch,
}

impl ClusterState {
    pub(super) fn restore_volume(&mut self, restored: &RestoredVolume) -> Result<Outcome, Refusal> {
        let RestoredVolume { volume, member, replaces, epoch } = restored.clone();
        let VolumeSpec { id, collection, placement, ttl, disk } = volume;
        if self.volume(id).map(|config| config.epoch) != replaces {
            return Err(Refusal::VolumeIdTaken { id });
        }
        self.volumes.remove(&id);
        self.unmade.remove(&id);
        self.moves.remove(&id);
        self.deleted.remove(id);
        let members = [(member.server, member.run)];
        let mut config = writable_config(id, &collection, placement, ttl, &disk, &members);
        config.epoch = epoch;
        config.last_writable = Some(LastWritable { epoch, members: vec![member] });
        self.admit_volume(config)
    }
}
