//! What makes a master of many volumes work, and what leaves it idle.

use std::sync::Arc;

use dulse_master_raft::cluster_state::Command;
use dulse_shared::{
    clock::Clock,
    net::{peer::PeerClient, tasks::Tasks},
    wire::{DirReport, Heartbeat, Incarnation, VolumeReport},
};

use super::{MAX_PAUSE, RoundGate};
use crate::{
    cluster::Cluster,
    control::growth::Provisioner,
    health::Assessor,
    testing::{InMemoryLog, LIMIT, dir, heartbeat, plain_layout, report, server},
};

const VOLUMES: u32 = 2_000;

/// A leader with one server, which has all the volumes.
struct Rig {
    log: Arc<InMemoryLog>,
    cluster: Arc<Cluster>,
    seq: u64,
    dir: DirReport,
    gate: RoundGate,
}

impl Rig {
    fn new() -> Self {
        let log = Arc::new(InMemoryLog::founded(true));
        let layout = plain_layout();
        for _ in 0..VOLUMES / 50 {
            log.apply(&Command::CreateVolumes {
                collection: layout.collection.clone(),
                placement: layout.placement,
                ttl: layout.ttl,
                disk: layout.disk.clone(),
                members: vec![vec![(server(1), Incarnation(1))]; 50],
            });
        }
        let cluster = Arc::new(Cluster::new(log.clone(), Some(LIMIT), Clock::manual(1)));
        cluster.clock.advance(MAX_PAUSE);
        let dir = dir(2 * VOLUMES, VOLUMES);
        let mut rig = Self { log, cluster, seq: 0, dir, gate: RoundGate::default() };
        rig.beat((1..=VOLUMES).map(report).collect());
        assert!(rig.is_round_due());
        rig
    }

    /// Half a second passes, with a heartbeat and a tick.
    fn beat(&mut self, volumes: Vec<VolumeReport>) {
        self.cluster.clock.advance(MAX_PAUSE / 20);
        let since = self.seq;
        self.seq += 1;
        let dirs = vec![self.dir.clone()];
        let beat = Heartbeat { seq: self.seq, since, dirs, ..heartbeat(1, volumes) };
        self.cluster
            .update_topology(|topology, now| ((), topology.receive(beat, now).unwrap().change));
        self.cluster.tick();
    }

    fn is_round_due(&mut self) -> bool {
        self.gate.admits(self.cluster.revision(), (), self.cluster.clock.boot())
    }

    fn free_bytes(&self) -> u64 {
        self.cluster.layouts().capacity.free_disk_bytes
    }
}

#[test]
fn rounds_follow_changes_and_otherwise_run_every_ten_seconds() {
    let mut rig = Rig::new();
    let rounds = (0..40).filter(|_| {
        rig.beat(Vec::new());
        rig.is_round_due()
    });
    assert_eq!(rounds.count(), 2);
    rig.beat(vec![VolumeReport { size_bytes: 100, ..report(7) }]);
    assert!(rig.is_round_due() && !rig.is_round_due());
    rig.log.apply(&Command::DrainServer { server: server(1), is_leaving: true });
    assert!(rig.is_round_due() && !rig.is_round_due());
    rig.cluster.refresh();
    assert!(rig.is_round_due(), "the last round saw the old layouts");
    rig.log.elect_again();
    assert!(rig.is_round_due() && !rig.is_round_due());
    rig.gate.open();
    assert!(rig.is_round_due());
}

#[test]
fn a_drift_of_free_space_reaches_the_layouts_late_unless_little_is_left() {
    let mut rig = Rig::new();
    let before = rig.free_bytes();
    for _ in 0..20 {
        rig.dir.free_bytes -= 4_096;
        rig.beat(Vec::new());
        assert_eq!(rig.free_bytes(), before);
    }
    rig.beat(Vec::new());
    assert_eq!(rig.free_bytes(), before - 20 * 4_096);
    for spare_bytes in [1 << 20, (1 << 20) - 4_096] {
        rig.dir.free_bytes = rig.dir.min_free_bytes + spare_bytes;
        rig.beat(Vec::new());
        assert_eq!(rig.free_bytes(), spare_bytes);
    }
}

#[tokio::test]
async fn followers_get_the_same_routine_assessment_until_the_cluster_changes() {
    let mut rig = Rig::new();
    let peers = PeerClient::new(None);
    let provisioner = Arc::new(Provisioner::new(rig.cluster.clone(), peers.clone(), Tasks::new()));
    let assessor = Assessor::new(rig.cluster.clone(), provisioner, peers);
    let mut drift_and_assess = || {
        rig.dir.free_bytes -= 4_096;
        rig.beat(Vec::new());
        assessor.for_routine().unwrap()
    };
    let first = drift_and_assess();
    assert!(Arc::ptr_eq(&first, &drift_and_assess()));
    rig.cluster
        .update_topology(|topology, _| ((), topology.declare_dead(server(1), Incarnation(1))));
    assert_eq!(first.unavailable_volumes, 0);
    assert_eq!(assessor.for_routine().unwrap().unavailable_volumes, VOLUMES as usize);
}
