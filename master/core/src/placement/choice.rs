//! Chooses the servers for a volume's replicas.
//!
//! The placement xyz needs z + 1 servers in one rack, y other racks in that data center, and x
//! other data centers, all with a free slot. The three choices are independent, so counting shows
//! whether a placement exists, and no search is needed. Among the eligible servers, machines
//! without a replica come first, and one is drawn with a probability proportional to its free
//! bytes. In a rack with at least z + 1 machines, no two replicas share a machine.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    wire::Incarnation,
};
use rand::{Rng, RngExt};

use super::{LocationFilter, PlacementError, ServerCapacity};
use crate::topology::{VolumeServer, host_of};

/// The servers of one volume, the primary first.
pub type Members = Vec<(ServerId, Incarnation)>;

/// A data center and a rack in it.
type RackName<'a> = (&'a str, &'a str);

/// The servers with a free slot by rack, as indexes into `capacities`.
struct ServersByRack<'a> {
    capacities: &'a [ServerCapacity],
    racks: BTreeMap<RackName<'a>, Vec<usize>>,
}

/// The maximum number of replicas of a volume. It is low because every write waits for the slowest
/// replica.
const MAX_REPLICAS: usize = 5;
/// The number of server sets that are drawn for a volume. The one that overlaps least with the
/// earlier volumes' wins, so that the loss of one server leaves some volume writable.
const DRAWS: usize = 32;

/// Refuses a replica placement with more replicas than are supported.
pub fn check_copies(placement: ReplicaPlacement) -> Result<(), String> {
    match placement.copies() {
        ..=MAX_REPLICAS => Ok(()),
        replicas => Err(format!(
            "replication {placement} requires {replicas} replicas, but at most {MAX_REPLICAS} are \
             supported"
        )),
    }
}

/// Randomly chooses the servers for up to `count` new volumes. Returns fewer if the slots run out,
/// and fails if not even one fits.
pub fn place_volumes(
    placement: ReplicaPlacement,
    location: &LocationFilter,
    mut capacities: Vec<ServerCapacity>,
    count: usize,
    rng: &mut impl Rng,
) -> Result<Vec<Members>, PlacementError> {
    let mut placed = Vec::new();
    let mut sets: Vec<Vec<usize>> = Vec::new();
    while placed.len() < count.max(1) {
        let drawn = (0..DRAWS).filter_map(|_| place_one(placement, location, &capacities, rng));
        // Minimize first the servers that every volume would depend on, then repeated sets.
        let how_bad = |chosen: &Vec<usize>| {
            let has = |set: &&Vec<usize>, server: &usize| set.contains(server);
            let in_all = |server: &&usize| sets.iter().all(|set| has(&set, server));
            let is_same = |set: &&Vec<usize>| chosen.iter().all(|server| has(set, server));
            (chosen.iter().filter(in_all).count(), sets.iter().filter(is_same).count())
        };
        let Some(chosen) = drawn.min_by_key(how_bad) else {
            break;
        };
        sets.push(chosen.clone());
        let mut members = Members::with_capacity(chosen.len());
        for capacity in
            chosen.into_iter().filter_map(|index| capacities.get_mut(index).map(take_slot))
        {
            members.push(capacity);
        }
        placed.push(members);
    }
    if placed.is_empty() { Err(obstacle(placement, location, capacities, rng)) } else { Ok(placed) }
}

/// Whether [`place_volumes`] would succeed without a location filter.
pub(crate) fn can_place(placement: ReplicaPlacement, capacities: &[ServerCapacity]) -> bool {
    let sites = ServersByRack::of(capacities);
    sites.racks.keys().any(|rack| sites.suffice(placement, *rack))
}

/// Why no volume can be placed.
fn obstacle(
    placement: ReplicaPlacement,
    location: &LocationFilter,
    mut capacities: Vec<ServerCapacity>,
    rng: &mut impl Rng,
) -> PlacementError {
    capacities.iter_mut().for_each(|capacity| capacity.rack_machines = 0);
    let has_capacity =
        capacities.iter().any(|capacity| capacity.free_slots > 0 && capacity.matches(location));
    if has_capacity && place_one(placement, location, &capacities, rng).is_some() {
        PlacementError::TooFewMachines(placement)
    } else if has_capacity {
        PlacementError::TooClose(placement)
    } else if location.is_none() {
        PlacementError::Full
    } else {
        PlacementError::FullThere(location.clone())
    }
}

/// Chooses the server for one more replica of `bytes`, given that `others` hold the other replicas.
/// Charges a slot and the space to that server's capacity.
pub fn place_replica(
    placement: ReplicaPlacement,
    others: &[&VolumeServer],
    capacities: &mut [ServerCapacity],
    bytes: u64,
    can_take: impl Fn(&ServerCapacity) -> bool,
) -> Option<ServerId> {
    let has_space =
        |capacity: &ServerCapacity| capacity.free_slots > 0 && capacity.new_replica_bytes > bytes;
    let capacity = choose_server(placement, others, capacities, |capacity| {
        has_space(capacity) && can_take(capacity)
    })?;
    capacity.take_slot(bytes);
    Some(capacity.server)
}

/// Chooses the server for one more replica, among those that the placement allows together with
/// `others`. It prefers a machine without a replica, then a disk that is not stalled, and then the
/// most free space.
pub(crate) fn choose_server<'a>(
    placement: ReplicaPlacement,
    others: &[&VolumeServer],
    capacities: &'a mut [ServerCapacity],
    can_take: impl Fn(&ServerCapacity) -> bool,
) -> Option<&'a mut ServerCapacity> {
    let racks: Vec<RackName<'_>> =
        others.iter().map(|server| (&*server.data_center, &*server.rack)).collect();
    let fits = |capacity: &ServerCapacity| {
        let mut racks = racks.clone();
        racks.push((&capacity.data_center, &capacity.rack));
        let shares_machine = others.iter().any(|other| {
            (&other.data_center, &other.rack, host_of(&other.url))
                == (&capacity.data_center, &capacity.rack, capacity.host())
        });
        !(shares_machine && capacity.separates_machines(placement))
            && racks.iter().any(|main| is_allowed(placement, *main, &racks))
    };
    let is_alone = |capacity: &ServerCapacity| {
        let mut machines = others.iter().map(|server| host_of(&server.url));
        machines.all(|machine| machine != capacity.host())
    };
    let capacities = capacities.iter_mut().filter(|capacity| can_take(capacity) && fits(capacity));
    capacities
        .max_by_key(|capacity| (is_alone(capacity), Reverse(capacity.disk), capacity.free_bytes))
}

/// Whether replicas on these servers are in racks and data centers that the placement allows.
pub fn allows(placement: ReplicaPlacement, servers: &[&VolumeServer]) -> bool {
    let racks: Vec<RackName<'_>> =
        servers.iter().map(|server| (&*server.data_center, &*server.rack)).collect();
    racks.iter().any(|main| is_allowed(placement, *main, &racks))
}

/// Whether replicas in these racks satisfy the placement, with `main` as the rack of the primary.
fn is_allowed(placement: ReplicaPlacement, main: RackName<'_>, racks: &[RackName<'_>]) -> bool {
    let there = racks.iter().filter(|rack| **rack == main).count();
    let mut beside: Vec<&str> =
        racks.iter().filter(|rack| rack.0 == main.0 && rack.1 != main.1).map(|r| r.1).collect();
    let mut elsewhere: Vec<&str> =
        racks.iter().filter(|rack| rack.0 != main.0).map(|rack| rack.0).collect();
    let is_apart = |places: &mut Vec<&str>, most: u8| {
        let count = places.len();
        places.sort_unstable();
        places.dedup();
        places.len() == count && count <= usize::from(most)
    };
    there <= usize::from(placement.same_rack()) + 1
        && is_apart(&mut beside, placement.other_racks())
        && is_apart(&mut elsewhere, placement.other_data_centers())
}

/// Charges a new volume to a server, and returns that server's id and run. The volume's final size
/// is unknown, so an eighth of the free space is charged, which steers the next one elsewhere.
fn take_slot(capacity: &mut ServerCapacity) -> (ServerId, Incarnation) {
    capacity.take_slot(capacity.free_bytes / 8);
    (capacity.server, capacity.incarnation)
}

/// Randomly chooses the servers for one volume, as indexes into `capacities`, the primary first.
fn place_one(
    placement: ReplicaPlacement,
    location: &LocationFilter,
    capacities: &[ServerCapacity],
    rng: &mut impl Rng,
) -> Option<Vec<usize>> {
    let sites = ServersByRack::of(capacities);
    let mut choice = Choice { capacities, chosen: Vec::with_capacity(placement.copies()), rng };
    let first = choice.draw(&main_candidates(placement, location, capacities, &sites))?;
    let main = capacities.get(first)?;
    let everywhere: Vec<usize> = sites.racks.values().flatten().copied().collect();
    let of = |is_of: &dyn Fn(&ServerCapacity) -> bool| -> Vec<usize> {
        everywhere.iter().copied().filter(|i| capacities.get(*i).is_some_and(is_of)).collect()
    };
    let is_here = |capacity: &ServerCapacity| capacity.data_center == main.data_center;
    let fail_together = |a: &ServerCapacity, b: &ServerCapacity| {
        failure_domain(placement, a) == failure_domain(placement, b)
    };
    let beside = of(&|r| is_here(r) && r.rack == main.rack && !fail_together(r, main));
    choice.draw_apart(beside, placement.same_rack(), fail_together)?;
    let other_racks = of(&|r| is_here(r) && r.rack != main.rack);
    choice.draw_apart(other_racks, placement.other_racks(), |a, b| a.rack == b.rack)?;
    let other_centers = of(&|r| !is_here(r));
    let is_same_center = |a: &ServerCapacity, b: &ServerCapacity| a.data_center == b.data_center;
    choice.draw_apart(other_centers, placement.other_data_centers(), is_same_center)?;
    Some(choice.chosen)
}

/// What two replicas in one rack must not share: the machine, or else the server.
fn failure_domain(
    placement: ReplicaPlacement,
    capacity: &ServerCapacity,
) -> (&str, Option<ServerId>) {
    (capacity.host(), (!capacity.separates_machines(placement)).then_some(capacity.server))
}

/// The candidates for the primary. Racks with a separate machine for each replica are preferred,
/// and failing that, those with the most machines.
fn main_candidates(
    placement: ReplicaPlacement,
    location: &LocationFilter,
    capacities: &[ServerCapacity],
    sites: &ServersByRack<'_>,
) -> Vec<usize> {
    let mut best = (0, Vec::new());
    let suited = sites.racks.iter().filter(|(rack, _)| sites.suffice(placement, **rack));
    for (_, servers) in suited {
        let hosts: BTreeSet<&str> =
            servers.iter().filter_map(|i| Some(capacities.get(*i)?.host())).collect();
        let machines = hosts.len().min(usize::from(placement.same_rack()) + 1);
        let matching =
            servers.iter().filter(|i| capacities.get(**i).is_some_and(|r| r.matches(location)));
        let matching: Vec<usize> = matching.copied().collect();
        if matching.is_empty() || machines < best.0 {
            continue;
        }
        if machines > best.0 {
            best = (machines, Vec::new());
        }
        best.1.extend(matching);
    }
    best.1
}

impl<'a> ServersByRack<'a> {
    fn of(capacities: &'a [ServerCapacity]) -> Self {
        let mut racks: BTreeMap<RackName<'a>, Vec<usize>> = BTreeMap::new();
        for (index, capacity) in
            capacities.iter().enumerate().filter(|(_, capacity)| capacity.free_slots > 0)
        {
            racks.entry((&capacity.data_center, &capacity.rack)).or_default().push(index);
        }
        Self { capacities, racks }
    }

    /// Whether the placement can be satisfied with the primary in this rack.
    fn suffice(&self, placement: ReplicaPlacement, rack: RackName<'_>) -> bool {
        let centers: BTreeSet<&str> = self.racks.keys().map(|(center, _)| *center).collect();
        let racks = self.racks.keys().filter(|(center, _)| *center == rack.0).count();
        let servers = self.racks.get(&rack).into_iter().flatten();
        let servers = servers.filter_map(|index| self.capacities.get(*index));
        let domains: BTreeSet<_> =
            servers.map(|capacity| failure_domain(placement, capacity)).collect();
        centers.len() > usize::from(placement.other_data_centers())
            && racks > usize::from(placement.other_racks())
            && domains.len() > usize::from(placement.same_rack())
    }
}

/// The servers drawn so far for one volume.
struct Choice<'a, R> {
    capacities: &'a [ServerCapacity],
    chosen: Vec<usize>,
    rng: &'a mut R,
}

impl<R: Rng> Choice<'_, R> {
    /// Draws `count` servers, no two of them in the same failure domain.
    fn draw_apart(
        &mut self,
        mut pool: Vec<usize>,
        count: u8,
        is_same_place: impl Fn(&ServerCapacity, &ServerCapacity) -> bool,
    ) -> Option<()> {
        for _ in 0..count {
            let drawn = self.draw(&pool)?;
            let taken = self.capacities.get(drawn)?;
            pool.retain(|index| {
                self.capacities.get(*index).is_some_and(|capacity| !is_same_place(capacity, taken))
            });
        }
        Some(())
    }

    /// Draws one server, from the machines without a replica if there are any.
    fn draw(&mut self, pool: &[usize]) -> Option<usize> {
        let host = |index: usize| self.capacities.get(index).map(ServerCapacity::host);
        let is_used = |index: usize| self.chosen.iter().any(|used| host(*used) == host(index));
        let fresh: Vec<usize> = pool.iter().copied().filter(|index| !is_used(*index)).collect();
        let pool = if fresh.is_empty() { pool } else { &fresh };
        let drawn = self.draw_by_free_bytes(pool)?;
        self.chosen.push(drawn);
        Some(drawn)
    }

    /// Draws a server from `pool` with a probability proportional to its free bytes. Even one
    /// without free bytes has a small chance.
    fn draw_by_free_bytes(&mut self, pool: &[usize]) -> Option<usize> {
        let bytes =
            |index: &usize| self.capacities.get(*index).map_or(0, |capacity| capacity.free_bytes);
        let weight = |index: &usize| u128::from(bytes(index)).saturating_add(1);
        let total: u128 = pool.iter().map(weight).sum();
        if total == 0 {
            return None;
        }
        let mut left = self.rng.random_range(0..total);
        for index in pool {
            match left.checked_sub(weight(index)) {
                Some(rest) => left = rest,
                None => return Some(*index),
            }
        }
        None
    }
}
