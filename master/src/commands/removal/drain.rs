//! Drains a server, or all servers of a machine. A drain ends only when each affected volume has
//! opened with enough other members and is verified. It fails if they lack an intact copy of a file.

use std::collections::BTreeSet;

use dulse_master_core::{
    cluster::Cluster,
    coding::needs_narrower_code,
    health::{drains::left_behind, remove_master, repairs::with_figures},
    placement::{has_left, is_forgotten},
    plan::disk_types::Patience,
    topology::{
        Topology,
        addresses::{find_servers, servers_at},
        corruption::{has_unlisted_needles, named_files},
        host_of,
        replicas::has_current_replica,
    },
    volume_layout::former_replicas::{
        has_unlisted_trash, is_awaiting_members, unrepaired_keys, verification,
    },
};
use dulse_master_raft::{
    cluster_state::{ClusterState, Command},
    finding::named,
};
use dulse_shared::{
    id::ServerId,
    net::peer::PeerClient,
    plural::counted,
    wire::{Code, CopiesChanged, Problem, VolumeConfig, verification::VerificationProgress},
};

use super::{
    obstacle::{obstacles, type_changes},
    remaining::check_others,
    saved_files::{Copying, copy_saved_files},
};
use crate::commands::{
    colocation::{ShutdownEffect, departure},
    response::completed,
};

/// Starts a drain, which also moves a master off the drained disk, and reports how many volumes
/// remain.
pub(crate) async fn drain(
    cluster: &Cluster,
    peers: &PeerClient,
    address: &str,
) -> Result<CopiesChanged, Problem> {
    let address = cluster.server_name(address);
    let servers = cluster.read(|state, topology| to_drain(state, topology, address))?;
    set_leaving(cluster, &servers, true).await?;
    report(cluster, peers, &servers, address).await
}

/// Reports how many volumes remain in a drain. Fails unless all the named servers are being drained.
pub(crate) async fn drain_progress(
    cluster: &Cluster,
    peers: &PeerClient,
    address: &str,
) -> Result<CopiesChanged, Problem> {
    let address = cluster.server_name(address);
    let servers = cluster.read(|state, topology| {
        let servers = named_servers(state, topology, address)?;
        if !servers.is_empty() && servers.iter().all(|server| state.leaving.contains(server)) {
            return Ok(servers);
        }
        let message = format!(
            "{address} is no longer being drained, and may still have data: the drain was \
             cancelled, or the server was replaced or forgotten"
        );
        Err(Problem::new(Code::Conflict, message))
    })?;
    report(cluster, peers, &servers, address).await
}

pub(crate) async fn cancel_drain(
    cluster: &Cluster,
    address: &str,
) -> Result<CopiesChanged, Problem> {
    let address = cluster.server_name(address);
    let servers = cluster.read(|state, topology| to_keep(state, topology, address))?;
    set_leaving(cluster, &servers, false).await?;
    let effect = if is_running(cluster, address) {
        "accepts new volumes again"
    } else {
        "is not running, and accepts new volumes once it is started"
    };
    Ok(completed(format!("drain cancelled: {address} {effect}")))
}

pub(in crate::commands) fn is_running(cluster: &Cluster, address: &str) -> bool {
    cluster.read(|_, topology| servers_at(topology, address).iter().any(|server| server.is_alive))
}

/// Says how to remove a master of the machine whose last volume servers `address` names.
pub(in crate::commands) fn master_step(cluster: &Cluster, address: &str) -> Option<String> {
    let host = cluster.read(|state, topology| {
        let named = servers_at(topology, address);
        let host = host_of(&named.first()?.url);
        let mut staying =
            servers_at(topology, host).into_iter().filter(|it| !has_left(state, topology, it));
        staying.all(|it| named.iter().any(|named| named.id == it.id)).then(|| host.to_owned())
    })?;
    let masters = cluster.log.masters();
    let (own, others): (Vec<_>, Vec<_>) =
        masters.iter().partition(|it| host_of(&it.address) == host);
    let master = &own.first().filter(|_| !others.is_empty())?.address;
    Some(format!("master stays a member until you run `{}`", remove_master(master)))
}

async fn set_leaving(
    cluster: &Cluster,
    servers: &[ServerId],
    is_leaving: bool,
) -> Result<(), Problem> {
    for &server in servers {
        if cluster.log.read(|state| state.leaving.contains(&server)) != is_leaving {
            cluster.log.propose(Command::DrainServer { server, is_leaving }).await?;
            cluster.refresh();
        }
    }
    Ok(())
}

async fn report(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[ServerId],
    address: &str,
) -> Result<CopiesChanged, Problem> {
    let patience = cluster.patience();
    let (left, obstacles, is_known, lost) = cluster.read(|state, topology| {
        let is_there = |config: &&VolumeConfig| {
            servers.iter().any(|server| depends_on(state, topology, config, *server))
        };
        // A leader that has just started may not have heard from the servers yet.
        let obstacles = if cluster.awaits_members(state, topology) {
            Vec::new()
        } else {
            let awaited = awaited_members(state, topology, servers);
            all_obstacles(state, topology, servers, patience).into_iter().chain(awaited).collect()
        };
        let is_known = |server: &ServerId| match topology.server(*server) {
            Some(server) if server.is_alive => !has_unlisted_trash(server),
            _ => !cluster.has_just_started(),
        };
        let left = state.configs().filter(is_there).count();
        (left, obstacles, servers.iter().all(is_known), unrepaired_files(state, topology, servers))
    });
    if left == 0 && !is_known {
        let summary = format!("draining {address}: waiting for the list of its trash");
        return Ok(CopiesChanged { left: 1, ..completed(summary) });
    }
    if left == 0 {
        return conclude(cluster, peers, servers, address, lost).await;
    }
    let mut summary = format!("draining {address}: {} remaining", counted(left, "volume"));
    let figures = cluster.progress.figures().moves;
    summary += &with_figures(if obstacles.is_empty() { figures } else { figures.blocked() });
    let changes = cluster.read(|state, topology| type_changes(state, topology, servers, patience));
    for remark in obstacles.into_iter().chain(changes) {
        summary += &format!("; {remark}");
    }
    if is_narrowing(cluster, servers) {
        summary += "; too few failure domains remain for the present erasure code, so volumes get a \
                 narrower one or are decoded";
    }
    Ok(CopiesChanged { left, ..completed(summary) })
}

/// Returns the servers that `address` names, without the forgotten disks of a machine.
fn named_servers(
    state: &ClusterState,
    topology: &Topology,
    address: &str,
) -> Result<Vec<ServerId>, Problem> {
    let mut servers: Vec<_> = find_servers(topology, address)?.iter().map(|it| it.id).collect();
    if servers.len() > 1 {
        servers.retain(|server| !is_forgotten(state, topology, *server));
    }
    Ok(servers)
}

/// Returns the servers that `address` names, or fails if too few servers would remain without them.
fn to_drain(
    state: &ClusterState,
    topology: &Topology,
    address: &str,
) -> Result<Vec<ServerId>, Problem> {
    let servers = named_servers(state, topology, address)?;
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

fn all_obstacles(
    state: &ClusterState,
    topology: &Topology,
    servers: &[ServerId],
    patience: Patience,
) -> Vec<String> {
    servers.iter().flat_map(|server| obstacles(state, topology, *server, patience)).collect()
}

/// Names the volumes that have left the servers, but whose verification or repair is overdue.
fn awaited_members(
    state: &ClusterState,
    topology: &Topology,
    servers: &[ServerId],
) -> Option<String> {
    let is_held_back = |config: &&VolumeConfig| {
        let mut drained = servers.iter().filter_map(|server| topology.server(*server));
        drained.any(|server| is_awaiting_members(state, topology, config, server))
            && (verification(topology, config) != Some(VerificationProgress::Running)
                || topology.reports_of(config).count() < config.members.len())
    };
    let ids: Vec<_> = state.configs().filter(is_held_back).map(|config| config.id).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "it is still needed until the other replicas of {} are verified and repaired: if that does \
             not end, see `dulse status`",
            named(ids)
        )
    })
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
        || topology
            .server(server)
            .is_some_and(|it| is_awaiting_members(state, topology, config, it))
}

/// Names the files of the servers' volumes that have no intact copy elsewhere, if there are any.
fn unrepaired_files(
    state: &ClusterState,
    topology: &Topology,
    servers: &[ServerId],
) -> Option<String> {
    let mut files = BTreeSet::new();
    let mut may_be_more = false;
    for server in servers.iter().filter_map(|server| topology.server(*server)) {
        for config in state.configs() {
            let keys = unrepaired_keys(state, topology, config, server);
            may_be_more |= !keys.is_empty() && has_unlisted_needles(topology, config);
            files.extend(keys.into_iter().map(|key| (config.id, key)));
        }
    }
    (!files.is_empty()).then(|| named_files(&Vec::from_iter(files), may_be_more))
}

/// Fails if the server has out-of-service files that await an operator's decision, because a drain
/// does not move them.
fn require_no_kept_files(
    cluster: &Cluster,
    server: ServerId,
    address: &str,
) -> Result<(), Problem> {
    let kept: BTreeSet<_> = cluster.read_marks(|state, topology, marks| {
        let Some(server) = topology.server(server) else { return BTreeSet::new() };
        let lost =
            marks.lost().map(|config| config.id).filter(|id| server.volumes.contains_key(id));
        lost.chain(left_behind(state, server)).collect()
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
    let patience = cluster.patience();
    let (servers, mut lines) = cluster.read(|state, topology| {
        let servers = to_drain(state, topology, address)?;
        let held = state.configs().filter(|config| {
            servers.iter().any(|server| config.has_member(*server) || config.has_shard_on(*server))
        });
        let effect = match held.map(|config| config.id).collect::<Vec<_>>() {
            ids if ids.is_empty() => format!("{address} has no volumes, and will get none."),
            ids => format!(
                "{address} will get no new volumes, and its data of {} will move to other servers.",
                named(ids)
            ),
        };
        let mut lines = vec![effect];
        lines.extend(all_obstacles(state, topology, &servers, patience));
        lines.extend(type_changes(state, topology, &servers, patience));
        Ok::<_, Problem>((servers, lines))
    })?;
    if is_narrowing(cluster, &servers) {
        lines.push("Erasure-coded volumes will get a narrower code, or be decoded.".to_owned());
    }
    lines.extend(master_step(cluster, address).map(|step| format!("Its {step}.")));
    Ok(lines.join("\n"))
}

/// Builds the response for a drain that has moved all volumes, which says whether the server can be
/// shut down. Fails if there are `unrepaired` files.
async fn conclude(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[ServerId],
    address: &str,
    unrepaired: Option<String>,
) -> Result<CopiesChanged, Problem> {
    servers.iter().try_for_each(|server| require_no_kept_files(cluster, *server, address))?;
    let mut remaining = None;
    for &server in servers {
        match departure(cluster, peers, server).await? {
            ShutdownEffect::Unaffected => {}
            ShutdownEffect::Moving(master) => {
                let summary =
                    format!("draining {address}: master {master} is moving to another disk");
                return Ok(CopiesChanged { left: 1, ..completed(summary) });
            }
            ShutdownEffect::Remains(why) | ShutdownEffect::Blocked(why) => {
                remaining = Some(why);
                break;
            }
        }
    }
    let Copying::Done { remark } = copy_saved_files(cluster, peers, servers).await else {
        let summary = format!("draining {address}: copying its deleted files");
        return Ok(CopiesChanged { left: 1, ..completed(summary) });
    };
    let remark = remark.map(|remark| format!("; {remark}")).unwrap_or_default();
    let Some(files) = unrepaired else {
        return Ok(completed(match remaining {
            Some(why) => format!("{address} has no volumes left, but {why}{remark}"),
            None => format!("{address} is drained and can be shut down{remark}"),
        }));
    };
    let message = format!(
        "{address} has no volumes left, but the remaining servers have no intact copy of these files: \
         {files}. Keep its disk: it repairs them if it reads again while its server runs, and ddrescue \
         may still read them. `dulse volume scrub` lists them all{}",
        remaining.map(|why| format!(". Besides, {why}")).unwrap_or_default()
    );
    Err(Problem::new(Code::Conflict, message))
}

fn is_narrowing(cluster: &Cluster, servers: &[ServerId]) -> bool {
    cluster.read(|state, topology| {
        servers.iter().any(|&server| {
            let mut coded = state.configs().filter(|config| config.has_shard_on(server));
            coded.any(|config| needs_narrower_code(state, topology, config, server))
        })
    })
}

#[cfg(test)]
mod tests {
    use dulse_master_core::testing::{heartbeat, plain_layout, report_of, server, volume};
    use dulse_shared::{
        clock::BootTime,
        id::NeedleKey,
        net::heartbeat::ServerFacts,
        wire::{Incarnation, VolumeReport, corruption::CorruptReplica},
    };

    use super::*;

    /// Volume 1 has left server 1 for the next servers. `corrupt` has each server's corrupt keys.
    /// Returns whether the drain waits, and the files that it names.
    fn outcome(corrupt: &[&[u64]]) -> (bool, Option<String>) {
        let mut state = ClusterState::default();
        let layout = plain_layout();
        let members = (2..=corrupt.len() as u128).map(|n| (server(n), Incarnation(1)));
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: format!("00{}", corrupt.len() - 2).parse().unwrap(),
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![members.collect()],
        });
        let config = state.volume(volume(1)).unwrap();
        let mut topology = Topology::default();
        for (n, keys) in (1..).zip(corrupt) {
            let has_bad_needles = !keys.is_empty();
            let report = VolumeReport { has_bad_needles, live_needles: 9, ..report_of(config) };
            topology.receive(heartbeat(n, vec![report]), BootTime::default()).unwrap();
            let keys: Vec<_> = keys.iter().filter_map(|key| NeedleKey::new(*key)).collect();
            let count = keys.len();
            let replica = CorruptReplica { volume: volume(1), dir: "/data".into(), count, keys };
            let corrupt = if count > 0 { vec![replica] } else { Vec::new() };
            topology.note_replicas(server(n), &ServerFacts { corrupt, ..ServerFacts::default() });
        }
        (
            depends_on(&state, &topology, config, server(1)),
            unrepaired_files(&state, &topology, &[server(1)]),
        )
    }

    #[test]
    fn a_drain_ends_and_names_the_files_that_have_no_intact_copy() {
        let lost: &[u64] = &[1, 0x1a2];
        for corrupt in [&[lost, lost][..], &[lost, lost, lost], &[lost, lost, &[1, 2, 0x1a2]]] {
            let files = "1,01????????, 1,01a2????????".to_owned();
            assert_eq!(outcome(corrupt), (false, Some(files)), "{corrupt:?}");
        }
    }

    #[test]
    fn a_drain_waits_only_for_files_that_the_drained_server_may_have_intact() {
        assert!(outcome(&[&[], &[1], &[]]).0);
        assert!(outcome(&[&[2], &[1], &[]]).0);
        assert!(outcome(&[&[1], &[1, 2], &[1, 2]]).0);
        assert_eq!(outcome(&[&[1], &[1], &[]]), (false, None));
        assert_eq!(outcome(&[&[1], &[], &[]]), (false, None));
    }
}
