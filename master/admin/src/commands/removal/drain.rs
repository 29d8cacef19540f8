//! Drains a server. That ends only when each of its volumes has opened with enough other members.

use std::collections::BTreeSet;

use dulse_master_core::{
    cluster::Cluster,
    coding::needs_narrower_code,
    placement::{is_forgotten, takes_volumes},
    topology::{Topology, VolumeServer, addresses::find_server, replicas::has_current_replica},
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
    colocation::{Departure, departure},
    response::completed,
};

/// Starts or cancels the drain of a server, which also moves a master off its disk. Repeating the
/// request reports how many volumes remain.
pub(crate) async fn drain(
    cluster: &Cluster,
    peers: &PeerClient,
    address: &str,
    stays: bool,
) -> Result<CopiesChanged, Problem> {
    let (server, is_leaving) = cluster.read(|state, topology| {
        let server = find_server(topology, address)?.id;
        if stays && is_forgotten(state, topology, server) {
            let message =
                format!("the server that was at {address} has been forgotten, so it has no drain");
            return Err(Problem::new(Code::Conflict, message));
        }
        let is_leaving = state.leaving.contains(&server);
        if !stays && !is_leaving {
            check_others(state, topology, server, address)?;
        }
        Ok::<_, Problem>((server, is_leaving))
    })?;
    if is_leaving == stays {
        cluster.log.propose(Command::DrainServer { server, is_leaving: !stays }).await?;
        cluster.refresh();
    }
    if stays {
        return Ok(completed(format!("drain cancelled: {address} accepts new volumes again")));
    }
    let (left, obstacles) = cluster.read(|state, topology| {
        let is_there = |config: &&VolumeConfig| depends_on(state, topology, config, server);
        (state.configs().filter(is_there).count(), obstacles(state, topology, server))
    });
    if left == 0 {
        require_no_kept_files(cluster, server, address)?;
        return Ok(conclude(address, departure(cluster, peers, server).await?));
    }
    let mut summary = format!("draining {address}: {} remaining", counted(left, "volume"));
    for obstacle in obstacles {
        summary += &format!("; {obstacle}");
    }
    if is_narrowing(cluster, server) {
        summary += "; too few failure domains remain for the present erasure code, so volumes get a \
                 narrower one or are decoded";
    }
    Ok(CopiesChanged { left, ..completed(summary) })
}

/// Whether a volume may still need a server. One that was sealed out has not been replaced by that.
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

/// Fails if the server keeps files for an operator's decision. They do not move.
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

/// What a drain would do, or why it would be refused.
pub(crate) fn preview_drain(cluster: &Cluster, address: &str) -> Result<String, Problem> {
    let (server, mut lines) = cluster.read(|state, topology| {
        let server = find_server(topology, address)?.id;
        if !state.leaving.contains(&server) {
            check_others(state, topology, server, address)?;
        }
        let held = state.configs().filter(|it| it.has_member(server) || it.has_shard_on(server));
        let effect = match held.map(|config| config.id).collect::<Vec<_>>() {
            ids if ids.is_empty() => format!("{address} has no volumes, and will get none."),
            ids => format!(
                "{address} will get no new volumes, and its data of {} will move to other servers. \
                 A volume is read-only while it is copied.",
                named(ids)
            ),
        };
        let mut lines = vec![effect];
        lines.extend(obstacles(state, topology, server).iter().map(ToString::to_string));
        Ok::<_, Problem>((server, lines))
    })?;
    if is_narrowing(cluster, server) {
        lines.push("Erasure-coded volumes will get a narrower code, or be decoded.".to_owned());
    }
    Ok(lines.join("\n"))
}

/// The state of a drain that has moved all volumes.
fn conclude(address: &str, departure: Departure) -> CopiesChanged {
    match departure {
        Departure::Unaffected => completed(format!("{address} is drained and can be shut down")),
        Departure::Moving(master) => {
            let summary = format!("draining {address}: master {master} is moving to another disk");
            CopiesChanged { left: 1, ..completed(summary) }
        }
        Departure::Remains(why) | Departure::Blocked(why) => {
            completed(format!("{address} has no volumes left, but {why}"))
        }
    }
}

fn is_narrowing(cluster: &Cluster, server: ServerId) -> bool {
    cluster.read(|state, topology| {
        let mut coded = state.configs().filter(|config| config.has_shard_on(server));
        coded.any(|config| needs_narrower_code(state, topology, config, server))
    })
}

/// Fails unless enough other servers remain for the replicas that this one holds.
fn check_others(
    state: &ClusterState,
    topology: &Topology,
    server: ServerId,
    address: &str,
) -> Result<(), Problem> {
    let held = state.configs().filter(|config| config.has_member(server));
    let is_other = |other: &&VolumeServer| other.id != server && takes_volumes(state, other);
    let others = topology.alive().filter(is_other).count();
    let replicas = held.map(|config| config.placement.copies()).max().unwrap_or(0);
    if others >= replicas {
        return Ok(());
    }
    let mut message = format!(
        "cannot drain {address}: {replicas} replicas need {replicas} volume servers, but only {others} \
         would remain; add one first, or lower the replication with `dulse cluster set-replication`"
    );
    let unused = topology.servers().filter(|other| other.id != server && !is_other(other));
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
