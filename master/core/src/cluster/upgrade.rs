//! Raises the cluster's feature level, once every server has confirmed that it supports the new
//! one.

use std::{collections::BTreeSet, time::Duration};

use dulse_master_raft::{
    cluster_state::{ClusterState, Command},
    finding::Finding,
};
use dulse_shared::{
    id::ServerId,
    net::{address::ServerAddress, feature_level::fetch_levels, peer::PeerClient},
    plural::listed,
    wire::{
        Code, FeatureLevel, FinalizedUpgrade, FindingCode, Problem, ServerLevels, VolumeConfig,
    },
};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::Cluster;

/// How long to wait for all servers to enforce a new feature level. Volume servers learn it with
/// their next heartbeat, and sync it to disk.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(15);
const ACTIVATION_POLL: Duration = Duration::from_millis(50);
/// The time after a master's start by which every running volume server has reported to it.
const REPORT_WAIT: Duration = Duration::from_millis(700);
/// The maximum number of servers that one message names.
const MAX_NAMED: usize = 10;

/// A master or volume server that must support a new feature level before it is raised.
struct Participant {
    name: String,
    /// The server's cluster address, or `None` if it is known to be down.
    address: Option<String>,
}

/// Raises the feature level to the highest that this build supports, and waits until every server
/// enforces it.
pub async fn finalize(cluster: &Cluster, peers: &PeerClient) -> Result<FinalizedUpgrade, Problem> {
    cluster.log.require_leadership()?;
    let previous_level = cluster.feature_level();
    let feature_level = FeatureLevel::HIGHEST;
    if previous_level < feature_level {
        await_reports(cluster).await;
        let mut servers = other_masters(cluster);
        servers.extend(volume_servers(cluster));
        raise(cluster, peers, &servers, feature_level).await?;
        await_activation(cluster, peers, &servers, feature_level).await?;
    }
    Ok(FinalizedUpgrade { previous_level, feature_level })
}

/// Finalizes an upgrade if the cluster has only one master and one volume server. The caller runs
/// both in one process.
pub async fn finalize_if_alone(cluster: &Cluster, peers: &PeerClient) -> Result<(), Problem> {
    if cluster.feature_level() >= FeatureLevel::HIGHEST || !other_masters(cluster).is_empty() {
        return Ok(());
    }
    await_reports(cluster).await;
    if volume_servers(cluster).len() == 1 {
        finalize(cluster, peers).await?;
    }
    Ok(())
}

/// Raises the feature level of recovering masters to the `level` that the lost masters had reached.
pub async fn restore_level(
    cluster: &Cluster,
    peers: &PeerClient,
    level: FeatureLevel,
) -> Result<(), Problem> {
    if level <= cluster.feature_level() {
        return Ok(());
    }
    raise(cluster, peers, &other_masters(cluster), level).await
}

/// Returns a notice that asks the operator to finalize an upgrade, if one is pending. It does not
/// affect health, because a rolling upgrade waits for a healthy cluster.
pub(crate) fn notice(state: &ClusterState) -> Option<Finding> {
    let level = state.feature_level;
    let highest = FeatureLevel::HIGHEST;
    (state.cluster.is_some() && level < highest).then(|| {
        let sentence = format!(
            "the cluster is at feature level {level} of {highest}, so this version's new features \
             are off: once all servers and gateways run this version, run `dulse cluster finalize-upgrade`"
        );
        Finding::new(FindingCode::UpgradeNotFinalized, sentence)
    })
}

/// Waits until every running volume server has had time to report. A server without volumes is
/// known only from its heartbeats.
async fn await_reports(cluster: &Cluster) {
    sleep(REPORT_WAIT.saturating_sub(cluster.clock.since(cluster.started))).await;
}

async fn raise(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[Participant],
    level: FeatureLevel,
) -> Result<(), Problem> {
    if let Some(obstacles) = below(peers, servers, level, |levels| levels.supported).await {
        let message = format!(
            "cannot raise the feature level to {level}: {obstacles}. Upgrade and start every server, \
             or remove a lost one with `dulse cluster forget` or `dulse cluster masters remove`"
        );
        return Err(Problem::new(Code::Conflict, message));
    }
    cluster.log.propose(Command::RaiseFeatureLevel { level }).await?;
    tracing::info!("raised the feature level to {level}: older versions can no longer join");
    Ok(())
}

async fn await_activation(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[Participant],
    level: FeatureLevel,
) -> Result<(), Problem> {
    let started = cluster.clock.boot();
    while let Some(lagging) = below(peers, servers, level, |levels| levels.active).await {
        if cluster.clock.since(started) >= ACTIVATION_TIMEOUT {
            let message = format!(
                "the feature level is now {level}, but {lagging}. Each server enforces the level \
                 once it reaches the leader: see `dulse status`"
            );
            return Err(Problem::new(Code::NotReady, message));
        }
        sleep(ACTIVATION_POLL).await;
    }
    Ok(())
}

/// Names the servers that are unreachable or whose `selected` level is below `wanted`, if there are any.
async fn below(
    peers: &PeerClient,
    servers: &[Participant],
    wanted: FeatureLevel,
    selected: fn(ServerLevels) -> FeatureLevel,
) -> Option<String> {
    let responses = join_all(servers.iter().map(|Participant { name, address }| async move {
        let Some(address) = address else { return Some(format!("{name} is unreachable")) };
        match fetch_levels(peers, address).await.map(selected) {
            Ok(level) => (level < wanted).then(|| format!("{name} is still at level {level}")),
            Err(error) => Some(format!("{name} is unreachable ({error})")),
        }
    }));
    let found: Vec<String> = responses.await.into_iter().flatten().collect();
    (!found.is_empty()).then(|| listed(&found, MAX_NAMED, "; "))
}

fn other_masters(cluster: &Cluster) -> Vec<Participant> {
    let participants = cluster.log.other_masters().map(|master| Participant {
        address: master.address.parse().ok().as_ref().map(ServerAddress::cluster),
        name: format!("master {}", master.address),
    });
    participants.collect()
}

/// The volume servers that must support a new feature level: all that hold a volume or have
/// reported, except forgotten servers and drained servers that are stopped.
fn volume_servers(cluster: &Cluster) -> Vec<Participant> {
    cluster.read(|state, topology| {
        let holders = state.configs().flat_map(VolumeConfig::holders);
        let holders = holders.filter(|holder| !state.has_forgotten(holder.server, holder.run));
        let mut ids: BTreeSet<ServerId> = holders.map(|holder| holder.server).collect();
        for server in topology.servers() {
            let has_left = state.leaving.contains(&server.id)
                || state.has_forgotten(server.id, server.incarnation);
            if server.is_alive || !has_left {
                ids.insert(server.id);
            }
        }
        let participant = |id| {
            let alive = topology.server(id).filter(|server| server.is_alive);
            let address = alive.map(|server| server.cluster_url.clone());
            Participant { name: format!("volume server {}", topology.name_of(id)), address }
        };
        ids.into_iter().map(participant).collect()
    })
}
