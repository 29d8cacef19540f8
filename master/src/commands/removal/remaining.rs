//! Refuses a drain that would leave too few servers for the replicas, and names the one step that
//! allows it. The functions are pure.

use std::collections::BTreeMap;

use dulse_master_core::{
    placement::{default_disk, is_forgotten, takes_volumes},
    topology::{Topology, VolumeServer},
};
use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::ServerId,
    shell::ShellCommand,
    wire::{Code, DiskType, Problem},
};

/// Fails unless enough other servers, with the right disks, remain to take the replicas that
/// `servers` hold.
pub(super) fn check_others(
    state: &ClusterState,
    topology: &Topology,
    servers: &[ServerId],
    address: &str,
) -> Result<(), Problem> {
    let refused = |why| Err(Problem::new(Code::Conflict, format!("cannot drain {address}: {why}")));
    let others: Vec<&VolumeServer> = topology
        .servers()
        .filter(|it| !servers.contains(&it.id) && !is_forgotten(state, topology, it.id))
        .collect();
    if servers.len() > 1 && !others.iter().any(|other| takes_volumes(state, other)) {
        let urls: Vec<String> = servers.iter().map(|server| topology.name_of(*server)).collect();
        return refused(format!(
            "no volume server would remain; add one first, or name a single one of {}",
            urls.join(", ")
        ));
    }
    let mut drained = state.clone();
    drained.leaving.extend(servers);
    let default = default_disk(topology, &drained);
    let mut needed = BTreeMap::<[&DiskType; 2], usize>::new();
    for config in state.configs().filter(|it| servers.iter().any(|server| it.has_member(*server))) {
        let fallback = if config.coding.is_some() { &config.disk } else { &default };
        let replicas = needed.entry([&config.disk, fallback]).or_default();
        *replicas = config.placement.copies().max(*replicas);
    }
    let mut shortages = needed.into_iter().filter_map(|([disk, fallback], count)| {
        shortage(state, &others, &[disk], count)?;
        shortage(state, &others, &[disk, fallback], count)
    });
    shortages.next().map_or(Ok(()), refused)
}

/// Explains why `others` cannot hold this many replicas on disks of these types, if they cannot. The
/// message names the first type.
fn shortage(
    state: &ClusterState,
    others: &[&VolumeServer],
    disks: &[&DiskType],
    replicas: usize,
) -> Option<String> {
    let disk = *disks.first()?;
    // A server that has not reported may have any disk.
    let (suited, unsuited): (Vec<&VolumeServer>, Vec<&VolumeServer>) = others
        .iter()
        .partition(|it| it.seq == 0 || it.dirs.iter().any(|dir| disks.contains(&&dir.disk)));
    let remaining = suited.iter().filter(|other| takes_volumes(state, other)).count();
    if remaining >= replicas {
        return None;
    }
    let (kind, flag) = if unsuited.is_empty() && *disk == DiskType::default() {
        (String::new(), String::new())
    } else {
        let option = ShellCommand::only_option("--dir", format!("DIR:{}", disk.0));
        (format!(" with a disk of type {}", disk.0), format!(" with `{option}`"))
    };
    let cause = if remaining == 0 {
        format!("it is the only volume server{kind} in service, so its data has nowhere to go")
    } else {
        format!(
            "{replicas} replicas need {replicas} volume servers{kind}, but only {remaining} would remain"
        )
    };
    // A server that was replaced at its address cannot simply be started.
    let is_replaced = |server: &VolumeServer| {
        !server.is_alive && others.iter().any(|other| other.is_alive && other.url == server.url)
    };
    let unused = suited.iter().filter(|it| !takes_volumes(state, it) && !is_replaced(it));
    let step = match unused.min_by_key(|other| (state.leaving.contains(&other.id), !other.is_alive))
    {
        Some(other) if !state.leaving.contains(&other.id) => {
            format!("bring {} back first", other.url)
        }
        // With a server left, the operator may be shrinking the cluster on purpose.
        Some(other) if other.is_alive && remaining == 0 => {
            format!("cancel the drain of {} first", other.url)
        }
        _ if remaining == 0 => format!("add one{flag} first"),
        _ => format!(
            "add one{flag} first, or lower the replication with `dulse cluster set-replication`, \
             and that of a collection which has its own with `dulse collection replication`"
        ),
    };
    Some(format!("{cause}; {step}"))
}

#[cfg(test)]
mod tests {
    use dulse_master_core::testing::{dir, heartbeat, plain_layout, server};
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::BootTime,
        wire::{DirReport, Heartbeat, Incarnation},
    };

    use super::*;

    /// Why server 1 cannot be drained, if it has the only volume, and the servers have these disks.
    fn refusal(disks: &[&str], leaving: Option<u128>) -> Option<String> {
        let layout = plain_layout();
        let mut state = ClusterState::default();
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: layout.placement,
            ttl: layout.ttl,
            disk: DiskType(disks[0].to_owned()),
            members: vec![vec![(server(1), Incarnation(1))]],
        });
        state.leaving.extend(leaving.map(server));
        let mut topology = Topology::default();
        for (n, disk) in (1..).zip(disks) {
            let dirs = vec![DirReport { disk: DiskType((*disk).to_owned()), ..dir(8, 0) }];
            let heartbeat = Heartbeat { dirs, ..heartbeat(n, Vec::new()) };
            topology.receive(heartbeat, BootTime::default()).unwrap();
        }
        check_others(&state, &topology, &[server(1)], "a").err().map(|problem| problem.message)
    }

    #[test]
    fn the_refusal_to_drain_the_only_server_names_that_cause_and_one_step() {
        assert_eq!(
            refusal(&["hdd"], None).unwrap(),
            "cannot drain a: it is the only volume server in service, so its data has nowhere to go; \
             add one first"
        );
        let beside_drained = refusal(&["hdd", "hdd"], Some(2)).unwrap();
        assert!(beside_drained.ends_with("; cancel the drain of 127.0.0.1:8082 first"));
    }

    #[test]
    fn the_only_server_of_its_disk_type_is_drained_to_another_type() {
        assert_eq!(refusal(&["ssd", "hdd"], None), None);
        assert_eq!(refusal(&["hdd", "ssd"], None), None);
    }
}
