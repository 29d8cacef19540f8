//! Whatever the cluster looks like, a picked volume takes writes.

mod scale;

use std::{sync::Arc, time::Duration};

use dulse_master_raft::cluster_state::{ClusterState, Command, Outcome};
use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    wire::{
        Condition, Epoch, Heartbeat, Incarnation, Member, VolumeConfig, VolumeReport, VolumeState,
    },
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::*;
use crate::{
    placement::LocationFilter,
    testing::{LIMIT, foreign, heartbeat, plain_layout, report, server, volume},
    topology::Topology,
};

fn created(state: &mut ClusterState, servers: &[u128]) -> Vec<VolumeConfig> {
    let key = plain_layout();
    let members = servers.iter().map(|n| vec![(server(*n), Incarnation(1))]);
    let outcome = state.apply(&Command::CreateVolumes {
        collection: key.collection,
        placement: key.placement,
        ttl: key.ttl,
        disk: key.disk,
        members: members.collect(),
    });
    match outcome {
        Outcome::Volumes { configs } => configs,
        other => panic!("{other:?}"),
    }
}

fn status(state: &ClusterState, heartbeat: Option<Heartbeat>) -> VolumeStatus {
    let mut topology = Topology::default();
    if let Some(heartbeat) = heartbeat {
        topology.receive(heartbeat, BootTime::default()).unwrap();
    }
    let layouts = Layouts::build(state, &topology, LIMIT);
    layouts.volumes[&volume(1)].status
}

#[test]
fn the_status_of_an_unwritable_volume_gives_the_reason() {
    let mut state = ClusterState::default();
    created(&mut state, &[1]);
    let says = |change: fn(&mut VolumeReport)| {
        let mut report = report(1);
        change(&mut report);
        status(&state, Some(heartbeat(1, vec![report])))
    };
    assert_eq!(says(|_| {}), VolumeStatus::Writable);
    assert_eq!(says(|r| r.size_bytes = LIMIT), VolumeStatus::OnServer(Condition::Full));
    assert_eq!(says(|r| r.condition = Condition::Full), VolumeStatus::OnServer(Condition::Full));
    assert_eq!(
        says(|r| r.condition = Condition::Expired),
        VolumeStatus::OnServer(Condition::Expired)
    );
    assert_eq!(
        says(|r| r.condition = Condition::LowSpace),
        VolumeStatus::OnServer(Condition::LowSpace)
    );
    assert_eq!(
        says(|r| r.condition = Condition::Corrupt),
        VolumeStatus::OnServer(Condition::Corrupt)
    );
    assert_eq!(
        says(|r| r.condition = Condition::Damaged),
        VolumeStatus::OnServer(Condition::Damaged)
    );
    assert_eq!(
        says(|r| r.condition = Condition::Failed),
        VolumeStatus::OnServer(Condition::Failed)
    );
    assert_eq!(says(|r| r.epoch = Epoch(0)), VolumeStatus::Behind);
    assert_eq!(says(|r| r.collection = "pics".parse().unwrap()), VolumeStatus::OtherKind);
    assert_eq!(status(&state, None), VolumeStatus::ServerGone);
    assert_eq!(status(&state, Some(heartbeat(1, vec![]))), VolumeStatus::Creating);
    let mut made = state.clone();
    made.apply(&Command::NoteMade { volumes: vec![volume(1)] });
    assert_eq!(status(&made, Some(heartbeat(1, vec![]))), VolumeStatus::NotThere);
    let other = heartbeat(2, vec![report(1)]);
    assert_eq!(status(&state, Some(other)), VolumeStatus::ServerGone, "not a member");
    let stopping = Heartbeat { stopping: true, ..heartbeat(1, vec![report(1)]) };
    assert_eq!(status(&state, Some(stopping)), VolumeStatus::Stopping);
    let stops_before_creating = || Some(Heartbeat { stopping: true, ..heartbeat(1, vec![]) });
    assert_eq!(status(&state, stops_before_creating()), VolumeStatus::Stopping);
    assert_eq!(status(&made, stops_before_creating()), VolumeStatus::NotThere);
}

#[test]
fn admitted_volumes_are_closed_or_miss_replicas_and_stay_readable() {
    for (placement, expected) in
        [("000", VolumeStatus::Closed), ("001", VolumeStatus::MissingCopies)]
    {
        let mut state = ClusterState::default();
        let foreign = foreign(1, placement);
        state.apply(&Command::AdmitVolume {
            id: foreign.id,
            collection: foreign.collection,
            placement: foreign.placement,
            ttl: foreign.ttl,
            disk: foreign.disk,
            server: server(1),
            incarnation: Incarnation(1),
        });
        let mut topology = Topology::default();
        let brought = VolumeReport { placement: foreign.placement, ..report(1) };
        topology.receive(heartbeat(1, vec![brought]), BootTime::default()).unwrap();
        let layouts = Layouts::build(&state, &topology, LIMIT);
        let placed = &layouts.volumes[&volume(1)];
        assert_eq!((placed.status, placed.holders.len()), (expected, 1));
        assert!(layouts.layouts.values().all(|layout| layout.writable.ids().is_empty()));
    }
}

/// A volume server's state in a drawn cluster.
fn drawn_report(n: u32, rng: &mut SmallRng) -> VolumeReport {
    use Condition::{Damaged, Expired, Failed, Full, LowSpace, Writable};
    let unwilling = [Full, Expired, LowSpace, Damaged, Failed];
    let locals = [[Writable; 9].as_slice(), &unwilling].concat();
    VolumeReport {
        condition: locals[rng.random_range(0..locals.len())],
        size_bytes: rng.random_range(0..LIMIT * 5 / 4),
        epoch: Epoch(if rng.random_bool(0.9) { 1 } else { 2 }),
        ..report(n)
    }
}

fn drawn_state(rng: &mut SmallRng) -> ClusterState {
    let mut state = ClusterState::default();
    let servers: Vec<u128> = (0..12).map(|_| rng.random_range(1..5)).collect();
    created(&mut state, &servers);
    for config in state.volumes.values_mut().map(Arc::make_mut) {
        config.closed = rng.random_bool(0.2);
        config.epoch = Epoch(if rng.random_bool(0.9) { 1 } else { 2 });
        if rng.random_bool(0.2) {
            let reason = dulse_shared::wire::ReadOnlyReason::MissingCopies;
            config.state = VolumeState::ReadOnly { reason };
        }
        if rng.random_bool(0.2) {
            let server = server(rng.random_range(1..5));
            config.members.push(Member { server, run: Incarnation(1) });
        }
    }
    state
}

fn takes_writes(config: &VolumeConfig, topology: &Topology) -> bool {
    !config.closed
        && config.state == VolumeState::Writable
        && config.members.iter().all(|member| {
            let Some(server) = topology.server(member.server) else {
                return false;
            };
            let report = server.volumes.get(&config.id);
            server.is_alive
                && !server.stopping
                && report.is_some_and(|report| {
                    report.condition == Condition::Writable
                        && report.epoch == config.epoch
                        && report.size_bytes < LIMIT
                })
        })
}

#[test]
fn exactly_the_volumes_that_take_writes_are_picked() {
    let mut picked_any = 0;
    let mut passed_over = 0;
    for seed in 0..300 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let state = drawn_state(&mut rng);
        let mut topology = Topology::default();
        for n in 1..5 {
            let has_it =
                |config: &&VolumeConfig| config.members.iter().any(|m| m.server == server(n));
            let mine: Vec<u32> = state.configs().filter(has_it).map(|c| c.id.as_u32()).collect();
            let mut reports: Vec<_> = mine.iter().map(|id| drawn_report(*id, &mut rng)).collect();
            reports.retain(|_| rng.random_bool(0.9));
            let last_seen = Duration::from_millis(rng.random_range(0..3000));
            let heartbeat = Heartbeat { stopping: rng.random_bool(0.1), ..heartbeat(n, reports) };
            topology.receive(heartbeat, BootTime::default().plus(last_seen)).unwrap();
        }
        for _ in 0..crate::topology::SILENT_TICKS {
            topology.expire(BootTime::default().plus(Duration::from_millis(3000)));
        }
        let layouts = Layouts::build(&state, &topology, LIMIT);
        let writable = layouts.layouts.get(&plain_layout()).map(|l| l.writable.ids().to_vec());
        let expected = state.volumes.values().filter(|c| takes_writes(c, &topology));
        let expected: Vec<VolumeId> = expected.map(|config| config.id).collect();
        assert_eq!(writable.unwrap_or_default(), expected, "seed {seed}");
        passed_over += state.volumes.len() - expected.len();
        for turn in 0..20 {
            let avoid: Vec<VolumeId> = expected.iter().take(2).copied().collect();
            let location = LocationFilter::default();
            let wanted = PickConstraints {
                avoid: &avoid,
                location: &location,
                turn: Turn(turn),
                expected_bytes: &|_| 0,
            };
            let picked = layouts.layouts[&plain_layout()].writable.pick(&wanted, &mut rng);
            assert_eq!(picked.is_some(), expected.len() > avoid.len(), "seed {seed}");
            if let Some((volume, place)) = picked {
                picked_any += 1;
                let id = volume.id;
                assert!(expected.contains(&id) && !avoid.contains(&id), "seed {seed}");
                assert!(layouts.volumes[&id].holders.contains(place), "seed {seed}");
            }
        }
    }
    assert!(picked_any > 1000 && passed_over > 1000, "the drawn clusters are varied");
}

#[test]
fn the_spare_volumes_of_a_written_layout_are_not_counted_as_unused() {
    let mut state = ClusterState::default();
    created(&mut state, &[1, 1, 1]);
    let unused = |live_needles| {
        let reports = vec![VolumeReport { live_needles, ..report(1) }, report(2), report(3)];
        let mut topology = Topology::default();
        topology.receive(heartbeat(1, reports), BootTime::default()).unwrap();
        Layouts::build(&state, &topology, LIMIT).unused
    };
    assert_eq!((unused(0), unused(1)), (3, 0));
}
