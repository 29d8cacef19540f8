//! S3's event and replication targets, as a gateway last published them.
//!
//! Their troubles are notices, not findings: a rolling upgrade waits for health, and must not wait for a webhook.

use dulse_shared::wire::{EventTargetStatus, S3Status, Warning};
use serde::Deserialize;

use super::Health;
use crate::{cluster::Cluster, finding::Verdict};

/// Longer than a failover or the restart of a consumer.
const LATE_SECS: u64 = 15 * 60;

#[derive(Deserialize)]
struct Published {
    #[serde(default)]
    event_targets: Vec<EventTargetStatus>,
}

/// Do not call it inside [`Cluster::read`]. `s3_status` reports an invalid row.
pub(super) fn read(cluster: &Cluster) -> Vec<EventTargetStatus> {
    let row = cluster.log.catalog_row(S3Status::KEY);
    let published = row.and_then(|row| serde_json::from_str::<Published>(&row.value).ok());
    published.map(|published| published.event_targets).unwrap_or_default()
}

/// A healthy cluster must not claim that all uploads work while a queue refuses some.
pub(super) fn correct_summary(health: &mut Health, targets: &[EventTargetStatus]) {
    if health.verdict == Verdict::Healthy && targets.iter().any(|it| it.state == "refusing") {
        "All data is readable, but a full event queue refuses some S3 writes."
            .clone_into(&mut health.summary);
    }
}

pub(super) fn notices(target: &EventTargetStatus) -> Vec<Warning> {
    if target.is_replication { replication_notices(target) } else { event_notices(target) }
}

fn replication_notices(target: &EventTargetStatus) -> Vec<Warning> {
    let EventTargetStatus { name, state, lag_secs, dropped, .. } = target;
    let resume = format!("run `dulse s3 target resume {name}`");
    let mut notices = Vec::new();
    let mut add = |code: &str, text: String| {
        let sentence = format!("replication to the S3 target {name} {text}");
        notices.push(Warning { code: code.to_owned(), sentence });
    };
    if state == "paused" {
        add("S3_REPLICATION_PAUSED", format!("is paused: to continue, {resume}"));
    } else if state == "unused" {
        add("S3_REPLICATION_UNUSED", "copies nothing: its bucket has no enabled rule".to_owned());
    } else if *lag_secs >= LATE_SECS {
        let minutes = lag_secs / 60;
        let text = format!("is {minutes} minutes behind: see `dulse s3 target list`");
        add("S3_REPLICATION_LATE", text);
    }
    if *dropped > 0 {
        let text = format!(
            "could not copy {dropped} versions: see `dulse s3 replication check`, then {resume}"
        );
        add("S3_REPLICATION_DROPPED", text);
    }
    notices
}

fn event_notices(target: &EventTargetStatus) -> Vec<Warning> {
    let EventTargetStatus { name, state, backlog, max_backlog, lag_secs, dropped, .. } = target;
    let resume = format!("run `dulse s3 target resume {name}`");
    let inspect = "see its last error in `dulse s3 target list`";
    let mut notices = Vec::new();
    let mut add = |code: &str, text: String| {
        let sentence = format!("the S3 event target {name} {text}");
        notices.push(Warning { code: code.to_owned(), sentence });
    };
    if state == "paused" {
        add("S3_EVENTS_PAUSED", format!("is paused: to send its events, {resume}"));
    } else if *lag_secs >= LATE_SECS {
        add("S3_EVENTS_LATE", format!("is {} minutes behind: {inspect}", lag_secs / 60));
    }
    if state == "refusing" {
        let text =
            format!("has a full queue, so the S3 writes that it subscribes to fail: {inspect}");
        add("S3_EVENTS_REFUSING", text);
    } else if backlog.saturating_mul(2) >= *max_backlog {
        let text = format!("has {backlog} of at most {max_backlog} events queued: {inspect}");
        add("S3_EVENTS_BACKLOG", text);
    }
    if *dropped > 0 {
        let text = format!(
            "missed {dropped} events because its queue was full: let its consumer list the \
             buckets, then {resume}"
        );
        add("S3_EVENTS_DROPPED", text);
    }
    notices
}
