//! What the leader remembers of the moves that have a staged copy: see [`crate::plan::staging`].
//!
//! None of this is replicated. A new leader learns each target from the volume's members, and a
//! target deletes a copy that no leader claims.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    clock::BootTime,
    id::{ClusterId, ServerId, VolumeId},
    wire::{
        Incarnation, Member, VolumeConfig, VolumeState,
        replicas::ConfigureReplicas,
        staging::{StagingOrder, StagingProgress},
    },
};

use super::facts::{add_config, has_leaving, needs_replica};
use crate::topology::{Topology, has_healthy_replica};

/// How long a new copy is polled at short intervals. A small volume is ready by then.
const POLLED_CLOSELY_FOR: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct StagedMoves {
    moves: BTreeMap<VolumeId, StagedMove>,
    /// The targets of the moves that have just ended. They and the members get one more poll, which
    /// cancels the order.
    ended: BTreeMap<VolumeId, ServerId>,
}

/// A move, from the choice of its target until the volume is open without its source.
struct StagedMove {
    target: ServerId,
    /// The primary from which the copy is fetched.
    source: Member,
    began: BootTime,
    /// The run of the target that has reported the copy as ready.
    ready_in: Option<Incarnation>,
    is_paused: bool,
    /// Whether the epochs that end the move have begun.
    is_switching: bool,
}

/// Whether a volume's new replicas are staged. The replicas of a coded volume are stubs, or about
/// to become stubs, which are too small to need it.
pub(super) fn is_staged(config: &VolumeConfig) -> bool {
    config.coding.is_none()
}

impl StagedMove {
    fn is_installing(&self, config: &VolumeConfig) -> bool {
        config.state == VolumeState::Repairing { target: self.target }
    }

    fn is_needed(&self, config: &VolumeConfig, state: &ClusterState, topology: &Topology) -> bool {
        if self.is_switching {
            let is_settled = config.state == VolumeState::Writable && !has_leaving(state, config);
            return self.is_installing(config) || !(is_settled || needs_replica(state, config));
        }
        let source = topology.server(self.source.server);
        is_staged(config)
            && needs_replica(state, config)
            && !config.has_member(self.target)
            && source.is_some_and(|source| {
                source.is_alive
                    && source.incarnation == self.source.run
                    && has_healthy_replica(source, config.id)
            })
    }
}

impl StagedMoves {
    pub(super) fn begin(&mut self, config: &VolumeConfig, target: ServerId, now: BootTime) {
        let Some(&source) = config.members.first() else { return };
        tracing::info!("copying volume {} to server {target} while it takes writes", config.id);
        let staged = StagedMove {
            target,
            source,
            began: now,
            ready_in: None,
            is_paused: false,
            is_switching: false,
        };
        self.moves.insert(config.id, staged);
    }

    pub(super) fn end(&mut self, id: VolumeId) {
        self.ended.extend(self.moves.remove(&id).map(|staged| (id, staged.target)));
    }

    /// Follows the committed epochs, and ends the moves that are complete or cancelled, or have lost
    /// their source.
    pub(super) fn advance(&mut self, state: &ClusterState, topology: &Topology) {
        for (id, staged) in self.moves.iter_mut().filter(|(_, it)| it.ready_in.is_some()) {
            staged.is_switching |= state.volume(*id).is_some_and(|it| staged.is_installing(it));
        }
        let is_needed = |id: VolumeId, staged: &StagedMove| {
            state.volume(id).is_some_and(|config| staged.is_needed(config, state, topology))
        };
        let unneeded = self.moves.extract_if(.., |id, staged| !is_needed(*id, staged));
        self.ended.extend(unneeded.map(|(id, staged)| (id, staged.target)));
    }

    /// Forgets the ended moves, once their last poll has been sent.
    pub(super) fn forget_ended(&mut self) {
        self.ended.clear();
    }

    /// Pauses the copies of sealed volumes, and those that would share a server in `repairing` with
    /// the repair of a lost replica. All others resume.
    pub(super) fn pause(&mut self, state: &ClusterState, repairing: &BTreeSet<ServerId>) {
        for (id, staged) in &mut self.moves {
            let is_open = state.volume(*id).is_some_and(|it| it.state == VolumeState::Writable);
            staged.is_paused = !is_open
                || repairing.contains(&staged.target)
                || repairing.contains(&staged.source.server);
            staged.ready_in.take_if(|_| staged.is_paused);
        }
    }

    pub(super) fn note_progress(&mut self, id: VolumeId, by: Member, progress: StagingProgress) {
        if let Some(staged) = self.moves.get_mut(&id).filter(|staged| staged.target == by.server) {
            let is_ready = progress == StagingProgress::Ready && !staged.is_paused;
            staged.ready_in = is_ready.then_some(by.run);
        }
    }

    pub(super) fn is_switching(&self, id: VolumeId) -> bool {
        self.moves.get(&id).is_some_and(|staged| staged.is_switching)
    }

    /// The server that stages a copy of the volume, until the epochs that install it begin.
    pub(super) fn target(&self, id: VolumeId) -> Option<ServerId> {
        self.moves.get(&id).filter(|staged| !staged.is_switching).map(|staged| staged.target)
    }

    /// The staged copies, each as its volume and its server.
    pub(super) fn copies(&self) -> impl Iterator<Item = (VolumeId, ServerId)> {
        self.moves.keys().filter_map(|id| Some((*id, self.target(*id)?)))
    }

    /// The volumes whose copies are paused.
    pub(super) fn paused(&self) -> impl Iterator<Item = VolumeId> {
        self.copies().map(|(id, _)| id).filter(|id| self.moves[id].is_paused)
    }

    /// Whether the current run of the volume's target has reported its copy as ready.
    pub(super) fn is_ready(&self, id: VolumeId, topology: &Topology) -> bool {
        self.moves.get(&id).is_some_and(|staged| {
            let run = topology.server(staged.target).map(|server| server.incarnation);
            !staged.is_switching && staged.ready_in.is_some() && staged.ready_in == run
        })
    }

    /// The volumes that every round polls.
    pub(super) fn volumes(&self) -> impl Iterator<Item = VolumeId> {
        self.moves.keys().chain(self.ended.keys()).copied()
    }

    /// Whether writes wait for a move's next epoch, or soon may.
    pub(super) fn is_urgent(&self, now: BootTime) -> bool {
        let is_urgent =
            |it: &StagedMove| it.is_switching || now.since(it.began) < POLLED_CLOSELY_FOR;
        self.moves.values().any(is_urgent)
    }

    /// Adds the orders to the polls of the members and of the targets.
    pub(super) fn add_orders(
        &self,
        requests: &mut BTreeMap<ServerId, (String, ConfigureReplicas)>,
        cluster: ClusterId,
        state: &ClusterState,
        topology: &Topology,
    ) {
        let ended = self.ended.iter().map(|(id, target)| (*id, *target));
        for (id, target) in self.moves.iter().map(|(id, it)| (*id, it.target)).chain(ended) {
            let Some(config) = state.volume(id) else { continue };
            if let Some(server) = topology.server(target).filter(|server| server.is_alive) {
                add_config(requests, cluster, server, config, topology);
            }
        }
        for (&volume, staged) in &self.moves {
            let Some(config) = state.volume(volume) else { continue };
            let order = StagingOrder { volume, target: staged.target, is_paused: staged.is_paused };
            // The members of a volume that is sealed for another reason must not expect it to open soon.
            let is_on_course = config.state == VolumeState::Writable
                || (staged.is_switching && staged.is_installing(config));
            let members = config.members.iter().map(|it| it.server).filter(|_| is_on_course);
            for server in members.chain([staged.target]) {
                if let Some((_, request)) = requests.get_mut(&server) {
                    request.staging.push(order);
                }
            }
        }
    }
}
