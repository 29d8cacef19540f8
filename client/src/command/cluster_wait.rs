//! `dulse cluster wait`: blocks until the cluster is ready.

use std::time::Duration;

use dulse_client_core::{
    admin::cluster_health::ClusterHealth, error::ClientError, files::client::Client,
};
use dulse_shared::wire::FindingCode;
use tokio::time::Instant;

use super::Outcome;

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(200);

/// The readiness conditions, in addition to an elected leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wanted {
    /// Whether the verdict must be `healthy`.
    pub healthy: bool,
    /// The minimum number of connected volume servers.
    pub servers: usize,
    /// The maximum time to wait.
    pub timeout: Duration,
}

/// Waits until the cluster is ready, and prints the unmet conditions to stderr whenever they change.
pub async fn cluster_wait(client: &Client, wanted: Wanted) -> Result<Outcome, ClientError> {
    let until = Instant::now() + wanted.timeout;
    let mut told = String::new();
    loop {
        let looked = tokio::time::timeout_at(until, client.health()).await;
        let missing = match looked {
            Ok(Ok(health)) => missing(&health, wanted),
            Ok(Err(error)) => error.to_string(),
            // The previous status is more informative than the timeout.
            Err(_) if told.is_empty() => "no master has responded yet".to_owned(),
            Err(_) => told.clone(),
        };
        if missing.is_empty() {
            eprintln!("the cluster is ready");
            return Ok(Outcome::Done);
        }
        let next = Instant::now() + PAUSE;
        if next >= until {
            eprintln!("error: the cluster was not ready within {:?}: {missing}", wanted.timeout);
            return Ok(Outcome::Partial);
        }
        if missing != told {
            eprintln!("waiting: {missing}");
            told = missing;
        }
        tokio::time::sleep_until(next).await;
    }
}

/// Describes the unmet conditions; empty if the cluster is ready.
fn missing(health: &ClusterHealth, wanted: Wanted) -> String {
    let mut missing = Vec::new();
    if health.leader.is_empty() {
        missing.push("the cluster has no leader".to_owned());
    }
    let alive = health.alive().saturating_sub(unreachable(health));
    if alive < wanted.servers {
        missing.push(format!("{alive} of {} volume servers are connected", wanted.servers));
    }
    if wanted.healthy && !health.is_healthy() {
        let mut sentences: Vec<&str> = health.findings.iter().map(|f| &*f.sentence).collect();
        // The findings about one machine have the same message.
        sentences.dedup();
        missing.push(format!("{}: {}", health.verdict.replace('_', " "), sentences.join("; ")));
    }
    missing.join("; ")
}

/// Counts the servers that send heartbeats, but to which the masters cannot connect. Released
/// masters name such a server only in the message of its finding.
fn unreachable(health: &ClusterHealth) -> usize {
    let findings =
        health.findings.iter().filter(|it| it.code == FindingCode::ServerUnreachable.as_str());
    let is_named =
        |url: &str| findings.clone().any(|it| it.sentence.split(' ').any(|word| word == url));
    health.servers.iter().filter(|it| it.state == "alive" && is_named(&it.url)).count()
}

#[cfg(test)]
mod tests {
    use dulse_client_core::admin::cluster_health::{Finding, HealthyServer};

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
            Finding { verdict: verdict.clone(), code: String::new(), sentence: "b is gone".into() };
        let mut health = ClusterHealth {
            verdict,
            findings: vec![finding],
            cluster: None,
            leader: String::new(),
            is_leader: false,
            term: 1,
            masters: Vec::new(),
            servers: vec![server("alive"), server("gone"), server("stopping")],
            volumes: [].into(),
        };
        let wanted = |healthy, servers| Wanted { healthy, servers, timeout: PAUSE };
        let text = missing(&health, wanted(true, 3));
        assert_eq!(
            text,
            "the cluster has no leader; 1 of 3 volume servers are connected; at risk: b is gone"
        );
        health.leader = "a:1".to_owned();
        assert_eq!(missing(&health, wanted(false, 1)), "");
        assert_eq!(missing(&health, wanted(true, 1)), "at risk: b is gone");
        health.verdict = "healthy".to_owned();
        assert_eq!(missing(&health, wanted(true, 1)), "");
        health.servers[0].url = "a:2".to_owned();
        health.findings[0].code = "SERVER_UNREACHABLE".to_owned();
        health.findings[0].sentence = "volume server a:2 cannot be reached".to_owned();
        assert_eq!(missing(&health, wanted(false, 1)), "0 of 1 volume servers are connected");
    }
}
