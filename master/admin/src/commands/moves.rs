//! `dulse volume move` and `dulse cluster balance`: moves one replica, or as many as even out disk
//! usage.
//!
//! A move is part of the cluster state, so any leader continues it. The replication loop copies the
//! data as in a repair.

use std::cmp::Reverse;

use dulse_master_core::{
    cluster::Cluster,
    coding::{ClusterView, moves_under_way, plan_shard_moves},
    control::replication::is_move_complete,
    placement::{ReplicaTarget, TargetFinder, takes_volumes},
    plan::balance::plan_moves,
    topology::{
        Topology, VolumeServer,
        addresses::{find_holder, find_servers, no_such_volume},
    },
};
use dulse_master_raft::cluster_state::{ClusterState, Command, Move, desired::DesiredChange};
use dulse_shared::{
    id::{ServerId, VolumeId},
    plural::counted,
    wire::{Code, CopiesChanged, Problem, ShardId, VolumeState},
};

use super::response::completed;

/// Starts to move one replica. Repeating the request reports its progress.
pub(crate) async fn move_replica(
    cluster: &Cluster,
    id: VolumeId,
    from: Option<&str>,
    to: &str,
) -> Result<CopiesChanged, Problem> {
    let from = from.map(|name| cluster.server_name(name));
    let to = cluster.server_name(to);
    let (moved, is_recalled) = cluster.read(|state, topology| {
        let moved = choose(state, topology, id, from, to)?;
        let target = find_target(state, topology, id, to)?;
        // Moving a replica back to the source of its current move cancels that move.
        let is_leaving = state.moves.get(&id).is_some_and(|leaving| leaving.from == target);
        Ok::<_, Problem>((moved, moved.is_none() && is_leaving))
    })?;
    if moved.is_some() || is_recalled {
        begin(cluster, vec![(id, moved)]).await?;
    }
    if moved.is_none() {
        return Ok(completed(format!("{to} has a replica of volume {id}")));
    }
    let summary =
        format!("moving a replica of volume {id} to {to}; the volume is read-only during the move");
    Ok(CopiesChanged { left: 1, ..completed(summary) })
}

/// Resolves the target of a move. If `name` covers several servers, prefers the one that is
/// receiving or already has the replica, then the one with the most free space.
fn find_target(
    state: &ClusterState,
    topology: &Topology,
    id: VolumeId,
    name: &str,
) -> Result<ServerId, Problem> {
    let rank = |server: &&VolumeServer| {
        let is_target = state.moves.get(&id).is_some_and(|moved| moved.to == server.id);
        let free_bytes = server.dirs.iter().map(|dir| dir.free_bytes).max();
        (is_target, state.has_member(id, server.id), takes_volumes(state, server), free_bytes)
    };
    let mut servers = find_servers(topology, name)?;
    servers.sort_by_key(|server| Reverse(rank(server)));
    Ok(servers[0].id)
}

/// Validates a move and resolves its source and target. Returns `None` if the target already has a
/// replica.
fn choose(
    state: &ClusterState,
    topology: &Topology,
    id: VolumeId,
    from: Option<&str>,
    to: &str,
) -> Result<Option<Move>, Problem> {
    let refused = |message| Err(Problem::new(Code::BadRequest, message));
    let config = state.volume(id).ok_or_else(|| no_such_volume(id))?;
    let target = find_target(state, topology, id, to)?;
    let has_replica = |server| topology.live_report(server, id).is_some();
    let is_under_way = |moved: &&Move| moved.to == target && has_replica(moved.from);
    if let Some(under_way) = state.moves.get(&id).filter(is_under_way) {
        return Ok(Some(*under_way));
    }
    if config.has_member(target) {
        let sources = from.map(|from| find_servers(topology, from)).transpose()?;
        if sources.iter().flatten().any(|it| it.id != target && config.has_member(it.id)) {
            return refused(format!("cannot move volume {id}: {to} already has a replica"));
        }
        return Ok(None);
    }
    let from = from.map(|from| find_holder(topology, from, id)).transpose()?.map(|it| it.id);
    let from = match (from, config.members.as_slice()) {
        (Some(from), _) => from,
        (None, [only]) => only.server,
        (None, _) => {
            let message =
                format!("volume {id} has several replicas: select the one to move with --from");
            return refused(message);
        }
    };
    if !config.has_member(from) || !has_replica(from) {
        return refused(format!(
            "cannot move volume {id}: the source server has no usable replica"
        ));
    }
    if config.state != VolumeState::Writable {
        return refused(format!(
            "cannot move volume {id} while it is under-replicated: wait until it is writable again"
        ));
    }
    let is_left_over = |old: &&Move| {
        !config.has_member(old.from) && !is_move_complete(old, config, state, topology)
    };
    if let Some(old) = state.moves.get(&id).filter(is_left_over) {
        return refused(format!(
            "cannot move volume {id}: {} has not yet deleted its replica from an earlier move; \
             start that server, or remove it with `dulse cluster forget`",
            topology.name_of(old.from)
        ));
    }
    let moved = Move { from, to: target };
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    if finder.find(config, Some(&moved), |_| false) == ReplicaTarget::Nowhere {
        return refused(format!(
            "cannot move volume {id} to {to}: the server lacks free space, still has an old \
             replica, is draining, or would violate replica placement {}",
            config.placement
        ));
    }
    Ok(Some(moved))
}

/// Starts the moves that balance the servers. Repeating the request reports their progress.
pub(crate) async fn balance(cluster: &Cluster, is_dry_run: bool) -> Result<CopiesChanged, Problem> {
    if !is_dry_run && cluster.log.desired().last_inherited.is_some() {
        cluster.log.propose_desired(DesiredChange::ReleaseInherited).await?;
    }
    let survey = cluster.coding.survey();
    let (under_way, planned) = cluster.read(|state, topology| {
        // A move whose source is no longer a member only waits for that server to delete its
        // replica.
        let counts = |(id, moved): &(&VolumeId, &Move)| state.has_member(**id, moved.from);
        let under_way = state.moves.iter().filter(counts).count();
        (
            under_way,
            if under_way == 0 {
                plan_moves(state, topology, &survey.shard_bytes)
            } else {
                Vec::new()
            },
        )
    });
    if under_way > 0 {
        let summary = format!(
            "moving {}; each volume is read-only while it is copied",
            counted(under_way, "replica")
        );
        return Ok(CopiesChanged {
            left: if is_dry_run { 0 } else { under_way },
            ..completed(summary)
        });
    }
    if planned.is_empty() {
        let balanced =
            "the volume servers are balanced: no move would help, or their usage is within 5 %";
        return Ok(
            balance_shards(cluster, is_dry_run).unwrap_or_else(|| completed(balanced.to_owned()))
        );
    }
    let names = cluster.read(|_, topology| {
        let url = |id| topology.server(id).map_or("?", |server| &*server.url).to_owned();
        let name = |(id, moved): &(VolumeId, Move)| {
            format!("volume {id} from {} to {}", url(moved.from), url(moved.to))
        };
        planned.iter().map(name).collect::<Vec<_>>().join("\n")
    });
    if is_dry_run {
        return Ok(completed(names));
    }
    let left = planned.len();
    begin(cluster, planned.into_iter().map(|(id, moved)| (id, Some(moved))).collect()).await?;
    Ok(CopiesChanged { left, ..completed(names) })
}

async fn begin(cluster: &Cluster, volumes: Vec<(VolumeId, Option<Move>)>) -> Result<(), Problem> {
    let is_known =
        cluster.log.read(|s| volumes.iter().all(|(id, moved)| s.moves.get(id) == moved.as_ref()));
    if is_known {
        return Ok(());
    }
    cluster.log.propose(Command::MoveCopies { volumes }).await?;
    cluster.refresh();
    Ok(())
}

/// Starts the shard moves that balance the servers, or reports those under way. Returns `None` if
/// no move would help.
fn balance_shards(cluster: &Cluster, is_dry_run: bool) -> Option<CopiesChanged> {
    let survey = cluster.coding.survey();
    let under_way = moves_under_way(&cluster.coding);
    if under_way > 0 {
        let left = if is_dry_run { 0 } else { under_way };
        return Some(CopiesChanged {
            left,
            ..completed(format!("moving {}", counted(under_way, "shard")))
        });
    }
    let (planned, lines) = cluster.read(|state, topology| {
        let planned = plan_shard_moves(ClusterView { state, topology }, &survey);
        let line = |(id, to): (&ShardId, &ServerId)| {
            format!("shard {} of volume {} to {}", id.number, id.volume, topology.name_of(*to))
        };
        let lines = planned.iter().map(line).collect::<Vec<_>>().join("\n");
        (planned, lines)
    });
    let left = if is_dry_run { 0 } else { planned.len() };
    if planned.is_empty() {
        return None;
    }
    if !is_dry_run {
        *cluster.coding.moves.lock() = planned;
        cluster.coding.wake.notify_one();
    }
    Some(CopiesChanged { left, ..completed(lines) })
}
