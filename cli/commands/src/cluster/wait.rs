//! `dulse cluster wait`: blocks until the cluster is ready.

use std::time::Duration;

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, parse_interval};
use dulse_client::{
    admin::cluster_health::{self, ClusterHealth, Finding},
    files::client::Client,
};
use dulse_shared::{
    eprintln,
    process::Exit,
    wire::{FindingCode, status::HealthState},
};
use tokio::time::Instant;

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(200);
/// How long the progress messages name no remedy. Within this time, a server that is missing is
/// probably still starting.
const QUIET: Duration = Duration::from_secs(15);
/// The pause between two messages that differ only in their details, such as the bytes left.
const DETAIL_PAUSE: Duration = Duration::from_secs(10);

/// Wait until the cluster has a leader, or is healthy.
///
/// Exit code 1 on timeout.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse cluster wait --healthy --servers 3 --timeout 60s")]
pub struct WaitArgs {
    /// Wait until the cluster is healthy.
    #[arg(long)]
    healthy: bool,
    /// Wait until at least N volume servers are connected.
    #[arg(long, value_name = "N", default_value_t = 0)]
    servers: usize,
    /// Maximum time to wait.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_interval)]
    timeout: Duration,
    #[command(flatten)]
    master: ClientArgs,
}

impl WaitArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { healthy, servers, timeout, master } = self;
        wait(&master.connect(None)?, Wanted { healthy, servers, timeout }).await
    }
}

/// The readiness conditions, in addition to an elected leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Wanted {
    /// Whether the verdict must be `healthy`.
    healthy: bool,
    /// The minimum number of connected volume servers.
    servers: usize,
    /// The maximum time to wait.
    timeout: Duration,
}

/// Waits until the cluster is ready, and prints the unmet conditions to stderr whenever they change.
async fn wait(client: &Client, wanted: Wanted) -> Result<(), Exit> {
    let began = Instant::now();
    let until = began + wanted.timeout;
    let mut unmet = Unmet::silence("no master has responded yet".to_owned());
    let mut told = String::new();
    let mut told_brief = String::new();
    let mut told_at = began;
    loop {
        match tokio::time::timeout_at(until, cluster_health::fetch(client)).await {
            Ok(Ok(status)) => unmet = Unmet::of(&status, status.state(), wanted),
            Ok(Err(error)) => unmet = Unmet::silence(error.to_string()),
            // The previous status is more informative than the timeout.
            Err(_) => {}
        }
        if unmet.brief.is_empty() {
            eprintln!("the cluster is ready");
            return Ok(());
        }
        let next = Instant::now() + PAUSE;
        if next >= until {
            eprintln!(
                "error: the cluster was not ready within {:?}: {}",
                wanted.timeout, unmet.full
            );
            return Err(Exit::Reported);
        }
        let progress = if began.elapsed() < QUIET { &unmet.brief } else { &unmet.full };
        if *progress != told && (unmet.brief != told_brief || told_at.elapsed() >= DETAIL_PAUSE) {
            eprintln!("waiting: {progress}");
            told.clone_from(progress);
            told_brief.clone_from(&unmet.brief);
            told_at = Instant::now();
        }
        tokio::time::sleep_until(next).await;
    }
}

/// Two descriptions of the unmet conditions. Both are empty if the cluster is ready.
struct Unmet {
    /// The conditions, and the codes of the findings.
    brief: String,
    /// The conditions, and the messages of the findings, which include their remedies.
    full: String,
}

impl Unmet {
    fn silence(error: String) -> Self {
        Self { brief: "no master has responded yet".to_owned(), full: error }
    }

    fn of(health: &ClusterHealth, state: HealthState, wanted: Wanted) -> Self {
        let mut conditions = Vec::new();
        if health.leader.is_empty() {
            conditions.push("the cluster has no leader".to_owned());
        }
        let alive = health.alive().saturating_sub(unreachable(health));
        if alive < wanted.servers {
            conditions.push(format!("{alive} of {} volume servers are connected", wanted.servers));
        }
        let describe = |part: fn(&Finding) -> &str| {
            let mut parts: Vec<&str> = health.findings.iter().map(part).collect();
            // The findings about one machine have the same message.
            parts.dedup();
            let unhealthy = (wanted.healthy && !health.is_healthy())
                .then(|| format!("{}: {}", state.words(), parts.join("; ")));
            conditions.iter().cloned().chain(unhealthy).collect::<Vec<_>>().join("; ")
        };
        Self { brief: describe(|it| &it.code), full: describe(|it| &it.sentence) }
    }
}

/// Counts the servers that send heartbeats, but to which the masters cannot connect. Masters
/// name such a server only in the message of its finding.
fn unreachable(health: &ClusterHealth) -> usize {
    let findings =
        health.findings.iter().filter(|it| it.code == FindingCode::ServerUnreachable.as_str());
    let is_named =
        |url: &str| findings.clone().any(|it| it.sentence.split(' ').any(|word| word == url));
    health.servers.iter().filter(|it| it.is_alive() && is_named(&it.url)).count()
}

#[cfg(test)]
mod tests {
    use dulse_client::admin::cluster_health::HealthyServer;

    use super::*;

    #[test]
    fn unmet_conditions_are_listed() {
        let server = |state: &str| HealthyServer {
            url: String::new(),
            public_url: String::new(),
            cluster_url: String::new(),
            data_center: String::new(),
            rack: String::new(),
            state: state.to_owned(),
            plan: String::new(),
            volumes: 0,
            free_slots: 0,
            volumes_behind: 0,
        };
        let verdict = "at_risk".to_owned();
        let finding =
            Finding { verdict: verdict.clone(), code: "GONE".into(), sentence: "b is gone".into() };
        let mut health = ClusterHealth {
            verdict,
            findings: vec![finding],
            servers: vec![server("alive"), server("gone"), server("stopping")],
            ..ClusterHealth::default()
        };
        let wanted = |healthy, servers| Wanted { healthy, servers, timeout: PAUSE };
        let unmet = |health: &ClusterHealth, wanted| Unmet::of(health, HealthState::AtRisk, wanted);
        let missing = |health: &ClusterHealth, wanted| unmet(health, wanted).full;
        let text = missing(&health, wanted(true, 3));
        assert_eq!(
            text,
            "the cluster has no leader; 1 of 3 volume servers are connected; at risk: b is gone"
        );
        health.leader = "a:1".to_owned();
        assert_eq!(missing(&health, wanted(false, 1)), "");
        assert_eq!(missing(&health, wanted(true, 1)), "at risk: b is gone");
        assert_eq!(unmet(&health, wanted(true, 1)).brief, "at risk: GONE");
        health.verdict = "healthy".to_owned();
        assert_eq!(missing(&health, wanted(true, 1)), "");
        health.servers[0].url = "a:2".to_owned();
        health.findings[0].code = "SERVER_UNREACHABLE".to_owned();
        health.findings[0].sentence = "volume server a:2 cannot be reached".to_owned();
        assert_eq!(missing(&health, wanted(false, 1)), "0 of 1 volume servers are connected");
    }
}
