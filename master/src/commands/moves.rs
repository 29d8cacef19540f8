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
    health::repairs::with_figures,
    placement::{ReplicaTarget, TargetFinder, server_count, takes_volumes},
    plan::balance::plan_moves,
    topology::{
        Topology, VolumeServer,
        addresses::{find_holder, find_servers, no_such_volume},
        corruption::{has_unlisted_needles, named_files},
    },
    volume_layout::former_replicas::{is_verifying_move, unrepaired_keys, verification},
};
use dulse_master_raft::cluster_state::{ClusterState, Command, Move, desired::DesiredChange};
use dulse_shared::{
    id::{ServerId, VolumeId},
    plural::counted,
    wire::{
        Code, CopiesChanged, DiskType, Problem, ShardId, VolumeConfig, VolumeState,
        verification::VerificationProgress,
    },
};

use super::response::completed;

/// The result of a balance that has nothing to move.
pub(super) const BALANCED: &str =
    "the volume servers are balanced: no move would help, or their usage is within 5 %";

/// Starts to move one replica, unless that move is under way or done.
pub(crate) async fn move_replica(
    cluster: &Cluster,
    id: VolumeId,
    from: Option<&str>,
    to: &str,
) -> Result<CopiesChanged, Problem> {
    let from = from.map(|name| cluster.server_name(name));
    let to = cluster.server_name(to);
    // Until the move has begun, the volume would take back the disk type of its replicas.
    let _alone = cluster.decisions.lock().await;
    let (moved, is_recalled, disk) = cluster.read(|state, topology| {
        let moved = choose(state, topology, id, from, to)?;
        let target = find_target(state, topology, id, to)?;
        // Moving a replica back to the source of its current move cancels that move.
        let is_leaving = state.moves.get(&id).is_some_and(|leaving| leaving.from == target);
        let disk = moved.and_then(|it| other_disk_type(topology, state.volume(id)?, it.to));
        Ok::<_, Problem>((moved, moved.is_none() && is_leaving, disk))
    })?;
    if is_recalled {
        *cluster.convergence.cancelled_move.lock() = Some(id);
    }
    let mut result = describe_move(id, to, moved.is_some());
    if let Some(disk) = disk {
        result.done += &format!(", and its disk type becomes {}", disk.0);
        cluster.log.propose_desired(DesiredChange::SetDisk { volumes: vec![id], disk }).await?;
    }
    if moved.is_some() || is_recalled {
        begin(cluster, vec![(id, moved)]).await?;
    }
    Ok(result)
}

/// The type of all disks of `target`, if it is not the volume's.
fn other_disk_type(
    topology: &Topology,
    config: &VolumeConfig,
    target: ServerId,
) -> Option<DiskType> {
    let (first, others) = topology.server(target)?.dirs.split_first()?;
    let is_other = first.disk != config.disk && others.iter().all(|dir| dir.disk == first.disk);
    (is_other && config.coding.is_none()).then(|| first.disk.clone())
}

/// Reports the progress of a move. Fails if it has ended without a replica on its target, or with files
/// of which no member has an intact copy.
pub(crate) fn move_progress(
    cluster: &Cluster,
    id: VolumeId,
    to: &str,
) -> Result<CopiesChanged, Problem> {
    let to = cluster.server_name(to);
    cluster.read(|state, topology| {
        let config = state.volume(id).ok_or_else(|| no_such_volume(id))?;
        let target = find_target(state, topology, id, to)?;
        let moved = state.moves.get(&id).filter(|moved| moved.to == target);
        if let Some(moved) = moved
            && let Some(files) = unrepaired_files(state, topology, config, moved)
        {
            let message = format!(
                "{to} has a replica of volume {id}, but no replica in service has an intact copy of \
                 {files}. {} keeps its old one, which repairs them if it can be read again: see \
                 `dulse status`",
                topology.name_of(moved.from)
            );
            return Err(Problem::new(Code::Conflict, message));
        }
        let cause = match moved {
            Some(moved) if topology.live_report(moved.from, id).is_some() => {
                let mut result = describe_move(id, to, true);
                result.done += &with_figures(cluster.progress.figures().moves);
                if is_verifying_move(state, topology, id) {
                    result.done += "; the volume is verified before the old replica is removed";
                } else if verification(topology, config) == Some(VerificationProgress::Stalled) {
                    result.done += "; the volume cannot be verified: see `dulse status`";
                }
                return Ok(result);
            }
            _ if config.has_member(target) => return Ok(describe_move(id, to, false)),
            Some(_) => "the source server has no usable replica",
            None => "the move was cancelled, or that server could not take the replica",
        };
        let message = format!(
            "volume {id} has not moved to {to}, because {cause}: repeat this command to try again"
        );
        Err(Problem::new(Code::Conflict, message))
    })
}

/// Names the files for which the source of a move keeps its replica, although it cannot repair them.
fn unrepaired_files(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    moved: &Move,
) -> Option<String> {
    let (source, _) = topology.live_report(moved.from, config.id)?;
    let keys = unrepaired_keys(state, topology, config, source);
    let files: Vec<_> = keys.into_iter().map(|key| (config.id, key)).collect();
    (config.state == VolumeState::Writable && !files.is_empty())
        .then(|| named_files(&files, has_unlisted_needles(topology, config)))
}

fn describe_move(id: VolumeId, to: &str, is_under_way: bool) -> CopiesChanged {
    if !is_under_way {
        return completed(format!("{to} has a replica of volume {id}"));
    }
    let summary = format!("moving a replica of volume {id} to {to}");
    CopiesChanged { left: 1, ..completed(summary) }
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
    if let Some(reason) = unfinished_move(state, topology, config) {
        return refused(format!("cannot move volume {id}: {reason}"));
    }
    let moved = Move { from, to: target };
    match why_not_there(state, topology, config, &moved) {
        Some(reason) => refused(format!("cannot move volume {id} to {to}: {reason}")),
        None => Ok(Some(moved)),
    }
}

/// Why the target of a move cannot take the replica, if it cannot.
fn why_not_there(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    moved: &Move,
) -> Option<String> {
    let disk = other_disk_type(topology, config, moved.to).unwrap_or_else(|| config.disk.clone());
    let own = &config.disk.0;
    // The volume could not be repaired in its new type, which might also become the default.
    let needed = config.placement.copies();
    if disk != config.disk && server_count(state, topology, &disk) < needed {
        return Some(format!(
            "its disk type would become {}, and its replication needs {needed} servers of that type",
            disk.0
        ));
    }
    if topology.server(moved.to).is_some_and(|it| it.dirs.iter().all(|dir| dir.disk != disk)) {
        return Some(format!("the server has no disk of type {own}"));
    }
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    let target = finder.find(&VolumeConfig { disk, ..config.clone() }, Some(moved), |_| false);
    (target == ReplicaTarget::Nowhere).then(|| {
        format!(
            "the server lacks free space, still has an old replica, is draining, or would violate \
             replica placement {}",
            config.placement
        )
    })
}

/// Why the volume's last move stands in the way of another, if it does. Only the record of that move
/// keeps its source's replica from becoming a member again.
fn unfinished_move(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
) -> Option<String> {
    let old = state.moves.get(&config.id)?;
    if config.has_member(old.from) || is_move_complete(old, config, state, topology) {
        return None;
    }
    let source = topology.name_of(old.from);
    Some(if unrepaired_files(state, topology, config, old).is_some() {
        format!(
            "{source} keeps its replica from an earlier move, because some files have no intact \
             copy; upload those again or delete them, or drain that server and stop it"
        )
    } else if is_verifying_move(state, topology, config.id) {
        format!("{source} keeps its old replica until the volume is verified; wait for that")
    } else {
        format!(
            "{source} has not yet deleted its replica from an earlier move; start that server, or \
             remove it with `dulse cluster forget`"
        )
    })
}

/// Starts to balance the servers. That may take several rounds of moves, and [`continue_balance`]
/// starts the later ones.
pub(crate) async fn balance(cluster: &Cluster, is_dry_run: bool) -> Result<CopiesChanged, Problem> {
    if !is_dry_run {
        *cluster.convergence.cancelled_move.lock() = None;
        if cluster.log.desired().has_inherited() {
            cluster.log.propose_desired(DesiredChange::ReleaseInherited).await?;
        }
    }
    balance_round(cluster, is_dry_run).await
}

/// Reports the progress of a balance, and starts its next round if one is due. Fails once an
/// operator has cancelled a move.
pub(crate) async fn continue_balance(cluster: &Cluster) -> Result<CopiesChanged, Problem> {
    let cancelled = *cluster.convergence.cancelled_move.lock();
    if let Some(id) = cancelled {
        let message = format!(
            "the move of volume {id} was cancelled, so this balance starts no further moves: start \
             another one to continue"
        );
        return Err(Problem::new(Code::Conflict, message));
    }
    balance_round(cluster, false).await
}

/// Reports the moves that are under way. If there are none, starts those that would help.
async fn balance_round(cluster: &Cluster, is_dry_run: bool) -> Result<CopiesChanged, Problem> {
    let survey = cluster.coding.survey();
    let (under_way, planned) = cluster.read(|state, topology| {
        // A source that keeps its replica for another reason may do so for ever.
        let counts = |(id, moved): &(&VolumeId, &Move)| {
            state.has_member(**id, moved.from) || is_verifying_move(state, topology, **id)
        };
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
            "moving {}{}",
            counted(under_way, "replica"),
            with_figures(cluster.progress.figures().moves)
        );
        return Ok(CopiesChanged {
            left: if is_dry_run { 0 } else { under_way },
            ..completed(summary)
        });
    }
    if planned.is_empty() {
        return Ok(
            balance_shards(cluster, is_dry_run).unwrap_or_else(|| completed(BALANCED.to_owned()))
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
        let figures = with_figures(cluster.progress.figures().moves);
        return Some(CopiesChanged {
            left,
            ..completed(format!("moving {}{figures}", counted(under_way, "shard")))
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_master_core::testing::{InMemoryLog, heartbeat, plain_layout, report, server};
    use dulse_shared::{
        clock::Clock,
        wire::{Incarnation, VolumeReport},
    };

    use super::*;

    const SOURCE: &str = "127.0.0.1:8081";
    const TARGET: &str = "127.0.0.1:8082";

    /// Server 1 has two volumes of 10 GiB, and server 2 has none.
    fn unbalanced() -> Cluster {
        let log = Arc::new(InMemoryLog::founded(true));
        let layout = plain_layout();
        log.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: layout.placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1))]; 2],
        });
        let cluster = Cluster::new(log, Some(30 << 30), Clock::manual(1));
        let large = |n| VolumeReport { size_bytes: 10 << 30, live_needles: 1, ..report(n) };
        for beat in [heartbeat(1, vec![large(1), large(2)]), heartbeat(2, Vec::new())] {
            cluster
                .update_topology(|topology, now| ((), topology.receive(beat, now).unwrap().change));
        }
        cluster
    }

    fn moving(cluster: &Cluster) -> Vec<VolumeId> {
        cluster.log.read(|state| state.moves.keys().copied().collect())
    }

    #[tokio::test]
    async fn neither_a_balance_nor_a_move_is_started_again_by_asking_for_its_progress() {
        let cluster = unbalanced();
        assert_eq!(balance(&cluster, false).await.unwrap().left, 1);
        let id = moving(&cluster)[0];
        assert_eq!(continue_balance(&cluster).await.unwrap().left, 1);
        assert_eq!(move_progress(&cluster, id, TARGET).unwrap().left, 1);

        move_replica(&cluster, id, None, SOURCE).await.unwrap();
        let ended = continue_balance(&cluster).await.unwrap_err();
        assert!(ended.message.contains("starts no further moves"), "{ended:?}");
        assert_eq!(move_progress(&cluster, id, TARGET).unwrap_err().code, Code::Conflict);
        assert_eq!(moving(&cluster), []);

        assert_eq!(balance(&cluster, false).await.unwrap().left, 1);
        assert_eq!(continue_balance(&cluster).await.unwrap().left, 1);
    }

    #[tokio::test]
    async fn the_progress_of_a_finished_move_does_not_cancel_the_next_one() {
        let cluster = unbalanced();
        let id = report(1).id;
        move_replica(&cluster, id, None, TARGET).await.unwrap();
        assert_eq!(move_progress(&cluster, id, SOURCE).unwrap().left, 0);
        assert_eq!(moving(&cluster), [id]);
    }
}
