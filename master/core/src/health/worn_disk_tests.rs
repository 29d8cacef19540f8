//! What the status says about worn disks, corrupt files and failed copies.

use std::sync::Arc;

use dulse_master_raft::{
    cluster_state::Command,
    finding::{Finding, Verdict},
};
use dulse_shared::{
    id::NeedleKey,
    net::heartbeat::ServerFacts,
    wire::{
        FindingCode, Heartbeat, VolumeReport,
        corruption::CorruptReplica,
        verification::{Verification, VerificationProgress},
    },
};

use super::tests::{assessed, cluster_on};
use crate::{
    cluster::Cluster,
    testing::{InMemoryLog, dir, heartbeat, report, report_of, server, volume},
    topology::TopologyChange,
};

/// Volume 1 on the first one or two of three servers.
fn cluster_of(replication: &str) -> (Arc<InMemoryLog>, Cluster) {
    let log = Arc::new(InMemoryLog::founded(true));
    let members = if replication == "000" { 1 } else { 2 };
    let dirs = [dir(8, 1), dir(8, 1), dir(8, 0)];
    (log.clone(), cluster_on(log, replication, members, &dirs, report(1)))
}

fn replica(cluster: &Cluster) -> VolumeReport {
    cluster.read(|state, _| report_of(state.volume(volume(1)).unwrap()))
}

fn hear(cluster: &Cluster, beat: Heartbeat) {
    let beat = Heartbeat { seq: 2, ..beat };
    cluster.update_topology(|topology, now| ((), topology.receive(beat, now).unwrap().change));
}

/// Server `n` reports a replica with these corrupt needles. Earlier releases list none.
fn report_corrupt(cluster: &Cluster, n: u128, keys: &[u64]) {
    hear(cluster, heartbeat(n, vec![VolumeReport { has_bad_needles: true, ..replica(cluster) }]));
    let keys: Vec<_> = keys.iter().filter_map(|key| NeedleKey::new(*key)).collect();
    let count = keys.len();
    let listed = CorruptReplica { volume: volume(1), dir: format!("/disk{n}"), count, keys };
    let corrupt = if count > 0 { vec![listed] } else { Vec::new() };
    let facts = ServerFacts { corrupt, ..ServerFacts::default() };
    cluster.update_topology(|topology, _| ((), topology.note_replicas(server(n), &facts)));
}

fn sentences(cluster: &Cluster, code: FindingCode) -> Vec<String> {
    let findings = assessed(cluster).health.findings.into_iter();
    findings.filter(|it| it.is(code)).map(|it| it.sentence).collect()
}

#[test]
fn a_worn_disk_is_a_notice_that_names_its_server_and_the_drain() {
    let (_, cluster) = cluster_of("001");
    let warnings = vec![FindingCode::DiskWorn.warning("the disk of /data is worn: replace it")];
    hear(&cluster, Heartbeat { warnings, ..heartbeat(2, vec![replica(&cluster)]) });
    let assessment = assessed(&cluster);
    assert_eq!(assessment.health.verdict, Verdict::Healthy);
    let is_worn = |it: &&Finding| it.is(FindingCode::DiskWorn);
    let notice = assessment.notices.iter().find(is_worn).unwrap();
    assert_eq!(notice.cause(), "on 127.0.0.1:8082, the disk of /data is worn");
    assert_eq!(notice.commands, ["dulse cluster drain 127.0.0.1:8082"]);
    assert!(!notice.summary().needs_operator());
}

#[test]
fn files_that_another_replica_may_have_are_not_given_up() {
    let (_, cluster) = cluster_of("001");
    report_corrupt(&cluster, 1, &[1]);
    report_corrupt(&cluster, 2, &[2]);
    let [sentence] = &sentences(&cluster, FindingCode::VolumeCorrupt)[..] else { panic!() };
    assert!(sentence.contains("127.0.0.1:8081 (/disk1), 127.0.0.1:8082 (/disk2)"), "{sentence}");
    assert!(sentence.contains("automatically") && !sentence.contains("delete"), "{sentence}");

    // A surplus replica may have the needle that both members lack.
    report_corrupt(&cluster, 2, &[1]);
    hear(&cluster, heartbeat(3, vec![replica(&cluster)]));
    let [sentence] = &sentences(&cluster, FindingCode::VolumeCorrupt)[..] else { panic!() };
    assert!(!sentence.contains("delete"), "{sentence}");
}

#[test]
fn files_without_an_intact_copy_are_named_with_the_disk_that_they_came_from() {
    let (_, cluster) = cluster_of("001");
    report_corrupt(&cluster, 1, &[1, 2]);
    report_corrupt(&cluster, 2, &[1]);
    report_corrupt(&cluster, 3, &[1]);
    let [lost, repaired] = &sentences(&cluster, FindingCode::VolumeCorrupt)[..] else { panic!() };
    assert!(lost.contains("no intact copy (1,01????????): ") && lost.contains("delete"), "{lost}");
    assert!(lost.contains("from 127.0.0.1:8083 (/disk3), so keep that disk"), "{lost}");
    assert!(repaired.contains("on 127.0.0.1:8081 (/disk1) are"), "{repaired}");
}

#[test]
fn files_that_a_stopped_former_member_may_have_are_not_given_up() {
    let (_, cluster) = cluster_of("000");
    let former = heartbeat(3, vec![replica(&cluster)]);
    let run = former.incarnation;
    hear(&cluster, former);
    cluster.update_topology(|topology, _| ((), topology.declare_dead(server(3), run)));
    report_corrupt(&cluster, 1, &[1]);
    let [sentence] = &sentences(&cluster, FindingCode::VolumeCorrupt)[..] else { panic!() };
    assert!(sentence.contains("127.0.0.1:8083 may have intact copies"), "{sentence}");
    assert!(!sentence.contains("delete"), "{sentence}");
}

#[test]
fn the_cause_of_a_finding_keeps_an_error_that_it_quotes() {
    let finding =
        Finding::new(FindingCode::DiskFailed, "it failed (cannot write: EIO): stop it".to_owned());
    assert_eq!(finding.cause(), "it failed (cannot write: EIO)");
}

#[test]
fn an_only_replica_is_not_promised_a_repair() {
    let (_, cluster) = cluster_of("000");
    report_corrupt(&cluster, 1, &[]);
    let [sentence] = &sentences(&cluster, FindingCode::VolumeCorrupt)[..] else { panic!() };
    assert!(sentence.contains("on 127.0.0.1:8081 are corrupt, and have no intact"), "{sentence}");
}

#[test]
fn a_failed_copy_is_not_blamed_on_a_lack_of_servers() {
    let assert_names_the_copy = |cluster: &Cluster, code| {
        cluster.update_topology(|topology, _| {
            topology.staged.failures.extend([2, 3].map(|n| (volume(1), server(n))));
            ((), TopologyChange::Layout)
        });
        let [sentence] = &sentences(cluster, code)[..] else { panic!("{code:?}") };
        assert!(sentence.contains("copying from 127.0.0.1:8081 to 127"), "{sentence}");
        assert!(!sentence.contains("add a volume server"), "{sentence}");
    };
    let (log, cluster) = cluster_of("000");
    log.apply(&Command::DrainServer { server: server(1), is_leaving: true });
    assert_names_the_copy(&cluster, FindingCode::DrainBlocked);

    let (_, cluster) = cluster_of("001");
    hear(&cluster, heartbeat(2, Vec::new()));
    assert_names_the_copy(&cluster, FindingCode::VolumeUnderReplicated);
}

#[test]
fn a_verification_is_work_in_progress_until_it_stalls() {
    let (_, cluster) = cluster_of("001");
    let former = VolumeReport { live_needles: 1, ..replica(&cluster) };
    let epoch = former.epoch;
    hear(&cluster, heartbeat(3, vec![former]));
    let shown = |progress| {
        let verifications = Some(vec![Verification { volume: volume(1), epoch, progress }]);
        let facts = ServerFacts { verifications, ..ServerFacts::default() };
        cluster.update_topology(|topology, _| ((), topology.note_replicas(server(1), &facts)));
        let assessment = assessed(&cluster);
        let mut all = assessment.health.findings.into_iter().chain(assessment.notices);
        all.find(|it| it.is(FindingCode::VolumeVerifying)).map(|it| (it.verdict, it.in_progress))
    };
    assert_eq!(shown(VerificationProgress::Running), Some((Verdict::Healthy, true)));
    assert_eq!(shown(VerificationProgress::Stalled), Some((Verdict::AtRisk, false)));
    assert_eq!(shown(VerificationProgress::Intact), None);
}
