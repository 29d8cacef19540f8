//! [`ClusterState`], and how each command is applied to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use dulse_shared::{
    id::{ClusterId, Collection, ReplicaPlacement, ServerId, Ttl, VolumeId},
    wire::{
        DiskType, Epoch, FeatureLevel, Incarnation, LastWritable, Member, ReadOnlyReason,
        VolumeConfig, VolumeState,
    },
};
use serde::{Deserialize, Serialize};

use super::{Command, DeletedIds, Deletion, Outcome, Refusal};

/// The replicated state: the volumes, their members and the allocated ids.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterState {
    /// The cluster's id. `None` until it is founded.
    pub cluster: Option<ClusterId>,
    /// The lowest needle key that was never granted.
    pub next_key: u64,
    /// The lowest volume id that was never used, or 0 if all are used.
    pub next_volume_id: u32,
    /// Every volume's configuration. Snapshots share the unchanged ones.
    pub volumes: BTreeMap<VolumeId, Arc<VolumeConfig>>,
    /// Volumes whose creation is not yet recorded. Their files may not exist, and creating them
    /// loses no needle.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unmade: BTreeSet<VolumeId>,
    /// The ids of deleted volumes, which are never reused.
    #[serde(default, skip_serializing_if = "DeletedIds::is_empty")]
    pub deleted: DeletedIds,
    /// The replica placement of collections that have one of their own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub placements: BTreeMap<Collection, ReplicaPlacement>,
    /// The servers in maintenance, each with the Unix time in seconds at which its maintenance
    /// ends.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub awaited: BTreeMap<ServerId, u64>,
    /// Servers that are drained, or being drained.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub leaving: BTreeSet<ServerId>,
    /// Moves of single replicas. Each ends when `from` has deleted its replica.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub moves: BTreeMap<VolumeId, Move>,
    /// The servers that were given up as permanently lost, each with its last run.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub forgotten: BTreeMap<ServerId, Incarnation>,
    /// The index of the last log entry that changed the catalog.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub catalog: u64,
    /// The cluster's feature level, which decides the formats and rules in force. It never
    /// decreases.
    #[serde(default, skip_serializing_if = "FeatureLevel::is_initial")]
    pub feature_level: FeatureLevel,
    /// Whether full volumes are erasure-coded unless a flag says otherwise. Upgraded clusters must
    /// opt in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub codes_by_default: bool,
    /// Volumes that an operator has decoded. They are exempt from automatic coding.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub replicated: BTreeSet<VolumeId>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The move of a replica from one server to another.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Move {
    pub from: ServerId,
    pub to: ServerId,
}

impl Default for ClusterState {
    fn default() -> Self {
        Self {
            cluster: None,
            next_key: 1,
            next_volume_id: 1,
            volumes: BTreeMap::new(),
            unmade: BTreeSet::new(),
            deleted: DeletedIds::default(),
            placements: BTreeMap::new(),
            awaited: BTreeMap::new(),
            leaving: BTreeSet::new(),
            moves: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            catalog: 0,
            // A rule of replay: every log begins at this level.
            feature_level: FeatureLevel::INITIAL,
            codes_by_default: false,
            replicated: BTreeSet::new(),
        }
    }
}

impl ClusterState {
    pub fn volume(&self, id: VolumeId) -> Option<&VolumeConfig> {
        self.volumes.get(&id).map(|config| &**config)
    }

    /// Whether a server's replica of a volume is due to move elsewhere, because of a drain or a
    /// single move.
    pub fn is_leaving(&self, volume: VolumeId, server: ServerId) -> bool {
        let moved = self.moves.get(&volume);
        self.leaving.contains(&server) || moved.is_some_and(|moved| moved.from == server)
    }

    /// Whether a file on a non-member server may be a former replica of the volume, and not a
    /// different volume with the same id. For an unreplicated volume, this is true only while the
    /// volume is moving off that server.
    pub fn may_have_had(&self, config: &VolumeConfig, server: ServerId) -> bool {
        config.placement.copies() > 1 || self.is_leaving(config.id, server)
    }

    /// Whether this run of a server was given up as permanently lost.
    pub fn has_forgotten(&self, server: ServerId, run: Incarnation) -> bool {
        self.forgotten.get(&server).is_some_and(|last| run <= *last)
    }

    /// Iterates over the configurations of all volumes, in order of id.
    pub fn configs(&self) -> impl Iterator<Item = &VolumeConfig> {
        self.volumes.values().map(|config| &**config)
    }

    /// Applies one committed command.
    pub fn apply(&mut self, command: &Command) -> Outcome {
        let applied = match command {
            Command::FoundCluster { cluster } => {
                let cluster = *self.cluster.get_or_insert(*cluster);
                Ok(Outcome::Founded { cluster })
            }
            Command::RecoverCluster(recovery) => self.recover_cluster(recovery),
            Command::RecoverVolumes { cluster, volumes } => self.recover_volumes(*cluster, volumes),
            Command::GrantKeys { count, at_least } => self.grant_keys(*count, *at_least),
            Command::CreateVolumes { collection, placement, ttl, disk, members } => {
                let template = |id, members: &[(ServerId, Incarnation)]| {
                    writable_config(id, collection, *placement, *ttl, disk, members)
                };
                self.create_volumes(members, template)
            }
            Command::AdmitVolume { id, collection, placement, ttl, disk, server, incarnation } => {
                let members = [(*server, *incarnation)];
                let config = writable_config(*id, collection, *placement, *ttl, disk, &members);
                self.admit_volume(config)
            }
            Command::RestoreVolume(restored) => self.restore_volume(restored),
            Command::NoteMade { volumes } => {
                for id in volumes {
                    self.unmade.remove(id);
                }
                Ok(Outcome::Changed { ids: Vec::new() })
            }
            Command::RenewEpochs { server, run, volumes } => {
                Ok(self.renew_epochs(*server, *run, volumes))
            }
            Command::ChangeVolumes { volumes } => Ok(self.change_volumes(volumes)),
            Command::DeleteVolumes { volumes } => Ok(self.delete_volumes(volumes)),
            Command::PlaceCollection { collection, placement } => {
                Ok(self.place_collection(collection, *placement))
            }
            Command::AwaitServer { server, until_secs } => {
                self.awaited.insert(*server, *until_secs);
                Ok(Outcome::Changed { ids: Vec::new() })
            }
            Command::MoveCopies { volumes } => Ok(self.move_replicas(volumes)),
            Command::DrainServer { server, is_leaving } => {
                if *is_leaving {
                    self.leaving.insert(*server);
                } else {
                    self.leaving.remove(server);
                }
                Ok(Outcome::Changed { ids: Vec::new() })
            }
            Command::ForgetServer { server, run } => {
                self.leaving.remove(server);
                self.moves.retain(|_, moved| moved.from != *server && moved.to != *server);
                self.forgotten.insert(*server, *run);
                Ok(Outcome::Changed { ids: Vec::new() })
            }
            Command::ChangeCatalog { .. } => Ok(Outcome::Committed { made: Vec::new() }),
            Command::CodeByDefault => {
                self.codes_by_default = true;
                Ok(Outcome::Changed { ids: Vec::new() })
            }
            Command::RecodeVolume(recoding) => Ok(self.recode_volume(recoding)),
            Command::SalvageCatalog => Ok(Outcome::Changed { ids: Vec::new() }),
            Command::RaiseFeatureLevel { level } => {
                self.feature_level = self.feature_level.max(*level);
                Ok(Outcome::Changed { ids: Vec::new() })
            }
        };
        applied.unwrap_or_else(|refusal| Outcome::Refused { refusal })
    }

    /// Whether a server is a member of a volume.
    pub fn has_member(&self, volume: VolumeId, server: ServerId) -> bool {
        self.volume(volume).is_some_and(|config| config.has_member(server))
    }

    fn move_replicas(&mut self, volumes: &[(VolumeId, Option<Move>)]) -> Outcome {
        for (id, moved) in volumes {
            match moved.filter(|moved| self.has_member(*id, moved.from)) {
                Some(moved) => self.moves.insert(*id, moved),
                None => self.moves.remove(id),
            };
        }
        Outcome::Changed { ids: Vec::new() }
    }

    fn grant_keys(&mut self, count: u64, at_least: u64) -> Result<Outcome, Refusal> {
        let first = self.next_key.max(at_least);
        self.next_key = first.checked_add(count).ok_or(Refusal::OutOfKeys)?;
        Ok(Outcome::Keys { first, count })
    }

    fn create_volumes(
        &mut self,
        members: &[Vec<(ServerId, Incarnation)>],
        config: impl Fn(VolumeId, &[(ServerId, Incarnation)]) -> VolumeConfig,
    ) -> Result<Outcome, Refusal> {
        let mut next = self.next_volume_id;
        let mut configs = Vec::with_capacity(members.len());
        for members in members {
            if members.is_empty() {
                return Err(Refusal::NoMembers);
            }
            let id = VolumeId::new(next).ok_or(Refusal::OutOfVolumeIds)?;
            configs.push(config(id, members));
            next = next.checked_add(1).unwrap_or(0);
        }
        self.next_volume_id = next;
        self.unmade.extend(configs.iter().map(|config| config.id));
        self.volumes.extend(configs.iter().map(|config| (config.id, Arc::new(config.clone()))));
        Ok(Outcome::Volumes { configs })
    }

    /// Adds an imported volume, closed to new fids. The volume is also read-only if its replication
    /// needs more replicas than the one imported.
    pub(super) fn admit_volume(&mut self, mut config: VolumeConfig) -> Result<Outcome, Refusal> {
        if self.volumes.contains_key(&config.id) {
            return Err(Refusal::VolumeIdTaken { id: config.id });
        }
        if self.deleted.contains(config.id) {
            return Err(Refusal::VolumeIdDeleted { id: config.id });
        }
        config.closed = true;
        if config.placement.copies() > config.members.len() {
            config.state = VolumeState::ReadOnly { reason: ReadOnlyReason::MissingCopies };
            config.last_writable = None;
        }
        if self.next_volume_id != 0 && config.id.as_u32() >= self.next_volume_id {
            self.next_volume_id = config.id.as_u32().checked_add(1).unwrap_or(0);
        }
        self.volumes.insert(config.id, Arc::new(config.clone()));
        Ok(Outcome::Volumes { configs: vec![config] })
    }

    /// Begins a new writable epoch for each of these volumes that only `server` writes. No seal is
    /// needed, because no other server can have written to them.
    fn renew_epochs(&mut self, server: ServerId, run: Incarnation, ids: &[VolumeId]) -> Outcome {
        let mut renewed = Vec::with_capacity(ids.len());
        for id in ids {
            let Some(config) = self.volumes.get_mut(id) else { continue };
            if config.is_written_alone(server) {
                let config = Arc::make_mut(config);
                config.epoch = Epoch(config.epoch.0.saturating_add(1));
                config.members = vec![Member { server, run }];
                let members = config.members.clone();
                config.last_writable = Some(LastWritable { epoch: config.epoch, members });
                renewed.push(*id);
            }
        }
        Outcome::Changed { ids: renewed }
    }

    /// Sets a collection's replication, and raises that of its volumes with fewer replicas. Their
    /// epochs stay the same until the repair that adds the replicas.
    pub(super) fn place_collection(
        &mut self,
        collection: &Collection,
        placement: ReplicaPlacement,
    ) -> Outcome {
        self.placements.insert(collection.clone(), placement);
        let mut ids = Vec::new();
        for config in self.volumes.values_mut().filter(|config| config.collection == *collection) {
            if config.placement.copies() < placement.copies() {
                Arc::make_mut(config).placement = placement;
                ids.push(config.id);
            }
        }
        Outcome::Changed { ids }
    }

    /// Deletes the volumes that are still at the planned epoch.
    fn delete_volumes(&mut self, deletions: &[Deletion]) -> Outcome {
        let mut ids = Vec::with_capacity(deletions.len());
        for Deletion { id, epoch } in deletions {
            if self.volumes.get(id).is_some_and(|config| config.epoch == *epoch) {
                self.volumes.remove(id);
                self.unmade.remove(id);
                self.moves.remove(id);
                self.replicated.remove(id);
                self.deleted.insert(*id);
                ids.push(*id);
            }
        }
        Outcome::Deleted { ids }
    }
}

pub(super) fn writable_config(
    id: VolumeId,
    collection: &Collection,
    placement: ReplicaPlacement,
    ttl: Ttl,
    disk: &DiskType,
    members: &[(ServerId, Incarnation)],
) -> VolumeConfig {
    let epoch = Epoch(1);
    let members: Vec<Member> =
        members.iter().map(|(server, run)| Member { server: *server, run: *run }).collect();
    VolumeConfig {
        id,
        collection: collection.clone(),
        placement,
        ttl,
        disk: disk.clone(),
        closed: false,
        epoch,
        members: members.clone(),
        state: VolumeState::Writable,
        last_writable: Some(LastWritable { epoch, members }),
        coding: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(members: Vec<Vec<(ServerId, Incarnation)>>) -> Command {
        Command::CreateVolumes {
            collection: Collection::default(),
            placement: ReplicaPlacement::default(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            members,
        }
    }

    fn server() -> (ServerId, Incarnation) {
        (ServerId::from(7), Incarnation(1))
    }

    fn admit(id: u32, placement: &str) -> Command {
        Command::AdmitVolume {
            id: VolumeId::new(id).unwrap(),
            collection: Collection::default(),
            placement: placement.parse().unwrap(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            server: server().0,
            incarnation: server().1,
        }
    }

    #[test]
    fn keys_are_granted_once_and_above_what_was_seen() {
        let mut state = ClusterState::default();
        let grant = |at_least| Command::GrantKeys { count: 10, at_least };
        assert_eq!(state.apply(&grant(0)), Outcome::Keys { first: 1, count: 10 });
        assert_eq!(state.apply(&grant(0)), Outcome::Keys { first: 11, count: 10 });
        assert_eq!(state.apply(&grant(100)), Outcome::Keys { first: 100, count: 10 });
        let before = state.clone();
        let refused = Outcome::Refused { refusal: Refusal::OutOfKeys };
        assert_eq!(state.apply(&grant(u64::MAX)), refused);
        assert_eq!(state, before, "a refused command changes nothing");
    }

    #[test]
    fn volume_ids_run_on_above_admitted_ones_and_end_at_the_largest() {
        let mut state = ClusterState::default();
        state.apply(&admit(41, "000"));
        state.apply(&create(vec![vec![server()], vec![server()]]));
        let ids: Vec<u32> = state.volumes.keys().map(|id| id.as_u32()).collect();
        assert_eq!(ids, [41, 42, 43]);
        state.apply(&admit(u32::MAX, "000"));
        let refused = Outcome::Refused { refusal: Refusal::OutOfVolumeIds };
        assert_eq!(state.apply(&create(vec![vec![server()]])), refused);
        assert_eq!(state.volumes.len(), 4);
    }

    #[test]
    fn an_admitted_volume_is_closed_and_read_only_while_replicas_are_missing() {
        let mut state = ClusterState::default();
        state.apply(&admit(1, "000"));
        state.apply(&admit(2, "001"));
        let config = |id| &state.volumes[&VolumeId::new(id).unwrap()];
        assert!(config(1).closed && config(1).state == VolumeState::Writable);
        let reason = ReadOnlyReason::MissingCopies;
        assert!(config(2).closed && config(2).state == VolumeState::ReadOnly { reason });
        let id = VolumeId::new(2).unwrap();
        let refused = Outcome::Refused { refusal: Refusal::VolumeIdTaken { id } };
        assert_eq!(state.apply(&admit(2, "000")), refused);
    }

    fn delete(id: u32, epoch: u64) -> Command {
        let deletion = Deletion { id: VolumeId::new(id).unwrap(), epoch: Epoch(epoch) };
        Command::DeleteVolumes { volumes: vec![deletion] }
    }

    #[test]
    fn the_id_of_a_deleted_volume_is_never_used_again() {
        let mut state = ClusterState::default();
        state.apply(&create(vec![vec![server()], vec![server()]]));
        let id = VolumeId::new(2).unwrap();
        assert_eq!(state.apply(&delete(2, 1)), Outcome::Deleted { ids: vec![id] });
        assert!(!state.volumes.contains_key(&id) && state.deleted.contains(id));
        let refused = Outcome::Refused { refusal: Refusal::VolumeIdDeleted { id } };
        assert_eq!(state.apply(&admit(2, "000")), refused);
        state.apply(&create(vec![vec![server()]]));
        let ids: Vec<u32> = state.volumes.keys().map(|id| id.as_u32()).collect();
        assert_eq!(ids, [1, 3]);
    }

    #[test]
    fn a_volume_that_changed_since_its_deletion_was_planned_stays() {
        let mut state = ClusterState::default();
        state.apply(&create(vec![vec![server()]]));
        let before = state.clone();
        for stale in [delete(1, 2), delete(1, 0), delete(7, 1)] {
            assert_eq!(state.apply(&stale), Outcome::Deleted { ids: Vec::new() });
            assert_eq!(state, before);
        }
        state.apply(&delete(1, 1));
        let once = state.clone();
        state.apply(&delete(1, 1));
        assert_eq!(state, once, "deleting twice is deleting once");
    }

    #[test]
    fn a_cluster_is_named_once() {
        let mut state = ClusterState::default();
        let found = |n| Command::FoundCluster { cluster: ClusterId::from(n) };
        state.apply(&found(1));
        assert_eq!(state.apply(&found(2)), Outcome::Founded { cluster: ClusterId::from(1) });
    }
}
