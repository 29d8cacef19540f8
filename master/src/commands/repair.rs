//! `dulse volume repair`: an operator chooses the replica from which all others are rebuilt.
//!
//! This module discards the other replicas without comparing logs, because logs cannot tell
//! diverged members apart. Every other kind of choice is a
//! [`super::reset`].

use std::time::Duration;

use dulse_master_core::{
    cluster::Cluster,
    control::replication::neighbours,
    topology::{
        Topology, VolumeServer,
        addresses::{find_holder, no_such_volume},
        has_healthy_replica,
    },
    volume_layout::VolumeStatus,
};
use dulse_master_raft::cluster_state::{ClusterState, Command, NextEpoch, Outcome, VolumeChange};
use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    net::{peer::PeerClient, routes},
    wire::{
        Code, Discard, Epoch, LEASE, Member, Problem, VolumeConfig, VolumeState,
        replicas::{ConfigureReplicas, ReplicaStatus},
    },
};

use super::reset::continue_with;

/// The timeout of a request to a volume server. Discarding a replica closes the volume and renames
/// its files.
const DISCARD_LIMIT: Duration = Duration::from_secs(10);
/// The maximum number of attempts at a repair, which fails if the replication loop begins another
/// epoch meanwhile.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);

/// The replica to keep, and the state of the volume when it was chosen.
struct RepairChoice {
    epoch: Epoch,
    good: Member,
    /// The live servers with other replicas, and their cluster addresses.
    others: Vec<(ServerId, String)>,
    /// Whether an unreachable server had a replica, and so may still serve reads under its lease.
    may_be_read: bool,
}

pub(super) async fn keep_replica(
    cluster: &Cluster,
    peers: &PeerClient,
    id: VolumeId,
    server: &str,
    may_lose: bool,
) -> Result<String, Problem> {
    let server = cluster.server_name(server);
    if !is_diverged_member(cluster, id, server) {
        return continue_with(cluster, peers, id, server, may_lose).await;
    }
    discard_others(cluster, peers, id, server, may_lose).await
}

/// Keeps the replica on `server` and discards all others. Used where comparing logs does not help:
/// when replicas differ although their logs agree.
async fn discard_others(
    cluster: &Cluster,
    peers: &PeerClient,
    id: VolumeId,
    server: &str,
    may_lose: bool,
) -> Result<String, Problem> {
    // Two operators may choose different replicas at the same time.
    let _alone = cluster.decisions.lock().await;
    let own = cluster.cluster_id()?;
    let layouts = cluster.layouts();
    let volume = layouts.volumes.get(&id);
    if volume.is_some_and(|volume| volume.is_in_sync && volume.status != VolumeStatus::Diverged) {
        let message =
            format!("volume {id} needs no repair: all replicas are present and identical");
        return Err(Problem::new(Code::Conflict, message));
    }
    let mut obstacle = "its configuration is being changed; try again".to_owned();
    'attempts: for _ in 0..ATTEMPTS {
        tokio::time::sleep(PAUSE).await;
        let choice =
            cluster.read(|state, topology| choose(state, topology, id, server, may_lose))?;
        if choice.may_be_read {
            tokio::time::sleep(LEASE).await;
        }
        let RepairChoice { epoch, good, others, .. } = choice;
        let may_keep =
            |config: &VolumeConfig| cluster.coding.survey().may_keep_only(config, good.server);
        if !cluster.log.read(|state| state.volume(id).is_some_and(may_keep)) {
            let message = format!(
                "{server} has only a stub of volume {id}, whose shards are incomplete: choose another replica"
            );
            return Err(Problem::new(Code::Conflict, message));
        }
        if !has_replica(cluster, peers, own, id, good.server).await {
            obstacle = format!("{server} did not confirm that it has a replica; try again");
            continue;
        }
        // Commit the choice before any other replica is discarded.
        let change = VolumeChange { id, epoch, members: vec![good], to: NextEpoch::Open };
        let changed = cluster.log.propose(Command::ChangeVolumes { volumes: vec![change] }).await?;
        if changed != (Outcome::Changed { ids: vec![id] }) {
            continue;
        }
        let discard = Discard { cluster: own, volume: id, epoch: Epoch(epoch.0 + 1) };
        for (_, address) in &others {
            let response =
                peers.post(address, routes::DISCARD_REPLICA, &discard, DISCARD_LIMIT).await;
            if let Err(error) = response {
                obstacle = format!(
                    "the replica on {address} could not be discarded ({error}); stop that server, \
                     then try again"
                );
                continue 'attempts;
            }
        }
        cluster.refresh();
        let is_back = |config: &VolumeConfig| others.iter().any(|(id, _)| config.has_member(*id));
        if cluster.read(|state, _| state.volume(id).is_some_and(is_back)) {
            // The replication loop made another replica a member again before it was discarded.
            continue;
        }
        return Ok(format!(
            "volume {id} now uses the replica on {server}; the other replicas are rebuilt from \
             it, and their old files stay in the trash for one day"
        ));
    }
    Err(Problem::new(Code::Conflict, format!("cannot repair volume {id}: {obstacle}")))
}

fn is_diverged_member(cluster: &Cluster, id: VolumeId, address: &str) -> bool {
    cluster.layouts().volumes.get(&id).is_some_and(|volume| volume.status == VolumeStatus::Diverged)
        && cluster.read(|state, topology| {
            find_holder(topology, address, id).is_ok_and(|server| state.has_member(id, server.id))
        })
}

/// Asks a server whether it still has its replica, because its last heartbeat may be half a second
/// old.
async fn has_replica(
    cluster: &Cluster,
    peers: &PeerClient,
    own: ClusterId,
    id: VolumeId,
    server: ServerId,
) -> bool {
    let request = cluster.read(|state, topology| {
        let config = state.volume(id)?.clone();
        let servers = neighbours(&config, topology).collect();
        let address = topology.server(server)?.cluster_url.clone();
        let (marks, staging) = Default::default();
        Some((
            address,
            ConfigureReplicas { cluster: own, servers, volumes: vec![config], marks, staging },
        ))
    });
    let Some((address, request)) = request else { return false };
    let epoch = request.volumes.first().map(|config| config.epoch);
    let reports = peers.post(&address, routes::CONFIGURE_REPLICA, &request, DISCARD_LIMIT).await;
    let is_there = |replica: &ReplicaStatus| replica.id == id && Some(replica.log.epoch) == epoch;
    reports.is_ok_and(|reports| reports.iter().any(is_there))
}

fn choose(
    state: &ClusterState,
    topology: &Topology,
    id: VolumeId,
    address: &str,
    may_lose: bool,
) -> Result<RepairChoice, Problem> {
    let config = state.volume(id).ok_or_else(|| no_such_volume(id))?;
    let is_sound = |server: &VolumeServer| {
        let is_given = config.state == VolumeState::Repairing { target: server.id };
        server.is_alive && !is_given && has_healthy_replica(server, id)
    };
    let server = find_holder(topology, address, id)?;
    if !is_sound(server) {
        let with_one = topology.servers().filter(|server| is_sound(server));
        let urls: Vec<&str> = with_one.map(|server| &*server.url).collect();
        let message = format!(
            "{address} has no healthy replica of volume {id}; servers with a healthy replica: {}",
            if urls.is_empty() { "none".to_owned() } else { urls.join(", ") }
        );
        return Err(Problem::new(Code::BadRequest, message));
    }
    if !may_lose && !config.holders().any(|holder| holder.server == server.id) {
        let holders = config.members.iter().map(|member| match topology.server(member.server) {
            Some(server) if !server.url.is_empty() => server.url.clone(),
            _ => member.server.to_string(),
        });
        let message = format!(
            "the replica on {address} is out of date: start {} instead, or pass --may-lose to \
             accept the loss of newer writes",
            holders.collect::<Vec<_>>().join(" or ")
        );
        return Err(Problem::new(Code::Conflict, message));
    }
    let is_other = |other: &&VolumeServer| other.id != server.id && other.volumes.contains_key(&id);
    let others =
        topology.alive().filter(is_other).map(|other| (other.id, other.cluster_url.clone()));
    let is_away = |holder: Member| topology.server(holder.server).is_none_or(|s| !s.is_alive);
    Ok(RepairChoice {
        epoch: config.epoch,
        good: Member { server: server.id, run: server.incarnation },
        others: others.collect(),
        may_be_read: config.holders().any(is_away),
    })
}
