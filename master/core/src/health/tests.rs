//! The assessment of hand-made clusters. The life-cycle simulation checks it against requests.

use std::{collections::HashSet, sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::{
        Command,
        desired::{DefaultReplication, DesiredChange},
    },
    finding::{Verdict, named},
};
use dulse_shared::{
    clock::Clock,
    id::VolumeId,
    net::heartbeat::ServerFacts,
    wire::{
        Condition, DirReport, Epoch, GatewayReport, Heartbeat, Incarnation, Member, VolumeReport,
    },
};

use super::*;
use crate::{
    cluster::{Cluster, boards::ConvergenceSettings},
    testing::{InMemoryLog, LIMIT, dir, heartbeat, plain_layout, report, server, volume},
    topology::TopologyChange,
};

/// Volume 1 with this replication on the first servers, each of which has one directory and reports `of_volume`.
fn cluster(
    replication: &str,
    members: u128,
    dirs: &[DirReport],
    of_volume: VolumeReport,
) -> Cluster {
    cluster_on(Arc::new(InMemoryLog::founded(true)), replication, members, dirs, of_volume)
}

/// Builds [`cluster`] on a log that the caller can control.
pub(super) fn cluster_on(
    log: Arc<InMemoryLog>,
    replication: &str,
    members: u128,
    dirs: &[DirReport],
    of_volume: VolumeReport,
) -> Cluster {
    let clock = Clock::manual(1);
    let key = plain_layout();
    let placement = replication.parse().unwrap();
    let on = vec![(1..=members).map(|n| (server(n), Incarnation(1))).collect()];
    log.apply(&Command::CreateVolumes {
        collection: key.collection,
        placement,
        ttl: key.ttl,
        disk: key.disk,
        members: on,
    });
    log.apply(&Command::NoteMade { volumes: vec![volume(1)] });
    let cluster = Cluster::new(log, Some(LIMIT), clock.clone());
    cluster.convergence.configure(ConvergenceSettings {
        default_replication: DefaultReplication { placement, is_implicit: false },
        s3_only: false,
    });
    clock.advance(Duration::from_secs(10));
    for (n, dir) in (1..).zip(dirs) {
        let volumes = (n <= members).then(|| VolumeReport { placement, ..of_volume.clone() });
        let last_seen =
            Heartbeat { dirs: vec![dir.clone()], ..heartbeat(n, volumes.into_iter().collect()) };
        cluster.update_topology(|topology, now| {
            ((), topology.receive(last_seen, now).unwrap().change)
        });
    }
    cluster
}

pub(super) fn assessed(cluster: &Cluster) -> Assessment {
    assess(cluster, &AssessorRole::Leader { failing: &HashSet::new() })
}

fn codes(cluster: &Cluster) -> Vec<String> {
    assessed(cluster).health.findings.into_iter().map(|finding| finding.code.into_owned()).collect()
}

#[test]
fn only_the_leader_reports_its_own_higher_default_replication() {
    for (is_leader, reported) in [(true, "001"), (false, "000")] {
        let log = Arc::new(InMemoryLog::founded(is_leader));
        let default = DefaultReplication { placement: "000".parse().unwrap(), is_implicit: false };
        log.apply_proposal(&DesiredChange::RecordReplication { default }.into());
        let cluster = cluster_on(log, "001", 2, &[], report(1));
        cluster.tick();
        assert_eq!(cluster.default_replication().to_string(), reported);
    }
}

fn full() -> VolumeReport {
    VolumeReport { size_bytes: LIMIT, condition: Condition::Full, ..report(1) }
}

fn low(free_bytes: u64) -> DirReport {
    DirReport { free_bytes, is_low: true, ..dir(8, 1) }
}

#[test]
fn a_cluster_is_full_only_if_no_volume_is_writable_and_none_can_be_created() {
    assert!(codes(&cluster("000", 1, &[dir(1, 1)], report(1))).is_empty());
    assert!(codes(&cluster("000", 1, &[dir(2, 1)], full())).is_empty());
    assert_eq!(codes(&cluster("000", 1, &[dir(1, 1)], full())), ["FULL"]);
    // One server with free slots is not enough for two replicas.
    assert_eq!(codes(&cluster("001", 2, &[dir(1, 1), dir(9, 1)], full())), ["FULL"]);
}

#[test]
fn refused_uploads_name_their_cause() {
    let sentence = |cluster: Cluster| assessed(&cluster).health.findings.remove(0).sentence;
    assert!(sentence(cluster("000", 1, &[dir(1, 1)], full())).contains("raise --max-volumes"));
    assert!(sentence(cluster("000", 1, &[low(900 << 20)], full())).contains("delete files"));
    assert!(sentence(cluster("001", 1, &[dir(9, 1)], full())).contains("needs 2 volume servers"));

    let failing = HashSet::from([Member { server: server(1), run: Incarnation(1) }]);
    let health = assess(
        &cluster("000", 1, &[dir(9, 1)], full()),
        &AssessorRole::Leader { failing: &failing },
    )
    .health;
    assert_eq!(health.findings[0].code, "VOLUME_CREATION_FAILED");
}

#[test]
fn a_full_disk_is_a_notice_while_others_take_uploads_and_its_reserve_is_left() {
    let with_reserve = assessed(&cluster("000", 1, &[low(900 << 20), dir(8, 0)], full()));
    assert_eq!(with_reserve.health.verdict, Verdict::Healthy);
    assert!(with_reserve.notices.iter().any(|notice| notice.code == "LOW_SPACE"));
    assert_eq!(codes(&cluster("000", 1, &[low(100 << 20), dir(8, 0)], full())), ["LOW_SPACE"]);
}

#[test]
fn being_full_hides_neither_a_missing_replica_nor_corruption() {
    let two = [dir(8, 1), dir(8, 0)];
    assert_eq!(codes(&cluster("001", 1, &two, full())), ["VOLUME_UNDER_REPLICATED"]);
    assert_eq!(
        codes(&cluster("001", 2, &two, VolumeReport { has_bad_needles: true, ..full() })),
        ["VOLUME_CORRUPT"]
    );
}

#[test]
fn a_volume_that_refuses_deletes_is_not_healthy() {
    let starting = VolumeReport { condition: Condition::Starting, ..report(1) };
    assert_eq!(codes(&cluster("000", 1, &[dir(8, 1)], starting)), ["VOLUME_BEHIND"]);
}

#[test]
fn a_volume_with_a_running_replica_is_under_replicated_and_not_unavailable() {
    let assessment = assessed(&cluster("001", 2, &[dir(8, 1)], report(1)));
    assert_eq!((assessment.under_replicated_volumes, assessment.unavailable_volumes), (1, 0));
    assert!(
        assessment
            .health
            .findings
            .iter()
            .all(|finding| !finding.sentence.contains("volume restore"))
    );
}

#[test]
fn a_repair_is_work_in_progress_only_if_a_server_can_take_the_replica() {
    let headline = |dirs: &[DirReport]| {
        let assessment = assessed(&cluster("001", 1, dirs, full()));
        let repair =
            assessment.health.findings.iter().find(|it| it.code == "VOLUME_UNDER_REPLICATED");
        (repair.unwrap().in_progress, assessment.safety().headline.text)
    };
    assert_eq!(headline(&[dir(8, 1), dir(8, 0)]), (true, "work in progress".to_owned()));
    assert_eq!(headline(&[dir(8, 1)]), (false, "unavailable".to_owned()));
}

#[test]
fn many_volumes_are_named_up_to_a_limit() {
    let ids = |n: u32| (1..=n).filter_map(VolumeId::new).collect();
    assert_eq!(named(ids(1)), "volume 1");
    assert_eq!(named(ids(3)), "volumes 1, 2, 3");
    assert_eq!(named(ids(12)), "volumes 1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 2 more");
}

#[test]
fn the_status_of_s3_ages_until_a_gateway_measures_it_again() {
    let cluster = cluster("000", 1, &[dir(8, 1)], report(1));
    let age = || cluster.gateways.status_age(cluster.clock.boot()).map(|age| age.as_secs());
    let hear = |status_age_secs| {
        let mut report = GatewayReport::default();
        report.status_age_secs = status_age_secs;
        cluster.gateways.receive(report, cluster.clock.boot());
    };
    hear(None);
    assert_eq!(age(), None);
    hear(Some(5));
    cluster.clock.advance(Duration::from_secs(200));
    // This gateway runs, but has lost the lease long ago.
    hear(Some(900));
    assert_eq!(age(), Some(205));
    hear(Some(1));
    assert_eq!(age(), Some(1));
}

#[test]
fn only_the_leader_calls_a_replica_stale() {
    let cluster = cluster("001", 2, &[dir(8, 1), dir(8, 1)], report(1));
    let facts = ServerFacts { stale: vec![(volume(1), Epoch(1))], ..ServerFacts::default() };
    cluster.update_topology(|topology, _| ((), topology.note_replicas(server(2), &facts)));
    let has_finding =
        |it: Assessment| it.health.findings.iter().any(|it| it.code == "VOLUME_STALE");
    assert!(has_finding(assessed(&cluster)));
    assert!(!has_finding(assess(&cluster, &AssessorRole::Follower { reachable: &[] })));
}

/// Reports that disagree with the state of [`cluster`], each with the alarm that it deserves.
fn discrepancies() -> [(Vec<VolumeReport>, &'static str); 3] {
    [
        (vec![report(1), report(2)], "CONTRADICTION"),
        (vec![VolumeReport { epoch: Epoch(2), ..report(1) }], "CONTRADICTION"),
        (Vec::new(), "VOLUME_MISSING"),
    ]
}

fn receive_volumes(cluster: &Cluster, volumes: Vec<VolumeReport>) {
    let changed = Heartbeat { seq: 2, ..heartbeat(1, volumes) };
    cluster.update_topology(|topology, now| ((), topology.receive(changed, now).unwrap().change));
}

/// Whether the assessment has the finding. Asserts that the pages' list of contradictions agrees.
fn has_alarm(cluster: &Cluster, code: &str) -> bool {
    let has_finding = codes(cluster).iter().any(|found| found == code);
    let listed = assessed(cluster).describe_contradictions(&cluster.layouts());
    assert_eq!(!listed.is_empty(), has_finding && code == "CONTRADICTION", "{listed:?}");
    has_finding
}

#[test]
fn a_leader_raises_an_alarm_about_a_report_only_once_a_quorum_has_confirmed_it_since() {
    for (volumes, code) in discrepancies() {
        let log = Arc::new(InMemoryLog::founded(true));
        let cluster = cluster_on(log.clone(), "000", 1, &[dir(8, 1)], report(1));
        let ms = Duration::from_millis;

        log.set_quorum_silence(ms(400));
        receive_volumes(&cluster, volumes);
        assert!(!has_alarm(&cluster, code), "{code}: a successor may have made this change");
        assert_eq!(assessed(&cluster).health.verdict, Verdict::AtRisk, "{code}");

        cluster.clock.advance(ms(200));
        log.set_quorum_silence(ms(600));
        assert!(!has_alarm(&cluster, code), "{code}");
        log.set_quorum_silence(ms(100));
        assert!(has_alarm(&cluster, code), "{code}");

        // Neither a rebuild of the layouts nor a later silence hides the finding.
        cluster.update_topology(|_, _| ((), TopologyChange::Layout));
        cluster.clock.advance(ms(500));
        log.set_quorum_silence(ms(600));
        assert!(has_alarm(&cluster, code), "{code}");
    }
}

#[test]
fn a_leader_raises_an_alarm_about_a_report_only_once_it_has_applied_the_entries_before_it() {
    for (volumes, code) in discrepancies() {
        let log = Arc::new(InMemoryLog::founded(true));
        let cluster = cluster_on(log.clone(), "000", 1, &[dir(8, 1)], report(1));

        log.set_unapplied(1);
        receive_volumes(&cluster, volumes);
        assert!(!has_alarm(&cluster, code), "{code}: the entry may explain this change");

        // The log stays one entry ahead, as it does under load.
        log.apply(&Command::NoteMade { volumes: Vec::new() });
        assert!(has_alarm(&cluster, code), "{code}");
    }
}
