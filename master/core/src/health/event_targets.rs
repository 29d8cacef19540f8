//! The health of S3's event and replication targets, as a gateway last published it.
//!
//! Their problems are only notices until writes fail: a rolling upgrade waits for a healthy
//! cluster, and must not wait for a late webhook.

use dulse_master_raft::finding::Finding;
use dulse_shared::{
    shell::ShellCommand,
    wire::{EventTargetStatus, FindingCode, S3Status},
};
use serde::Deserialize;

use super::{Report, s3_status};
use crate::cluster::Cluster;

/// The lag at which a target is reported as late. It is longer than a failover or the restart of a
/// consumer.
const LATE_SECS: u64 = 15 * 60;
/// The age of its last scan at which a replication target is reported as unverified. Scans are a
/// day apart, and scanning a large bucket takes days.
const OLD_SCAN_SECS: u64 = 7 * 24 * 60 * 60;

#[derive(Deserialize)]
struct Published {
    #[serde(default)]
    event_targets: Vec<EventTargetStatus>,
}

/// Adds the findings about S3's event and replication targets, and returns their status. Do not
/// call it inside [`Cluster::read`].
pub(super) fn examine(report: &mut Report, cluster: &Cluster) -> Vec<EventTargetStatus> {
    let mut targets = read(cluster);
    report.extend(targets.iter().flat_map(findings));
    // The last findings stand until a gateway reports otherwise, but the targets' states are shown
    // as unknown.
    if !s3_status::is_current(cluster) {
        report.extend(s3_status::staleness(cluster));
        targets.iter_mut().for_each(|target| "unknown".clone_into(&mut target.state));
    }
    targets
}

/// Reads the targets' status from the catalog. An invalid row gives an empty list, because
/// `s3_status` reports it.
fn read(cluster: &Cluster) -> Vec<EventTargetStatus> {
    let row = cluster.log.catalog_row(S3Status::KEY);
    let published = row.and_then(|row| serde_json::from_str::<Published>(&row.value).ok());
    published.map(|published| published.event_targets).unwrap_or_default()
}

fn findings(target: &EventTargetStatus) -> Vec<Finding> {
    if target.is_replication { replication_findings(target) } else { event_findings(target) }
}

fn finding(code: FindingCode, sentence: String, target: &str) -> Finding {
    let commands = code.commands().filter(|command| !command.contains("BUCKET"));
    let commands = commands.map(|command| match command.strip_suffix(" NAME") {
        Some(words) => ShellCommand::new(words).arg(target),
        None => ShellCommand::new(command),
    });
    Finding::new(code, sentence).with_commands(commands)
}

fn replication_findings(target: &EventTargetStatus) -> Vec<Finding> {
    let EventTargetStatus { name, state, lag_secs, dropped, unreadable, .. } = target;
    let resume = format!("run `{}`", ShellCommand::new("dulse s3 target resume").arg(name));
    let mut findings = Vec::new();
    let mut add = |code, text: String| {
        let sentence = format!("replication to the S3 target {name} {text}");
        findings.push(finding(code, sentence, name));
    };
    if state == "paused" {
        let text = format!(
            "is paused: to continue, {resume}. That makes this cluster's versions current at the destination, so \
             after a restore first save the newer ones that `dulse s3 replication check` names"
        );
        add(FindingCode::S3ReplicationPaused, text);
    } else if state == "unused" {
        add(
            FindingCode::S3ReplicationUnused,
            "copies nothing: its bucket has no enabled rule".to_owned(),
        );
    } else if *lag_secs >= LATE_SECS {
        let minutes = lag_secs / 60;
        let text = format!("is {minutes} minutes behind: see `dulse s3 target list`");
        add(FindingCode::S3ReplicationLate, text);
    }
    if *dropped > 0 {
        let text = format!(
            "could not copy {dropped} versions or their attributes: see `dulse s3 replication check`, then {resume}"
        );
        add(FindingCode::S3ReplicationDropped, text);
    }
    if *unreadable > 0 {
        let text = format!(
            "is unverified for {unreadable} keys: let its access key read the destination, then {resume}"
        );
        add(FindingCode::S3ReplicationUnverified, text);
    } else if target.last_scan_age_secs.is_some_and(|age_secs| age_secs >= OLD_SCAN_SECS) {
        let text = format!("was last verified {}: see `dulse s3 target list`", target.last_scan());
        add(FindingCode::S3ReplicationUnverified, text);
    }
    findings
}

fn event_findings(target: &EventTargetStatus) -> Vec<Finding> {
    let EventTargetStatus { name, state, backlog, max_backlog, lag_secs, dropped, .. } = target;
    let resume = format!("run `{}`", ShellCommand::new("dulse s3 target resume").arg(name));
    let inspect = "see its last error in `dulse s3 target list`";
    let mut findings = Vec::new();
    let mut add = |code, text: String| {
        let sentence = format!("the S3 event target {name} {text}");
        findings.push(finding(code, sentence, name));
    };
    if state == "paused" {
        add(FindingCode::S3EventsPaused, format!("is paused: to send its events, {resume}"));
    } else if *lag_secs >= LATE_SECS {
        add(FindingCode::S3EventsLate, format!("is {} minutes behind: {inspect}", lag_secs / 60));
    }
    if state == "refusing" {
        let text =
            format!("has a full queue, so the S3 writes that it subscribes to fail: {inspect}");
        add(FindingCode::S3EventsRefusing, text);
    } else if backlog.saturating_mul(2) >= *max_backlog {
        let text = format!("has {backlog} of at most {max_backlog} events queued: {inspect}");
        add(FindingCode::S3EventsBacklog, text);
    }
    if *dropped > 0 {
        let text = format!(
            "missed {dropped} events because its queue was full: let its consumer list the \
             buckets, then {resume}"
        );
        add(FindingCode::S3EventsDropped, text);
    }
    findings
}
