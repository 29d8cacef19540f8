//! The desired state: the targets that the cluster converges to, beyond those in [`ClusterState`].
//! It is replicated with Raft from [`FeatureLevel::CONVERGENCE`] on.
//!
//! It is a separate type because `ClusterState` and `Command` are public, and cannot gain members.
//! Like them it is pure and deterministic.
//!
//! [`FeatureLevel::CONVERGENCE`]: dulse_shared::wire::FeatureLevel::CONVERGENCE

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use dulse_shared::{
    id::{Collection, ReplicaPlacement, ServerId, VolumeId},
    wire::{DiskType, ErasureCode, FeatureLevel, RestoredSetting, Timeline, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::{
    ClusterState, Command, DeletedIds, Deletion, Outcome, Recovery,
    continuation::{self, Continuation},
    lowering::{Lowering, lower},
    marks::{MarkChange, Marks},
    roster::{Roster, RosterEntry},
};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DesiredState {
    /// The default replication that every master uses for assignments: the last one on which all
    /// voters agreed, or that an operator set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_replication: Option<DefaultReplication>,
    /// The volumes that were created under a lower implicit default replication, and are due to be
    /// raised. The set may include deleted volumes.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    outgrown: BTreeSet<VolumeId>,
    /// The erasure code that each volume should return to, for volumes that were forced to a
    /// narrower code or to replicas.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub wanted_codes: BTreeMap<VolumeId, ErasureCode>,
    /// The addresses of masters that an operator removed. These masters do not rejoin automatically
    /// through `--peers`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) removed_masters: BTreeSet<String>,
    #[serde(skip_serializing_if = "Timeline::is_initial")]
    pub timeline: Timeline,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) continuation: Option<Continuation>,
    #[serde(skip_serializing_if = "Roster::is_empty")]
    pub roster: Arc<Roster>,
    /// Whether an operator has set the default replication by a command, so that the masters'
    /// implicit default does not replace it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_default_pinned: bool,
    /// The highest volume id from before feature level 4. An upgrade moves nothing, so the replicas of these
    /// volumes are separated only once an operator asks for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_inherited: Option<VolumeId>,
    /// The highest volume id from before feature level 7. Without a request, the replicas of these
    /// volumes are only moved as earlier levels move them.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_before_least_separation: Option<VolumeId>,
    /// The identity of the only voter's database file, recorded so that a restored copy of the file
    /// is detected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sole_database: Option<u64>,
    /// The deleted volumes that an operator asked to delete. A restore leaves them out.
    #[serde(skip_serializing_if = "DeletedIds::is_empty")]
    pub discarded: DeletedIds,
    /// The replication and erasure code of each volume that is being restored from a backup, kept
    /// until the volume arrives.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    restoring: BTreeMap<VolumeId, (ReplicaPlacement, Option<ErasureCode>)>,
    #[serde(skip_serializing_if = "Marks::is_empty")]
    pub marks: Arc<Marks>,
}

/// The replication for uploads that do not specify one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DefaultReplication {
    pub placement: ReplicaPlacement,
    /// Whether the value does not come from `--default-replication`. When an implicit default
    /// rises, the volumes created under it are raised too.
    pub is_implicit: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum DesiredChange {
    RecordReplication {
        default: DefaultReplication,
    },
    /// Raises a volume that was created under a lower implicit default to the current default
    /// replication. Repair then adds the replicas.
    RaiseReplication {
        volume: VolumeId,
    },
    /// Sets or clears the erasure code that a volume should return to.
    WantCode {
        volume: VolumeId,
        code: Option<ErasureCode>,
    },
    RemoveMaster {
        address: String,
    },
    AdmitMaster {
        address: String,
    },
    /// Takes over a cluster whose masters are all lost, and adopts the timeline from its earlier
    /// recovery from a surviving master.
    RecoverOnTimeline {
        recovery: Recovery,
        timeline: Timeline,
    },
    /// Adopts volume configurations from sidecars where they are newer than the state's.
    AdoptVolumes {
        volumes: Vec<Arc<VolumeConfig>>,
    },
    FinishContinuation,
    /// Adds a server to the roster, or replaces its entry if that entry's token generation is
    /// `replaces`. This variant and the following ones need feature level 4.
    EnrollServer {
        server: ServerId,
        entry: RosterEntry,
        replaces: Option<u64>,
    },
    /// Sets the replication of a collection's new volumes, or the default if `collection` is
    /// `None`, and gives it to `volumes`, which have at least as many replicas.
    SetReplication {
        collection: Option<Collection>,
        placement: ReplicaPlacement,
        volumes: Vec<Lowering>,
    },
    /// Allows the replicas of volumes from before an upgrade to be separated automatically, like
    /// all others.
    ReleaseInherited,
    RecordDatabase {
        identity: Option<u64>,
    },
    /// Deletes volumes as [`Command::DeleteVolumes`] does, at an operator's request.
    DiscardVolumes {
        volumes: Vec<Deletion>,
    },
    RestoreSettings {
        settings: Vec<RestoredSetting>,
    },
    /// Changes the volumes' marks. Needs feature level 5.
    ChangeMarks {
        change: MarkChange,
    },
    /// Gives volumes another disk type, for their further replicas. The epoch stays the same. Needs
    /// feature level 8.
    SetDisk {
        volumes: Vec<VolumeId>,
        disk: DiskType,
    },
}

impl DesiredState {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn is_recovering(&self) -> bool {
        self.continuation.is_some_and(|continuation| continuation.is_pending)
    }

    /// Returns the default replication that results if all masters run with `flags`. An implicit
    /// default can only raise the recorded one, so that removing the flag never reduces
    /// replication.
    pub fn default_under(&self, flags: DefaultReplication) -> DefaultReplication {
        let prevails = |recorded: &DefaultReplication| {
            let is_raise = flags.placement.copies() > recorded.placement.copies();
            flags.is_implicit
                && flags.placement != recorded.placement
                && (self.is_default_pinned || !is_raise)
        };
        self.default_replication.filter(prevails).unwrap_or(flags)
    }

    /// Whether a volume's replicas may be moved to separate machines automatically, without an
    /// operator's request.
    pub fn may_separate(&self, id: VolumeId) -> bool {
        Some(id) > self.last_inherited
    }

    /// Whether a volume's replicas may also be moved to other racks and data centers automatically.
    pub fn may_separate_racks(&self, id: VolumeId) -> bool {
        Some(id) > self.last_before_least_separation
    }

    /// Whether some volumes are separated only after [`DesiredChange::ReleaseInherited`].
    pub const fn has_inherited(&self) -> bool {
        self.last_inherited.is_some() || self.last_before_least_separation.is_some()
    }

    /// Returns the volumes that have fewer replicas than `default` asks for, and that are raised
    /// automatically once `default` is recorded.
    pub fn outgrown<'a>(
        &'a self,
        state: &'a ClusterState,
        default: DefaultReplication,
    ) -> impl Iterator<Item = &'a VolumeConfig> {
        state.configs().filter(move |config| self.is_outgrown(state, config, default))
    }

    fn is_outgrown(
        &self,
        state: &ClusterState,
        config: &VolumeConfig,
        default: DefaultReplication,
    ) -> bool {
        let had_implicit_default = self
            .default_replication
            .is_some_and(|recorded| recorded.is_implicit && recorded.placement == config.placement);
        config.placement.copies() < default.placement.copies()
            && !state.placements.contains_key(&config.collection)
            && (had_implicit_default || self.outgrown.contains(&config.id))
    }

    /// Applies one committed change.
    pub fn apply(&mut self, state: &mut ClusterState, change: &DesiredChange) -> Outcome {
        let mut ids = Vec::new();
        match change {
            DesiredChange::RecordReplication { default } => self.record(state, *default, false),
            DesiredChange::RaiseReplication { volume } => ids.extend(self.raise(state, *volume)),
            DesiredChange::WantCode { volume, code } => {
                match code {
                    Some(code) => self.wanted_codes.insert(*volume, *code),
                    None => self.wanted_codes.remove(volume),
                };
                self.wanted_codes.retain(|id, _| state.volumes.contains_key(id));
            }
            DesiredChange::RemoveMaster { address } => {
                self.removed_masters.insert(address.clone());
            }
            DesiredChange::AdmitMaster { address } => {
                self.removed_masters.remove(address);
            }
            DesiredChange::RecoverOnTimeline { recovery, timeline } => {
                let outcome = state.apply(&Command::RecoverCluster(*recovery));
                if matches!(outcome, Outcome::Founded { .. }) {
                    self.timeline = self.timeline.max(*timeline);
                }
                return outcome;
            }
            DesiredChange::AdoptVolumes { volumes } => self.adopt(state, volumes),
            DesiredChange::FinishContinuation => {
                self.continuation.iter_mut().for_each(|it| it.is_pending = false);
            }
            DesiredChange::EnrollServer { server, entry, replaces } => {
                Arc::make_mut(&mut self.roster).enroll(*server, entry, *replaces);
                self.readmit_enrolled(state);
            }
            DesiredChange::SetReplication { collection, placement, volumes } => {
                let default = DefaultReplication { placement: *placement, is_implicit: true };
                match collection {
                    Some(collection) => drop(state.place_collection(collection, *placement)),
                    None => self.record(state, default, true),
                }
                ids = lower(state, *placement, volumes);
            }
            DesiredChange::RecordDatabase { identity } => self.sole_database = *identity,
            DesiredChange::ReleaseInherited => {
                self.last_inherited = None;
                self.last_before_least_separation = None;
            }
            DesiredChange::DiscardVolumes { volumes } => return self.discard(state, volumes),
            DesiredChange::ChangeMarks { change } => {
                return Arc::make_mut(&mut self.marks).apply(state, change);
            }
            DesiredChange::RestoreSettings { settings } => {
                settings.iter().for_each(|setting| self.restore(state, setting));
            }
            DesiredChange::SetDisk { volumes, disk } => {
                for id in volumes {
                    let Some(config) = state.volumes.get_mut(id) else { continue };
                    Arc::make_mut(config).disk.clone_from(disk);
                    ids.push(*id);
                }
            }
        }
        Outcome::Changed { ids }
    }

    /// Adopts newer volume configurations from sidecars, and resets their marks. The lost masters
    /// may have reset a volume, so its old mark may belong to another history.
    fn adopt(&mut self, state: &mut ClusterState, volumes: &[Arc<VolumeConfig>]) {
        for held in volumes.iter().filter(|held| !state.deleted.contains(held.id)) {
            let is_newer = state.volume(held.id).is_none_or(|known| known.epoch < held.epoch);
            // A rule of replay: entries from before level 5 set no marks.
            if is_newer && state.feature_level >= FeatureLevel::MARKS {
                Arc::make_mut(&mut self.marks).recover(held);
            }
        }
        continuation::adopt(state, volumes);
    }

    /// Deletes volumes permanently, including those that were given up as lost.
    fn discard(&mut self, state: &mut ClusterState, volumes: &[Deletion]) -> Outcome {
        let outcome = state.apply(&Command::DeleteVolumes { volumes: volumes.to_vec() });
        if let Outcome::Deleted { ids } = &outcome {
            ids.iter().for_each(|id| self.discarded.insert(*id));
        }
        for Deletion { id, .. } in volumes.iter().filter(|it| state.volume(it.id).is_none()) {
            if Arc::make_mut(&mut self.marks).remove(*id) {
                self.discarded.insert(*id);
            }
        }
        outcome
    }

    /// Removes servers that have enrolled again from the list of forgotten servers. As a rule of
    /// replay, it does nothing below feature level 5.
    fn readmit_enrolled(&self, state: &mut ClusterState) {
        if state.feature_level >= FeatureLevel::MARKS {
            state.forgotten.retain(|server, _| self.roster.entry(*server).is_none());
        }
    }

    /// Restores one setting from a backup. A backup's default replication never lowers the
    /// cluster's own.
    fn restore(&mut self, state: &mut ClusterState, setting: &RestoredSetting) {
        let own = self.default_replication.map_or(0, |own| own.placement.copies());
        match *setting {
            RestoredSetting::Default(placement) if placement.copies() >= own.max(2) => {
                self.record(state, DefaultReplication { placement, is_implicit: true }, false);
            }
            RestoredSetting::Collection(ref collection, placement) => {
                state.place_collection(collection, placement);
            }
            RestoredSetting::Volume(id, placement, code) if state.volume(id).is_none() => {
                self.restoring.insert(id, (placement, code));
            }
            _ => {}
        }
    }

    /// Records that a restored volume has arrived. Returns the replication that its backup
    /// specified, if any.
    fn receive(&mut self, id: VolumeId) -> Option<ReplicaPlacement> {
        self.discarded.remove(id);
        let (placement, code) = self.restoring.remove(&id)?;
        self.wanted_codes.extend(code.map(|code| (id, code)));
        Some(placement)
    }

    fn record(&mut self, state: &ClusterState, default: DefaultReplication, is_pinned: bool) {
        self.outgrown = self.outgrown(state, default).map(|config| config.id).collect();
        (self.default_replication, self.is_default_pinned) = (Some(default), is_pinned);
    }

    /// Raises an outgrown volume to the default replication, and returns its id if it changed. The
    /// epoch stays the same: the next epoch adds the new replicas.
    fn raise(&mut self, state: &mut ClusterState, id: VolumeId) -> Option<VolumeId> {
        let default = self.default_replication?;
        let is_due = self.is_outgrown(state, state.volume(id)?, default);
        self.outgrown.remove(&id);
        let config = state.volumes.get_mut(&id).filter(|_| is_due)?;
        Arc::make_mut(config).placement = default.placement;
        Some(id)
    }
}

/// Everything that the masters replicate, apart from the catalog.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicatedState {
    pub cluster: ClusterState,
    pub desired: Arc<DesiredState>,
}

/// A change of the [`ReplicatedState`]: one entry of the Raft log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Proposal {
    Cluster(Command),
    /// A change of the desired state. Propose it only at feature level 3 or higher, because older
    /// masters cannot read it.
    Desired(DesiredChange),
}

impl ReplicatedState {
    pub fn apply(&mut self, proposal: &Proposal) -> Outcome {
        match proposal {
            Proposal::Cluster(admission @ Command::AdmitVolume { id, .. })
                if self.desired.restoring.contains_key(id) =>
            {
                let mut admission = admission.clone();
                if let Command::AdmitVolume { placement, .. } = &mut admission {
                    *placement =
                        Arc::make_mut(&mut self.desired).receive(*id).unwrap_or(*placement);
                }
                self.cluster.apply(&admission)
            }
            Proposal::Cluster(command) => {
                self.follow(command);
                let outcome = self.cluster.apply(command);
                // A rule of replay: entries from before level 5 set no marks.
                if self.cluster.feature_level >= FeatureLevel::MARKS {
                    self.follow_outcome(command, &outcome);
                }
                outcome
            }
            Proposal::Desired(change) => {
                Arc::make_mut(&mut self.desired).apply(&mut self.cluster, change)
            }
        }
    }

    /// Updates the marks and the forgotten servers after a command has been applied.
    fn follow_outcome(&mut self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (Command::DeleteVolumes { .. }, Outcome::Deleted { ids }) => {
                for id in ids {
                    self.marks_mut().remove(*id);
                }
            }
            (Command::RestoreVolume(restored), Outcome::Volumes { .. }) => {
                self.marks_mut().begin_log(restored.volume.id, restored.epoch);
            }
            (Command::RecoverVolumes { .. }, Outcome::Volumes { configs }) => {
                for config in configs {
                    self.marks_mut().recover(config);
                }
            }
            (Command::RaiseFeatureLevel { .. }, _) => {
                self.desired.readmit_enrolled(&mut self.cluster)
            }
            _ => {}
        }
    }

    fn marks_mut(&mut self) -> &mut Marks {
        Arc::make_mut(&mut Arc::make_mut(&mut self.desired).marks)
    }

    /// Updates the desired state for a command that is about to be applied.
    fn follow(&mut self, command: &Command) {
        match command {
            Command::ForgetServer { server, .. }
                if self.desired.roster.entry(*server).is_some() =>
            {
                let desired = Arc::make_mut(&mut self.desired);
                Arc::make_mut(&mut desired.roster).servers.remove(server);
            }
            Command::RestoreVolume(restored) => {
                Arc::make_mut(&mut self.desired).receive(restored.volume.id);
            }
            Command::RaiseFeatureLevel { level } => {
                // Rules of replay, by which an upgrade moves no replica.
                let reaches = |new| self.cluster.feature_level < new && *level >= new;
                let last = self.cluster.volumes.keys().last().copied();
                if reaches(FeatureLevel::ROSTER) {
                    Arc::make_mut(&mut self.desired).last_inherited = last;
                }
                if reaches(FeatureLevel::LEAST_SEPARATION) {
                    Arc::make_mut(&mut self.desired).last_before_least_separation = last;
                }
            }
            _ => {}
        }
    }
}

impl From<ClusterState> for ReplicatedState {
    fn from(cluster: ClusterState) -> Self {
        Self { cluster, desired: Arc::default() }
    }
}

impl From<Command> for Proposal {
    fn from(command: Command) -> Self {
        Self::Cluster(command)
    }
}

impl From<MarkChange> for DesiredChange {
    fn from(change: MarkChange) -> Self {
        Self::ChangeMarks { change }
    }
}

impl From<DesiredChange> for Proposal {
    fn from(change: DesiredChange) -> Self {
        Self::Desired(change)
    }
}

/// Formats like `Debug`. openraft requires `Display` for its log messages.
impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::Incarnation;

    use super::*;
    use crate::testing::server;

    fn default(placement: &str, is_implicit: bool) -> DefaultReplication {
        DefaultReplication { placement: placement.parse().unwrap(), is_implicit }
    }

    fn create(state: &mut ReplicatedState, collection: &str) {
        let members = vec![vec![(server(1), Incarnation(1))]];
        let collection = collection.parse().unwrap();
        state.cluster.apply(&Command::CreateVolumes {
            collection,
            placement: Default::default(),
            ttl: Default::default(),
            disk: Default::default(),
            members,
        });
    }

    fn record(state: &mut ReplicatedState, default: DefaultReplication) {
        state.apply(&DesiredChange::RecordReplication { default }.into());
    }

    /// The replicas that each volume has after it was asked to be raised.
    fn raise_all(state: &mut ReplicatedState) -> Vec<usize> {
        for id in state.cluster.volumes.keys().copied().collect::<Vec<_>>() {
            state.apply(&DesiredChange::RaiseReplication { volume: id }.into());
        }
        state.cluster.configs().map(|config| config.placement.copies()).collect()
    }

    #[test]
    fn a_stored_change_of_the_disk_type_applies_without_a_new_epoch() {
        let stored = include_str!("../../../../tests/fixtures/set-disk-1.json").trim_end();
        let change: Proposal = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&change).unwrap(), stored);
        let mut state = ReplicatedState::default();
        create(&mut state, "");
        let before = state.cluster.configs().next().unwrap().clone();
        assert_eq!(state.apply(&change), Outcome::Changed { ids: vec![before.id] });
        let after = VolumeConfig { disk: DiskType("ssd".to_owned()), ..before };
        assert_eq!(state.cluster.volume(after.id), Some(&after));
    }

    #[test]
    fn volumes_from_before_level_7_change_racks_only_on_request() {
        let mut state = ReplicatedState::default();
        state.apply(&Command::RaiseFeatureLevel { level: FeatureLevel(6) }.into());
        create(&mut state, "");
        state.apply(&Command::RaiseFeatureLevel { level: FeatureLevel::LEAST_SEPARATION }.into());
        create(&mut state, "");
        let stored = include_str!("../../../../tests/fixtures/desired-state-7.json").trim_end();
        assert_eq!(serde_json::to_string(&state.desired).unwrap(), stored);
        assert_eq!(serde_json::from_str::<DesiredState>(stored).unwrap(), *state.desired);

        let movable = |ReplicatedState { cluster, desired }: &ReplicatedState| -> Vec<bool> {
            assert!(cluster.configs().all(|it| desired.may_separate(it.id)));
            cluster.configs().map(|it| desired.may_separate_racks(it.id)).collect()
        };
        assert_eq!(movable(&state), [false, true]);
        assert!(state.desired.has_inherited());
        state.apply(&DesiredChange::ReleaseInherited.into());
        assert_eq!(movable(&state), [true, true]);
    }

    #[test]
    fn only_the_volumes_of_an_implicit_default_follow_its_rise() {
        let mut state = ReplicatedState::default();
        record(&mut state, default("000", true));
        create(&mut state, "");
        create(&mut state, "pinned");
        let collection = "pinned".parse().unwrap();
        let placement = ReplicaPlacement::default();
        state.cluster.apply(&Command::PlaceCollection { collection, placement });
        record(&mut state, default("001", true));
        // Its upload asked for one replica.
        create(&mut state, "");
        assert_eq!(raise_all(&mut state), [2, 1, 1]);
    }

    #[test]
    fn volumes_of_an_explicit_or_unrecorded_default_stay() {
        for before in [Some(default("000", false)), None] {
            let mut state = ReplicatedState::default();
            before.into_iter().for_each(|before| record(&mut state, before));
            create(&mut state, "");
            record(&mut state, default("001", true));
            assert_eq!(raise_all(&mut state), [1]);
        }
    }

    #[test]
    fn flags_lower_the_default_only_if_they_are_explicit() {
        let mut state = ReplicatedState::default();
        record(&mut state, default("010", false));
        for dropped in [default("000", true), default("001", true)] {
            assert_eq!(state.desired.default_under(dropped), default("010", false));
        }
        assert_eq!(state.desired.default_under(default("000", false)), default("000", false));
    }

    #[test]
    fn a_default_that_an_operator_lowered_stays_until_the_flags_agree_with_it() {
        let mut state = ReplicatedState::default();
        let with_peers = default("001", true);
        let placement = ReplicaPlacement::default();
        let change = DesiredChange::SetReplication { collection: None, placement, volumes: vec![] };
        state.apply(&change.into());
        assert_eq!(state.desired.default_under(with_peers), default("000", true));
        record(&mut state, default("000", true));
        assert_eq!(state.desired.default_under(with_peers), with_peers);
    }

    #[test]
    fn a_default_that_falls_again_raises_nothing() {
        let mut state = ReplicatedState::default();
        record(&mut state, default("000", true));
        create(&mut state, "");
        record(&mut state, default("001", true));
        record(&mut state, default("000", true));
        assert_eq!(state.desired.outgrown, BTreeSet::new());
        assert_eq!(raise_all(&mut state), [1]);
    }
}
