//! Moves, drains and starts raise no alarm, in hand-made clusters with a manual clock.

use std::{sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::{Command, Move, NextEpoch, VolumeChange},
    finding::Verdict,
};
use dulse_shared::{
    net::heartbeat::DiskState,
    wire::{
        Condition, DirReport, Heartbeat, Incarnation, Member, UnservedVolume, VolumeReport,
        status::HealthState,
    },
};

use super::{
    Assessment, AssessorRole, assess,
    drains::DrainStage,
    moves::is_paused_by_move,
    restart,
    starting::{HEARING_LIMIT, JOIN_LIMIT},
    tests::{assessed, cluster_on},
    volumes::PAUSE_LIMIT,
};
use crate::{
    cluster::{Cluster, boards::EventScope},
    testing::{InMemoryLog, LIMIT, dir, foreign, heartbeat, report, server, volume},
};

/// Volume 1 with replication 001 on servers 1 and 2. Each server has one slot, so no other volume
/// can take uploads.
struct Site {
    log: Arc<InMemoryLog>,
    cluster: Cluster,
    seq: u64,
}

impl Site {
    fn with_servers(count: usize) -> Self {
        let log = Arc::new(InMemoryLog::founded(true));
        let dirs: Vec<DirReport> = (0..count).map(|n| dir(1, u32::from(n < 2))).collect();
        let cluster = cluster_on(log.clone(), "001", 2, &dirs, report(1));
        Self { log, cluster, seq: 1 }
    }

    fn apply(&self, command: &Command) {
        self.log.apply(command);
        self.cluster.refresh();
    }

    fn drain(&self, is_leaving: bool) {
        self.apply(&Command::DrainServer { server: server(1), is_leaving });
    }

    fn begin_epoch(&self, members: &[u128], to: NextEpoch) {
        let epoch = self.cluster.log.read(|state| state.volume(volume(1)).unwrap().epoch);
        let members = members.iter().map(|n| Member { server: server(*n), run: Incarnation(1) });
        let change = VolumeChange { id: volume(1), epoch, members: members.collect(), to };
        self.apply(&Command::ChangeVolumes { volumes: vec![change] });
    }

    /// Server `n` reports its replica at the current epoch, or that it has none.
    fn hear(&mut self, n: u128, condition: Option<Condition>) {
        let config = self.cluster.log.read(|state| state.volume(volume(1)).unwrap().clone());
        let replica = condition.map(|condition| VolumeReport {
            placement: config.placement,
            epoch: config.epoch,
            condition,
            ..report(1)
        });
        self.seq += 1;
        let dirs = vec![dir(1, replica.is_some().into())];
        let beat = Heartbeat { seq: self.seq, dirs, ..heartbeat(n, Vec::from_iter(replica)) };
        self.cluster
            .update_topology(|topology, now| ((), topology.receive(beat, now).unwrap().change));
    }

    /// Asserts that nothing needs an operator, and returns the verdict.
    #[track_caller]
    fn assert_calm(&self) -> Verdict {
        let assessment = assessed(&self.cluster);
        let findings = &assessment.health.findings;
        assert!(findings.iter().all(|it| it.code == "VOLUME_MOVING"), "{findings:?}");
        assert!(findings.iter().all(|it| it.in_progress && it.cause() == it.sentence));
        assert_eq!(restart::obstacle(&self.cluster, &assessment).is_some(), !findings.is_empty());
        let placed = self.cluster.layouts().volumes[&volume(1)].clone();
        let is_shown_as_moving = self.cluster.read(|state, topology| {
            is_paused_by_move(state, topology, state.volume(volume(1)).unwrap(), placed.status)
        });
        assert_eq!(is_shown_as_moving, !placed.is_in_sync, "{:?}", placed.status);
        assessment.health.verdict
    }

    /// Moves the replica of server 1 to server 3, and checks the status after each report.
    fn play_move(&mut self) {
        let steps: [(&[u128], _, _); 4] = [
            (&[1, 2], NextEpoch::Repair { target: server(3) }, Condition::Sealed),
            (&[1, 2, 3], NextEpoch::Open, Condition::Writable),
            (&[2, 3], NextEpoch::Seal, Condition::Sealed),
            (&[2, 3], NextEpoch::Open, Condition::Writable),
        ];
        for (members, to, condition) in steps {
            assert_eq!(self.assert_calm(), Verdict::AtRisk, "before {to:?}");
            self.begin_epoch(members, to);
            for n in 1..=3 {
                self.assert_calm();
                self.hear(n, Some(condition));
            }
        }
        assert_eq!(self.assert_calm(), Verdict::Healthy);
        self.hear(1, None);
        assert_eq!(self.assert_calm(), Verdict::Healthy);
    }

    fn stage(&self) -> Option<DrainStage> {
        self.cluster.read(|state, topology| DrainStage::of(state, topology, server(1)))
    }

    fn volume_events(&self) -> Vec<String> {
        let events = self.cluster.events.since(0, EventScope::All).into_iter();
        events.map(|event| event.text).filter(|text| text.ends_with("volume 1")).collect()
    }
}

fn codes(assessment: &Assessment) -> Vec<&str> {
    assessment.health.findings.iter().map(|finding| &*finding.code).collect()
}

#[test]
fn a_server_with_files_that_no_drain_moves_is_not_drained() {
    let unserved = |id| {
        let reason = "unreadable".to_owned();
        vec![UnservedVolume { id: volume(id), collection: Default::default(), reason }]
    };
    for (foreign, unserved, stage) in [
        (vec![foreign(9, "000")], Vec::new(), DrainStage::Draining),
        (Vec::new(), unserved(9), DrainStage::Draining),
        (Vec::new(), unserved(1), DrainStage::Drained),
    ] {
        let mut site = Site::with_servers(3);
        site.drain(true);
        site.play_move();
        let beat = Heartbeat { seq: site.seq + 1, foreign, unserved, ..heartbeat(1, Vec::new()) };
        site.cluster
            .update_topology(|topology, now| ((), topology.receive(beat, now).unwrap().change));
        assert_eq!(site.stage(), Some(stage));
    }
}

#[test]
fn a_drain_is_work_in_progress_at_every_step_and_then_drained() {
    let mut site = Site::with_servers(3);
    site.drain(true);
    assert_eq!(site.stage(), Some(DrainStage::Draining));
    assert_eq!(assessed(&site.cluster).safety().headline.text, "work in progress");
    site.play_move();
    assert_eq!(site.stage(), Some(DrainStage::Drained));
    assert_eq!(
        site.volume_events(),
        ["moving a replica of volume 1", "moved a replica of volume 1"]
    );
}

#[test]
fn a_move_with_a_recorded_target_is_work_in_progress_at_every_step() {
    for is_drain in [false, true] {
        let mut site = Site::with_servers(3);
        site.drain(is_drain);
        let moved = Move { from: server(1), to: server(3) };
        site.apply(&Command::MoveCopies { volumes: vec![(volume(1), Some(moved))] });
        site.play_move();
        assert_eq!(site.volume_events().len(), 2, "{:?}", site.volume_events());
    }
}

#[test]
fn a_cancelled_move_is_no_repair() {
    let site = Site::with_servers(3);
    site.drain(true);
    site.begin_epoch(&[1, 2], NextEpoch::Repair { target: server(3) });
    site.drain(false);
    site.assert_calm();
    site.begin_epoch(&[1, 2], NextEpoch::Open);
    assert_eq!(site.volume_events()[1..], ["cancelled the move of volume 1"]);
}

#[test]
fn a_blocked_drain_needs_an_operator_and_does_not_hold_up_restarts() {
    let site = Site::with_servers(2);
    site.drain(true);
    let assessment = assessed(&site.cluster);
    assert_eq!(codes(&assessment), ["DRAIN_BLOCKED"]);
    assert_eq!(assessment.health.state(), HealthState::AtRisk);
    assert_eq!(restart::obstacle(&site.cluster, &assessment), None);
}

#[test]
fn a_replica_that_is_lost_during_a_drain_is_missing() {
    let mut site = Site::with_servers(3);
    site.drain(true);
    site.hear(2, None);
    assert!(codes(&assessed(&site.cluster)).contains(&"VOLUME_UNDER_REPLICATED"));
}

#[test]
fn a_move_that_stays_read_only_needs_an_operator_until_the_volume_opens() {
    let mut site = Site::with_servers(3);
    site.drain(true);
    site.begin_epoch(&[1, 2], NextEpoch::Repair { target: server(3) });
    site.cluster.clock.advance(PAUSE_LIMIT);
    // A new epoch that does not open the volume continues the pause.
    site.begin_epoch(&[1, 2], NextEpoch::Repair { target: server(3) });
    site.assert_calm();
    site.cluster.clock.advance(Duration::from_secs(1));
    let health = assessed(&site.cluster).health;
    let moving = health.findings.iter().find(|it| it.code == "VOLUME_MOVING").unwrap();
    assert!(moving.summary().needs_operator() && moving.sentence.contains("over 30 s"));

    site.hear(3, Some(Condition::Sealed));
    site.begin_epoch(&[1, 2, 3], NextEpoch::Open);
    site.assert_calm();
}

#[test]
fn a_slow_disk_is_named_in_a_notice_and_its_volumes_are_the_last_choice() {
    let site = Site::with_servers(3);
    site.cluster.update_topology(|topology, _| {
        topology.note_file_systems(server(2), vec![1]);
        let slow = DiskState { device: 1, is_slow: true, ..DiskState::default() };
        ((), topology.note_disks(server(2), vec![slow]))
    });
    let assessment = assessed(&site.cluster);
    assert_eq!(assessment.health.verdict, Verdict::Healthy);
    let notice = assessment.notices.iter().find(|it| it.code == "SLOW_SYNCS").unwrap();
    assert!(notice.sentence.starts_with("disk /data on 127.0.0.1:8082 "), "{notice:?}");
    assert!(site.cluster.layouts().is_stalled(volume(1)));
}

#[test]
fn a_new_leader_is_starting_until_it_has_had_time_to_hear_from_the_servers() {
    let cluster = cluster_on(Arc::new(InMemoryLog::founded(true)), "000", 1, &[], report(1));
    let shown = || assessed(&cluster).unless_premature(&cluster);
    let starting = shown();
    assert_eq!(codes(&starting), ["STARTING"]);
    assert_eq!(starting.health.verdict, Verdict::Unavailable);
    assert_eq!(starting.safety().headline.text, "starting");
    assert!(restart::obstacle(&cluster, &starting).is_some());
    cluster.clock.advance(HEARING_LIMIT);
    assert_eq!(codes(&shown()), ["NO_VOLUME_SERVER", "VOLUME_UNAVAILABLE"]);
}

#[test]
fn a_master_without_a_leader_is_starting_only_at_first() {
    let clock = dulse_shared::clock::Clock::manual(1);
    let cluster = Cluster::new(Arc::new(InMemoryLog::founded(false)), Some(LIMIT), clock);
    let role = AssessorRole::Leaderless { why: "no leader: recover them", reachable: &[] };
    let shown = || assess(&cluster, &role).unless_premature(&cluster);
    assert_eq!((codes(&shown()), shown().notices.len()), (vec!["STARTING"], 0));
    cluster.clock.advance(JOIN_LIMIT);
    assert!(codes(&shown()).contains(&"NO_LEADER"));
}
