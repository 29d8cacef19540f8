//! Predicates on the replicas of one volume, computed from the cluster state and the topology
//! without I/O.

use std::collections::BTreeMap;

use dulse_master_raft::cluster_state::{ClusterState, Move, marks::Marks};
use dulse_shared::{
    capacity::Work,
    id::{ClusterId, ServerId, VolumeId},
    wire::{Condition, Member, Neighbour, VolumeConfig, VolumeState, replicas::ConfigureReplicas},
};

use crate::{
    placement::{ReplicaTarget, TargetFinder},
    topology::{Topology, VolumeServer, has_healthy_replica, replica_bytes},
};

/// Whether any member's replica is to move to another server.
pub(super) fn has_leaving(state: &ClusterState, config: &VolumeConfig) -> bool {
    config.members.iter().any(|member| state.is_leaving(config.id, member.server))
}

/// Whether the volume needs another replica, not counting those that are leaving.
pub(super) fn needs_replica(state: &ClusterState, config: &VolumeConfig) -> bool {
    let staying = config.members.iter().filter(|it| !state.is_leaving(config.id, it.server));
    staying.count() < config.log_copies()
}

/// Whether a move's source is no longer a member, and has deleted its replica. A drained server may have been shut
/// down before it reported that, and needs no move to delete the replica if it returns.
pub fn is_move_complete(
    moved: &Move,
    config: &VolumeConfig,
    state: &ClusterState,
    topology: &Topology,
) -> bool {
    let is_gone = match topology.server(moved.from).filter(|server| server.is_alive) {
        Some(server) => lacks_replica(server, config.id),
        None => state.leaving.contains(&moved.from),
    };
    is_gone && !config.has_member(moved.from)
}

/// Whether a replica move must be abandoned: it is not under way, and its target has no capacity
/// for the replica.
pub(super) fn is_move_impossible(
    moved: &Move,
    config: &VolumeConfig,
    state: &ClusterState,
    replacement: ReplicaTarget,
) -> bool {
    let is_idle = config.state == VolumeState::Writable || !config.names(moved.to);
    is_idle
        && config.has_member(moved.from)
        && needs_replica(state, config)
        && replacement == ReplicaTarget::Nowhere
}

/// Whether a new volume is still being created, on members that are all alive. It needs no repair.
pub(crate) fn is_being_created(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
) -> bool {
    let is_awaited = |server: &VolumeServer| {
        server.is_alive && !(config.is_shared() && server.has_hung_replica(config.id))
    };
    state.unmade.contains(&config.id)
        && config.members.iter().all(|m| topology.server(m.server).is_some_and(is_awaited))
}

/// Whether a server's replica can take part in an epoch, provided that the server runs.
pub(super) fn is_usable(server: &VolumeServer, config: &VolumeConfig, topology: &Topology) -> bool {
    if server.has_hung_replica(config.id) {
        return topology.waits_for_disk(config, server);
    }
    config.state == (VolumeState::Repairing { target: server.id })
        || has_healthy_replica(server, config.id)
}

/// Whether a running server has reported that it has no replica. It then cannot serve a stale read.
pub(super) fn lacks_replica(server: &VolumeServer, id: VolumeId) -> bool {
    server.is_alive && server.seq > 0 && !server.volumes.contains_key(&id)
}

/// Whether a server has the partial replica of an aborted repair, and still lacks the space for the
/// rest. Resuming that repair would only fail again.
pub(super) fn cannot_resume(
    server: &VolumeServer,
    config: &VolumeConfig,
    topology: &Topology,
) -> bool {
    let Some(own) = server.volumes.get(&config.id) else { return false };
    own.was_never_written()
        && !config.names(server.id)
        && is_new_and_lacks_space(server, own.size_bytes, config, topology)
}

/// Whether a server is not a current or recent member, and lacks the space for a replica of which
/// it already has `held_bytes`.
fn is_new_and_lacks_space(
    server: &VolumeServer,
    held_bytes: u64,
    config: &VolumeConfig,
    topology: &Topology,
) -> bool {
    let work = if config.has_stubs() { Work::Reclaim } else { Work::Repair };
    let mut written = topology.reports_of(config).filter(|(_, report)| !report.was_never_written());
    config.holders().all(|holder| holder.server != server.id)
        && written.any(|(_, report)| {
            replica_bytes(report).saturating_sub(held_bytes)
                > server.usable_bytes(&config.disk, work)
        })
}

/// The servers, dead or alive, that report a replica of the volume or are named by its
/// configuration.
pub(super) fn replica_servers<'a>(
    config: &'a VolumeConfig,
    topology: &'a Topology,
) -> impl Iterator<Item = &'a VolumeServer> {
    let is_concerned =
        |server: &&VolumeServer| config.names(server.id) || server.volumes.contains_key(&config.id);
    topology.servers().filter(is_concerned)
}

/// The addresses of a volume's servers, which its members need to reach each other. Members of the
/// last writable epoch are included, because their trash may hold intact records.
pub fn neighbours<'a>(
    config: &'a VolumeConfig,
    topology: &'a Topology,
) -> impl Iterator<Item = Neighbour> + 'a {
    let servers = topology.servers().filter(|server| {
        config.names(server.id)
            || server.volumes.contains_key(&config.id)
            || config.holders().any(|holder| holder.server == server.id)
            || config.has_shard_on(server.id)
    });
    servers.map(VolumeServer::as_neighbour)
}

/// The latest configurations and marks for every live server that has or receives a replica, with its cluster
/// address.
pub fn configure_requests(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
    cluster: ClusterId,
    volumes: &[VolumeId],
) -> BTreeMap<ServerId, (String, ConfigureReplicas)> {
    let mut requests = BTreeMap::new();
    let configs = volumes.iter().filter_map(|id| state.volume(*id));
    for config in configs.filter(|config| !is_being_created(state, topology, config)) {
        for server in replica_servers(config, topology).filter(|server| server.is_alive) {
            let request = add_config(&mut requests, cluster, server, config, topology);
            request.marks.push(marks.for_config(config));
        }
    }
    requests
}

/// Adds a configuration to a server's request, unless it is there already. Returns the request.
pub(super) fn add_config<'a>(
    requests: &'a mut BTreeMap<ServerId, (String, ConfigureReplicas)>,
    cluster: ClusterId,
    server: &VolumeServer,
    config: &VolumeConfig,
    topology: &Topology,
) -> &'a mut ConfigureReplicas {
    let (_, request) = requests.entry(server.id).or_insert_with(|| {
        let (servers, volumes, marks, staging) = Default::default();
        (
            server.cluster_url.clone(),
            ConfigureReplicas { cluster, servers, volumes, marks, staging },
        )
    });
    if request.volumes.iter().all(|known| known.id != config.id) {
        request.servers.extend(neighbours(config, topology));
        request.volumes.push(config.clone());
    }
    request
}

/// Whether the current epoch cannot progress: a replica reports that it waits for another without
/// success, or a repair cannot fit.
pub(super) fn is_stuck(config: &VolumeConfig, topology: &Topology) -> bool {
    let mut reports =
        replica_servers(config, topology).filter_map(|server| server.volumes.get(&config.id));
    reports.any(|report| report.condition == Condition::Stuck && report.epoch == config.epoch)
        || cannot_replace_damaged(config, topology)
}

/// Whether the target of a repair lacks the space to replace its damaged replica. A report has only
/// one condition, so that replica cannot also report that it is stuck.
fn cannot_replace_damaged(config: &VolumeConfig, topology: &Topology) -> bool {
    let VolumeState::Repairing { target } = config.state else { return false };
    topology.live_report(target, config.id).is_some_and(|(server, report)| {
        report.condition == Condition::Damaged
            && is_new_and_lacks_space(server, 0, config, topology)
    })
}

/// A member in a maintenance period that is unreachable or about to rejoin, so that its replica is not
/// replaced, and the end of that period. This does not apply to stubs: copying one is cheaper than refusing deletes
/// until the server returns.
pub(crate) fn awaited_member(
    config: &VolumeConfig,
    state: &ClusterState,
    topology: &Topology,
    now_secs: u64,
) -> Option<(ServerId, u64)> {
    if config.has_stubs() {
        return None;
    }
    config.holders().find_map(|Member { server, .. }| {
        let until_secs = *state.awaited.get(&server)?;
        let is_rejoining = |known: &VolumeServer| {
            !config.members.contains(&Member { server, run: known.incarnation })
                && has_healthy_replica(known, config.id)
                && !known.is_stale(config)
                && !state.is_leaving(config.id, server)
        };
        let is_away =
            topology.server(server).is_none_or(|known| !known.is_alive || is_rejoining(known));
        (is_away && now_secs < until_secs).then_some((server, until_secs))
    })
}

/// The flapping servers that may not rejoin a volume, because it has a steady source and another
/// target. Each return would otherwise interrupt the repair.
pub(super) fn shunned_servers(
    config: &VolumeConfig,
    state: &ClusterState,
    topology: &Topology,
) -> Vec<ServerId> {
    let has_returned = |server: &&VolumeServer| {
        let member = Member { server: server.id, run: server.incarnation };
        server.volumes.contains_key(&config.id) && !config.members.contains(&member)
    };
    let flapping = topology.flapping.iter().filter_map(|id| topology.server(*id));
    let returned: Vec<ServerId> = flapping.filter(has_returned).map(|server| server.id).collect();
    if returned.is_empty() {
        return returned;
    }
    let is_steady = |id: ServerId| !topology.flapping.contains(&id);
    let has_source = topology.reports_of(config).any(|(server, _)| {
        is_steady(server.id) && has_healthy_replica(server, config.id) && !server.is_stale(config)
    });
    let has_target = match config.state {
        VolumeState::Repairing { target } if is_steady(target) => {
            topology.server(target).is_some_and(|server| server.is_alive)
        }
        _ => {
            let mut finder = TargetFinder::new(state, topology, std::iter::empty());
            finder.find(config, None, |id| !is_steady(id)) != ReplicaTarget::Nowhere
        }
    };
    if has_source && has_target { returned } else { Vec::new() }
}

/// Whether a volume lacks members only because its erasure code or its replication was raised. No
/// server is missing, so the repair delay does not apply.
pub(super) fn needs_added_members(config: &VolumeConfig, topology: &Topology) -> bool {
    let is_running = |holder: Member| {
        let replica = topology.live_report(holder.server, config.id);
        config.members.contains(&holder)
            && replica.is_some_and(|(at, _)| at.incarnation == holder.run)
    };
    // A replicated volume that has lost a member is never writable with too few members.
    (config.coding.is_some() || config.state == VolumeState::Writable)
        && config.members.len() < config.log_copies()
        && config.holders().all(is_running)
}

/// Whether a volume has enough members, all running and healthy. It may still need a replacement
/// for one that is leaving, but no server is missing, so the repair delay does not apply.
pub(super) fn has_all_members(config: &VolumeConfig, topology: &Topology) -> bool {
    let is_running = |member: &Member| {
        let replica = topology.live_report(member.server, config.id);
        replica.is_some_and(|(at, _)| {
            at.incarnation == member.run && has_healthy_replica(at, config.id)
        })
    };
    config.members.len() >= config.log_copies() && config.members.iter().all(is_running)
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::BootTime,
        wire::{Coding, CodingStage, Generation, GenerationId, Incarnation},
    };

    use super::*;
    use crate::testing::{heartbeat, plain_layout, report, server, volume};

    #[test]
    fn a_move_does_not_wait_for_a_drained_server_that_was_shut_down() {
        let mut state = ClusterState::default();
        let layout = plain_layout();
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: layout.placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(2), Incarnation(1))]],
        });
        let mut topology = Topology::default();
        topology.receive(heartbeat(1, vec![report(1)]), BootTime::default()).unwrap();
        let is_complete = |state: &ClusterState, topology: &Topology| {
            let moved = Move { from: server(1), to: server(2) };
            is_move_complete(&moved, state.volume(volume(1)).unwrap(), state, topology)
        };
        let mut drained = state.clone();
        drained.leaving.insert(server(1));
        assert!(!is_complete(&drained, &topology), "it still has its replica");
        topology.declare_dead(server(1), heartbeat(1, Vec::new()).incarnation);
        assert!(is_complete(&drained, &topology));
        assert!(!is_complete(&state, &topology));
    }

    #[test]
    fn a_coded_volume_waits_for_a_missing_member_but_not_for_an_additional_one() {
        let mut state = ClusterState::default();
        let layout = plain_layout();
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: "001".parse().unwrap(),
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        let mut config = state.volume(volume(1)).unwrap().clone();
        let id = GenerationId::from(1);
        let code = "2+2".parse().unwrap();
        let encoder = config.members[0];
        let generations = vec![Generation { id, code, encoder, holders: Vec::new() }];
        config.coding = Some(Box::new(Coding { stage: CodingStage::Coded, generations }));
        let mut topology = Topology::default();
        for (n, is_growing) in [(1, false), (2, true)] {
            topology.receive(heartbeat(n, vec![report(1)]), BootTime::default()).unwrap();
            assert_eq!(needs_added_members(&config, &topology), is_growing);
        }
    }
}
