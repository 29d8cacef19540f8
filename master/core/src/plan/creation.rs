//! Finds the volumes whose creation was interrupted, and must be completed or abandoned.
//!
//! A volume is created again only until the masters have recorded its creation. If a server lacks
//! it later, a data directory may merely be unmounted, and an empty replacement would turn missing
//! data into deleted data.

use dulse_master_raft::cluster_state::{ClusterState, Deletion};
use dulse_shared::{
    id::VolumeId,
    wire::{Member, VolumeConfig},
};

use crate::{
    placement::is_to_be_created,
    topology::{Topology, VolumeServer},
};

/// A replica to create on a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Creation {
    pub(crate) config: VolumeConfig,
    pub(crate) member: Member,
    /// The server's cluster address, as `host:port`.
    pub(crate) cluster_url: String,
}

/// The volumes that all members have created, and whose creation is not yet recorded.
pub(crate) fn fully_created(state: &ClusterState, topology: &Topology) -> Vec<VolumeId> {
    let unmade = state.unmade.iter().filter_map(|id| state.volume(*id));
    let made = unmade.filter(|c| topology.reports_of(c).count() == c.members.len());
    made.map(|config| config.id).collect()
}

/// Plans the deletion of a new volume that one member has refused to create. `None` if any member
/// may hold a needle of it.
pub(crate) fn plan_abandonment(
    state: &ClusterState,
    topology: &Topology,
    id: VolumeId,
) -> Option<Deletion> {
    let config = state.volume(id).filter(|_| state.unmade.contains(&id))?;
    let is_empty = |member: &Member| {
        topology.server(member.server).filter(|server| server.is_alive).is_some_and(|server| {
            match server.volumes.get(&id) {
                Some(report) => report.was_never_written(),
                None => {
                    is_to_be_created(state, config, server)
                        && server.dirs.iter().all(|dir| dir.trouble.is_none())
                }
            }
        })
    };
    config.members.iter().all(is_empty).then_some(Deletion { id, epoch: config.epoch })
}

/// The creations that one volume needs on its live members.
pub(crate) fn creations_of(
    state: &ClusterState,
    config: &VolumeConfig,
    topology: &Topology,
) -> Vec<Creation> {
    let servers = config.members.iter().filter_map(|member| topology.server(member.server));
    let lacking = servers.filter(|server| is_to_be_created(state, config, server));
    let creation = |server: &VolumeServer| Creation {
        config: config.clone(),
        member: Member { server: server.id, run: server.incarnation },
        cluster_url: server.cluster_url.clone(),
    };
    lacking.map(creation).collect()
}

/// Returns up to `limit` pending replica creations.
///
/// A server with a failed directory is skipped, because the volume may be in that directory,
/// created too recently to have been recorded. So is a server with a hung disk, where each attempt
/// would block another thread.
pub(crate) fn plan_creations(
    state: &ClusterState,
    topology: &Topology,
    is_ready: impl Fn(&Creation) -> bool,
    limit: usize,
) -> Vec<Creation> {
    let has_all_dirs = |creation: &Creation| {
        let server = topology.server(creation.member.server);
        server.is_some_and(|server| {
            server.hung_disks() == 0 && server.dirs.iter().all(|dir| dir.trouble.is_none())
        })
    };
    let unmade = state.unmade.iter().filter_map(|id| state.volume(*id));
    let creations = unmade.flat_map(|config| creations_of(state, config, topology));
    creations.filter(has_all_dirs).filter(is_ready).take(limit).collect()
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::BootTime,
        wire::{Heartbeat, Incarnation, UnservedVolume},
    };

    use super::*;
    use crate::{
        placement::reserves_slot,
        testing::{heartbeat, plain_layout, report, server, volume},
    };

    fn state_and_topology(heartbeats: &[Heartbeat]) -> (ClusterState, Topology) {
        let key = plain_layout();
        let mut state = ClusterState::default();
        state.apply(&Command::CreateVolumes {
            collection: key.collection,
            placement: key.placement,
            ttl: key.ttl,
            disk: key.disk,
            members: vec![vec![(server(1), Incarnation(1))]],
        });
        let mut topology = Topology::default();
        for heartbeat in heartbeats {
            topology.receive(heartbeat.clone(), BootTime::default()).unwrap();
        }
        (state, topology)
    }

    fn planned(heartbeats: &[Heartbeat]) -> usize {
        let (state, topology) = state_and_topology(heartbeats);
        plan_creations(&state, &topology, |_| true, 9).len()
    }

    fn reserved(heartbeat: Heartbeat) -> bool {
        let (state, topology) = state_and_topology(&[heartbeat]);
        reserves_slot(&state, &state.volumes[&volume(1)], topology.server(server(1)).unwrap())
    }

    #[test]
    fn a_slot_is_reserved_for_a_pending_or_unserved_volume() {
        let without = heartbeat(1, vec![]);
        assert!(reserved(without.clone()), "it is about to be made");
        assert!(!reserved(heartbeat(1, vec![report(1)])), "it is among those that are counted");
        let unserved = vec![UnservedVolume {
            id: volume(1),
            collection: plain_layout().collection,
            reason: "damaged".to_owned(),
        }];
        assert!(reserved(Heartbeat { unserved, ..without }), "its files take room");
    }

    #[test]
    fn an_empty_volume_never_takes_the_place_of_one_that_may_have_held_needles() {
        let without = heartbeat(1, vec![]);
        let restarted = Heartbeat { incarnation: Incarnation(2), ..without.clone() };
        for interrupted in [&without, &restarted] {
            assert_eq!(planned(std::slice::from_ref(interrupted)), 1, "it was never made");
        }
        let (mut state, topology) = state_and_topology(&[heartbeat(1, vec![report(1)])]);
        let volumes = fully_created(&state, &topology);
        assert_eq!(
            (&volumes[..], plan_creations(&state, &topology, |_| true, 9).len()),
            (&[volume(1)][..], 0)
        );
        state.apply(&Command::NoteMade { volumes });
        let (_, topology) = state_and_topology(std::slice::from_ref(&restarted));
        assert_eq!(plan_creations(&state, &topology, |_| true, 9).len(), 0, "it was made once");

        let mut dirs = restarted.dirs.clone();
        dirs[0].trouble = Some("not mounted".to_owned());
        assert_eq!(planned(&[Heartbeat { dirs, ..restarted }]), 0, "it may lie there");
        let with = heartbeat(1, vec![report(1)]);
        let gone = vec![volume(1)];
        let withdrawn = Heartbeat { seq: 2, since: 1, gone, ..without.clone() };
        assert_eq!(planned(&[with, withdrawn]), 0, "it was there a moment ago");
        assert_eq!(planned(&[Heartbeat { stopping: true, ..without }]), 0);
    }
}
