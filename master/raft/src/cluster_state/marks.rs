//! Records each volume's mark, and the volumes that were given up as lost, from feature level 5 on.
//! All changes are pure and deterministic.
//!
//! A mark is a committed position in a volume's log. Only an open epoch and a running member's
//! commit index raise it, because a sealed or recovered log may end in uncommitted records. Only an
//! operator lowers it, by a *reset*.

use std::{collections::BTreeMap, sync::Arc};

use dulse_shared::{
    id::VolumeId,
    wire::{
        Coding, Epoch, Member, VolumeConfig,
        marks::{CommitReport, Mark, Position, VolumeMark},
    },
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Command, Deletion, NextEpoch, Outcome, VolumeChange};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Marks {
    positions: BTreeMap<VolumeId, Position>,
    resets: BTreeMap<VolumeId, Epoch>,
    /// The volumes that were given up as lost. The cluster state lists them as deleted, but their
    /// replicas and shards are kept so that a reset can revive them.
    lost: BTreeMap<VolumeId, Arc<VolumeConfig>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MarkChange {
    Raise(Vec<CommitReport>),
    /// Raises marks, and then begins epochs as [`Command::ChangeVolumes`] does.
    BeginEpochs {
        commits: Vec<CommitReport>,
        volumes: Vec<VolumeChange>,
    },
    Reset(Reset),
    /// Gives up volumes as lost, except those whose epoch has changed since the plan.
    Lose(Vec<Deletion>),
}

/// An operator's decision to continue a volume with the log of one replica, whatever the other
/// replicas hold.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reset {
    pub id: VolumeId,
    pub member: Member,
    /// The end position of the chosen replica's log.
    pub position: Position,
    /// A lower bound that the new epoch must exceed. It is derived from the clock, so that the
    /// epoch also exceeds any that lost masters began.
    pub above: Epoch,
    /// The volume's erasure-coding state when the reset was planned. The reset is skipped if that
    /// state has changed.
    pub coding: Option<Box<Coding>>,
    /// Whether the volume keeps its erasure-coding state. False if the shards belong to a different
    /// history than the chosen replica.
    pub keeps_coding: bool,
}

impl Marks {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn of(&self, id: VolumeId) -> Mark {
        Mark {
            position: self.positions.get(&id).copied().unwrap_or_default(),
            reset: self.resets.get(&id).copied().unwrap_or_default(),
        }
    }

    /// Returns the mark to send along with `config`, which must come from the same replicated
    /// state.
    pub fn for_config(&self, config: &VolumeConfig) -> VolumeMark {
        VolumeMark { volume: config.id, epoch: config.epoch, mark: self.of(config.id) }
    }

    pub fn lost(&self) -> impl Iterator<Item = &VolumeConfig> {
        self.lost.values().map(|config| &**config)
    }

    /// The configuration of a volume that exists or is lost.
    pub fn config<'a>(&'a self, state: &'a ClusterState, id: VolumeId) -> Option<&'a VolumeConfig> {
        state.volume(id).or_else(|| self.lost.get(&id).map(|config| &**config))
    }

    /// Whether a volume was deleted, as opposed to lost, so that its files go to the trash wherever
    /// they appear.
    pub fn is_deleted(&self, state: &ClusterState, id: VolumeId) -> bool {
        state.deleted.contains(id) && !self.lost.contains_key(&id)
    }

    pub(super) fn apply(&mut self, state: &mut ClusterState, change: &MarkChange) -> Outcome {
        match change {
            MarkChange::Raise(commits) => {
                self.raise(state, commits);
                Outcome::Changed { ids: Vec::new() }
            }
            MarkChange::BeginEpochs { commits, volumes } => {
                self.raise(state, commits);
                state.change_volumes(volumes)
            }
            MarkChange::Reset(reset) => self.reset(state, reset),
            MarkChange::Lose(volumes) => {
                for Deletion { id, epoch } in volumes {
                    let config = state.volumes.get(id).filter(|config| config.epoch == *epoch);
                    self.lost.extend(config.map(|config| (*id, config.clone())));
                }
                state.apply(&Command::DeleteVolumes { volumes: volumes.clone() })
            }
        }
    }

    /// Removes everything recorded about a volume. Returns whether the volume was recorded as lost.
    pub(super) fn remove(&mut self, id: VolumeId) -> bool {
        self.positions.remove(&id);
        self.resets.remove(&id);
        self.lost.remove(&id).is_some()
    }

    /// Records a reset for a volume whose configuration was recovered from a sidecar, because an
    /// absent replica may have acknowledged writes in that epoch which the present replicas lack.
    /// The volume's first member then reports a new position.
    pub(super) fn recover(&mut self, config: &VolumeConfig) {
        self.begin_log(config.id, Epoch(config.epoch.0.saturating_add(1)));
    }

    /// Clears a volume's mark, and records that the volume was reset to a new log in `epoch`.
    pub(super) fn begin_log(&mut self, id: VolumeId, epoch: Epoch) {
        self.remove(id);
        self.resets.insert(id, epoch);
    }

    fn raise(&mut self, state: &ClusterState, commits: &[CommitReport]) {
        for commit in commits {
            let id = commit.volume;
            let mark = self.of(commit.volume);
            if state.volume(id).is_some_and(|config| commit.raises(&mark, config.epoch)) {
                self.positions.insert(id, commit.position);
            }
        }
    }

    fn reset(&mut self, state: &mut ClusterState, reset: &Reset) -> Outcome {
        let id = reset.id;
        let known = self.config(state, id).filter(|config| config.coding == reset.coding);
        let Some(known) = known else { return Outcome::Changed { ids: Vec::new() } };
        let epoch = known.epoch.max(reset.above);
        let coding = reset.coding.clone().filter(|_| reset.keeps_coding);
        state.volumes.insert(id, Arc::new(VolumeConfig { epoch, coding, ..known.clone() }));
        state.deleted.remove(id);
        state.unmade.remove(&id);
        state.moves.remove(&id);
        self.begin_log(id, Epoch(epoch.0.saturating_add(1)));
        self.positions.insert(id, reset.position);
        let members = vec![reset.member];
        state.change_volumes(&[VolumeChange { id, epoch, members, to: NextEpoch::Open }])
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::Incarnation;
    use serde_json::{Value, from_value, json};

    use crate::cluster_state::{
        Command,
        desired::{Proposal, ReplicatedState},
    };

    #[test]
    fn stored_changes_give_the_stored_marks() {
        let stored: Value =
            serde_json::from_str(include_str!("../../../../tests/fixtures/marks-1.json")).unwrap();
        let mut state = ReplicatedState::default();
        state.cluster.apply(&Command::CreateVolumes {
            collection: Default::default(),
            placement: Default::default(),
            ttl: Default::default(),
            disk: Default::default(),
            members: vec![vec![(5.into(), Incarnation(4))]; 2],
        });
        for change in stored["changes"].as_array().unwrap() {
            let entry = json!({"do": "change_marks", "change": change});
            let proposal: Proposal = from_value(entry.clone()).unwrap();
            assert_eq!(json!(proposal), entry);
            state.apply(&proposal);
        }
        let desired = json!({"marks": stored["marks"]});
        assert_eq!(json!(state.desired), desired);
        assert_eq!(state.desired, from_value(desired).unwrap());
    }
}
