//! Decides when a server that another has replaced at its address is forgotten. Does no I/O.
//!
//! Forgetting it only ends the wait for it, and gives up no volume. If its disk was merely not
//! mounted, the server enrolls again when it returns, and its replicas are compared like any others.
//! But the status no longer points to that disk, so the server must be known to have nothing that
//! the cluster lacks. A leader that has not heard from it, as after a restart or a restore, leaves
//! the decision to an operator.

use dulse_master_raft::cluster_state::{ClusterState, marks::Marks};
use dulse_shared::wire::{Member, VolumeConfig, VolumeReport};

use crate::{
    placement::is_forgotten,
    topology::{
        Topology, VolumeServer,
        contradiction::is_same_kind,
        replicas::{has_all_replicas, has_corrupt_member, has_current_replica},
    },
};

/// The replaced servers that nothing needs any more, each with its last run.
pub(super) fn servers_to_forget(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
    now_secs: u64,
) -> Vec<Member> {
    let is_due = |old: &&VolumeServer| {
        awaits_only_repairs(state, topology, marks, old)
            && state.awaited.get(&old.id).is_none_or(|until_secs| *until_secs <= now_secs)
            && state.configs().all(|it| !names(it, old) && has_all_replicas(topology, it))
    };
    let due = topology.servers().filter(is_due);
    due.map(|old| Member { server: old.id, run: old.incarnation }).collect()
}

/// Whether `old` was replaced, and has nothing that repairs cannot restore from running servers. It
/// is then forgotten once they are done.
pub(crate) fn awaits_only_repairs(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
    old: &VolumeServer,
) -> bool {
    is_replaced(state, topology, old)
        && has_only_redundant_files(state, topology, marks, old)
        && !marks.lost().any(|config| names(config, old))
        && state
            .configs()
            .filter(|config| names(config, old))
            .all(|config| has_current_replica(state, topology, config))
}

/// Whether a new server runs at the address of `old`, which is down and not forgotten yet.
pub(crate) fn is_replaced(state: &ClusterState, topology: &Topology, old: &VolumeServer) -> bool {
    !old.is_alive
        && !is_forgotten(state, topology, old.id)
        && topology.alive().any(|new| new.url == old.url)
        // The roster's entry is all that keeps a refused copy of the directory out of service.
        && !topology.copies.iter().any(|copy| copy.server == old.id)
}

/// Whether the server's last report is known, and lists only files of volumes that are deleted or in
/// service.
fn has_only_redundant_files(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
    old: &VolumeServer,
) -> bool {
    let is_superseded = |config: &VolumeConfig, report: &VolumeReport| {
        // A replica from before a reset, or from an epoch that restored masters have lost, may have
        // writes that the volume lacks.
        (marks.of(config.id).reset..=config.epoch).contains(&report.epoch)
            && is_same_kind(config, report)
            && !has_corrupt_member(topology, config)
    };
    let is_redundant = |report: &VolumeReport| match state.volume(report.id) {
        Some(config) => is_superseded(config, report),
        None => marks.is_deleted(state, report.id),
    };
    old.seq > 0
        && old.set_aside.is_empty()
        && old.foreign.is_empty()
        && old.unserved.is_empty()
        && old.volumes.values().all(is_redundant)
}

fn names(config: &VolumeConfig, server: &VolumeServer) -> bool {
    config.names(server.id)
        || config.has_shard_on(server.id)
        || config.holders().any(|holder| holder.server == server.id)
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::BootTime,
        net::heartbeat::ServerFacts,
        wire::{
            Epoch, Heartbeat, Incarnation,
            replicas::{ReplicaContents, SetAsideReplica},
        },
    };

    use super::*;
    use crate::testing::{foreign, heartbeat, plain_layout, report, server, volume};

    const RUN: Incarnation = Incarnation(1);

    /// Server 3 has replaced server 1, and volume 1 has been repaired on servers 2 and 3.
    struct Replacement {
        state: ClusterState,
        members: [u128; 2],
        old: Heartbeat,
        old_facts: ServerFacts,
        other: Heartbeat,
        new: Heartbeat,
    }

    fn is_forgotten_if(edit: impl FnOnce(&mut Replacement)) -> bool {
        let old = heartbeat(1, vec![report(1)]);
        let mut case = Replacement {
            state: ClusterState::default(),
            members: [2, 3],
            new: Heartbeat { url: old.url.clone(), ..heartbeat(3, vec![report(1)]) },
            other: heartbeat(2, vec![report(1)]),
            old,
            old_facts: ServerFacts::default(),
        };
        edit(&mut case);
        let layout = plain_layout();
        case.state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: "001".parse().unwrap(),
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![case.members.map(|n| (server(n), RUN)).to_vec()],
        });
        let mut topology = Topology::default();
        for heartbeat in [case.old, case.other, case.new] {
            topology.receive(heartbeat, BootTime::default()).unwrap();
        }
        topology.note_replicas(server(1), &case.old_facts);
        topology.declare_dead(server(1), RUN);
        let due = servers_to_forget(&case.state, &topology, &Marks::default(), 100);
        assert!(due.iter().all(|it| it.server == server(1)));
        !due.is_empty()
    }

    #[test]
    fn a_replaced_server_is_forgotten_once_every_volume_has_its_replicas_elsewhere() {
        assert!(is_forgotten_if(|_| {}));
        assert!(is_forgotten_if(|it| it.old.volumes.clear()));
        assert!(!is_forgotten_if(|it| it.new.url = "elsewhere:8080".to_owned()));
        assert!(!is_forgotten_if(|it| it.members = [1, 2]));
        assert!(!is_forgotten_if(|it| it.new.volumes.clear()));
        assert!(!is_forgotten_if(|it| it.state.awaited.extend([(server(1), 101)])));
    }

    #[test]
    fn a_replaced_server_stays_if_it_may_have_files_that_the_cluster_lacks() {
        let kept = SetAsideReplica {
            volume: volume(1),
            name: "1.1".to_owned(),
            path: "/data/set-aside/1.1".to_owned(),
            contents: ReplicaContents::default(),
            differences: None,
        };
        assert!(!is_forgotten_if(|it| it.old_facts.set_aside.push(kept)));
        assert!(!is_forgotten_if(|it| it.old.foreign.push(foreign(9, "000"))));
        assert!(!is_forgotten_if(|it| it.other.volumes[0].has_bad_needles = true));
        // Restored masters lack the latest volumes and epochs, and may never have heard from it.
        assert!(!is_forgotten_if(|it| it.old.volumes.push(report(2))));
        assert!(!is_forgotten_if(|it| it.old.volumes[0].epoch = Epoch(2)));
        assert!(!is_forgotten_if(|it| it.old.seq = 0));
    }
}
