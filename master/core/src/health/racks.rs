//! Finds the servers that the replication settings cannot use, and the volumes whose replicas are
//! further apart than those settings allow.
//!
//! A server's rack or data center can change at any restart, so the check uses the current
//! locations rather than those at placement time.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use dulse_master_raft::{
    cluster_state::Move,
    finding::{Finding, Verdict, named},
};
use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    shell::ShellCommand,
    wire::{DirReport, DiskType, FindingCode, VolumeConfig},
};

use super::{Report, machines::move_command};
use crate::{
    coding::ClusterView,
    convergence::ServedLayout,
    placement::{
        ServerCapacity, Shortfall, capacities, eligible_servers, is_staying, place_replica,
        rack_sizes, satisfies, sites_of, takes_volumes,
    },
    plan::new_volumes::listed,
    topology::{Topology, VolumeServer},
};

/// The maximum number of volumes in one finding for which a correcting move is suggested.
const MAX_MOVES: usize = 10;

pub(super) fn examine(report: &mut Report, cluster_view: ClusterView<'_>, served: &[ServedLayout]) {
    examine_unused_servers(report, cluster_view, served);
    let ClusterView { state, topology } = cluster_view;
    // Shards have rules of their own, and a missing replica has its own finding.
    let complete = state.configs().filter(|config| {
        let copies = config.placement.copies();
        config.coding.is_none() && copies > 1 && config.members.len() == copies
    });
    let is_too_far = |config: &&VolumeConfig| {
        let servers = members(topology, config);
        servers.len() == config.members.len()
            && !satisfies(config.placement, &servers)
            && !Shortfall::of(config.placement, &sites_of(&servers), 0).breaks_placement()
    };
    let too_far: Vec<&VolumeConfig> = complete.filter(is_too_far).collect();
    report.extend(too_far_apart(cluster_view, &too_far));
}

/// Adds the findings for servers that get no new volumes, because their disk type, rack or data center
/// has too few servers for the replication. Servers that are merely down still count, so an outage
/// causes none.
fn examine_unused_servers(
    report: &mut Report,
    ClusterView { state, topology }: ClusterView<'_>,
    served: &[ServedLayout],
) {
    let of_collections = state.placements.values().copied();
    let placements: BTreeSet<ReplicaPlacement> =
        served.iter().map(|layout| layout.key.placement).chain(of_collections).collect();
    let disks: BTreeSet<&DiskType> =
        topology.alive().flat_map(|server| &server.dirs).map(|dir| &dir.disk).collect();
    let mut used = HashSet::<ServerId>::new();
    let mut rare_disks = Vec::new();
    for disk in disks {
        let racks = rack_sizes(topology, state, disk);
        let suited = || {
            topology
                .servers()
                .filter(|it| is_staying(state, topology, it.id) && topology.has_disk(it, disk))
        };
        for placement in &placements {
            used.extend(
                eligible_servers(*placement, &racks, suited()).iter().map(|server| server.id),
            );
        }
        if placements.iter().all(|placement| suited().count() < placement.copies()) {
            rare_disks.push(disk);
        }
    }
    // If no server is eligible, the check of uploads says so.
    if used.is_empty() {
        return;
    }
    let placements = Vec::from_iter(placements.iter().map(ToString::to_string)).join(" or ");
    let mut unused = BTreeMap::<String, Vec<String>>::new();
    for server in topology.alive().filter(|it| takes_volumes(state, it) && !used.contains(&it.id)) {
        let is_rare = server.dirs.iter().all(|dir| rare_disks.contains(&&dir.disk));
        let cause = match server.dirs.first().filter(|_| is_rare) {
            Some(DirReport { disk: DiskType(disk), .. }) => format!(
                "too few servers have a disk of type {disk} for replication {placements}: add one with \
                 `{}`, or give these disks the type of the others",
                ShellCommand::only_option("--dir", format!("DIR:{disk}"))
            ),
            None => format!(
                "too few servers of the same disk type share the rack or data center for replication \
                 {placements}: correct --rack or --data-center, add servers there, or change the \
                 replication"
            ),
        };
        unused.entry(cause).or_default().push(server.url.clone());
    }
    for (cause, urls) in unused {
        let sentence = format!("no new volume is placed on {}, because {cause}", listed(urls));
        report.find(FindingCode::ServerUnused, sentence);
    }
}

/// The volume's members whose rack is known.
fn members<'a>(topology: &'a Topology, config: &VolumeConfig) -> Vec<&'a VolumeServer> {
    let servers = config.members.iter().filter_map(|member| topology.server(member.server));
    servers.filter(|server| !server.rack.is_empty()).collect()
}

fn too_far_apart(cluster_view: ClusterView<'_>, configs: &[&VolumeConfig]) -> Option<Finding> {
    if configs.is_empty() {
        return None;
    }
    let command = |config: &&VolumeConfig| {
        let Move { from, to } = correcting_move(cluster_view, config)?;
        let [from, to] = [from, to].map(|server| cluster_view.topology.name_of(server));
        Some(move_command(config.id, &from, &to))
    };
    let commands: Vec<_> = configs.iter().take(MAX_MOVES).filter_map(command).collect();
    let alternative = match commands.first() {
        Some(first) => format!("run `{first}` and likewise for any others"),
        None => "add a server where the replication needs one".to_owned(),
    };
    let sentence = format!(
        "replicas of {} are further apart than their replication asks, which limits where they are \
         repaired: correct the servers' --rack or --data-center, or {alternative}",
        named(configs.iter().map(|config| config.id).collect())
    );
    let finding = Finding::new(FindingCode::ReplicasMisplaced, sentence).with_commands(commands);
    Some(finding.at_most(Verdict::Healthy))
}

/// Finds a single replica move after which the volume satisfies its replication setting.
fn correcting_move(
    ClusterView { state, topology }: ClusterView<'_>,
    config: &VolumeConfig,
) -> Option<Move> {
    let mut capacities = capacities(topology, state, &config.disk).ok()?;
    let bytes = topology.largest_replica_bytes(config);
    let can_take = |capacity: &ServerCapacity| {
        topology.server(capacity.server).is_some_and(|server| {
            !server.volumes.contains_key(&config.id) && !server.has_unusable_files(config.id)
        })
    };
    config.members.iter().rev().find_map(|member| {
        let mut others = members(topology, config);
        others.retain(|server| server.id != member.server);
        let to = place_replica(config.placement, &others, &mut capacities, bytes, can_take)?;
        Some(Move { from: member.server, to })
    })
}
