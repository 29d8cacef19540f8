//! Raises the cluster's feature level: by itself to the previous release's, and at an operator's
//! command to the highest.

use std::{cmp::Ordering, collections::BTreeSet, fmt::Display, sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::{ClusterState, Command},
    finding::Finding,
    raft::Raft,
};
use dulse_shared::{
    id::ServerId,
    net::{address::ServerAddress, feature_level::fetch_levels, peer::PeerClient, routes},
    plural::listed,
    wire::{
        Code, FeatureLevel, FinalizedUpgrade, FindingCode, Problem, ServerLevels, VolumeConfig,
    },
};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::{Cluster, rollback};

/// How long to wait for all servers to enforce a new feature level. Volume servers learn it with
/// their next heartbeat, and sync it to disk.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(15);
const ACTIVATION_POLL: Duration = Duration::from_millis(50);
/// The time after a master's start by which every running volume server has reported to it.
const REPORT_WAIT: Duration = Duration::from_millis(700);
/// The time after a master's start by which every running S3 gateway has reported to it. A gateway
/// reports every three seconds while another master is silent.
pub(crate) const GATEWAY_REPORT_WAIT: Duration = Duration::from_secs(10);
/// The pause between attempts at the automatic raise.
const RAISE_PAUSE: Duration = Duration::from_millis(200);
/// The timeout of a leader's finalization, which waits for every server to enforce the level.
const ASK_LIMIT: Duration = Duration::from_secs(30);
/// The maximum number of servers that one message names.
const MAX_NAMED: usize = 10;

/// A master or volume server that must support a new feature level before it is raised.
struct Participant {
    name: String,
    /// The server's cluster address, if it is known.
    address: Option<String>,
    is_down: bool,
}

/// Raises the feature level to the highest that this build supports, and waits until every server
/// enforces it.
pub async fn finalize(cluster: &Cluster, peers: &PeerClient) -> Result<FinalizedUpgrade, Problem> {
    cluster.log.require_leadership()?;
    let previous_level = cluster.feature_level();
    let feature_level = FeatureLevel::HIGHEST;
    if previous_level < feature_level {
        await_reports(cluster, GATEWAY_REPORT_WAIT).await;
        let mut servers = other_masters(cluster);
        servers.extend(volume_servers(cluster));
        raise(cluster, peers, &servers, feature_level).await?;
        await_activation(cluster, peers, &servers, feature_level).await?;
    }
    Ok(FinalizedUpgrade { previous_level, feature_level })
}

/// Fails while a gateway runs that could no longer reach the catalog at `level`.
fn require_upgraded_gateways(cluster: &Cluster, level: FeatureLevel) -> Result<(), Problem> {
    let old = cluster.gateways.below(level, cluster.clock.boot());
    if old.is_empty() {
        return Ok(());
    }
    let message = format!(
        "cannot raise the feature level to {level}: the S3 gateway at {} runs an earlier release. \
         Upgrade it, or stop it",
        listed(&old, MAX_NAMED, ", ")
    );
    Err(Problem::new(Code::Conflict, message))
}

/// Has a cluster below [`FeatureLevel::LOWEST`] raised to that level. It is never raised further, so
/// that a rollback to the previous release stays possible.
pub(crate) async fn keep_at_lowest(cluster: Arc<Cluster>, raft: Raft, peers: PeerClient) {
    let mut logged = String::new();
    loop {
        let seen = raft.applied.index();
        if !raft.applied.awaits_raise() {
            raft.applied.after(seen).await;
            sleep(RAISE_PAUSE).await;
            continue;
        }
        let result = match cluster.log.forwarding_target() {
            Some(leader) => ask_leader(&peers, &leader).await,
            None if cluster.log.is_elected() => raise_as_leader(&cluster, &peers).await,
            None => Ok(()),
        };
        if let Err(cause) = result {
            let obstacle = format!(
                "this version needs feature level {}, and the cluster is at level {}: {cause}",
                FeatureLevel::LOWEST,
                cluster.feature_level()
            );
            if obstacle != logged {
                tracing::warn!("{obstacle}");
                logged.clone_from(&obstacle);
            }
            raft.note_raise_obstacle(obstacle);
        }
        sleep(RAISE_PAUSE).await;
    }
}

/// Proposes the raise, unless a server that responds is too old for it. A silent server does not count,
/// because the only way to remove it would need the raise.
async fn raise_as_leader(cluster: &Cluster, peers: &PeerClient) -> Result<(), String> {
    let level = FeatureLevel::LOWEST;
    // A recovery commits its volumes first, so that the raise treats them as inherited.
    let _no_recovery = cluster.admissions.read().await;
    await_reports(cluster, REPORT_WAIT).await;
    let mut servers = other_masters(cluster);
    servers.extend(volume_servers(cluster));
    // A server that counts as down is asked too, because an old one may be unable to report.
    let is_too_old = async |server: &Participant| {
        let levels = fetch_levels(peers, server.address.as_ref()?).await.ok()?;
        (levels.supported < level).then(|| server.name.clone())
    };
    let mut old: Vec<String> =
        join_all(servers.iter().map(is_too_old)).await.into_iter().flatten().collect();
    if !old.is_empty() {
        old.sort();
        return Err(format!(
            "waiting for {} to be upgraded or stopped",
            listed(&old, MAX_NAMED, ", ")
        ));
    }
    rollback::begin_tenure(cluster, cluster.log.leadership().term);
    propose(cluster, level).await.map_err(|problem| problem.message)
}

/// Has a leader of the previous release finalize its own upgrade. A newer leader would go too far, and
/// raises the level by itself.
async fn ask_leader(peers: &PeerClient, leader: &ServerAddress) -> Result<(), String> {
    let waiting =
        |cause: &dyn Display| format!("waiting for the leader, {}: {cause}", leader.public());
    let address = leader.cluster();
    let levels = fetch_levels(peers, &address).await.map_err(|error| waiting(&error))?;
    match levels.supported.cmp(&FeatureLevel::LOWEST) {
        Ordering::Less => Err(waiting(&"upgrade it")),
        Ordering::Equal => {
            let call = peers.post(&address, routes::FINALIZE_UPGRADE, &(), ASK_LIMIT);
            call.await.map(drop).map_err(|error| {
                waiting(&format!("upgrade it, and forget no server for this ({error})"))
            })
        }
        Ordering::Greater => Err(waiting(&"its log names the servers that are too old")),
    }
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
    (FeatureLevel::LOWEST..highest).contains(&level).then(|| {
        let sentence = format!(
            "the cluster is at feature level {level} of {highest}, so you can still roll back, and a \
             vacuum opens deleted fids to strangers' uploads: once all servers and gateways run this \
             version, run `dulse cluster finalize-upgrade`, which is final"
        );
        Finding::new(FindingCode::UpgradeNotFinalized, sentence)
    })
}

/// Waits until this master has run for `uptime`. A gateway, or a volume server without volumes, is
/// known only from its reports.
async fn await_reports(cluster: &Cluster, uptime: Duration) {
    sleep(uptime.saturating_sub(cluster.clock.since(cluster.started))).await;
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
    require_upgraded_gateways(cluster, level)?;
    propose(cluster, level).await
}

async fn propose(cluster: &Cluster, level: FeatureLevel) -> Result<(), Problem> {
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
    let responses =
        join_all(servers.iter().map(|Participant { name, address, is_down }| async move {
            let Some(address) = address.as_ref().filter(|_| !is_down) else {
                return Some(format!("{name} is unreachable"));
            };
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
        is_down: false,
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
        let participant = |id| Participant {
            name: format!("volume server {}", topology.name_of(id)),
            address: topology.server(id).map(|server| server.cluster_url.clone()),
            is_down: !topology.server(id).is_some_and(|server| server.is_alive),
        };
        ids.into_iter().map(participant).collect()
    })
}
