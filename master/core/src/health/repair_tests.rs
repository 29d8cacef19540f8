//! What the status says about repairs and moves as time passes, in hand-made clusters with a manual
//! clock.

use std::{sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::{Command, Deletion, NextEpoch, VolumeChange, desired::DesiredChange},
    finding::Finding,
};
use dulse_shared::{
    net::heartbeat::DiskState,
    wire::{
        DirReport, DiskType, Heartbeat, Incarnation, Member, VolumeConfig, VolumeReport,
        pending_copies::{CopyState, PendingCopies},
    },
};

use super::tests::{assessed, cluster_on};
use crate::{
    assign::has_detour,
    cluster::Cluster,
    coding::ClusterView,
    control::progress::ProgressObserver,
    convergence::crowded_volumes,
    placement::{LocationFilter, ReplicaTarget, TargetFinder},
    plan::disk_types::DiskTypes,
    testing::{InMemoryLog, LIMIT, dir, heartbeat, report, server, volume},
    topology::{ServerDetails, TopologyChange},
    volume_layout::VolumeStatus,
};

const MB: u64 = 1 << 20;
const VOLUME_BYTES: u64 = 100 * MB;

/// What a volume server reports.
#[derive(Clone)]
struct Reporter {
    is_running: bool,
    run: u64,
    host: u8,
    dir: DirReport,
    has_replica: bool,
    is_stalled: bool,
    copy: Option<CopyState>,
}

/// Volume 1 with replication 001 on servers 1 and 2. Each server has a machine of its own.
struct Site {
    log: Arc<InMemoryLog>,
    cluster: Cluster,
    observer: ProgressObserver,
    servers: Vec<Reporter>,
    volume_bytes: u64,
    seq: u64,
}

impl Site {
    fn new(servers: u8) -> Self {
        let log = Arc::new(InMemoryLog::founded(true));
        let cluster = cluster_on(log.clone(), "001", 2, &[], report(1));
        let reporter = |host| Reporter {
            is_running: true,
            run: 1,
            host,
            dir: dir(8, 1),
            has_replica: host <= 2,
            is_stalled: false,
            copy: None,
        };
        let observer = ProgressObserver::new(Duration::from_secs(10));
        Self {
            log,
            cluster,
            observer,
            servers: (1..=servers).map(reporter).collect(),
            volume_bytes: VOLUME_BYTES,
            seq: 0,
        }
    }

    fn started(servers: u8) -> Self {
        let mut site = Self::new(servers);
        site.pass(1);
        site
    }

    /// Servers 1 and 2, and the volume, have the type `ssd`.
    fn with_ssds() -> Self {
        let mut site = Self::new(4);
        site.servers[..2].iter_mut().for_each(|it| it.dir.disk = ssd());
        site.set_disk(ssd());
        site.pass(1);
        site
    }

    fn config(&self) -> VolumeConfig {
        self.cluster.log.read(|state| state.volume(volume(1)).unwrap().clone())
    }

    fn pass(&mut self, secs: u64) {
        for _ in 0..secs {
            self.cluster.clock.advance(Duration::from_secs(1));
            self.seq += 1;
            for (n, reporter) in (1..).zip(&self.servers).filter(|(_, it)| it.is_running) {
                self.hear(n, reporter);
            }
            self.cluster.tick();
            self.observer.observe(&self.cluster);
        }
    }

    fn hear(&self, n: u128, reporter: &Reporter) {
        let VolumeConfig { placement, epoch, .. } = self.config();
        let disk = reporter.dir.disk.clone();
        let replica =
            VolumeReport { placement, epoch, disk, size_bytes: self.volume_bytes, ..report(1) };
        let beat = Heartbeat {
            seq: self.seq,
            incarnation: Incarnation(reporter.run),
            url: format!("10.0.0.{}:808{n}", reporter.host),
            dirs: vec![reporter.dir.clone()],
            ..heartbeat(n, Vec::from_iter(reporter.has_replica.then_some(replica)))
        };
        self.cluster.update_topology(|topology, now| {
            topology.receive(beat, now).unwrap();
            let copies = Some(Vec::from_iter(reporter.copy.clone()));
            topology.note_details(server(n), ServerDetails { copies, ..Default::default() });
            let disk = DiskState { is_stalled: reporter.is_stalled, ..DiskState::default() };
            topology.note_disks(server(n), vec![disk]);
            ((), TopologyChange::Layout)
        });
    }

    fn apply(&self, command: &Command) {
        self.log.apply(command);
        self.cluster.refresh();
    }

    fn set_disk(&self, disk: DiskType) {
        self.log.apply_proposal(&DesiredChange::SetDisk { volumes: vec![volume(1)], disk }.into());
        self.cluster.refresh();
    }

    fn begin_epoch(&self, members: &[u128], to: NextEpoch) {
        let members = members.iter().map(|n| Member { server: server(*n), run: Incarnation(1) });
        let epoch = self.config().epoch;
        let change = VolumeChange { id: volume(1), epoch, members: members.collect(), to };
        self.apply(&Command::ChangeVolumes { volumes: vec![change] });
    }

    fn lose_second(&mut self) {
        self.servers[1].is_running = false;
        self.pass(4);
        self.begin_epoch(&[1], NextEpoch::Seal);
        self.pass(1);
    }

    /// Server 3 reports this of its copy.
    fn receive(&mut self, bytes: u64, error: Option<&str>) {
        let error = error.map(str::to_owned);
        self.servers[2].copy =
            Some(CopyState { volume: volume(1), received_bytes: Some(bytes), error });
        self.pass(1);
    }

    fn stage_on_third(&self) {
        self.apply(&Command::DrainServer { server: server(1), is_leaving: true });
        self.cluster.update_topology(|topology, _| {
            topology.staged.targets.insert(volume(1), server(3));
            ((), TopologyChange::Layout)
        });
    }

    fn find(&self, code: &str) -> Option<Finding> {
        let assessment = assessed(&self.cluster);
        assessment.health.findings.into_iter().chain(assessment.notices).find(|it| it.code == code)
    }

    #[track_caller]
    fn assert_finding(&self, code: &str, needs_operator: bool, text: &str) -> Finding {
        let finding = self.find(code).unwrap_or_else(|| panic!("{:?}", assessed(&self.cluster)));
        assert!(finding.sentence.contains(text), "{finding:?}");
        assert_eq!(finding.summary().needs_operator(), needs_operator, "{finding:?}");
        finding
    }

    fn pending(&self) -> PendingCopies {
        assessed(&self.cluster).pending_copies.unwrap()
    }

    /// The type that the volume takes now, if any.
    fn new_disk(&self) -> Option<DiskType> {
        let patience = self.cluster.patience();
        let changes = self
            .cluster
            .read(|state, topology| DiskTypes::new(state, topology, patience).changes());
        changes.into_keys().next()
    }
}

fn ssd() -> DiskType {
    DiskType("ssd".to_owned())
}

#[test]
fn a_repair_has_bytes_left_before_it_begins_and_a_time_left_once_it_has_a_rate() {
    let mut site = Site::started(3);
    site.lose_second();
    let waiting = site.pending().repairs;
    assert_eq!((waiting.copies, waiting.bytes_left, waiting.secs_left), (1, VOLUME_BYTES, None));

    site.begin_epoch(&[1], NextEpoch::Repair { target: server(3) });
    (1..=10).for_each(|secs| site.receive(secs * 2 * MB, None));
    site.assert_finding("VOLUME_UNDER_REPLICATED", false, "; 80 MB left at 2 MB/s, about 40 s");
    assert_eq!(site.pending().moves.copies, 0);
}

#[test]
fn a_repair_that_does_not_advance_for_two_minutes_needs_an_operator_until_it_does() {
    let mut site = Site::started(3);
    site.lose_second();
    site.begin_epoch(&[1], NextEpoch::Repair { target: server(3) });
    (1..=5).for_each(|secs| site.receive(secs * MB, None));
    site.pass(115);
    site.assert_finding("VOLUME_UNDER_REPLICATED", false, "automatically");
    site.pass(5);
    let stall = "from 10.0.0.1:8081 to 10.0.0.3:8083 has not advanced for 2 minutes";
    site.assert_finding("VOLUME_UNDER_REPLICATED", true, stall);
    assert_eq!(site.pending().repairs.secs_left, None);
    site.receive(6 * MB, None);
    site.assert_finding("VOLUME_UNDER_REPLICATED", false, "94 MB left");
}

#[test]
fn a_repair_that_waits_for_a_maintenance_says_so_however_long_that_lasts() {
    let mut site = Site::started(3);
    let until_secs = site.cluster.clock.wall_secs() + 605;
    site.apply(&Command::AwaitServer { server: server(2), until_secs });
    site.lose_second();
    site.pass(300);
    let wait = "waits for the maintenance of 10.0.0.2:8082, which ends in 5 min";
    let finding = site.assert_finding("VOLUME_UNDER_REPLICATED", false, wait);
    assert_eq!(finding.commands, ["dulse cluster maintenance 10.0.0.2:8082 --for 0s"]);
    assert_eq!(site.pending().repairs.secs_left, None);
}

#[test]
fn a_repair_is_not_stalled_during_its_delay_even_after_a_short_maintenance() {
    let mut site = Site::new(3);
    site.observer = ProgressObserver::new(Duration::from_secs(600));
    site.pass(1);
    let until_secs = site.cluster.clock.wall_secs() + 8;
    site.apply(&Command::AwaitServer { server: server(2), until_secs });
    site.lose_second();
    site.pass(590);
    site.assert_finding("VOLUME_UNDER_REPLICATED", false, "automatically");
    site.pass(140);
    site.assert_finding("VOLUME_UNDER_REPLICATED", true, "has not advanced");
}

#[test]
fn a_volume_with_mixed_disk_types_takes_uploads_if_no_other_can_be_created() {
    let mut site = Site::new(3);
    site.volume_bytes = LIMIT / 2;
    site.servers[1..].iter_mut().for_each(|it| it.dir.disk = ssd());
    site.pass(1);
    assert_eq!(site.cluster.layouts().volumes[&volume(1)].status, VolumeStatus::Writable);
}

#[test]
fn a_drain_whose_copy_has_failed_twice_needs_an_operator_and_quotes_the_error() {
    let mut site = Site::started(4);
    site.stage_on_third();
    (1..=5).for_each(|secs| site.receive(secs * MB, None));
    site.assert_finding("DRAINING", false, "95 MB left at 1 MB/s");
    for is_blocked in [false, true] {
        site.cluster.progress.failures.lock().push((volume(1), server(3)));
        site.receive(5 * MB, Some("cannot write 1.dat: Input/output error"));
        assert_eq!(site.find("DRAIN_BLOCKED").is_some(), is_blocked);
    }
    let cause =
        "keeps failing, and 10.0.0.3:8083 reports \"cannot write 1.dat: Input/output error\"";
    site.assert_finding("DRAIN_BLOCKED", true, cause);
    assert_eq!(site.pending().moves.secs_left, None);

    site.log.elect_again();
    site.pass(1);
    assert_eq!(site.find("DRAIN_BLOCKED"), None);
}

#[test]
fn a_disk_that_is_stalled_for_most_of_two_minutes_needs_an_operator() {
    let mut site = Site::started(3);
    for is_lasting in [false, true] {
        for _ in 0..20 {
            site.servers[0].is_stalled = true;
            site.pass(if is_lasting { 5 } else { 2 });
            site.servers[0].is_stalled = false;
            site.pass(if is_lasting { 1 } else { 4 });
        }
        assert_eq!(site.find("DISK_STALLED").is_some(), is_lasting);
    }
    site.assert_finding("DISK_STALLED", true, "a disk of 10.0.0.1:8081 was stalled");
    site.pass(60);
    assert_eq!(site.find("DISK_STALLED"), None);
}

#[test]
fn a_server_is_flapping_from_its_third_loss_until_it_has_stayed_for_a_minute() {
    for is_in_maintenance in [false, true] {
        let mut site = Site::started(4);
        let until_secs = site.cluster.clock.wall_secs() + if is_in_maintenance { 600 } else { 0 };
        site.apply(&Command::AwaitServer { server: server(3), until_secs });
        site.servers[3].dir.free_bytes /= 10;
        for _ in 0..3 {
            assert_eq!(site.find("SERVER_FLAPPING"), None);
            site.servers[2].is_running = false;
            site.pass(4);
            site.servers[2].is_running = true;
            site.servers[2].run += 1;
            site.pass(1);
        }
        assert_eq!(site.find("SERVER_FLAPPING").is_none(), is_in_maintenance);
        if is_in_maintenance {
            continue;
        }
        site.assert_finding("SERVER_FLAPPING", true, "10.0.0.3:8083");
        let target = site.cluster.read(|state, topology| {
            let config = state.volume(volume(1)).unwrap();
            TargetFinder::new(state, topology, std::iter::empty()).find(config, None, |_| false)
        });
        assert_ne!(target, ReplicaTarget::On(server(3)));
        site.pass(60);
        assert_eq!(site.find("SERVER_FLAPPING"), None);
    }
}

#[test]
fn a_volume_takes_the_default_type_once_the_absent_server_of_its_own_is_given_up() {
    for is_forgotten in [false, true] {
        let mut site = Site::with_ssds();
        site.lose_second();
        let finding = site.assert_finding("VOLUME_UNDER_REPLICATED", true, "a disk of type ssd");
        assert_eq!(finding.commands, ["dulse cluster forget 10.0.0.2:8082"]);
        assert_eq!(site.new_disk(), None);
        if is_forgotten {
            site.apply(&Command::ForgetServer { server: server(2), run: Incarnation(1) });
            site.assert_finding("SERVER_UNUSED", false, "too few servers have a disk of type ssd");
        } else {
            site.pass(site.cluster.patience().delay.as_secs());
        }
        assert_eq!(site.new_disk(), Some(DiskType::default()));

        // Its remaining replica must not give it back the old type.
        site.set_disk(DiskType::default());
        assert_eq!(site.new_disk(), None);
        site.pass(1);
        site.assert_finding("VOLUME_UNDER_REPLICATED", false, "automatically");
    }
}

#[test]
fn a_volume_follows_its_relabelled_disks_and_gets_no_new_fids_while_they_differ() {
    let mut site = Site::started(4);
    site.volume_bytes = LIMIT / 2;
    let status = |site: &Site| site.cluster.layouts().volumes[&volume(1)].status;
    site.servers[0].dir.disk = ssd();
    site.pass(1);
    assert_eq!((site.new_disk(), status(&site)), (None, VolumeStatus::Closed));
    site.servers[1].dir.disk = ssd();
    site.pass(1);
    assert_eq!(site.new_disk(), Some(ssd()));
    site.set_disk(ssd());
    assert_eq!((site.new_disk(), status(&site)), (None, VolumeStatus::Writable));
}

#[test]
fn separation_leaves_a_small_machine_to_uploads_and_the_status_names_it_once_it_is_full() {
    let mut site = Site::new(4);
    site.servers[..3].iter_mut().for_each(|it| it.host = 1);
    let mut can_move = |spare_bytes, limit_bytes| {
        let small = &mut site.servers[3].dir;
        small.free_bytes = small.min_free_bytes + spare_bytes;
        small.is_low = spare_bytes == 0;
        site.pass(1);
        let desired = site.cluster.log.desired();
        site.cluster.read(|state, topology| {
            let mut crowded =
                crowded_volumes(ClusterView { state, topology }, &desired, limit_bytes);
            crowded.next().unwrap().relief.is_some()
        })
    };
    assert!(can_move(LIMIT + 2 * VOLUME_BYTES, LIMIT));
    assert!(can_move(3 * VOLUME_BYTES, 30 * VOLUME_BYTES));
    assert!(!can_move(VOLUME_BYTES + LIMIT / 2, LIMIT));
    assert!(!can_move(0, LIMIT));
    site.apply(&Command::DeleteVolumes {
        volumes: vec![Deletion { id: volume(1), epoch: site.config().epoch }],
    });
    let finding = site.assert_finding("FULL", true, "the machine 10.0.0.4 is full");
    assert!(finding.commands.iter().any(|it| *it == "dulse cluster drain 10.0.0.4"), "{finding:?}");
}

#[test]
fn an_upload_that_waits_for_the_epochs_of_a_move_goes_to_another_volume() {
    let mut site = Site::started(4);
    let detours = |site: &Site| has_detour(&site.cluster, volume(1), &LocationFilter::default());
    assert!(!detours(&site));
    site.begin_epoch(&[1, 2], NextEpoch::Repair { target: server(3) });
    site.pass(1);
    assert!(detours(&site));
}
