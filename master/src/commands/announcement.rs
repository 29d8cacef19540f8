//! Announces commands: destructive ones as an event on every master, and S3 changes in the access
//! log.
//!
//! An announcement never fails the command that it describes.

use std::time::Duration;

use dulse_master_core::cluster::Cluster;
use dulse_shared::{
    net::{address::ServerAddress, peer::PeerClient, route::Post},
    wire::{
        Code, EventKind, Problem, bounded_sentence,
        status::{CommandReport, LineDelivery, command_event},
    },
};
use futures_util::future::join_all;
use tokio::time::timeout;

/// The route to which a master posts an event's text for another master to record.
pub(crate) const ROUTE: Post<String, ()> = Post::new("/admin/announcement");
/// The timeout for announcing to another master, and so the most that an unreachable master delays
/// a command.
const MASTER_LIMIT: Duration = Duration::from_secs(1);
/// The maximum wait for a gateway's next report. A gateway reports every second, or every three
/// seconds while another master does not respond.
const GATEWAY_LIMIT: Duration = Duration::from_secs(4);

/// Announces a destructive command and passes its result through. Nothing is announced if the
/// command was rejected or `has_changed` returns false.
pub(crate) async fn announce_result<T>(
    cluster: &Cluster,
    peers: &PeerClient,
    command: &str,
    result: Result<T, Problem>,
    has_changed: impl FnOnce(&T) -> bool,
) -> Result<T, Problem> {
    // These errors leave the outcome unknown. `NoLeader` does too, because leadership may be lost
    // during a proposal.
    let may_be_applied = [Code::NoLeader, Code::WriteUnknown, Code::Internal];
    let is_outcome_known = match result.as_ref().map(has_changed) {
        Ok(has_changed) => has_changed.then_some(true),
        Err(problem) => may_be_applied.contains(&problem.code).then_some(false),
    };
    if let Some(is_outcome_known) = is_outcome_known {
        announce(cluster, peers, &command_event(command, is_outcome_known)).await;
    }
    result
}

/// Records an event on every master.
pub(crate) async fn announce(cluster: &Cluster, peers: &PeerClient, text: &str) {
    let text = &record(cluster, text);
    let others = cluster.log.other_masters().filter_map(|it| it.address.parse().ok());
    let calls = others.map(|master: ServerAddress| async move {
        let sent = peers.post(&master.cluster(), ROUTE, text, MASTER_LIMIT).await;
        // A master that is down has its own finding, and an older one has no such route.
        if let Err(error) = sent {
            tracing::debug!("cannot announce a command to master {}: {error}", master.public());
        }
    });
    join_all(calls).await;
}

/// Records an event on this master, and returns its text, shortened and without control characters.
pub(crate) fn record(cluster: &Cluster, text: &str) -> String {
    let text = bounded_sentence(text).replace(char::is_control, " ");
    tracing::info!("{text}");
    cluster.events.record_activity(EventKind::Action, "", text.clone(), cluster.wall_ms());
    text
}

/// Queues a command's access log line for a gateway. If a gateway with an access log is running,
/// waits for it to confirm the line.
pub(crate) async fn report_command(
    cluster: &Cluster,
    peers: &PeerClient,
    CommandReport { line, summary, event }: CommandReport,
) -> Result<LineDelivery, Problem> {
    if line.is_empty() || line.contains(['\n', '\r']) {
        return Err(Problem::new(Code::BadRequest, "a command report must have exactly one line"));
    }
    let lines = &cluster.gateways.command_lines;
    let confirmed = lines.add(line, cluster.clock.boot());
    if let Some(summary) = summary {
        tracing::info!("S3: {}", summary.replace(char::is_control, " "));
    }
    if let Some(text) = event {
        announce(cluster, peers, &text).await;
    }
    let Some(silence) = lines.log_silence(cluster.clock.boot()) else {
        return Ok(LineDelivery::NoAccessLog);
    };
    let is_logged =
        silence < GATEWAY_LIMIT && matches!(timeout(GATEWAY_LIMIT, confirmed).await, Ok(Ok(())));
    Ok(if is_logged { LineDelivery::Logged } else { LineDelivery::Pending })
}
