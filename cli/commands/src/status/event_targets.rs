//! The tables of S3's event and replication targets in `dulse status`.

use dulse_shared::wire::EventTargetStatus;

use crate::output::add_table;

pub(super) fn add_event_targets(text: &mut String, targets: &[EventTargetStatus]) {
    let row = |target: &EventTargetStatus| {
        let measured =
            |figure| if target.state == "unknown" { "unknown".to_owned() } else { figure };
        [
            target.name.clone(),
            target.state.clone(),
            measured(target.backlog.to_string()),
            measured(format!("{} s", target.lag_secs)),
            target.failures.to_string(),
            target.dropped.to_string(),
        ]
    };
    let head = ["EVENT TARGET", "STATE", "BACKLOG", "LAG", "FAILURES", "DROPPED"];
    add_table(text, head, targets.iter().filter(|it| !it.is_replication).map(row).collect());
    let with_scan = |target: &EventTargetStatus| {
        let [name, state, backlog, lag, failures, dropped] = row(target);
        [name, state, backlog, lag, failures, dropped, target.last_scan()]
    };
    let head =
        ["REPLICATION TARGET", "STATE", "BACKLOG", "LAG", "FAILURES", "DROPPED", "LAST SCAN"];
    add_table(text, head, targets.iter().filter(|it| it.is_replication).map(with_scan).collect());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_that_no_gateway_measures_is_not_shown_as_empty() {
        let mut text = String::new();
        let mut target = EventTargetStatus::default();
        (target.name, target.state) = ("sink".to_owned(), "unknown".to_owned());
        add_event_targets(&mut text, &[target]);
        let row: Vec<_> = text.lines().last().unwrap().split_whitespace().collect();
        assert_eq!(row[..4], ["sink", "unknown", "unknown", "unknown"]);
    }
}
