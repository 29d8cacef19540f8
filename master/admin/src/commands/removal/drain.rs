//! Drains a server, or all servers of a machine. A drain ends only when each affected volume has
//! opened with enough other members.

use std::collections::BTreeSet;

use dulse_master_core::{
    cluster::Cluster,
    coding::needs_narrower_code,
    placement::{has_left, is_forgotten, takes_volumes},
    topology::{Topology, VolumeServer, addresses::find_servers, replicas::has_current_replica},
};
use dulse_master_raft::{
    cluster_state::{ClusterState, Command},
    finding::named,
};
use dulse_shared::{
    id::ServerId,
    net::peer::PeerClient,
    plural::counted,
    wire::{Code, CopiesChanged, Problem, VolumeConfig},
};

use super::obstacle::obstacles;
use crate::commands::{
    colocation::{ShutdownEffect, departure},
    response::completed,
};

/// Starts or cancels a drain, which also moves a master off the drained disk. Repeating the request reports how many
/// volumes remain.
pub(crate) async fn drain(
    cluster: &Cluster,
    peers: &PeerClient,
    address: &str,
    stays: bool,
) -> Result<CopiesChanged, Problem> {
    let address = cluster.server_name(address);
    let servers = cluster.read(|state, topology| {
        if stays { to_keep(state, topology, address) } else { to_drain(state, topology, address) }
    })?;
    for &server in &servers {
        if cluster.log.read(|state| state.leaving.contains(&server)) == stays {
            cluster.log.propose(Command::DrainServer { server, is_leaving: !stays }).await?;
            cluster.refresh();
        }
    }
    if stays {
        return Ok(completed(format!("drain cancelled: {address} accepts new volumes again")));
    }
    let (left, obstacles) = cluster.read(|state, topology| {
        let is_there = |config: &&VolumeConfig| {
            servers.iter().any(|server| depends_on(state, topology, config, *server))
        };
        (state.configs().filter(is_there).count(), all_obstacles(state, topology, &servers))
    });
    if left == 0 {
        return conclude(cluster, peers, &servers, address).await;
    }
    let mut summary = format!("draining {address}: {} remaining", counted(left, "volume"));
    for obstacle in obstacles {
        summary += &format!("; {obstacle}");
    }
    if is_narrowing(cluster, &servers) {
        summary += "; too few failure domains remain for the present erasure code, so volumes get a \
                 narrower one or are decoded";
    }
    Ok(CopiesChanged { left, ..completed(summary) })
}

/// Returns the servers that `address` names, or fails if too few servers would remain without them.
fn to_drain(
    state: &ClusterState,
    topology: &Topology,
    address: &str,
) -> Result<Vec<ServerId>, Problem> {
    let mut servers: Vec<_> = find_servers(topology, address)?.iter().map(|it| it.id).collect();
    if servers.len() > 1 {
        servers.retain(|server| !is_forgotten(state, topology, *server));
    }
    if !servers.iter().all(|server| state.leaving.contains(server)) {
        check_others(state, topology, &servers, address)?;
    }
    Ok(servers)
}

/// Returns the servers named by `address` whose drain can still be cancelled.
fn to_keep(
    state: &ClusterState,
    topology: &Topology,
    address: &str,
) -> Result<Vec<ServerId>, Problem> {
    let mut named = find_servers(topology, address)?;
    // A disk that was drained and removed earlier is no longer part of the machine.
    if named.iter().any(|server| server.is_alive) {
        named.retain(|server| !has_left(state, topology, server));
    }
    let mut servers: Vec<_> = named.iter().map(|it| it.id).collect();
    servers.retain(|server| !is_forgotten(state, topology, *server));
    if servers.is_empty() {
        let message =
            format!("the server that was at {address} has been forgotten, so it has no drain");
        return Err(Problem::new(Code::Conflict, message));
    }
    Ok(servers)
}

fn all_obstacles(state: &ClusterState, topology: &Topology, servers: &[ServerId]) -> Vec<String> {
    servers.iter().flat_map(|server| obstacles(state, topology, *server)).collect()
}

/// Whether a volume may still need `server`. Being left out of a sealed epoch does not release a
/// server: its replica must also have been replaced.
fn depends_on(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    server: ServerId,
) -> bool {
    let has_files = topology.server(server).is_some_and(|it| it.volumes.contains_key(&config.id));
    let is_replaced = || {
        config.last_writable.as_ref().is_some_and(|last| last.members.len() >= config.log_copies())
            && has_current_replica(state, topology, config)
    };
    config.holders().any(|holder| holder.server == server)
        || config.has_shard_on(server)
        || (has_files && !is_replaced())
}

/// Fails if the server has out-of-service files that await an operator's decision, because a drain
/// does not move them.
fn require_no_kept_files(
    cluster: &Cluster,
    server: ServerId,
    address: &str,
) -> Result<(), Problem> {
    let kept: BTreeSet<_> = cluster.read_marks(|_, topology, marks| {
        let Some(server) = topology.server(server) else { return BTreeSet::new() };
        let lost =
            marks.lost().map(|config| config.id).filter(|id| server.volumes.contains_key(id));
        lost.chain(server.set_aside.iter().map(|replica| replica.volume)).collect()
    });
    if kept.is_empty() {
        return Ok(());
    }
    let message = format!(
        "{address} still has files of {} that are not in service, and may be the last copy: keep or \
         discard them as `dulse status` says, then repeat this command",
        named(kept.into_iter().collect())
    );
    Err(Problem::new(Code::Conflict, message))
}

/// Describes what a drain would do, or fails with the reason why it would be refused.
pub(crate) fn preview_drain(cluster: &Cluster, address: &str) -> Result<String, Problem> {
    let (servers, mut lines) = cluster.read(|state, topology| {
        let servers = to_drain(state, topology, address)?;
        let held = state.configs().filter(|config| {
            servers.iter().any(|server| config.has_member(*server) || config.has_shard_on(*server))
        });
        let effect = match held.map(|config| config.id).collect::<Vec<_>>() {
            ids if ids.is_empty() => format!("{address} has no volumes, and will get none."),
            ids => format!(
                "{address} will get no new volumes, and its data of {} will move to other servers. \
                 A volume is read-only while it is copied.",
                named(ids)
            ),
        };
        let mut lines = vec![effect];
        lines.extend(all_obstacles(state, topology, &servers));
        Ok::<_, Problem>((servers, lines))
    })?;
    if is_narrowing(cluster, &servers) {
        lines.push("Erasure-coded volumes will get a narrower code, or be decoded.".to_owned());
    }
    Ok(lines.join("\n"))
}

/// Builds the response for a drain that has moved all volumes, which says whether the server can be
/// shut down.
async fn conclude(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[ServerId],
    address: &str,
) -> Result<CopiesChanged, Problem> {
    servers.iter().try_for_each(|server| require_no_kept_files(cluster, *server, address))?;
    for &server in servers {
        match departure(cluster, peers, server).await? {
            ShutdownEffect::Unaffected => {}
            ShutdownEffect::Moving(master) => {
                let summary =
                    format!("draining {address}: master {master} is moving to another disk");
                return Ok(CopiesChanged { left: 1, ..completed(summary) });
            }
            ShutdownEffect::Remains(why) | ShutdownEffect::Blocked(why) => {
                return Ok(completed(format!("{address} has no volumes left, but {why}")));
            }
        }
    }
    Ok(completed(format!("{address} is drained and can be shut down")))
}

fn is_narrowing(cluster: &Cluster, servers: &[ServerId]) -> bool {
    cluster.read(|state, topology| {
        servers.iter().any(|&server| {
            let mut coded = state.configs().filter(|config| config.has_shard_on(server));
            coded.any(|config| needs_narrower_code(state, topology, config, server))
        })
    })
}

/// Fails unless enough other servers remain to take the replicas that `servers` hold.
fn check_others(
    state: &ClusterState,
    topology: &Topology,
    servers: &[ServerId],
    address: &str,
) -> Result<(), Problem> {
    let held = state.configs().filter(|it| servers.iter().any(|server| it.has_member(*server)));
    let is_other =
        |other: &&VolumeServer| !servers.contains(&other.id) && takes_volumes(state, other);
    let others = topology.alive().filter(is_other).count();
    if servers.len() > 1 && others == 0 {
        let urls: Vec<String> = servers.iter().map(|server| topology.name_of(*server)).collect();
        let message = format!(
            "cannot drain {address}: no volume server would remain; add one first, or name a single \
             one of {}",
            urls.join(", ")
        );
        return Err(Problem::new(Code::Conflict, message));
    }
    let replicas = held.map(|config| config.placement.copies()).max().unwrap_or(0);
    if others >= replicas {
        return Ok(());
    }
    let mut message = format!(
        "cannot drain {address}: {replicas} replicas need {replicas} volume servers, but only {others} \
         would remain; add one first, or lower the replication with `dulse cluster set-replication`"
    );
    let unused = topology.servers().filter(|it| !servers.contains(&it.id) && !is_other(it));
    match unused.filter(|other| !is_forgotten(state, topology, other.id)).min_by_key(|s| s.is_alive)
    {
        Some(other) if state.leaving.contains(&other.id) => {
            message += &format!(", or cancel the drain of {}", other.url);
        }
        Some(other) => message += &format!(", or bring {} back", other.url),
        None => {}
    }
    Err(Problem::new(Code::Conflict, message))
}
