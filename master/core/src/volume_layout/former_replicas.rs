//! Decides when a volume can do without a *former replica*: its files on a server that is no member.
//! Does no I/O.
//!
//! Rot that no read has found may have left the only intact copy of a file there. So the volume's
//! first member verifies its own replica, and is repaired from the former one. One intact replica has
//! every file, so the other members are not read. The removal of a surplus replica, a drain and a
//! move all wait for this result, and none of it is stored: a new epoch needs a new verification.

use std::collections::BTreeMap;

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{NeedleKey, ServerId, VolumeId},
    wire::{
        Condition, VolumeConfig, VolumeReport, VolumeState,
        verification::VerificationProgress::{self, Corrupt, Intact, Running, Stalled},
    },
};

use crate::{
    placement::is_forgotten,
    topology::{
        Topology, VolumeServer,
        contradiction::is_same_kind,
        corruption::{corrupt_on_all_members, may_repair_members},
    },
};

/// Whether `server` has a former replica that may hold files of the volume. A drained server is about
/// to be removed, so its trash counts too, and what it had when it stopped responding.
pub fn has_former_replica(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    server: &VolumeServer,
) -> bool {
    let id = config.id;
    let is_open = server.volumes.get(&id).is_some_and(|report| may_hold_files(config, report));
    // No shard is repaired from the trash.
    let is_trashed = config.coding.is_none()
        && server.verification.trashed.as_ref().is_some_and(|ids| ids.contains(&id));
    if !(is_open || is_trashed) || config.has_member(server.id) {
        return false;
    }
    if !state.leaving.contains(&server.id) {
        return is_open && server.is_alive;
    }
    !server.verification.released.contains(&id) && !is_forgotten(state, topology, server.id)
}

/// Whether a server verifies its replicas when the leader asks. Releases up to 0.4.0 do not.
pub fn runs_verifications(server: &VolumeServer) -> bool {
    server.verification.reported.is_some()
}

/// Whether a drained server runs, and has yet to list its trash. Releases up to 0.4.0 never do.
pub fn has_unlisted_trash(server: &VolumeServer) -> bool {
    server.is_alive && runs_verifications(server) && server.verification.trashed.is_none()
}

fn may_hold_files(config: &VolumeConfig, report: &VolumeReport) -> bool {
    let is_stub = config.has_stubs() && report.logical_bytes() > report.size_bytes;
    let is_empty = report.live_needles == 0 && report.condition != Condition::Damaged;
    is_same_kind(config, report) && !is_stub && !is_empty
}

/// The servers with a former replica, for each volume whose current epoch has opened. Any other epoch
/// would end before its verification.
pub(super) fn volumes_to_verify(
    state: &ClusterState,
    topology: &Topology,
) -> BTreeMap<VolumeId, Vec<ServerId>> {
    let has_opened = |config: &VolumeConfig| {
        config.state == VolumeState::Writable
            || config.last_writable.as_ref().is_some_and(|last| last.epoch == config.epoch)
    };
    let mut volumes = BTreeMap::<_, Vec<_>>::new();
    for server in topology.servers() {
        let ids = server.volumes.keys().chain(server.verification.trashed.iter().flatten());
        for config in ids.filter_map(|id| state.volume(*id)) {
            if has_opened(config) && has_former_replica(state, topology, config, server) {
                volumes.entry(config.id).or_default().push(server.id);
            }
        }
    }
    volumes
}

/// How far the verification of the current epoch has come. `None` if the first member runs a release
/// up to 0.4.0, which verifies nothing.
pub fn verification(topology: &Topology, config: &VolumeConfig) -> Option<VerificationProgress> {
    let first = config.members.first().and_then(|it| topology.live_report(it.server, config.id));
    let Some((first, _)) = first else { return Some(Running) };
    let reported = first.verification.reported.as_ref()?.get(&config.id);
    Some(reported.filter(|it| it.epoch == config.epoch).map_or(Running, |it| it.progress))
}

/// Whether the former replica on `server` is kept for a verification or a repair that has not ended.
pub fn is_awaiting_members(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    server: &VolumeServer,
) -> bool {
    has_former_replica(state, topology, config, server)
        && match verification(topology, config) {
            Some(Running | Stalled) => true,
            Some(Intact) => false,
            // The first member has yet to be repaired from another, or that one has yet to report.
            Some(Corrupt) => corrupt_on_all_members(topology, config).is_empty(),
            None => may_repair_unverified_members(topology, config, server),
        }
}

/// Whether a running former member may have records that the members report as corrupt. A copy takes
/// over its source's corruption, which is repaired only afterwards, and reported in the new epoch.
fn may_repair_unverified_members(
    topology: &Topology,
    config: &VolumeConfig,
    server: &VolumeServer,
) -> bool {
    let Some((_, own)) = topology.live_report(server.id, config.id) else { return false };
    let is_origin = own.has_bad_needles && config.placement.copies() == 1;
    let opened = config.last_writable.as_ref().map(|last| last.epoch).unwrap_or_default();
    topology.reports_of(config).any(|(_, member)| member.epoch < opened)
        || (!is_origin && may_repair_members(topology, config, server))
}

/// The needles of which no member has an intact copy, once the former replica on `server` has failed
/// to repair them. Empty if there is no such replica.
pub fn unrepaired_keys(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    server: &VolumeServer,
) -> Vec<NeedleKey> {
    if has_former_replica(state, topology, config, server)
        && !is_awaiting_members(state, topology, config, server)
    {
        corrupt_on_all_members(topology, config)
    } else {
        Vec::new()
    }
}

/// Whether the source of a volume's move keeps its replica for a verification that advances.
pub fn is_verifying_move(state: &ClusterState, topology: &Topology, id: VolumeId) -> bool {
    let source = state.moves.get(&id).and_then(|moved| topology.live_report(moved.from, id));
    source.zip(state.volume(id)).is_some_and(|((source, _), config)| {
        has_former_replica(state, topology, config, source)
            && verification(topology, config) == Some(Running)
    })
}
