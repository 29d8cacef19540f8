//! The invariants that must hold after every step. Each is a named function that describes a
//! violation.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{ReplicaPlacement, ServerId, VolumeId},
    wire::{Condition, VolumeConfig, VolumeReport, VolumeState},
};
use rand::{SeedableRng, rngs::SmallRng};

use super::volume_server::SimServer;
use crate::{
    placement::{
        LocationFilter, PlacementError, ServerCapacity, place_volumes,
        tests::{is_allowed, is_right},
    },
    topology::{Topology, VolumeServer, contradiction::Disagreement},
    volume_layout::Layouts,
};

/// The name of an invariant that was violated, and the details.
#[derive(Debug)]
pub(super) struct Violation {
    pub(super) invariant: &'static str,
    pub(super) detail: String,
}

pub(super) type Checked = Result<(), Violation>;

fn holds(invariant: &'static str, is_so: bool, detail: impl FnOnce() -> String) -> Checked {
    if is_so { Ok(()) } else { Err(Violation { invariant, detail: detail() }) }
}

/// Checks that no server is a member of a volume twice.
pub(super) fn replicas_are_on_different_servers(state: &ClusterState) -> Checked {
    for config in state.volumes.values() {
        let servers: BTreeSet<ServerId> = config.members.iter().map(|m| m.server).collect();
        holds(
            "copies_are_on_different_servers",
            servers.len() == config.members.len() && !servers.is_empty(),
            || format!("volume {} has members {:?}", config.id, config.members),
        )?;
    }
    Ok(())
}

/// Checks that a placement satisfies the rules, the location filter and the slots, or that its
/// refusal is correct and gives the right cause.
pub(super) fn placement_is_right(
    placement: ReplicaPlacement,
    location: &LocationFilter,
    capacities: &[ServerCapacity],
    outcome: &Result<Vec<Vec<ServerId>>, PlacementError>,
) -> Checked {
    let name = "placement_is_right";
    let placed = match outcome {
        Ok(placed) => placed,
        Err(error) => {
            let mut rng = SmallRng::seed_from_u64(0);
            let found = place_volumes(placement, location, capacities.to_vec(), 1, &mut rng);
            holds(name, found.is_err(), || format!("{error}, but {found:?} is possible"))?;
            return holds(name, is_right(error, capacities, location), || {
                format!("{error} is not so")
            });
        }
    };
    let mut left: BTreeMap<ServerId, u64> =
        capacities.iter().map(|r| (r.server, r.free_slots)).collect();
    for members in placed {
        let of = |server: &ServerId| capacities.iter().find(|capacity| capacity.server == *server);
        let there: Vec<&ServerCapacity> = members.iter().filter_map(of).collect();
        let is_right = there.len() == members.len()
            && is_allowed(placement, &there)
            && there.first().is_some_and(|main| main.matches(location));
        holds(name, is_right, || format!("{placement} with {location} was placed on {there:?}"))?;
        for member in members {
            let slots = left.get_mut(member).and_then(|slots| slots.checked_sub(1));
            holds(name, slots.is_some(), || format!("{member} has no slot left"))?;
            left.insert(*member, slots.unwrap_or(0));
        }
    }
    Ok(())
}

/// Checks that a volume id is never given to a second volume.
pub(super) fn volume_ids_are_used_once(
    used: &mut BTreeSet<VolumeId>,
    created: &[VolumeConfig],
    state: &ClusterState,
) -> Checked {
    let name = "volume_ids_are_used_once";
    for config in created {
        let is_new = used.insert(config.id);
        holds(name, is_new, || format!("volume {} was there before", config.id))?;
    }
    let again = state.volumes.keys().find(|id| state.deleted.contains(**id));
    holds(name, again.is_none(), || format!("volume {again:?} was deleted and is there"))
}

/// Checks that granted ranges of needle keys never overlap.
pub(super) fn keys_are_granted_once(granted: &mut Vec<(u64, u64)>, new: (u64, u64)) -> Checked {
    let overlaps = |range: &&(u64, u64)| range.0 < new.0 + new.1 && new.0 < range.0 + range.1;
    let other = granted.iter().find(overlaps).copied();
    holds("keys_are_granted_once", other.is_none(), || format!("{new:?} overlaps {other:?}"))?;
    granted.push(new);
    Ok(())
}

/// Checks that the same commands give the same state, with or without a snapshot.
pub(super) fn machines_agree(machines: &[ClusterState]) -> Checked {
    let differs = machines.iter().position(|machine| *machine != machines[0]);
    holds("machines_agree", differs.is_none(), || format!("machine {differs:?} has another state"))
}

/// Checks that a topology which received every heartbeat twice equals one that received each once.
pub(super) fn repeats_change_nothing(once: &Topology, twice: &Topology) -> Checked {
    holds("repeats_change_nothing", once == twice, || "a repeated report changed it".to_owned())
}

/// Checks that a master's topology matches the simulated servers, once all have reported.
pub(super) fn topologies_show_what_is(topology: &Topology, servers: &[SimServer]) -> Checked {
    let name = "topologies_show_what_is";
    for server in servers {
        let known = topology.server(server.id);
        let is_alive = known.is_some_and(|known| known.is_alive);
        holds(name, is_alive == server.is_up, || format!("{} alive: {is_alive}", server.id))?;
        let Some(known) = known.filter(|_| server.is_up) else {
            continue;
        };
        let volumes = server.view();
        holds(name, known.volumes == volumes, || {
            format!("{} has {volumes:?}, known are {:?}", server.id, known.volumes)
        })?;
        let place = (&known.data_center, &known.rack, known.stopping, known.incarnation);
        let is = (&server.data_center, &server.rack, server.is_stopping, server.incarnation);
        holds(name, place == is, || format!("{}: {place:?} for {is:?}", server.id))?;
    }
    Ok(())
}

/// Whether a member would take a write, computed independently of the product's code.
fn confirms(server: Option<&VolumeServer>, config: &VolumeConfig, limit_bytes: u64) -> bool {
    let is_ready = |report: &VolumeReport| {
        report.condition == Condition::Writable
            && report.epoch == config.epoch
            && report.size_bytes < limit_bytes
            && (&report.collection, report.placement, report.ttl)
                == (&config.collection, config.placement, config.ttl)
    };
    server.is_some_and(|server| {
        server.is_alive && !server.stopping && server.volumes.get(&config.id).is_some_and(is_ready)
    })
}

/// Checks that exactly those volumes are writable that every member confirms at the committed
/// epoch.
pub(super) fn writable_is_confirmed(
    state: &ClusterState,
    topology: &Topology,
    layouts: &Layouts,
    limit_bytes: u64,
) -> Checked {
    let listed: BTreeSet<VolumeId> =
        layouts.layouts.values().flat_map(|layout| layout.writable.ids()).copied().collect();
    let takes_writes = |config: &&VolumeConfig| {
        !config.closed
            && config.state == VolumeState::Writable
            && config.members.len() == config.placement.copies()
            && config
                .members
                .iter()
                .all(|m| confirms(topology.server(m.server), config, limit_bytes))
    };
    let due: BTreeSet<VolumeId> =
        state.configs().filter(takes_writes).map(|config| config.id).collect();
    holds("writable_is_confirmed", listed == due, || format!("{listed:?} for {due:?}"))
}

/// How a report contradicts the cluster state, computed independently of the product's code.
fn disagreement(
    state: &ClusterState,
    server: &VolumeServer,
    report: &VolumeReport,
) -> Option<Disagreement> {
    let Some(config) = state.volumes.get(&report.id) else {
        return (!state.deleted.contains(report.id)).then_some(Disagreement::UnknownVolume);
    };
    let kind = (&config.collection, config.placement, config.ttl);
    let is_member = config.members.iter().any(|member| member.server == server.id);
    // A replica that is not ahead of its volume is compared with the members', and removed.
    let is_surplus = report.epoch <= config.epoch
        && (&report.collection, report.ttl) == (&config.collection, config.ttl);
    if !is_member && !is_surplus && config.placement.copies() == 1 {
        Some(Disagreement::NotAMember)
    } else if report.epoch.0 > config.epoch.0 {
        let reported = report.epoch;
        let agreed = config.epoch;
        Some(Disagreement::EpochAhead { reported, agreed })
    } else {
        let is_same = kind == (&report.collection, report.placement, report.ttl);
        (!is_same).then_some(Disagreement::OtherKind)
    }
}

/// Checks that a report which contradicts the cluster state is shown, and that no client is sent to
/// that replica.
pub(super) fn contradictions_are_shown_and_not_believed(
    state: &ClusterState,
    topology: &Topology,
    layouts: &Layouts,
) -> Checked {
    let name = "contradictions_are_shown_and_not_believed";
    let mut due = BTreeSet::new();
    for server in topology.alive() {
        for report in server.volumes.values() {
            let Some(what) = disagreement(state, server, report) else {
                continue;
            };
            due.insert((server.id, report.id));
            let is_shown = layouts.contradictions.iter().any(|shown| {
                (shown.server, shown.volume, shown.what) == (server.id, report.id, what)
            });
            holds(name, is_shown, || format!("{what:?} of {} is hidden", report.id))?;
            let placed = layouts.volumes.get(&report.id);
            let is_holder =
                placed.is_some_and(|p| p.holders.iter().any(|place| place.server == server.id));
            let may_read = matches!(what, Disagreement::EpochAhead { .. });
            holds(name, may_read || !is_holder, || format!("{what:?} of {} is used", report.id))?;
        }
    }
    let shown: BTreeSet<_> = layouts.contradictions.iter().map(|c| (c.server, c.volume)).collect();
    holds(name, shown == due, || format!("{shown:?} for {due:?}"))
}

/// Checks that the remaining capacity adds up, and counts only what takes writes.
pub(super) fn capacity_adds_up(
    topology: &Topology,
    layouts: &Layouts,
    limit_bytes: u64,
) -> Checked {
    let name = "capacity_adds_up";
    let capacity = &layouts.capacity;
    let takes_writes = |server: &&VolumeServer| server.is_alive && !server.stopping;
    let dirs = topology.servers().filter(takes_writes).flat_map(|server| &server.dirs);
    let with_space = dirs.filter(|dir| !dir.is_low);
    let slots: u64 =
        with_space.map(|dir| u64::from(dir.max_volumes.saturating_sub(dir.volumes))).sum();
    holds(name, capacity.free_slots == slots, || format!("{capacity:?}, {slots} slots are free"))?;
    let listed: u64 =
        layouts.layouts.values().map(|layout| layout.writable.ids().len() as u64).sum();
    let is_possible = capacity.free_slots <= capacity.max_volumes
        && capacity.writable_volumes == listed
        && capacity.writable_bytes <= limit_bytes.saturating_mul(listed);
    holds(name, is_possible, || format!("{capacity:?} with {listed} writable volumes"))
}

/// Checks that executing the plans leaves nothing to do within a bounded number of rounds.
pub(super) fn plans_reach_a_fixed_point(rounds: usize, left: &str) -> Checked {
    const MAX_ROUNDS: usize = 40;
    holds("plans_reach_a_fixed_point", rounds < MAX_ROUNDS, || format!("still planned: {left}"))
}
