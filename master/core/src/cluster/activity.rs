//! Derives the events of volumes. Does no I/O.
//!
//! Volumes that change together share one event.

use std::collections::BTreeMap;

use dulse_master_raft::{cluster_state::ClusterState, finding::named};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Condition, EventKind, ReadOnlyReason, VolumeConfig, VolumeState},
};

use crate::{
    topology::StagedCopies,
    volume_layout::{Layouts, VolumeStatus},
};

/// The event of volumes that have changed together.
pub(crate) struct VolumesEvent {
    pub(crate) kind: EventKind,
    pub(crate) text: String,
    pub(crate) volumes: usize,
}

/// An event's kind, and the text that precedes the list of volume ids.
type VolumeEvent = (EventKind, &'static str);

const MISSING: VolumeEvent = (EventKind::ReplicaMissing, "too few replicas for writes:");
const COPYING: VolumeEvent = (EventKind::RepairStarted, "copying a replica of");
const REPAIRED: VolumeEvent = (EventKind::RepairFinished, "all replicas are in sync:");
const MOVING: VolumeEvent = (EventKind::MoveStarted, "moving a replica of");
const MOVED: VolumeEvent = (EventKind::MoveEnded, "moved a replica of");
const NOT_MOVED: VolumeEvent = (EventKind::MoveEnded, "cancelled the move of");
const FULL: VolumeEvent = (EventKind::VolumeFull, "reached the size limit:");

#[derive(Default)]
pub(crate) struct VolumeObserver {
    /// The last event of each volume that is not repaired yet.
    degraded: BTreeMap<VolumeId, VolumeEvent>,
    /// The volumes that are being moved, each with its members from before the move.
    moving: BTreeMap<VolumeId, Vec<ServerId>>,
}

/// Whether a member's replica is due to move to another server.
pub(crate) fn has_leaving_member(state: &ClusterState, config: &VolumeConfig) -> bool {
    config.members.iter().any(|member| state.is_leaving(config.id, member.server))
}

/// Whether a replica is being copied although the volume has enough members. Only a move does that,
/// also one that was cancelled meanwhile.
pub(crate) fn is_gaining_extra_replica(config: &VolumeConfig) -> bool {
    let VolumeState::Repairing { target } = config.state else { return false };
    !config.has_member(target) && config.members.len() >= config.log_copies()
}

impl VolumeObserver {
    /// Returns the volume events that happened between two builds of the layouts.
    pub(crate) fn observe(
        &mut self,
        state: &ClusterState,
        staged: &StagedCopies,
        before: &Layouts,
        after: &Layouts,
    ) -> Vec<VolumesEvent> {
        self.degraded.retain(|id, _| state.volumes.contains_key(id));
        self.moving.retain(|id, _| state.volumes.contains_key(id));
        let mut events = BTreeMap::<VolumeEvent, Vec<VolumeId>>::new();
        for config in state.configs() {
            let moved = self.move_event(state, config, staged.targets.contains_key(&config.id));
            for event in moved.into_iter().chain(self.repair_event(config)) {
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
        let event = |((kind, text), ids): (VolumeEvent, Vec<VolumeId>)| VolumesEvent {
            kind,
            volumes: ids.len(),
            text: format!("{text} {}", named(ids)),
        };
        events.into_iter().map(event).collect()
    }

    fn move_event(
        &mut self,
        state: &ClusterState,
        config: &VolumeConfig,
        is_staged: bool,
    ) -> Option<VolumeEvent> {
        let has_target = state.moves.get(&config.id).is_some_and(|it| config.has_member(it.from))
            || (is_staged && has_leaving_member(state, config));
        let is_copied = has_target || is_gaining_extra_replica(config);
        let Some(before) = self.moving.get(&config.id) else {
            if is_copied {
                self.moving.insert(config.id, config.members.iter().map(|it| it.server).collect());
            }
            return is_copied.then_some(MOVING);
        };
        let is_moved = before.iter().any(|server| !config.has_member(*server));
        let awaits_seal =
            config.members.len() > config.log_copies() && has_leaving_member(state, config);
        if is_copied || awaits_seal || config.state != VolumeState::Writable {
            return None;
        }
        self.moving.remove(&config.id);
        Some(if is_moved { MOVED } else { NOT_MOVED })
    }

    fn repair_event(&mut self, config: &VolumeConfig) -> Option<VolumeEvent> {
        let event = match config.state {
            VolumeState::Writable => return self.degraded.remove(&config.id).map(|_| REPAIRED),
            VolumeState::Repairing { .. }
                if self.moving.contains_key(&config.id)
                    && config.members.len() >= config.log_copies() =>
            {
                return None;
            }
            VolumeState::Repairing { .. } => COPYING,
            VolumeState::ReadOnly { reason: ReadOnlyReason::MissingCopies } => MISSING,
            VolumeState::ReadOnly { reason: ReadOnlyReason::Resolving } => return None,
        };
        (self.degraded.insert(config.id, event) != Some(event)).then_some(event)
    }
}
