//! Explains why a drain cannot move a server's replicas, and how to unblock it. The functions are
//! pure.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_core::{
    health::repairs::{REMOVE_CAUSE, with_disk_type},
    placement::{ServerCapacity, TargetFinder, capacities, place_replica},
    plan::disk_types::{DiskTypes, Fallback, Patience},
    topology::{
        Topology, VolumeServer,
        failed_copies::{failed_copy, stuck_copy},
        has_healthy_replica,
    },
};
use dulse_master_raft::{cluster_state::ClusterState, finding::named};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{VolumeConfig, VolumeState},
};

/// Returns one message for each cause that blocks the drain of `server`, with the affected volumes.
/// `server` must be marked as leaving.
pub(super) fn obstacles(
    state: &ClusterState,
    topology: &Topology,
    server: ServerId,
    patience: Patience,
) -> Vec<String> {
    let types = DiskTypes::new(state, topology, patience);
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    let mut volumes: BTreeMap<String, Vec<VolumeId>> = BTreeMap::new();
    for config in state.configs().filter(|config| config.has_member(server)) {
        let cause = if !topology.has_replica(config) && !state.unmade.contains(&config.id) {
            "no running server has a replica: start the server".to_owned()
        } else if has_only_failed_replicas(topology, config) {
            "it has no replica without a fault: correct that as `dulse status` says".to_owned()
        } else if needs_target(state, topology, config) && !finder.has_target(config) {
            match types.fallback(config).map(|fallback| types.remedy(config, fallback)) {
                Some(Some((remedy, _))) => remedy,
                Some(None) => continue,
                None => why_no_target(state, topology, config),
            }
        } else if let Some(cause) = stuck_copy(topology, config) {
            format!("{cause}: {REMOVE_CAUSE}")
        } else {
            continue;
        };
        volumes.entry(cause).or_default().push(config.id);
    }
    let message = |(cause, ids)| format!("{} cannot move, because {cause}", named(ids));
    volumes.into_iter().map(message).collect()
}

/// Names the volumes that take the default disk type, because `servers` are drained.
pub(super) fn type_changes(
    state: &ClusterState,
    topology: &Topology,
    servers: &[ServerId],
    patience: Patience,
) -> Option<String> {
    let mut drained = state.clone();
    drained.leaving.extend(servers);
    let types = DiskTypes::new(&drained, topology, patience);
    let held = state.configs().filter(|it| servers.iter().any(|server| it.has_member(*server)));
    let changed = held.filter(|config| types.fallback(config) == Some(Fallback::Now));
    let (ids, disks): (Vec<VolumeId>, BTreeSet<&str>) =
        changed.map(|it| (it.id, &*it.disk.0)).unzip();
    (!ids.is_empty()).then(|| {
        format!(
            "the disk type of {} changes to {}, because no other server of type {} can take a replica",
            named(ids),
            types.default.0,
            Vec::from_iter(disks).join(" or ")
        )
    })
}

fn has_only_failed_replicas(topology: &Topology, config: &VolumeConfig) -> bool {
    topology.has_replica(config)
        && topology.reports_of(config).all(|(server, _)| !has_healthy_replica(server, config.id))
}

/// Whether a server has yet to be found for one of the volume's replicas. A server that is chosen
/// already, or that has a replica which can catch up, would not pass as a new target.
fn needs_target(state: &ClusterState, topology: &Topology, config: &VolumeConfig) -> bool {
    let is_under_way = matches!(config.state, VolumeState::Repairing { .. })
        || state.moves.get(&config.id).is_some_and(|moved| config.has_member(moved.from));
    let can_join = |server: &&VolumeServer| {
        server.volumes.get(&config.id).is_some_and(|report| {
            report.epoch <= config.epoch
                && (&report.collection, report.ttl) == (&config.collection, config.ttl)
        })
    };
    let mut staying: BTreeSet<ServerId> = config.members.iter().map(|it| it.server).collect();
    staying.extend(topology.alive().filter(can_join).map(|server| server.id));
    staying.retain(|server| !state.leaving.contains(server));
    !is_under_way && staying.len() < config.log_copies()
}

/// Explains why no server can take a replica of the volume, by relaxing one placement constraint
/// after another.
fn why_no_target(state: &ClusterState, topology: &Topology, config: &VolumeConfig) -> String {
    if let Some(failure) = failed_copy(topology, config) {
        return format!("{failure}: {REMOVE_CAUSE}");
    }
    let mut targets = capacities(topology, state, &config.disk).unwrap_or_default();
    targets.retain(|capacity| config.holders().all(|holder| holder.server != capacity.server));
    if targets.is_empty() {
        let disk = with_disk_type(topology, &config.disk);
        return format!("no running server{disk} is without a replica: add or start one");
    }
    let mut staying: Vec<&VolumeServer> =
        topology.reports_of(config).map(|(server, _)| server).collect();
    staying.retain(|server| !state.leaving.contains(&server.id));
    let bytes = topology.largest_replica_bytes(config);
    let fits = |relax: fn(&mut ServerCapacity)| {
        let mut targets = targets.clone();
        targets.iter_mut().for_each(relax);
        place_replica(config.placement, &staying, &mut targets, bytes, |_| true).is_some()
    };
    let has_files = |capacity: &ServerCapacity| {
        topology.server(capacity.server).is_some_and(|server| server.has_unusable_files(config.id))
    };
    if !config.has_stubs()
        && !fits(|capacity| (capacity.free_slots, capacity.new_replica_bytes) = (1, u64::MAX))
    {
        format!(
            "replication {} allows none of the other servers: add one on another machine, in the \
             rack and data center of the drained server",
            config.placement
        )
    } else if targets.iter().all(has_files) {
        "the other servers have unusable files of the same id: see `dulse status`".to_owned()
    } else if !fits(|_| ()) && fits(|capacity| capacity.free_slots = 1) {
        "no other server has a free volume slot: raise --max-volumes, or add a volume server"
            .to_owned()
    } else {
        "no other server has capacity: add a volume server, or free disk space".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use dulse_master_core::testing::{dir, heartbeat, plain_layout, report, server};
    use dulse_master_raft::cluster_state::{Command, Move};
    use dulse_shared::{
        clock::BootTime,
        wire::{DirReport, Heartbeat, Incarnation, VolumeReport},
    };

    use super::*;

    /// Volume 1 has replicas on servers 1 and 2, and server 1 is drained.
    fn obstacle(third: Option<Heartbeat>) -> String {
        obstacle_during(None, third)
    }

    fn obstacle_during(moved: Option<Move>, third: Option<Heartbeat>) -> String {
        let mut state = ClusterState::default();
        let layout = plain_layout();
        let placement = "001".parse().unwrap();
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        state.apply(&Command::DrainServer { server: server(1), is_leaving: true });
        state.apply(&Command::MoveCopies { volumes: vec![(report(1).id, moved)] });
        let mut topology = Topology::default();
        let holder = |n| heartbeat(n, vec![VolumeReport { placement, ..report(1) }]);
        for heartbeat in [holder(1), holder(2)].into_iter().chain(third) {
            topology.receive(heartbeat, BootTime::default()).unwrap();
        }
        obstacles(&state, &topology, server(1), Patience::default()).concat()
    }

    #[test]
    fn a_volume_whose_target_is_chosen_or_has_its_files_meets_no_obstacle() {
        assert_eq!(obstacle(Some(heartbeat(3, vec![report(1)]))), "");
        let moved = Move { from: server(1), to: server(3) };
        let filled = Heartbeat { dirs: vec![dir(1, 1)], ..heartbeat(3, Vec::new()) };
        assert_eq!(obstacle_during(Some(moved), Some(filled)), "");
        let of_other_kind = VolumeReport { ttl: "1d".parse().unwrap(), ..report(1) };
        assert_ne!(obstacle(Some(heartbeat(3, vec![of_other_kind]))), "");
    }

    #[test]
    fn a_drain_that_cannot_proceed_names_the_limit_that_stops_it() {
        let empty = || heartbeat(3, Vec::new());
        let full = DirReport { free_bytes: 0, is_low: true, ..dir(8, 0) };
        assert_eq!(obstacle(Some(empty())), "");
        for (third, cause) in [
            (None, "volume 1 cannot move, because no running server is without a replica"),
            (
                Some(Heartbeat { data_center: "other".into(), ..empty() }),
                "replication 001 allows none",
            ),
            (Some(Heartbeat { dirs: vec![dir(1, 1)], ..empty() }), "raise --max-volumes"),
            (Some(Heartbeat { dirs: vec![full], ..empty() }), "free disk space"),
        ] {
            let obstacle = obstacle(third);
            assert!(obstacle.contains(cause), "{cause} in {obstacle}");
        }
    }
}
