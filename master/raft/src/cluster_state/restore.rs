//! Assigns a lost volume to the server that receives its files from a backup.
//!
//! This is the only way in which a deleted id returns: it names the same volume again.

use dulse_shared::wire::{Epoch, LastWritable, Member, VolumeSpec};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Outcome, Refusal, state::writable_config};

/// A volume that starts over on one server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RestoredVolume {
    pub volume: VolumeSpec,
    pub member: Member,
    /// Its epoch when it was found to be lost. `None` if the cluster had no such volume.
    pub replaces: Option<Epoch>,
    /// Above the epoch of every replica that might return.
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
