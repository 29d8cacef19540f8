//! Takes over a cluster from its volume servers, after its masters are lost.
//!
//! Only masters without a cluster, or with one that never had a volume, can do so. Id allocation
//! resumes far above the highest ids found, because the lost masters may have allocated more. A
//! volume is taken over as its sidecar describes it, unless it is already known or deleted, so an
//! interrupted recovery can be repeated.

use std::sync::Arc;

use dulse_shared::{
    id::ClusterId,
    wire::{FeatureLevel, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Outcome, Refusal};

/// The number of needle keys that a recovery skips. It far exceeds a leader's key range (a million
/// keys at most) plus the keys of late uploads.
const KEY_MARGIN: u64 = 1 << 32;

/// The number of volume ids that a recovery skips. It far exceeds the number of volumes that can
/// have been created and lost without a trace.
const VOLUME_ID_MARGIN: u32 = 10_000;

/// The cluster to take over, and where id allocation resumes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recovery {
    /// The cluster that the volume servers belong to.
    pub cluster: ClusterId,
    /// The lowest needle key that may still be granted.
    pub next_key: u64,
    /// The lowest volume id that may still be used, or 0 if none is left.
    pub next_volume_id: u32,
}

/// Returns the higher of two next volume ids, where 0 means exhausted and counts as the highest.
fn later_id(one: u32, other: u32) -> u32 {
    if one == 0 || other == 0 { 0 } else { one.max(other) }
}

impl ClusterState {
    /// Whether the cluster never had a volume.
    pub fn is_unused(&self) -> bool {
        self.volumes.is_empty() && self.deleted.is_empty() && self.next_volume_id == 1
    }

    pub(super) fn recover_cluster(&mut self, recovery: &Recovery) -> Result<Outcome, Refusal> {
        let Recovery { cluster, next_key, next_volume_id } = *recovery;
        if self.cluster != Some(cluster) {
            if let Some(ours) = self.cluster.filter(|_| !self.is_unused()) {
                return Err(Refusal::OtherCluster { ours });
            }
            self.cluster = Some(cluster);
            // The coding default belonged to the unused cluster that is being replaced. As a rule of
            // replay, entries from before level 3 keep it.
            self.codes_by_default &= self.feature_level < FeatureLevel::CONVERGENCE;
        }
        self.next_key = self.next_key.max(next_key);
        self.next_volume_id = later_id(self.next_volume_id, next_volume_id);
        Ok(Outcome::Founded { cluster })
    }

    /// Adds recovered volumes to the state, skipping those that are already known or were deleted.
    pub(super) fn recover_volumes(
        &mut self,
        cluster: ClusterId,
        volumes: &[Arc<VolumeConfig>],
    ) -> Result<Outcome, Refusal> {
        if let Some(ours) = self.cluster.filter(|ours| *ours != cluster) {
            return Err(Refusal::OtherCluster { ours });
        }
        let is_news = |config: &&Arc<VolumeConfig>| {
            !self.volumes.contains_key(&config.id) && !self.deleted.contains(config.id)
        };
        let news: Vec<&Arc<VolumeConfig>> = volumes.iter().filter(is_news).collect();
        if let Some(highest) = news.iter().map(|config| config.id).max() {
            let above = highest.as_u32().checked_add(1).unwrap_or(0);
            self.next_volume_id = later_id(self.next_volume_id, above);
        }
        self.volumes.extend(news.iter().map(|config| (config.id, Arc::clone(config))));
        let configs = news.into_iter().map(|config| VolumeConfig::clone(config)).collect();
        Ok(Outcome::Volumes { configs })
    }
}

/// Returns the next needle key and volume id that are safe to assign after a loss of masters, given
/// the highest ones known to be in use.
pub fn ids_above(cluster: ClusterId, max_key: u64, max_id: u32) -> Recovery {
    let next_volume_id = max_id.checked_add(VOLUME_ID_MARGIN).unwrap_or(max_id.wrapping_add(1));
    Recovery { cluster, next_key: max_key.saturating_add(KEY_MARGIN), next_volume_id }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::{Epoch, Incarnation};

    use super::*;
    use crate::{
        cluster_state::{Command, Deletion, state::writable_config},
        testing::{cluster, server, volume},
    };

    fn recovery() -> Recovery {
        Recovery { cluster: ClusterId::from(7), next_key: 900, next_volume_id: 50 }
    }

    fn config(id: u32) -> VolumeConfig {
        let (collection, placement, ttl) = Default::default();
        let disk = Default::default();
        let members = [(server(1), Incarnation(3))];
        writable_config(volume(id), &collection, placement, ttl, &disk, &members)
    }

    fn recover(state: &mut ClusterState, recovery: Recovery) -> Outcome {
        state.apply(&Command::RecoverCluster(recovery))
    }

    fn take(state: &mut ClusterState, ids: &[u32]) -> Vec<u32> {
        let volumes = ids.iter().map(|id| Arc::new(config(*id))).collect();
        let cluster = recovery().cluster;
        match state.apply(&Command::RecoverVolumes { cluster, volumes }) {
            Outcome::Volumes { configs } => configs.iter().map(|c| c.id.as_u32()).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn grant(state: &mut ClusterState) -> Outcome {
        state.apply(&Command::GrantKeys { count: 5, at_least: 0 })
    }

    #[test]
    fn recovery_restores_the_cluster_id_the_volumes_and_the_id_counters() {
        let mut state = ClusterState::default();
        recover(&mut state, recovery());
        assert_eq!(state.cluster, Some(recovery().cluster));
        assert_eq!(take(&mut state, &[3, 40]), [3, 40]);
        assert_eq!(grant(&mut state), Outcome::Keys { first: 900, count: 5 });
        assert_eq!(state.next_volume_id, 50);
    }

    #[test]
    fn a_second_recovery_adds_what_is_new_and_takes_nothing_back() {
        let mut state = ClusterState::default();
        recover(&mut state, recovery());
        take(&mut state, &[3, 7]);
        let deletion = Deletion { id: volume(7), epoch: Epoch(1) };
        state.apply(&Command::DeleteVolumes { volumes: vec![deletion] });
        let known = state.volumes[&volume(3)].clone();
        grant(&mut state);
        recover(&mut state, Recovery { next_key: 2, next_volume_id: 2, ..recovery() });
        assert_eq!((state.next_key, state.next_volume_id), (905, 50));
        assert_eq!(take(&mut state, &[3, 7, 60]), [60], "3 is known, 7 was deleted");
        assert_eq!(state.volumes[&volume(3)], known);
        assert_eq!(state.next_volume_id, 61);
    }

    #[test]
    fn a_cluster_in_which_something_was_made_is_never_replaced() {
        let mut state = ClusterState::default();
        state.apply(&Command::FoundCluster { cluster: cluster() });
        grant(&mut state);
        let mut used = state.clone();
        used.volumes.insert(volume(1), Arc::new(config(1)));
        let refused = Outcome::Refused { refusal: Refusal::OtherCluster { ours: cluster() } };
        assert_eq!(recover(&mut used, recovery()), refused);
        recover(&mut state, recovery());
        assert_eq!(state.cluster, Some(recovery().cluster), "nobody missed the other one");
        let foreign = Command::RecoverVolumes { cluster: cluster(), volumes: Vec::new() };
        let ours = recovery().cluster;
        let refused = Outcome::Refused { refusal: Refusal::OtherCluster { ours } };
        assert_eq!(state.apply(&foreign), refused);
    }

    #[test]
    fn exhausted_volume_ids_stay_exhausted_after_another_recovery() {
        let mut state = ClusterState::default();
        recover(&mut state, Recovery { next_volume_id: 0, ..recovery() });
        recover(&mut state, recovery());
        assert_eq!(state.next_volume_id, 0);
    }
}
