//! A placement is found exactly when an exhaustive search finds one.

mod racks;

use std::{collections::BTreeSet, sync::Arc};

use dulse_master_raft::cluster_state::{ClusterState, Command};
use dulse_shared::{
    clock::BootTime,
    id::{ReplicaPlacement, ServerId},
    wire::{DiskType, Heartbeat, Incarnation},
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::*;
use crate::{
    testing::{heartbeat, server},
    topology::Topology,
};

/// Whether these servers satisfy a replica placement, checked against its definition. The first is
/// the primary, and the others may come in any order.
fn keeps_rules(placement: ReplicaPlacement, members: &[&ServerCapacity]) -> bool {
    let Some((main, others)) = members.split_first() else {
        return false;
    };
    let servers: BTreeSet<ServerId> = members.iter().map(|capacity| capacity.server).collect();
    let is_here = |capacity: &&&ServerCapacity| capacity.data_center == main.data_center;
    let (here, away): (Vec<&&ServerCapacity>, Vec<_>) = others.iter().partition(is_here);
    let is_beside = |capacity: &&&ServerCapacity| capacity.rack == main.rack;
    let (beside, apart): (Vec<&&ServerCapacity>, Vec<_>) = here.into_iter().partition(is_beside);
    let racks: BTreeSet<&str> = apart.iter().map(|capacity| capacity.rack.as_str()).collect();
    let centers: BTreeSet<&str> =
        away.iter().map(|capacity| capacity.data_center.as_str()).collect();
    let hosts: BTreeSet<&str> =
        beside.iter().map(|capacity| capacity.host()).chain([main.host()]).collect();
    servers.len() == placement.copies()
        && (hosts.len() > beside.len() || !main.separates_machines(placement))
        && members.len() == placement.copies()
        && beside.len() == usize::from(placement.same_rack())
        && apart.len() == usize::from(placement.other_racks())
        && racks.len() == apart.len()
        && away.len() == usize::from(placement.other_data_centers())
        && centers.len() == away.len()
}

/// Every way to pick `count` of the rooms with free slots, the main one first.
fn every_choice(capacities: &[ServerCapacity], count: usize) -> Vec<Vec<&ServerCapacity>> {
    let with_space: Vec<&ServerCapacity> =
        capacities.iter().filter(|capacity| capacity.free_slots > 0).collect();
    let mut choices = Vec::new();
    for main in &with_space {
        let others: Vec<&ServerCapacity> =
            with_space.iter().copied().filter(|capacity| capacity.server != main.server).collect();
        for mask in 0_u32..1 << others.len() {
            if mask.count_ones() as usize + 1 == count {
                let picked = (0..others.len()).filter(|bit| mask >> bit & 1 == 1);
                choices.push(std::iter::once(*main).chain(picked.map(|i| others[i])).collect());
            }
        }
    }
    choices
}

fn machines(members: &[&ServerCapacity]) -> usize {
    members.iter().map(|capacity| capacity.host()).collect::<BTreeSet<_>>().len()
}

pub(crate) fn capacity(server: u128, place: (&str, &str), free_slots: u64) -> ServerCapacity {
    ServerCapacity {
        server: ServerId::from(server),
        incarnation: Incarnation(1),
        url: format!("host{server}:8080"),
        data_center: place.0.to_owned(),
        rack: place.1.to_owned(),
        racks: Arc::default(),
        free_slots,
        free_bytes: free_slots << 30,
        new_replica_bytes: free_slots << 30,
        repair_bytes: free_slots << 30,
        repair_slots: free_slots,
        reclaim_bytes: free_slots << 30,
        prices: Vec::new(),
        disk: Default::default(),
    }
}

/// Whether these servers, the primary first, are far enough apart and in no extra data center.
fn is_separated(placement: ReplicaPlacement, members: &[&ServerCapacity]) -> bool {
    let here = members.iter().filter(|it| it.data_center == members[0].data_center);
    let racks: BTreeSet<&str> = here.clone().map(|it| &*it.rack).collect();
    let centers: BTreeSet<&str> = members.iter().map(|it| &*it.data_center).collect();
    let domains: BTreeSet<_> = here
        .clone()
        .map(|it| (it.host(), (!it.separates_machines(placement)).then_some(it.server)))
        .collect();
    here.count() == domains.len()
        && domains.len() == usize::from(placement.other_racks() + placement.same_rack()) + 1
        && racks.len() > usize::from(placement.other_racks())
        && centers.len() == usize::from(placement.other_data_centers()) + 1
}

/// Whether a new volume may have these members. Only a rack that is short of servers uses others.
pub(crate) fn is_allowed(placement: ReplicaPlacement, members: &[&ServerCapacity]) -> bool {
    let is_short = members[0].racks.is_short(placement, members[0].site());
    keeps_rules(placement, members) || (is_short && is_separated(placement, members))
}

/// Up to nine servers; a machine stands in one rack and may run several of them.
fn drawn_capacities(rng: &mut SmallRng) -> Vec<ServerCapacity> {
    let centers = rng.random_range(1..4);
    let racks = rng.random_range(1..4);
    let servers = rng.random_range(1..10);
    let capacities = (1..=servers).map(|n| {
        let host: u32 = rng.random_range(0..8);
        let center = format!("dc{}", host % centers);
        let rack = format!("r{}", host / 2 % racks);
        let url = format!("host{host}:{n}");
        ServerCapacity { url, ..capacity(n, (&center, &rack), rng.random_range(0..3)) }
    });
    let capacities: Vec<ServerCapacity> = capacities.collect();
    let racks = Arc::new(RackSizes::of(capacities.iter().map(ServerCapacity::site)));
    capacities.into_iter().map(|it| ServerCapacity { racks: racks.clone(), ..it }).collect()
}

fn drawn_placement(rng: &mut SmallRng) -> ReplicaPlacement {
    let digit = |rng: &mut SmallRng| [0, 0, 1, 1, 2][rng.random_range(0..5)];
    ReplicaPlacement::from_byte(digit(rng) * 100 + digit(rng) * 10 + digit(rng))
}

fn drawn_location(capacities: &[ServerCapacity], rng: &mut SmallRng) -> LocationFilter {
    let matching = &capacities[rng.random_range(0..capacities.len())];
    let mut some = |name: &str| rng.random_bool(0.2).then(|| name.to_owned());
    LocationFilter {
        data_center: some(&matching.data_center),
        rack: some(&matching.rack),
        data_node: some(&matching.url),
    }
}

/// Whether an error names what is missing: capacity, capacity in the requested location, or failure
/// domains.
pub(crate) fn is_right(
    error: &PlacementError,
    capacities: &[ServerCapacity],
    location: &LocationFilter,
) -> bool {
    let has_capacity =
        capacities.iter().any(|capacity| capacity.free_slots > 0 && capacity.matches(location));
    match error {
        PlacementError::TooClose(_) | PlacementError::TooFewMachines(_) => has_capacity,
        PlacementError::Full => !has_capacity && location.is_none(),
        PlacementError::FullThere(there) => !has_capacity && there == location,
        _ => false,
    }
}

#[test]
fn a_placement_is_found_exactly_when_one_exists() {
    let mut found = 0;
    let mut short = 0;
    for seed in 0..4000 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let capacities = drawn_capacities(&mut rng);
        let placement = drawn_placement(&mut rng);
        let location = drawn_location(&capacities, &mut rng);
        let choices = every_choice(&capacities, placement.copies());
        let is_right = |members: &Vec<&ServerCapacity>| {
            is_allowed(placement, members) && members[0].matches(&location)
        };
        let most_machines = choices.iter().filter(|c| is_right(c)).map(|c| machines(c)).max();
        let context = format!("seed {seed}, {placement} with {location:?} in {capacities:#?}");
        match place_volumes(placement, &location, capacities.clone(), 1, &mut rng) {
            Ok(placed) => {
                found += 1;
                let of = |(server, _): &(ServerId, _)| {
                    capacities.iter().find(|capacity| capacity.server == *server).unwrap()
                };
                let members: Vec<&ServerCapacity> = placed[0].iter().map(of).collect();
                assert!(is_right(&members), "{context}");
                assert!(members.iter().all(|capacity| capacity.free_slots > 0), "{context}");
                assert_eq!(Some(machines(&members)), most_machines, "{context}");
            }
            Err(error) => {
                short += 1;
                assert_eq!(most_machines, None, "{context}");
                assert!(
                    super::tests::is_right(&error, &capacities, &location),
                    "{error}; {context}"
                );
            }
        }
    }
    assert!(found > 500 && short > 500, "{found} found, {short} short");
}

#[test]
fn several_volumes_take_their_slots_until_none_is_left() {
    let nowhere = LocationFilter::default();
    for seed in 0..200 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let capacities = drawn_capacities(&mut rng);
        let placement = drawn_placement(&mut rng);
        let Ok(placed) = place_volumes(placement, &nowhere, capacities.clone(), 50, &mut rng)
        else {
            continue;
        };
        let mut left = capacities;
        for member in placed.iter().flatten() {
            let capacity = left.iter_mut().find(|capacity| capacity.server == member.0).unwrap();
            capacity.free_slots =
                capacity.free_slots.checked_sub(1).expect("no slot is given twice");
        }
        assert!(place_volumes(placement, &nowhere, left, 1, &mut rng).is_err(), "seed {seed}");
    }
}

#[test]
fn servers_are_drawn_in_proportion_to_their_free_bytes() {
    let capacities = [capacity(1, ("dc", "r"), 3), capacity(2, ("dc", "r"), 1)];
    let firsts = (0..4000).filter(|seed| {
        let mut rng = SmallRng::seed_from_u64(*seed);
        let location = LocationFilter::default();
        let placed =
            place_volumes("000".parse().unwrap(), &location, capacities.to_vec(), 1, &mut rng);
        placed.unwrap()[0][0].0 == ServerId::from(1)
    });
    let share = firsts.count();
    assert!((2800..3200).contains(&share), "{share} of 4000, where 3000 are due");
}

#[test]
fn an_error_says_what_the_replication_needs() {
    let capacities = [capacity(1, ("dc1", "r1"), 1), capacity(2, ("dc1", "r1"), 2)];
    let mut rng = SmallRng::seed_from_u64(1);
    let location = LocationFilter::default();
    let placed = place_volumes("102".parse().unwrap(), &location, capacities.to_vec(), 1, &mut rng);
    assert_eq!(
        placed.unwrap_err().to_string(),
        "no writable volumes: replication 102 needs 3 volume servers in one rack, one in each of \
         1 other data centers, all with free capacity; add servers, or request replication=000 \
         for a single replica (`dulse status` lists the servers)"
    );
}

#[test]
fn replicas_share_no_machine_while_the_other_one_is_down_unless_it_is_forgotten() {
    let mut state = ClusterState::default();
    let mut topology = Topology::default();
    for (n, host) in [(1, "a"), (2, "a"), (3, "b")] {
        let beat = Heartbeat { url: format!("{host}:{n}"), ..heartbeat(n, Vec::new()) };
        topology.receive(beat, BootTime::default()).unwrap();
    }
    let run = topology.server(server(3)).unwrap().incarnation;
    topology.declare_dead(server(3), run);
    let placement = "001".parse().unwrap();
    let place = |state: &ClusterState| {
        let mut capacities = capacities(&topology, state, &DiskType::default()).unwrap();
        let location = LocationFilter::default();
        let mut rng = SmallRng::seed_from_u64(1);
        let new = place_volumes(placement, &location, capacities.clone(), 1, &mut rng).map(drop);
        let first = [topology.server(server(1)).unwrap()];
        (
            new,
            place_replica(placement, &first, &mut capacities, 0, |capacity| {
                capacity.server != server(1)
            }),
        )
    };
    assert!(matches!(place(&state), (Err(PlacementError::TooFewMachines(_)), None)));
    state.apply(&Command::ForgetServer { server: server(3), run });
    assert_eq!(place(&state), (Ok(()), Some(server(2))));
}

#[test]
fn another_machine_comes_before_another_process_of_the_same() {
    let on = |host: &str, n| ServerCapacity {
        url: format!("{host}:{n}"),
        ..capacity(n, ("dc", "r"), 1)
    };
    let capacities = [on("a", 1), on("a", 2), on("b", 3)];
    for seed in 0..100 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let location = LocationFilter::default();
        let placed =
            place_volumes("001".parse().unwrap(), &location, capacities.to_vec(), 1, &mut rng);
        assert!(placed.unwrap()[0].contains(&(ServerId::from(3), Incarnation(1))), "seed {seed}");
    }
}
