//! Findings from what volume servers report about their disks: failed directories, failed volumes,
//! and volumes whose files are not served. Does no I/O.
//!
//! A volume's status shows that something is wrong. These messages give the cause.

use std::collections::BTreeSet;

use dulse_master_raft::finding::{Finding, Verdict};
use dulse_shared::{
    disk::progress::SLOW_SYNC,
    id::{Collection, ServerId, VolumeId},
    shell::ShellCommand,
    terminal::prose,
    wire::{
        Condition, FindingCode, UnservedVolume, VolumeConfig, Warning, bounded_sentence,
        replicas::UnservedCause,
    },
};

use crate::topology::{
    Topology, VolumeServer,
    replicas::{bring_back_instead, has_gap},
};

/// The maximum number of findings of one kind for each server. The server's own page lists them
/// all.
const MAX_NAMED: usize = 10;

/// How much the cluster still needs the files of a volume that a server does not serve.
pub(crate) enum FileImportance {
    /// No other server serves the volume. Has the addresses of its holders that are absent.
    LastReplica(Vec<String>),
    Replica,
    /// The volume was deleted.
    None,
}

/// Returns the findings about the disks of all live servers. Those in `long_stalled` have a disk that
/// was stalled for most of the last two minutes, and `is_member` tells whether a volume still counts
/// on a server.
pub(crate) fn findings(
    topology: &Topology,
    is_member: impl Fn(&VolumeServer) -> bool,
    long_stalled: &BTreeSet<ServerId>,
    need: impl Fn(VolumeId) -> FileImportance,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for server in topology.alive() {
        findings.extend(of_dirs(server).map(|finding| {
            // Once its replicas are replaced, a failed directory keeps nothing out of service.
            let is_needed = is_member(server) || topology.alive().count() == 1;
            if is_needed { finding } else { finding.at_most(Verdict::AtRisk) }
        }));
        let warnings = server.warnings.iter().take(MAX_NAMED).map(|it| of_warning(server, it));
        if long_stalled.contains(&server.id) {
            findings
                .extend(warnings.filter(|it| !it.is(FindingCode::DiskStalled) || !it.in_progress));
            findings.extend((server.hung_disks() == 0).then(|| of_long_stall(server)));
        } else {
            findings.extend(warnings);
        }
        findings.extend(of_slow_disks(server));
        findings.extend(of_troubled_volumes(server, &need));
        findings.extend(of_unserved_volumes(server, &need));
    }
    findings
}

/// The cause that one of a volume's members reports for its trouble, as a message that names the
/// server.
pub(crate) fn reason_of(config: &VolumeConfig, topology: &Topology) -> Option<String> {
    let mut servers = config.members.iter().filter_map(|member| topology.server(member.server));
    servers.find_map(|server| {
        let reported = server.volumes.get(&config.id).and_then(|report| report.trouble.as_deref());
        let reason = reported.or_else(|| server.unserved_reason(config.id))?;
        Some(format!("{} reports: {}", server.url, with_escaped(reason, &config.collection)))
    })
}

fn of_warning(server: &VolumeServer, warning: &Warning) -> Finding {
    let reported = bounded_sentence(&warning.sentence);
    let sentence = format!("on {}, {reported}", server.url);
    match FindingCode::parse(&warning.code) {
        // A working disk's server reports this on behalf of another disk, which the message names.
        Some(code @ FindingCode::DiskFailed) => Finding::new(code, reported),
        Some(code @ FindingCode::DiskStalled) => {
            Finding { in_progress: server.hung_disks() == 0, ..Finding::new(code, sentence) }
        }
        // Other directories may take the uploads.
        Some(code @ FindingCode::SizeUnknown) => {
            Finding::new(code, sentence).at_most(Verdict::AtRisk)
        }
        Some(code @ FindingCode::DiskWorn) => {
            let drain = ShellCommand::new("dulse cluster drain").arg(&server.url);
            Finding::new(code, format!("{sentence}, after `{drain}`")).with_commands([drain])
        }
        _ => Finding { in_progress: false, ..Finding::reported(&warning.code, sentence) },
    }
}

fn of_long_stall(server: &VolumeServer) -> Finding {
    let drain = ShellCommand::new("dulse cluster drain").arg(&server.url);
    let sentence = format!(
        "a disk of {} was stalled for most of the last two minutes, so requests that need it are slow: \
         reduce the load on it, or replace it after `{drain}`",
        server.url
    );
    let finding = Finding::new(FindingCode::DiskStalled, sentence).with_commands([drain]);
    Finding { in_progress: false, ..finding }
}

/// Escapes the collection in a server's message about a volume, whose files are named after it.
pub(crate) fn with_escaped(message: &str, collection: &Collection) -> String {
    let stem = format!("{collection}_");
    message.replace(&stem, &prose(&stem).to_string())
}

fn of_dirs(server: &VolumeServer) -> impl Iterator<Item = Finding> {
    let troubled = server.dirs.iter().filter_map(|dir| Some((dir, dir.trouble.as_deref()?)));
    troubled.take(MAX_NAMED).map(|(dir, trouble)| {
        let sentence = format!(
            "data directory {} on {} failed ({trouble}), so its volumes take no writes: put it back \
             or replace its disk, then restart the server",
            prose(&dir.dir), server.url, trouble = prose(trouble)
        );
        Finding::new(FindingCode::DirectoryFailed, sentence)
    })
}

fn of_slow_disks(server: &VolumeServer) -> impl Iterator<Item = Finding> {
    server.slow_dirs().take(MAX_NAMED).map(|dir| {
        let sentence = format!(
            "disk {dir} on {} takes over {} s for a sync, so uploads use it only if no other disk can \
             take them: reduce the load on it, or replace it",
            server.url, SLOW_SYNC.as_secs(), dir = prose(dir)
        );
        Finding::new(FindingCode::SlowSyncs, sentence).at_most(Verdict::Healthy)
    })
}

fn of_troubled_volumes(
    server: &VolumeServer,
    need: impl Fn(VolumeId) -> FileImportance,
) -> impl Iterator<Item = Finding> {
    let troubled = server.volumes.values().filter_map(move |report| {
        // Skip a hung disk, which has one finding for all its volumes.
        let trouble = report.trouble.as_deref().filter(|_| !server.has_hung_replica(report.id))?;
        let trouble = with_escaped(trouble, &report.collection);
        let is_damaged = report.condition == Condition::Damaged;
        let code = if is_damaged { FindingCode::VolumeDamaged } else { FindingCode::VolumeFailed };
        let sentence = format!("volume {} on {}: {trouble}", report.id, server.url);
        Some(finding_about(server, report.id, need(report.id), code, sentence))
    });
    troubled.take(MAX_NAMED)
}

fn of_unserved_volumes(
    server: &VolumeServer,
    need: impl Fn(VolumeId) -> FileImportance,
) -> impl Iterator<Item = Finding> {
    server.unserved.iter().take(MAX_NAMED).map(move |volume| {
        let (verdict, hint) = match need(volume.id) {
            FileImportance::None => {
                (Verdict::AtRisk, "; it was deleted, so its remaining files can be moved away")
            }
            FileImportance::Replica => (
                Verdict::AtRisk,
                "; other servers have replicas, so its remaining files can be moved away",
            ),
            FileImportance::LastReplica(_) => (Verdict::Unavailable, ""),
        };
        let UnservedVolume { id, collection, reason } = volume;
        let reason = with_escaped(reason, collection);
        let hint = if UnservedCause::of(volume) == UnservedCause::OtherCluster { "" } else { hint };
        let sentence = format!("volume {id} on {} is not served: {reason}{hint}", server.url);
        finding_about(server, *id, need(*id), FindingCode::VolumeNotServed, sentence)
            .at_most(verdict)
    })
}

/// A finding about a replica. If it is the last one and has a gap, adds the command that serves it.
fn finding_about(
    server: &VolumeServer,
    id: VolumeId,
    importance: FileImportance,
    code: FindingCode,
    sentence: String,
) -> Finding {
    let instead = match importance {
        FileImportance::LastReplica(absent) if has_gap(server, id) => {
            bring_back_instead(&absent, server)
        }
        _ => return Finding::new(code, sentence),
    };
    let repair = ShellCommand::new("dulse volume repair")
        .arg(id.to_string())
        .option("--from", &server.url)
        .flag("--may-lose");
    let sentence = format!(
        "{sentence}{instead}; to serve this replica's intact files under their fids, run `{repair}`"
    );
    Finding::new(code, sentence).with_commands([repair])
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        clock::BootTime,
        wire::{DirReport, Heartbeat, VolumeReport, Warning},
    };

    use super::*;
    use crate::testing::{dir, heartbeat, report, volume};

    #[test]
    fn a_server_s_own_reasons_reach_the_health_word_for_word() {
        let failed = VolumeReport { trouble: Some("a sync failed".to_owned()), ..report(3) };
        let unserved = UnservedVolume {
            id: volume(4),
            collection: Collection::default(),
            reason: "4.dat is missing".to_owned(),
        };
        let gone = DirReport { trouble: Some("it was unmounted".to_owned()), ..dir(8, 0) };
        let heartbeat = Heartbeat {
            unserved: vec![unserved],
            warnings: vec![Warning { code: "SLOW_SYNCS".into(), sentence: "they take 1 s".into() }],
            dirs: vec![gone, dir(8, 1)],
            ..heartbeat(1, vec![failed])
        };
        let mut topology = Topology::default();
        topology.receive(heartbeat, BootTime::default()).unwrap();
        let found = findings(
            &topology,
            |_| true,
            &BTreeSet::new(),
            |_| FileImportance::LastReplica(Vec::new()),
        )
        .into_iter();
        let found: Vec<(String, String)> = found.map(|f| (f.code.into(), f.sentence)).collect();
        let expected = [
            (
                "DIRECTORY_FAILED",
                "data directory /data on 127.0.0.1:8081 failed (it was unmounted), so its volumes \
                 take no writes: put it back or replace its disk, then restart the server",
            ),
            ("SLOW_SYNCS", "on 127.0.0.1:8081, they take 1 s"),
            ("VOLUME_FAILED", "volume 3 on 127.0.0.1:8081: a sync failed"),
            ("VOLUME_NOT_SERVED", "volume 4 on 127.0.0.1:8081 is not served: 4.dat is missing"),
        ];
        assert_eq!(found, expected.map(|(code, text)| (code.to_owned(), text.to_owned())));
        let of_deleted = findings(&topology, |_| true, &BTreeSet::new(), |_| FileImportance::None)
            .pop()
            .unwrap()
            .sentence;
        assert!(of_deleted.ends_with("was deleted, so its remaining files can be moved away"));
    }
}
