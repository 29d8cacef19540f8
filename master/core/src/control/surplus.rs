//! Finds the replicas that their volumes no longer need. Pure.

use dulse_master_raft::cluster_state::{ClusterState, marks::Marks};
use dulse_protocol::replicas::SurplusReplica;
use dulse_shared::{
    id::VolumeId,
    wire::{Epoch, ForeignVolume, VolumeReport, VolumeState},
};

use crate::topology::{
    Topology, VolumeServer, contradiction::is_same_kind, has_healthy_replica,
    replicas::is_former_replica,
};

/// In one response. A server removes only a few at a time.
const MAX_SURPLUS: usize = 64;

/// The order to remove one of the [`surplus_replicas`], with the member to compare it with.
pub(super) fn removal_order(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
    (id, epoch): (VolumeId, Epoch),
) -> Option<SurplusReplica> {
    let config = state.volume(id)?;
    let mut members = topology.reports_of(config);
    let (server, report) =
        members.find(|(server, _)| has_healthy_replica(server, id) && !server.is_stale(config))?;
    let (mark, member) = (marks.for_config(config), server.cluster_url.clone());
    Some(SurplusReplica { mark, epoch, member, digest: report.digest })
}

/// The replicas that a server may remove, each with the epoch of that decision:
/// - a former member's, once all members report intact replicas in the current, writable epoch;
/// - one that lost its sidecar, while a member has a healthy replica to copy from.
pub(super) fn surplus_replicas(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
    server: &VolumeServer,
) -> Vec<(VolumeId, Epoch)> {
    let is_surplus = |report: &&VolumeReport| {
        state.volume(report.id).is_some_and(|config| {
            let mut members = config.members.iter().map(|member| member.server);
            config.state == VolumeState::Writable
                && !config.has_member(server.id)
                && is_former_replica(state, marks, config, server, report)
                && is_same_kind(config, report)
                && report.epoch == config.epoch
                && members.all(|member| {
                    // A needle that is corrupt on a member may be intact here. A report from an
                    // earlier epoch may predate the transfer that brought the corruption.
                    let member = topology.live_report(member, report.id);
                    member.is_some_and(|(server, replica)| {
                        replica.epoch >= config.epoch
                            && !replica.has_bad_needles
                            && !server.is_stale(config)
                            && has_healthy_replica(server, replica.id)
                    })
                })
        })
    };
    let is_lost = |foreign: &&ForeignVolume| {
        foreign.is_own
            && state.volume(foreign.id).is_some_and(|config| {
                let mut members = config.members.iter().map(|member| member.server);
                config.holders().any(|holder| holder.server == server.id)
                    && (&config.collection, config.ttl) == (&foreign.collection, foreign.ttl)
                    && members.any(|member| {
                        let replica = topology.live_report(member, foreign.id);
                        replica.is_some_and(|(server, replica)| {
                            has_healthy_replica(server, replica.id)
                        })
                    })
            })
    };
    let surplus =
        server.volumes.values().filter(is_surplus).map(|report| (report.id, report.epoch));
    let lost = server.foreign.iter().filter(is_lost).map(|foreign| (foreign.id, Epoch::default()));
    surplus.chain(lost).take(MAX_SURPLUS).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{clock::Clock, wire::Incarnation};

    use super::*;
    use crate::{
        cluster::Cluster,
        testing::{LIMIT, LoneLog, heartbeat, plain_layout, report_of, server, volume},
    };

    #[test]
    fn a_surplus_replica_stays_until_every_member_reports_no_corruption_in_this_epoch() {
        let (log, layout) = (Arc::new(LoneLog::founded(true)), plain_layout());
        log.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: "001".parse().unwrap(),
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        let surplus = |second: fn(&mut VolumeReport)| {
            let cluster = Cluster::new(log.clone(), Some(LIMIT), Clock::manual(1));
            for n in 1..=3 {
                let mut report =
                    cluster.read(|state, _| report_of(state.volume(volume(1)).unwrap()));
                if n == 2 {
                    second(&mut report);
                }
                let beat = heartbeat(n, vec![report]);
                cluster.update_topology(|topology, now| {
                    ((), topology.receive(beat, now).unwrap().change)
                });
            }
            cluster.read(|state, topology| {
                surplus_replicas(
                    state,
                    topology,
                    &Marks::default(),
                    topology.server(server(3)).unwrap(),
                )
            })
        };
        assert_eq!(surplus(|_| {}), [(volume(1), Epoch(1))]);
        assert_eq!(surplus(|report| report.has_bad_needles = true), []);
        assert_eq!(surplus(|report| report.epoch = Epoch(0)), []);
    }
}
