//! Defines the event kinds that cannot be added to the released `EventKind`, and derives the events
//! of volumes. Does no I/O.
//!
//! Volumes that change together share one event.

use std::collections::BTreeMap;

use dulse_master_raft::{cluster_state::ClusterState, finding::named};
use dulse_shared::{
    id::VolumeId,
    wire::{Condition, ReadOnlyReason, VolumeConfig, VolumeState},
};
use serde::Serialize;

use crate::volume_layout::{Layouts, VolumeStatus};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    ReplicaMissing,
    RepairStarted,
    RepairFinished,
    VolumeFull,
    MasterJoined,
    MasterLeft,
    MasterReturned,
    MasterRemoved,
    /// An administrator has confirmed an action on the admin pages.
    Action,
}

impl Activity {
    pub const fn words(self) -> &'static str {
        match self {
            Self::ReplicaMissing => "replica missing",
            Self::RepairStarted => "repair started",
            Self::RepairFinished => "repair finished",
            Self::VolumeFull => "volume full",
            Self::MasterJoined => "master joined",
            Self::MasterLeft => "master left",
            Self::MasterReturned => "master returned",
            Self::MasterRemoved => "master removed",
            Self::Action => "action",
        }
    }
}

/// An event's kind, and the text that precedes the list of volume ids.
type VolumeEvent = (Activity, &'static str);

const MISSING: VolumeEvent = (Activity::ReplicaMissing, "too few replicas for writes:");
const COPYING: VolumeEvent = (Activity::RepairStarted, "copying a replica of");
const REPAIRED: VolumeEvent = (Activity::RepairFinished, "all replicas are in sync:");
const FULL: VolumeEvent = (Activity::VolumeFull, "reached the size limit:");

#[derive(Default)]
pub(crate) struct VolumeObserver {
    /// The last event of each volume that is not repaired yet.
    degraded: BTreeMap<VolumeId, VolumeEvent>,
}

impl VolumeObserver {
    /// Returns the volume events that happened between two builds of the layouts.
    pub(crate) fn observe(
        &mut self,
        state: &ClusterState,
        before: &Layouts,
        after: &Layouts,
    ) -> Vec<(Activity, String)> {
        self.degraded.retain(|id, _| state.volumes.contains_key(id));
        let mut events = BTreeMap::<VolumeEvent, Vec<VolumeId>>::new();
        for config in state.configs() {
            if let Some(event) = self.repair_event(config) {
                events.entry(event).or_default().push(config.id);
            }
        }
        for (id, volume) in &after.volumes {
            // An erasure-coded volume is always reported as full, whatever its size.
            if volume.status == VolumeStatus::OnServer(Condition::Full)
                && before.volumes.get(id).is_some_and(|old| old.status == VolumeStatus::Writable)
                && state.volume(*id).is_some_and(|config| config.coding.is_none())
            {
                events.entry(FULL).or_default().push(*id);
            }
        }
        events
            .into_iter()
            .map(|((kind, text), ids)| (kind, format!("{text} {}", named(ids))))
            .collect()
    }

    fn repair_event(&mut self, config: &VolumeConfig) -> Option<VolumeEvent> {
        let event = match config.state {
            VolumeState::Writable => return self.degraded.remove(&config.id).map(|_| REPAIRED),
            VolumeState::Repairing { .. } => COPYING,
            VolumeState::ReadOnly { reason: ReadOnlyReason::MissingCopies } => MISSING,
            VolumeState::ReadOnly { reason: ReadOnlyReason::Resolving } => return None,
        };
        (self.degraded.insert(config.id, event) != Some(event)).then_some(event)
    }
}
