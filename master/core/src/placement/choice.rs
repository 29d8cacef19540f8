//! Chooses the server for one more replica of an existing volume: for a repair, a move or a raised
//! replication.

use std::cmp::Reverse;

use dulse_shared::id::{ReplicaPlacement, ServerId};

use super::{
    ServerCapacity,
    racks::{RackSizes, Site},
    rules::{is_exact, may_join, may_receive, sites_of},
};
use crate::topology::VolumeServer;

/// Whether a volume with replicas at the given sites may get one more at another.
type JoinRule = fn(ReplicaPlacement, &RackSizes, &[Site<'_>], Site<'_>) -> bool;

/// Chooses the server for one more replica of `bytes`, given that `others` hold the other replicas.
/// Charges a slot and the space to that server's capacity.
pub fn place_replica(
    placement: ReplicaPlacement,
    others: &[&VolumeServer],
    capacities: &mut [ServerCapacity],
    bytes: u64,
    can_take: impl Fn(&ServerCapacity) -> bool,
) -> Option<ServerId> {
    place_by(may_join, placement, others, capacities, bytes, can_take)
}

/// Like [`place_replica`], for the destination of a move.
pub(crate) fn place_moved_replica(
    placement: ReplicaPlacement,
    others: &[&VolumeServer],
    capacities: &mut [ServerCapacity],
    bytes: u64,
    can_take: impl Fn(&ServerCapacity) -> bool,
) -> Option<ServerId> {
    place_by(may_receive, placement, others, capacities, bytes, can_take)
}

fn place_by(
    rule: JoinRule,
    placement: ReplicaPlacement,
    others: &[&VolumeServer],
    capacities: &mut [ServerCapacity],
    bytes: u64,
    can_take: impl Fn(&ServerCapacity) -> bool,
) -> Option<ServerId> {
    let has_space =
        |capacity: &ServerCapacity| capacity.free_slots > 0 && capacity.new_replica_bytes > bytes;
    let capacity = choose_by(rule, placement, others, capacities, |capacity| {
        has_space(capacity) && can_take(capacity)
    })?;
    capacity.take_slot(bytes);
    Some(capacity.server)
}

/// Chooses the server for one more replica, among those that the placement allows together with
/// `others`. It prefers a machine without a replica, then an exact placement, then a disk that is
/// not stalled, and then the most free space.
pub(crate) fn choose_server<'a>(
    placement: ReplicaPlacement,
    others: &[&VolumeServer],
    capacities: &'a mut [ServerCapacity],
    can_take: impl Fn(&ServerCapacity) -> bool,
) -> Option<&'a mut ServerCapacity> {
    choose_by(may_join, placement, others, capacities, can_take)
}

fn choose_by<'a>(
    rule: JoinRule,
    placement: ReplicaPlacement,
    others: &[&VolumeServer],
    capacities: &'a mut [ServerCapacity],
    can_take: impl Fn(&ServerCapacity) -> bool,
) -> Option<&'a mut ServerCapacity> {
    let others = sites_of(others);
    let fits = |capacity: &ServerCapacity| {
        let site = capacity.site();
        let shares_machine = others
            .iter()
            .any(|other| (other.full_rack(), other.machine) == (site.full_rack(), site.machine));
        !(shares_machine && capacity.separates_machines(placement))
            && rule(placement, &capacity.racks, &others, site)
    };
    let rank = |capacity: &ServerCapacity| {
        let is_alone = others.iter().all(|other| other.machine != capacity.host());
        let is_exact = is_exact(placement, &[&others[..], &[capacity.site()]].concat());
        (is_alone, is_exact, Reverse(capacity.disk), capacity.free_bytes)
    };
    let capacities = capacities.iter_mut().filter(|capacity| can_take(capacity) && fits(capacity));
    capacities.max_by_key(|capacity| rank(capacity))
}
