//! Finds the replicas that a heartbeat response may have to act on, so that the others are not
//! visited twice a second.
//!
//! A replica is *settled* if it serves as a member in its volume's current epoch. It then needs no
//! configuration, renewal or removal, and does not stand in the way of its server's lease.

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::VolumeId,
    wire::{Condition, VolumeReport},
};

use super::server::{UnsettledReplicas, VolumeServer};

impl VolumeServer {
    /// The reports of the replicas that are not settled. `applied` must be the index of `state`.
    pub(crate) fn unsettled(&self, state: &ClusterState, applied: u64) -> Vec<&VolumeReport> {
        match self.unsettled.as_ref().filter(|known| known.applied == applied) {
            Some(known) => known.ids.iter().filter_map(|id| self.volumes.get(id)).collect(),
            None => self.volumes.values().filter(|it| !is_settled(self, state, it)).collect(),
        }
    }
}

/// Stores the result of [`VolumeServer::unsettled`], which holds until the state changes, or the
/// server's replicas or their epochs or conditions do.
pub(super) fn store_unsettled(server: &mut VolumeServer, state: &ClusterState, applied: u64) {
    let ids: Vec<VolumeId> = server.unsettled(state, applied).iter().map(|it| it.id).collect();
    server.unsettled = Some(UnsettledReplicas { applied, ids });
}

fn is_settled(server: &VolumeServer, state: &ClusterState, report: &VolumeReport) -> bool {
    state.volume(report.id).is_some_and(|config| {
        config.has_member(server.id)
            && config.epoch == report.epoch
            && !config.is_to_be_renewed(server.id, server.incarnation)
            && report.condition != Condition::Starting
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::Clock,
        wire::{Epoch, Heartbeat, Incarnation, Member},
    };
    use futures_util::FutureExt;

    use super::*;
    use crate::{
        cluster::Cluster,
        control::heartbeat::{HeartbeatSender, receive},
        testing::{InMemoryLog, LIMIT, heartbeat, plain_layout, report, server, volume},
    };

    #[test]
    fn a_settled_replica_is_visited_again_when_the_state_or_its_report_changes() {
        let log = Arc::new(InMemoryLog::founded(false));
        let layout = plain_layout();
        let member = Member { server: server(1), run: Incarnation(1) };
        log.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: layout.placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(member.server, member.run)]; 2],
        });
        let cluster = Cluster::new(log.clone(), Some(LIMIT), Clock::manual(1));
        let beat = |seq: u64, volumes| {
            let beat = Heartbeat { seq, since: seq - 1, ..heartbeat(1, volumes) };
            receive(&cluster, beat, HeartbeatSender::default()).now_or_never().unwrap().unwrap();
        };
        let unsettled = || -> Vec<u32> {
            cluster.read(|state, topology| {
                let reports = cluster.unsettled(state, topology.server(server(1)).unwrap());
                reports.iter().map(|report| report.id.as_u32()).collect()
            })
        };
        beat(1, vec![report(1), report(2)]);
        assert!(unsettled().is_empty());
        log.apply(&Command::RenewEpochs {
            server: member.server,
            run: member.run,
            volumes: vec![volume(2)],
        });
        assert_eq!(unsettled(), [2]);
        beat(2, Vec::new());
        assert_eq!(unsettled(), [2]);
        let starting = VolumeReport { condition: Condition::Starting, ..report(1) };
        beat(3, vec![starting, VolumeReport { epoch: Epoch(2), ..report(2) }]);
        assert_eq!(unsettled(), [1]);
        cluster.record_creation(member, report(3));
        assert_eq!(unsettled(), [1, 3], "volume 3 has been deleted meanwhile");
    }
}
