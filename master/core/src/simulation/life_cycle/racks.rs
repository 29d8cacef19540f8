//! Servers change their racks, and the leader separates the replicas that are then too close.

use std::collections::BTreeSet;

use dulse_master_raft::{
    cluster_state::desired::{DefaultReplication, DesiredChange},
    finding::Verdict,
};
use dulse_shared::wire::FeatureLevel;

use super::{
    oracles,
    world::{ROUND, World},
};

/// A cluster with a machine for each of `racks`, and a volume on all of them.
fn filled(level: FeatureLevel, placement: &str, racks: &[&str]) -> World {
    let default = DefaultReplication { placement: placement.parse().unwrap(), is_implicit: false };
    let mut world = World::new(1, level, default, None);
    relabel(&mut world, racks);
    assert!(world.upload(&world.layout(""), 2).unwrap());
    world
}

/// Restarts the servers in these racks, adds servers for the remaining ones, and converges.
fn relabel(world: &mut World, racks: &[&str]) {
    while world.fleet.servers.len() < racks.len() {
        world.add_ample_server();
    }
    for (server, rack) in world.fleet.servers.iter_mut().zip(racks) {
        (*rack).clone_into(&mut server.rack);
        server.restart();
    }
    world.round(ROUND).unwrap();
    oracles::check_converged(world).unwrap();
}

fn rack_count(world: &World) -> usize {
    let members = world.configs().remove(0).members;
    members.iter().map(|it| &world.fleet[it.server].rack).collect::<BTreeSet<_>>().len()
}

#[track_caller]
fn assert_advises(world: &World, words: &str) {
    let findings = world.assess().health.findings;
    let misplaced = findings.iter().find(|it| it.code == "REPLICAS_MISPLACED" && !it.in_progress);
    assert!(misplaced.is_some_and(|it| it.sentence.contains(words)), "{findings:?}");
}

#[test]
fn replicas_in_one_rack_are_separated_by_as_many_moves_as_they_need() {
    let mut world = filled(FeatureLevel::HIGHEST, "020", &["a", "b", "c"]);
    relabel(&mut world, &["a", "a", "a"]);
    assert_advises(&world, "add a volume server");
    relabel(&mut world, &["a", "a", "a", "d", "e"]);
    assert_eq!(rack_count(&world), 3);
    assert_eq!(world.assess().health.verdict, Verdict::Healthy);
}

#[test]
fn replicas_that_are_further_apart_than_asked_stay() {
    let mut world = filled(FeatureLevel::HIGHEST, "001", &["a", "b"]);
    relabel(&mut world, &["a", "b", "a", "b"]);
    assert_eq!((rack_count(&world), world.fleet.transferred_bytes), (2, 0));
    let assessment = world.assess();
    assert_eq!(assessment.health.verdict, Verdict::Healthy);
    assert!(assessment.notices.iter().all(|notice| notice.code != "REPLICAS_MISPLACED"));
}

#[test]
fn an_unnamed_rack_causes_no_move() {
    let mut world = filled(FeatureLevel::HIGHEST, "010", &["a", "b"]);
    relabel(&mut world, &["", "", "c"]);
    assert_eq!(world.fleet.transferred_bytes, 0);
    assert_advises(&world, "start their servers with --rack");
}

#[test]
fn volumes_from_before_level_7_are_separated_only_on_request() {
    let mut world = filled(FeatureLevel(6), "010", &["a", "b"]);
    world.finalize_upgrade();
    relabel(&mut world, &["a", "a", "c"]);
    world.converge().unwrap();
    assert_eq!(world.fleet.transferred_bytes, 0);
    assert_advises(&world, "dulse cluster balance");
    world.commit(DesiredChange::ReleaseInherited);
    world.converge().unwrap();
    assert_eq!(rack_count(&world), 2);
}
