//! Chooses the servers for new volumes.
//!
//! The placement xyz needs z + 1 servers in one rack, y other racks in that data center, and x
//! other data centers, all with a free slot. The three choices are independent, so counting shows
//! whether a placement exists, and no search is needed. Among the eligible servers, machines
//! without a replica come first, and one is drawn with a probability proportional to its free
//! bytes. No two replicas in a rack share a machine, if there are enough machines.
//!
//! A rack that is too small for z takes the rest from other racks of its data center. Such a
//! placement is chosen only if no exact one is possible on as many machines.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    wire::DiskType,
    wire::Incarnation,
};
use rand::{Rng, RngExt};

use super::{LocationFilter, PlacementError, ServerCapacity, capacities, error::Shortage, waste};
use crate::topology::Topology;

/// The servers of one volume, the primary first.
pub type Members = Vec<(ServerId, Incarnation)>;

/// A data center and a rack in it.
type RackName<'a> = (&'a str, &'a str);

/// How good a new volume with its primary in some rack would be. A greater value is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Prospect {
    /// The number of machines for the primary and the replicas of the last digit.
    machines: usize,
    is_exact: bool,
}

/// The servers with a free slot by rack, as indexes into `capacities`.
struct ServersByRack<'a> {
    capacities: &'a [ServerCapacity],
    racks: BTreeMap<RackName<'a>, Vec<usize>>,
    centers: BTreeMap<&'a str, Extent>,
}

/// What the servers with a free slot in a rack or a data center are spread over.
struct Extent {
    racks: usize,
    machines: usize,
    /// The number of distinct [`failure_domain`]s.
    domains: usize,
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
        // Minimize first the servers that every volume would depend on, then repeated sets, and
        // then the space that would become unusable.
        let how_bad = |chosen: &Vec<usize>| {
            let has = |set: &&Vec<usize>, server: &usize| set.contains(server);
            let in_all = |server: &&usize| sets.iter().all(|set| has(&set, server));
            let is_same = |set: &&Vec<usize>| chosen.iter().all(|server| has(set, server));
            let wasted = waste(chosen.iter().map(|index| &capacities[*index].prices[..]));
            (chosen.iter().filter(in_all).count(), sets.iter().filter(is_same).count(), wasted)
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

/// Fails unless the running servers with disks of this type are in the places that `placement` needs.
/// Their capacity does not count, because a full server may already hold a volume's replicas.
pub fn check_servers(
    state: &ClusterState,
    topology: &Topology,
    disk: &DiskType,
    placement: ReplicaPlacement,
) -> Result<(), PlacementError> {
    let mut capacities = capacities(topology, state, disk)?;
    capacities.iter_mut().for_each(|capacity| capacity.free_slots = capacity.free_slots.max(1));
    place_volumes(placement, &LocationFilter::default(), capacities, 1, &mut rand::rng()).map(drop)
}

/// Whether [`place_volumes`] would succeed without a location filter.
pub(crate) fn can_place(placement: ReplicaPlacement, capacities: &[ServerCapacity]) -> bool {
    let sites = ServersByRack::of(placement, capacities);
    sites.racks.keys().any(|rack| sites.prospect(placement, *rack).is_some())
}

/// Why no volume can be placed.
fn obstacle(
    placement: ReplicaPlacement,
    location: &LocationFilter,
    mut capacities: Vec<ServerCapacity>,
    rng: &mut impl Rng,
) -> PlacementError {
    let shortage = Shortage {
        placement,
        may_span_racks: capacities.iter().any(|capacity| capacity.racks.has_other_racks()),
        alternative: across_data_centers(placement, &capacities),
    };
    // In racks of unknown size, replicas may share a machine.
    capacities.iter_mut().for_each(|capacity| capacity.racks = Arc::default());
    let has_capacity =
        capacities.iter().any(|capacity| capacity.free_slots > 0 && capacity.matches(location));
    if has_capacity && place_one(placement, location, &capacities, rng).is_some() {
        PlacementError::TooFewMachines(shortage)
    } else if has_capacity {
        PlacementError::TooClose(shortage)
    } else if location.is_none() {
        PlacementError::Full
    } else {
        PlacementError::FullThere(location.clone())
    }
}

/// A placement with as many replicas that is possible because it uses more data centers.
fn across_data_centers(
    placement: ReplicaPlacement,
    capacities: &[ServerCapacity],
) -> Option<ReplicaPlacement> {
    let further = placement.other_data_centers() + placement.other_racks() + placement.same_rack();
    let with_centers = |centers: u8| {
        let racks = placement.other_racks().min(further - centers);
        format!("{centers}{racks}{}", further - centers - racks).parse().ok()
    };
    let wider = (placement.other_data_centers() + 1..=further).filter_map(with_centers);
    wider.into_iter().find(|wider| can_place(*wider, capacities))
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
    let sites = ServersByRack::of(placement, capacities);
    let mut choice = Choice { capacities, chosen: Vec::with_capacity(placement.copies()), rng };
    let (prospect, candidates) = main_candidates(placement, location, &sites)?;
    let first = choice.draw(&candidates)?;
    let main = capacities.get(first)?;
    let everywhere: Vec<usize> = sites.racks.values().flatten().copied().collect();
    let of = |is_of: &dyn Fn(&ServerCapacity) -> bool| -> Vec<usize> {
        everywhere.iter().copied().filter(|i| capacities.get(*i).is_some_and(is_of)).collect()
    };
    let is_here = |capacity: &ServerCapacity| capacity.data_center == main.data_center;
    let fail_together = |a: &ServerCapacity, b: &ServerCapacity| {
        failure_domain(placement, a) == failure_domain(placement, b)
    };
    if prospect.is_exact {
        let beside = of(&|r| is_here(r) && r.rack == main.rack && !fail_together(r, main));
        choice.draw_apart(beside, placement.same_rack(), fail_together)?;
    }
    let other_racks = of(&|r| is_here(r) && r.rack != main.rack);
    choice.draw_apart(other_racks, placement.other_racks(), |a, b| a.rack == b.rack)?;
    if !prospect.is_exact {
        choice.draw_near(of(&is_here), placement.same_rack(), fail_together)?;
    }
    let other_centers = of(&|r| !is_here(r));
    let is_same_center = |a: &ServerCapacity, b: &ServerCapacity| a.data_center == b.data_center;
    choice.draw_apart(other_centers, placement.other_data_centers(), is_same_center)?;
    Some(choice.chosen)
}

/// What two replicas in one data center must not share: a machine in a rack, or else the server.
fn failure_domain(
    placement: ReplicaPlacement,
    capacity: &ServerCapacity,
) -> (&str, &str, Option<ServerId>) {
    let server = (!capacity.separates_machines(placement)).then_some(capacity.server);
    (&capacity.rack, capacity.host(), server)
}

/// The candidates for the primary, which are in the racks with the best prospect.
fn main_candidates(
    placement: ReplicaPlacement,
    location: &LocationFilter,
    sites: &ServersByRack<'_>,
) -> Option<(Prospect, Vec<usize>)> {
    let mut by_prospect = BTreeMap::<Prospect, Vec<usize>>::new();
    for (rack, servers) in &sites.racks {
        let matches = |index: &usize| sites.capacities[*index].matches(location);
        let matching: Vec<usize> = servers.iter().copied().filter(matches).collect();
        if !matching.is_empty()
            && let Some(prospect) = sites.prospect(placement, *rack)
        {
            by_prospect.entry(prospect).or_default().extend(matching);
        }
    }
    by_prospect.pop_last()
}

impl<'a> ServersByRack<'a> {
    fn of(placement: ReplicaPlacement, capacities: &'a [ServerCapacity]) -> Self {
        let mut racks: BTreeMap<RackName<'a>, Vec<usize>> = BTreeMap::new();
        for (index, capacity) in
            capacities.iter().enumerate().filter(|(_, capacity)| capacity.free_slots > 0)
        {
            racks.entry((&capacity.data_center, &capacity.rack)).or_default().push(index);
        }
        let mut centers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for ((center, _), servers) in &racks {
            centers.entry(center).or_default().extend(servers);
        }
        let centers = centers
            .into_iter()
            .map(|(center, servers)| (center, Extent::of(placement, capacities, &servers)));
        Self { capacities, centers: centers.collect(), racks }
    }

    /// The best volume that can have its primary in this rack, if any can.
    fn prospect(&self, placement: ReplicaPlacement, rack: RackName<'_>) -> Option<Prospect> {
        let further = usize::from(placement.same_rack());
        let other_racks = usize::from(placement.other_racks());
        let center = self.centers.get(rack.0)?;
        if self.centers.len() <= usize::from(placement.other_data_centers())
            || center.racks <= other_racks
        {
            return None;
        }
        let servers = self.racks.get(&rack)?;
        let own = Extent::of(placement, self.capacities, servers);
        let exact = (own.domains > further)
            .then(|| Prospect { machines: own.machines.min(further + 1), is_exact: true });
        let first = self.capacities.get(*servers.first()?)?;
        let may_span =
            first.racks.is_short(placement, first.site()) && center.domains > further + other_racks;
        let machines = center.machines.saturating_sub(other_racks).clamp(1, further + 1);
        exact.max(may_span.then_some(Prospect { machines, is_exact: false }))
    }
}

impl Extent {
    fn of(placement: ReplicaPlacement, capacities: &[ServerCapacity], servers: &[usize]) -> Self {
        let servers = || servers.iter().filter_map(|index| capacities.get(*index));
        let racks: BTreeSet<&str> = servers().map(|capacity| &*capacity.rack).collect();
        let machines: BTreeSet<&str> = servers().map(ServerCapacity::host).collect();
        let domains: BTreeSet<_> = servers().map(|it| failure_domain(placement, it)).collect();
        Self { racks: racks.len(), machines: machines.len(), domains: domains.len() }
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

    /// Draws `count` servers that share no failure domain with any chosen one. Among the machines
    /// without a replica, those in a rack with one come first, so that few racks are used.
    fn draw_near(
        &mut self,
        mut pool: Vec<usize>,
        count: u8,
        is_same_place: impl Fn(&ServerCapacity, &ServerCapacity) -> bool,
    ) -> Option<()> {
        let capacities = self.capacities;
        for _ in 0..count {
            let chosen: Vec<&ServerCapacity> =
                self.chosen.iter().map(|index| &capacities[*index]).collect();
            pool.retain(|index| chosen.iter().all(|it| !is_same_place(it, &capacities[*index])));
            let rank = |index: &usize| {
                let capacity = &capacities[*index];
                let is_alone = chosen.iter().all(|other| other.host() != capacity.host());
                (is_alone, chosen.iter().any(|other| other.rack == capacity.rack))
            };
            let best = pool.iter().map(rank).max()?;
            let nearest: Vec<usize> = pool.iter().copied().filter(|it| rank(it) == best).collect();
            self.draw(&nearest)?;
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
