//! The cluster's health, as reported by its masters.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::{
    net::{
        address::is_loopback,
        gateway::TRUSTED_PREFIX,
        public_url::{host_of, with_host},
    },
    wire::{
        CodingStatus, DirReport, EventTargetStatus, FeatureLevel, FindingCode, Location,
        MasterReport, S3Status, Warning,
        pending_copies::PendingCopies,
        server_state::ServerState,
        status::{DestinationStatus, FindingSummary, HealthState, Safety, Space},
    },
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::inventory::Inventory;
use crate::{error::ClientError, files::client::Client};

/// The timeout of a health request. It is short, because the response is served from memory.
const LIMIT: Duration = Duration::from_secs(3);
/// How long [`fetch_once_started`] waits. It exceeds a master's waits for a leader and for the
/// servers together, after which that master reports the real findings.
pub const STARTING_LIMIT: Duration = Duration::from_secs(20);
/// The polling interval while the cluster is starting.
const STARTING_PAUSE: Duration = Duration::from_millis(200);

/// The cluster as one master sees it: the response of `/cluster/health`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ClusterHealth {
    /// The overall health: `healthy`, `at_risk` or `unavailable`.
    pub verdict: String,
    /// The findings, most severe first; empty if the cluster is healthy.
    pub findings: Vec<Finding>,
    /// The cluster id; `None` until the cluster is initialized.
    #[serde(default)]
    pub cluster: Option<String>,
    /// The leader's `host:port`; empty if there is no leader.
    pub leader: String,
    /// Whether the responding master is the leader.
    pub is_leader: bool,
    /// The Raft term.
    pub term: u64,
    /// All masters that the responding master knows.
    pub masters: Vec<MasterReport>,
    /// The known volume servers, including unreachable ones.
    pub servers: Vec<HealthyServer>,
    /// The number of volumes in each state.
    pub volumes: BTreeMap<String, usize>,
    #[serde(default)]
    pub feature_level: FeatureLevel,
    /// Messages that ask for the operator's attention but do not affect the health verdict.
    #[serde(default)]
    pub notices: Vec<Warning>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Status>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub event_targets: Vec<EventTargetStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<DestinationStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure_coding: Option<CodingStatus>,
    /// An explanation of the health verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerance: Option<Tolerance>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub safety: Option<Safety>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<Space>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_copies: Option<PendingCopies>,
    /// The data directories of each of `servers`, in the same order.
    #[serde(skip)]
    pub server_dirs: Vec<Vec<DirReport>>,
    #[serde(default)]
    pub unreachable_masters: Vec<String>,
    /// The volume servers that have not reported to the responding master.
    #[serde(default)]
    pub unreported_servers: Vec<String>,
    #[serde(flatten)]
    pub inventory: Inventory,
    /// The findings and notices as the master sent them, with all their fields.
    #[serde(skip)]
    pub verbatim: Map<String, Value>,
}

impl ClusterHealth {
    /// Whether the verdict is `healthy`.
    pub fn is_healthy(&self) -> bool {
        self.verdict == "healthy"
    }

    /// The number of volume servers in the state `alive`.
    pub fn alive(&self) -> usize {
        self.servers.iter().filter(|server| server.is_alive()).count()
    }

    /// The health as pages and commands show it.
    pub fn state(&self) -> HealthState {
        let findings = self.all_findings().map(|(finding, _)| finding);
        HealthState::of(self.verdict == "unavailable", findings)
    }

    /// The findings and then the notices, each with its message.
    pub fn all_findings(&self) -> impl Iterator<Item = (FindingSummary<'_>, &str)> {
        let findings = self.findings.iter().map(|it| (&*it.code, &*it.sentence, false));
        let notices = self.notices.iter().map(|it| (&*it.code, &*it.sentence, true));
        findings.chain(notices).map(|(code, sentence, is_notice)| {
            (
                FindingSummary { code, is_notice, in_progress: self.is_in_progress(sentence) },
                sentence,
            )
        })
    }

    /// Whether the finding or notice with the message `sentence` is expected to resolve without an
    /// operator.
    pub fn is_in_progress(&self, sentence: &str) -> bool {
        let mut all = self.verbatim.values().filter_map(Value::as_array).flatten();
        all.any(|finding| finding["sentence"] == sentence && finding["in_progress"] == true)
    }
}

/// How many more servers, disks, machines and masters the cluster can lose, and how many of each it
/// has.
#[derive(Debug, Serialize, Deserialize)]
pub struct Tolerance {
    #[serde(flatten)]
    pub losses: DomainCounts<Option<usize>>,
    pub of: DomainCounts<usize>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct DomainCounts<T> {
    pub servers: T,
    pub disks: T,
    pub machines: T,
    pub masters: usize,
}

/// A problem that affects the cluster's health.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The finding's severity, on the scale of [`ClusterHealth::verdict`].
    pub verdict: String,
    /// A stable, machine-readable code.
    pub code: String,
    /// A message with the cause and the remedy.
    pub sentence: String,
}

/// A volume server in the health report. Despite the type's name, the server may be in any state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HealthyServer {
    /// The `host:port` by which the cluster knows the server.
    pub url: String,
    /// The server's address for external clients.
    pub public_url: String,
    /// The `host:port` of the server's cluster port.
    pub cluster_url: String,
    /// The server's data center.
    pub data_center: String,
    /// The server's rack.
    pub rack: String,
    /// The server's state: `alive`, `unreachable`, `stopping`, `stopped` or `gone`.
    pub state: String,
    /// A description of the admin operation in progress on the server, such as a drain.
    #[serde(default)]
    pub plan: String,
    /// The number of volumes that the server holds.
    pub volumes: usize,
    /// How many more volumes the server can hold.
    pub free_slots: u64,
    /// The number of volumes that the server serves at an outdated epoch.
    pub volumes_behind: usize,
}

impl HealthyServer {
    /// Whether the server takes new requests.
    pub fn is_alive(&self) -> bool {
        self.state == ServerState::Alive.as_str()
    }

    /// Whether the server still responds: it is alive, or finishes its requests before it stops.
    pub fn is_running(&self) -> bool {
        self.is_alive() || self.state == ServerState::Stopping.as_str()
    }

    /// Whether a lookup result refers to this server. Allows for a lookup having replaced a
    /// loopback host with the host of the request.
    pub fn is_at(&self, location: &Location) -> bool {
        let own = host_of(&self.url);
        let named = host_of(&location.url);
        location.url == self.url
            || (is_loopback(own)
                && !is_loopback(named)
                && with_host(&location.url, own) == self.url)
    }
}

/// Queries all masters concurrently. Returns the leader's report if possible, otherwise another master's.
pub async fn fetch(client: &Client) -> Result<ClusterHealth, ClientError> {
    let addresses = client.masters().addresses();
    let mut asked: FuturesUnordered<_> =
        addresses.iter().map(|address| ask(client, address)).collect();
    let mut seen = Err(ClientError::NoMasters);
    while let Some(said) = asked.next().await {
        // Prefer a master that knows the cluster id: one that is still waiting to join knows
        // nothing of the cluster.
        let rank = |report: &Result<ClusterHealth, ClientError>| {
            report.as_ref().ok().map(|report| report.cluster.is_some())
        };
        if rank(&said) >= rank(&seen) {
            seen = said;
        }
        if seen.as_ref().is_ok_and(|status| !status.leader.is_empty()) {
            break;
        }
    }
    let status = seen.map_err(|error| client.masters().describe(error))?;
    if status.is_leader || status.leader.is_empty() {
        return Ok(status);
    }
    Ok(ask(client, &status.leader).await.unwrap_or(status))
}

/// Like [`fetch`], with the addresses of refused clients. A master gives them only to a trusted client,
/// so they are asked for on a cluster port, and left out if none admits this client.
pub async fn fetch_with_addresses(client: &Client) -> Result<ClusterHealth, ClientError> {
    let mut status = fetch(client).await?;
    if status.notices.iter().all(|it| it.code != FindingCode::UntrustedClients.as_str()) {
        return Ok(status);
    }
    let path = &format!("{TRUSTED_PREFIX}/cluster/health");
    let ask_privately = async |address: String| {
        client.peers().fetch_api::<VerbatimReport>(&address, path, LIMIT).await
    };
    let mut asked: FuturesUnordered<_> =
        client.masters().cluster_addresses().map(ask_privately).collect();
    while let Some(response) = asked.next().await {
        if let Ok(VerbatimReport(mut private)) = response {
            status.notices = private.notices;
            status.verbatim.extend(private.verbatim.remove_entry("notices"));
            break;
        }
    }
    Ok(status)
}

/// Like [`fetch`], but waits while the cluster is starting, because its findings are unknown until
/// then. Returns the report of a starting cluster only after [`STARTING_LIMIT`].
pub async fn fetch_once_started(client: &Client) -> Result<ClusterHealth, ClientError> {
    let until = Instant::now() + STARTING_LIMIT;
    loop {
        let status = fetch(client).await?;
        if status.state() != HealthState::Starting || Instant::now() >= until {
            return Ok(status);
        }
        tokio::time::sleep(STARTING_PAUSE).await;
    }
}

pub(crate) async fn ask(client: &Client, address: &str) -> Result<ClusterHealth, ClientError> {
    let report: VerbatimReport = client.http().fetch_api(address, "/cluster/health", LIMIT).await?;
    Ok(report.0)
}

#[derive(Deserialize)]
#[serde(try_from = "Map<String, Value>")]
struct VerbatimReport(ClusterHealth);

impl TryFrom<Map<String, Value>> for VerbatimReport {
    type Error = serde_json::Error;

    fn try_from(mut fields: Map<String, Value>) -> Result<Self, Self::Error> {
        let report = serde_json::from_value(fields.clone().into())?;
        let servers = fields.get("servers").and_then(Value::as_array).into_iter().flatten();
        let server_dirs =
            servers.map(|it| Vec::deserialize(&it["dirs"]).unwrap_or_default()).collect();
        fields.retain(|name, _| name == "findings" || name == "notices");
        Ok(Self(ClusterHealth { verbatim: fields, server_dirs, ..report }))
    }
}

impl Client {
    /// The cluster's health as reported by the leader, or by another master if the leader is unavailable.
    pub async fn health(&self) -> Result<ClusterHealth, ClientError> {
        fetch(self).await
    }
}
