//! The tests of the life cycle simulation: many seeds without a flaw, and each flaw until its
//! oracle detects it.
//!
//! `DULSE_LIFE_CYCLE_SEEDS` sets the number of seeds, and `DULSE_LIFE_CYCLE_FIRST` the first one.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

use dulse_master_raft::cluster_state::desired::DefaultReplication;
use dulse_shared::{id::ReplicaPlacement, wire::FeatureLevel};
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

use super::{
    events::Event,
    flaw::Flaw,
    oracles::{self, Checked, Oracle, Violation},
    world::{ROUND, World},
};
use crate::simulation::runs::from_environment;

const SEEDS: u64 = 8;
const EXHAUSTIVE_SEEDS: u64 = 200;
const EVENTS: usize = 6;
/// From this seed on, each machine has a rack of its own, which must change nothing.
const FIRST_WITH_RACKS: u64 = 1_000_000;

/// Builds a random cluster of one to seven servers, on one machine or on one each, with or without
/// a limit on their volumes.
fn drawn_world(seed: u64, flaw: Option<Flaw>) -> World {
    let mut rng = SmallRng::seed_from_u64(!seed);
    let servers = rng.random_range(1..=7);
    let extra_replicas = [0, 1, 1, 1, 2].choose(&mut rng).unwrap().min(&(servers - 1)).to_owned();
    let default = DefaultReplication {
        placement: ReplicaPlacement::from_byte(extra_replicas),
        is_implicit: true,
    };
    let names_racks = seed >= FIRST_WITH_RACKS;
    let is_old = rng.random_bool(0.25) && !names_racks;
    let level = if is_old { FeatureLevel::CONVERGENCE } else { FeatureLevel::HIGHEST };
    let mut world = World::new(seed, level, default, flaw);
    world.names_racks = names_racks;
    world.history.push(format!("level {level}, replication {}", default.placement));
    let are_machines = rng.random_bool(0.7);
    let has_limits = rng.random_bool(0.3);
    for _ in 0..servers {
        let data_bytes = world.draw_disk_bytes();
        world.add_server(are_machines, data_bytes, has_limits.then(|| rng.random_range(1..=3)));
    }
    world
}

fn live(world: &mut World) -> Checked {
    world.round(ROUND)?;
    let first = if world.rng.random_bool(0.7) { Event::Fill } else { Event::UploadElsewhere };
    world.happen(first)?;
    for _ in 0..EVENTS {
        let event = *Event::DRAWN.choose(&mut world.rng).unwrap();
        world.happen(event)?;
        if world.rng.random_bool(0.6) {
            oracles::check_converged(world)?;
        } else {
            // The next event interrupts whatever this one began.
            for _ in 0..world.rng.random_range(1..8) {
                world.round(ROUND)?;
            }
            oracles::the_verdict_is_true(world)?;
            oracles::the_tolerance_is_true(world)?;
        }
    }
    oracles::check_converged(world)?;
    oracles::remedies_work(world)
}

fn run(seed: u64, flaw: Option<Flaw>) -> Checked {
    let mut world = drawn_world(seed, flaw);
    live(&mut world).map_err(|Violation { oracle, detail }| Violation {
        oracle,
        detail: format!("{detail}\nafter: {}\n{}", world.history.join(", "), describe(&world)),
    })
}

/// The volumes, the disks and the findings, for the report of a violation.
fn describe(world: &World) -> String {
    let mut lines: Vec<String> = Vec::new();
    let number = |server: &dulse_shared::id::ServerId| server.as_u128();
    for config in world.configs() {
        let members: Vec<u128> =
            config.members.iter().map(|member| number(&member.server)).collect();
        let generations = config.coding.iter().flat_map(|coding| &coding.generations);
        let holders: Vec<Vec<u128>> =
            generations.map(|generation| generation.holders.iter().map(number).collect()).collect();
        let stage = config.coding.as_deref().map(|coding| coding.stage);
        let needles = world.acknowledged.get(&config.id).map_or(0, |needles| needles.len());
        lines.push(format!(
            "volume {}: {needles} needles, {:?} on {members:?}, {stage:?} on {holders:?}",
            config.id, config.state
        ));
    }
    for server in world.fleet.servers.iter().filter(|server| server.is_up) {
        let volumes: Vec<u32> = server.replicas.keys().map(|id| id.as_u32()).collect();
        lines.push(format!(
            "{}: {} KiB available, {volumes:?}, {} shards",
            server.url(),
            server.available_bytes() >> 10,
            server.shards.len()
        ));
    }
    let assessment = world.assess();
    lines.extend(assessment.health.findings.iter().map(|finding| finding.sentence.clone()));
    lines.extend(assessment.notices.iter().map(|notice| notice.sentence.clone()));
    lines.join("\n")
}

#[test]
fn every_seed_satisfies_the_oracles() {
    let first = from_environment("DULSE_LIFE_CYCLE_FIRST", 0);
    assert_satisfied(first, first + from_environment("DULSE_LIFE_CYCLE_SEEDS", SEEDS));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_more_seeds_satisfy_the_oracles() {
    assert_satisfied(SEEDS, EXHAUSTIVE_SEEDS);
}

#[test]
fn a_rack_for_each_machine_satisfies_the_oracles() {
    assert_satisfied(FIRST_WITH_RACKS, FIRST_WITH_RACKS + SEEDS);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_more_seeds_with_racks_satisfy_the_oracles() {
    assert_satisfied(FIRST_WITH_RACKS + SEEDS, FIRST_WITH_RACKS + EXHAUSTIVE_SEEDS);
}

fn assert_satisfied(first: u64, end: u64) {
    let next = AtomicU64::new(first);
    let violations = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|seed| *seed < end);
        seeds.filter_map(|seed| Some((seed, run(seed, None).err()?))).take(5).collect::<Vec<_>>()
    };
    let found: Vec<(u64, Violation)> = thread::scope(|scope| {
        let threads: Vec<_> = (0..thread::available_parallelism().map_or(1, usize::from))
            .map(|_| scope.spawn(violations))
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    for (seed, Violation { oracle, detail }) in &found {
        println!(
            "\n{oracle:?} is violated with DULSE_LIFE_CYCLE_FIRST={seed} DULSE_LIFE_CYCLE_SEEDS=1: {detail}"
        );
    }
    println!("{} seeds, {} violations", next.into_inner().min(end) - first, found.len());
    assert!(found.is_empty());
}

/// Each of these seeds drains several servers at once. Most leave a stub where the full replica
/// does not fit.
#[test]
fn drains_of_several_servers_converge_on_full_disks() {
    for seed in [703, 710, 1426, 3689, 14501, 14944, 16654, 39417] {
        run(seed, None).unwrap();
    }
}

/// In each of these seeds, a full disk keeps one member from vacuuming, and only the smaller
/// replicas fit on the other machine.
#[test]
fn no_separation_begins_unless_the_largest_replica_fits() {
    for seed in [1683, 2807, 5405, 9581] {
        run(seed, None).unwrap();
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_each_flaw_is_noticed_by_its_oracle() {
    for (flaw, expected, words) in [
        (Flaw::NothingMovesForUploads, Oracle::Liveness, "would restore uploads"),
        (Flaw::VacuumLeavesTheReserve, Oracle::Liveness, "never reclaimed"),
        (Flaw::TrashHoldsItsSpace, Oracle::Liveness, "trash was in the way"),
        (Flaw::AnyWritableVolumeWillDo, Oracle::Status, "uploads work: false"),
        (Flaw::ServersCountAsMachines, Oracle::Safety, "is lost with"),
        (Flaw::UpgradeBalances, Oracle::Stability, "an upgrade moved"),
    ] {
        // A flaw may show in other ways first.
        let is_noticed = |seed: &u64| {
            run(*seed, Some(flaw))
                .is_err_and(|found| found.oracle == expected && found.detail.contains(words))
        };
        let seed = (0..200).find(is_noticed).unwrap_or_else(|| panic!("{flaw:?} was not noticed"));
        println!("{flaw:?} is noticed at seed {seed}");
    }
}
