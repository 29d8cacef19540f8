//! The report of `dulse status`: whether the data is safe, the health findings, and tables of the machines.

use dulse_client::admin::cluster_health::{ClusterHealth, Tolerance};
use dulse_shared::{
    plural::counted,
    size::ByteSize,
    terminal::escaped,
    wire::{
        FindingCode, S3Status,
        pending_copies::PendingCopies,
        status::{DestinationKind, DestinationStatus, FindingSummary, HealthState, Safety},
    },
};
use serde_json::{Value, json};

use super::{
    event_targets::add_event_targets,
    inventory::{add_inventory, usage_line},
    machines::add_machines,
    server_rows::shown_server_row,
};
use crate::{
    cluster::add_masters,
    output::add_table,
    volume::{coding_summary, savings_line},
};

/// The cluster's health, leader and machines.
pub(super) fn by_machine(status: &ClusterHealth) -> String {
    render(status, add_machines)
}

/// Like [`by_machine`], with a row for each master, volume server and gateway.
pub(super) fn by_process(status: &ClusterHealth) -> String {
    render(status, add_processes)
}

/// The report as JSON, with the findings and notices as the master sent them.
pub(super) fn status_json(report: &ClusterHealth) -> Value {
    let mut output = json!(report);
    for (name, value) in &report.verbatim {
        output[name] = value.clone();
    }
    output
}

fn render(status: &ClusterHealth, add_servers: fn(&mut String, &ClusterHealth)) -> String {
    let ClusterHealth {
        feature_level,
        notices,
        s3,
        event_targets,
        mirrors,
        erasure_coding,
        summary: meaning,
        tolerance,
        safety,
        space,
        pending_copies,
        inventory,
        ..
    } = status;
    let mut text = match safety {
        Some(safety) => safety_lines(status.state(), safety),
        None => verdict_line(status),
    };
    for (name, figures) in pending_copies.iter().flat_map(PendingCopies::named) {
        text += &format!("{name:<10}{figures}\n");
    }
    text.extend(space.iter().map(|space| format!("space     {}\n", space.summary)));
    text += &format!("{}features  level {feature_level}\n", leader_and_volumes(status));
    text.extend(inventory.disk_usage.as_ref().map(usage_line));
    match tolerance {
        Some(tolerance) => {
            text.extend(erasure_coding.as_ref().map(savings_line));
            text += &tolerance_line(tolerance);
        }
        None => text.extend(erasure_coding.as_ref().map(coding_summary)),
    }
    let is_stale = notices.iter().any(|notice| notice.code == FindingCode::S3StatusStale.as_str());
    text.extend(s3.as_ref().filter(|_| !is_stale).map(s3_line));
    let meaning = meaning.iter().filter(|_| status.is_healthy() && safety.is_none());
    text.extend(meaning.map(|meaning| format!("{meaning}\n")));
    text += &finding_lines(status);
    add_servers(&mut text, status);
    add_event_targets(&mut text, event_targets);
    for (head, kind) in [("BACKUP", DestinationKind::Backup), ("MIRROR", DestinationKind::Mirror)] {
        let rows = mirrors.iter().filter(|it| it.kind == kind).map(destination_row);
        add_table(&mut text, [head, "STATE", "AGE"], rows.collect());
    }
    text
}

fn add_processes(text: &mut String, status: &ClusterHealth) {
    add_masters(text, &status.masters, &status.unreachable_masters);
    let servers = status.servers.iter().map(|server| shown_server_row(status, server));
    add_table(text, ["SERVER", "DATA CENTER", "RACK", "STATE", "VOLUMES"], servers.collect());
    add_inventory(text, &status.inventory);
}

/// Each distinct message of `findings`, such as the one about a machine, with all its codes.
pub(super) fn by_message<'a>(
    findings: impl Iterator<Item = (FindingSummary<'a>, &'a str)>,
) -> Vec<(Vec<&'a str>, &'a str)> {
    let mut distinct: Vec<(Vec<&str>, &str)> = Vec::new();
    for (FindingSummary { code, .. }, sentence) in findings {
        match distinct.iter_mut().find(|(_, known)| *known == sentence) {
            Some((codes, _)) if codes.contains(&code) => {}
            Some((codes, _)) => codes.push(code),
            None => distinct.push((vec![code], sentence)),
        }
    }
    distinct
}

/// Formats the findings and notices, those that need an operator first, and then those in progress.
fn finding_lines(status: &ClusterHealth) -> String {
    let mut for_operator = String::new();
    let mut in_progress = String::new();
    for (codes, sentence) in by_message(status.all_findings()) {
        let line = format!("{}: {}\n", codes.join(", "), escaped(sentence));
        if status.is_in_progress(sentence) {
            in_progress += &format!("in progress, {line}");
        } else {
            for_operator += &line;
        }
    }
    for_operator + &in_progress
}

fn destination_row(destination: &DestinationStatus) -> [String; 3] {
    let status = &destination.status;
    [status.name.clone(), destination.state_text(), format!("{} s", status.age_secs)]
}

/// Formats the safety summary and the health. The headline comes first, unless it only repeats the
/// health.
fn safety_lines(state: HealthState, safety: &Safety) -> String {
    let Safety { headline, next_step, data, service, backup, .. } = safety;
    let mut text = String::new();
    if headline.text != state.words() {
        text += &format!("safety    {}\n", escaped(&headline.text));
    }
    text.extend(next_step.iter().map(|step| format!("next      {}\n", escaped(step))));
    text += &format!("health    {}\n", state.words());
    let statements = [("data", data), ("service", service), ("backup", backup)];
    text.extend(
        statements.map(|(name, statement)| format!("{name:<10}{}\n", escaped(&statement.text))),
    );
    text
}

fn verdict_line(health: &ClusterHealth) -> String {
    format!("health    {}\n", health.verdict.replace('_', " "))
}

fn leader_and_volumes(health: &ClusterHealth) -> String {
    let leader = match health.leader.as_str() {
        "" => "none: fids cannot be assigned until a leader is elected".to_owned(),
        leader => format!("{leader}, in term {}", health.term),
    };
    let states = health.volumes.iter().map(|(state, n)| format!("{n} {}", state.replace('_', " ")));
    let volumes = match states.collect::<Vec<_>>().join(", ") {
        none if none.is_empty() => "none yet".to_owned(),
        counts => counts,
    };
    format!("leader    {leader}\nvolumes   {volumes}\n")
}

fn tolerance_line(Tolerance { losses, of }: &Tolerance) -> String {
    let masters = format!("{} of {} (availability)", losses.masters, counted(of.masters, "master"));
    let (Some(servers), Some(disks), Some(machines)) =
        (losses.servers, losses.disks, losses.machines)
    else {
        return format!("tolerates losing {masters}\n");
    };
    format!(
        "tolerates losing {servers} of {}, {disks} of {} or {machines} of {} (data), \
         and {masters}\n",
        counted(of.servers, "volume server"),
        counted(of.disks, "disk"),
        counted(of.machines, "machine")
    )
}

fn s3_line(status: &S3Status) -> String {
    let S3Status { gc_backlog, gc_backlog_age_secs, quarantined_needles, .. } = status;
    let needles = counted(quarantined_needles, "needle");
    let size = ByteSize(status.quarantined_bytes);
    let age = match gc_backlog {
        0 => String::new(),
        _ => format!(" (oldest {gc_backlog_age_secs} s)"),
    };
    format!("S3        {needles} in quarantine ({size}), GC backlog {gc_backlog}{age}\n")
}

#[cfg(test)]
mod tests {
    use dulse_client::admin::cluster_health::Finding;
    use dulse_shared::wire::{FeatureLevel, MasterReport, MasterRole};

    use super::*;

    fn finding(code: &str, sentence: &str) -> Finding {
        Finding {
            verdict: "at_risk".to_owned(),
            code: code.to_owned(),
            sentence: sentence.to_owned(),
        }
    }

    fn master(address: &str, role: MasterRole, heard_ms: u64) -> MasterReport {
        MasterReport {
            address: address.to_owned(),
            node: "7".to_owned(),
            role,
            is_this_one: heard_ms == 0,
            entries_behind: Some(0),
            heard_ms: Some(heard_ms),
        }
    }

    #[test]
    fn a_lost_machine_is_printed_once_and_before_work_in_progress_and_the_tables() {
        let lost = "machine b is unreachable: start it again";
        let findings = vec![
            finding("VOLUME_MOVING", "volume 1 is moved"),
            finding("MASTER_GONE", lost),
            finding("SERVER_GONE", lost),
            finding("SERVER_GONE", lost),
        ];
        let sent = serde_json::json!([{"sentence": "volume 1 is moved", "in_progress": true}]);
        let health = ClusterHealth {
            verdict: "at_risk".to_owned(),
            findings,
            cluster: None,
            leader: "a:9333".to_owned(),
            is_leader: true,
            term: 3,
            masters: vec![
                master("c:9333", MasterRole::Follower, 40),
                master("a:9333", MasterRole::Leader, 0),
                master("b:9333", MasterRole::Follower, 70_861),
            ],
            volumes: [("server_gone".to_owned(), 2), ("writable".to_owned(), 5)].into(),
            verbatim: [("findings".to_owned(), sent)].into_iter().collect(),
            feature_level: FeatureLevel(2),
            unreachable_masters: vec!["b:9333".to_owned()],
            ..ClusterHealth::default()
        };
        let text = render(&health, add_processes);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "health    at risk",
                "leader    a:9333, in term 3",
                "volumes   2 server gone, 5 writable",
                "features  level 2",
                "MASTER_GONE, SERVER_GONE: machine b is unreachable: start it again",
                "in progress, VOLUME_MOVING: volume 1 is moved",
                "",
                "MASTER  ROLE         ENTRIES BEHIND  LAST SEEN  NODE",
                "a:9333  leader       0               -          7",
                "b:9333  unreachable  0               70 s ago   7",
                "c:9333  follower     0               40 ms ago  7",
            ]
        );
    }
}
