//! The tables of S3's event and replication targets in `dulse status`.

use dulse_shared::wire::EventTargetStatus;

use super::table::add_table;

pub(super) fn add_event_targets(text: &mut String, targets: &[EventTargetStatus]) {
    let row = |target: &EventTargetStatus| {
        [
            target.name.clone(),
            target.state.clone(),
            target.backlog.to_string(),
            format!("{} s", target.lag_secs),
            target.failures.to_string(),
            target.dropped.to_string(),
        ]
    };
    let head = ["EVENT TARGET", "STATE", "BACKLOG", "LAG", "FAILURES", "DROPPED"];
    add_table(text, head, targets.iter().filter(|it| !it.is_replication).map(row).collect());
    let head = ["REPLICATION TARGET", "STATE", "BACKLOG", "LAG", "FAILURES", "DROPPED"];
    add_table(text, head, targets.iter().filter(|it| it.is_replication).map(row).collect());
}
