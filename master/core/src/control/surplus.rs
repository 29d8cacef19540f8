//! Finds the replicas that their volumes no longer need. Does no I/O.

use std::collections::BTreeSet;

use dulse_master_raft::cluster_state::{ClusterState, marks::Marks};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{
        Epoch, ForeignVolume, VolumeReport, VolumeState,
        replicas::SurplusReplica,
        verification::{VerificationOrders, VerificationProgress},
    },
};

use crate::{
    topology::{Topology, VolumeServer, contradiction::is_removable, has_healthy_replica},
    volume_layout::{
        Layouts,
        former_replicas::{has_former_replica, verification},
    },
};

/// The maximum number of surplus replicas in one heartbeat response. A server removes only a few at
/// a time.
const MAX_SURPLUS: usize = 64;

/// Builds the order to remove one of the [`surplus_replicas`], naming a healthy member to compare
/// it with. `None` if there is no such member.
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
    let mark = marks.for_config(config);
    let member = server.cluster_url.clone();
    Some(SurplusReplica { mark, epoch, member, digest: report.digest })
}

/// Whether a surplus replica may be moved to the trash only if the member has all its records. That
/// applies to unreplicated volumes: a sole member acknowledges whatever it has synced, so no extra
/// record can be assumed uncommitted. The source of a move is exempt, because the epoch that it
/// shares with its successor can leave it with uncommitted records.
pub(super) fn must_be_contained(state: &ClusterState, id: VolumeId, server: ServerId) -> bool {
    let is_unreplicated = state.volume(id).is_some_and(|config| config.placement.copies() == 1);
    is_unreplicated && !state.is_leaving(id, server)
}

/// The volumes that `server` is to verify and repair as a member.
pub(super) fn verification_orders(
    state: &ClusterState,
    topology: &Topology,
    layouts: &Layouts,
    server: ServerId,
) -> VerificationOrders {
    let mut volumes = Vec::new();
    let mut donors = BTreeSet::<ServerId>::new();
    for (id, servers) in &layouts.to_verify {
        if let Some(config) = state.volume(*id).filter(|config| config.has_member(server)) {
            volumes.push((*id, config.epoch));
            donors.extend(servers);
        }
    }
    let donors = donors.into_iter().filter_map(|id| topology.server(id));
    VerificationOrders { volumes, donors: donors.map(VolumeServer::as_neighbour).collect() }
}

/// The replicas that a server may remove, each with the epoch of that decision. Every command and loop
/// that ends a membership leaves the removal to this function.
/// - A non-member's, once the first member is verified and no member reports corruption, in the
///   current, writable epoch.
/// - One that lost its sidecar, while a member has a healthy replica to copy from. Its server has that
///   member scrubbed, and sets the replica aside if it is needed.
pub(super) fn surplus_replicas(
    state: &ClusterState,
    topology: &Topology,
    server: &VolumeServer,
    unsettled: &[&VolumeReport],
) -> Vec<(VolumeId, Epoch)> {
    // An unreadable member is not repaired but replaced, which this replica must not hold up.
    let awaits_repair = |member: &VolumeServer, replica: &VolumeReport| {
        let is_replaced = member.unreadable.contains(&replica.id)
            && state.volume(replica.id).and_then(|config| verification(topology, config))
                == Some(VerificationProgress::Intact);
        replica.has_bad_needles && !is_replaced
    };
    let is_surplus = |report: &&VolumeReport| {
        state.volume(report.id).is_some_and(|config| {
            let mut members = config.members.iter().map(|member| member.server);
            config.state == VolumeState::Writable
                && !config.has_member(server.id)
                && is_removable(config, report)
                && report.epoch == config.epoch
                && (!has_former_replica(state, topology, config, server)
                    || verification(topology, config)
                        .is_none_or(|progress| progress == VerificationProgress::Intact))
                && members.all(|member| {
                    // A needle that is corrupt on a member may be intact here. A report from an
                    // earlier epoch may predate the transfer that brought the corruption.
                    let member = topology.live_report(member, report.id);
                    member.is_some_and(|(server, replica)| {
                        replica.epoch >= config.epoch
                            && !awaits_repair(server, replica)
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
        unsettled.iter().copied().filter(is_surplus).map(|report| (report.id, report.epoch));
    let lost = server.foreign.iter().filter(is_lost).map(|foreign| (foreign.id, Epoch::default()));
    surplus.chain(lost).take(MAX_SURPLUS).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::Clock,
        net::heartbeat::ServerFacts,
        wire::{Incarnation, verification::Verification},
    };
    use futures_util::FutureExt;

    use super::*;
    use crate::{
        cluster::Cluster,
        control::heartbeat::{HeartbeatSender, receive},
        testing::{InMemoryLog, LIMIT, heartbeat, plain_layout, report_of, server, volume},
    };

    /// Whether server 3 may remove its replica of a volume whose members are servers 1 and 2. `second`
    /// edits the report of server 2.
    fn may_remove(verifications: Option<Vec<Verification>>, second: fn(&mut VolumeReport)) -> bool {
        let log = Arc::new(InMemoryLog::founded(true));
        let layout = plain_layout();
        log.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: "001".parse().unwrap(),
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        let cluster = Cluster::new(log, Some(LIMIT), Clock::manual(1));
        for n in 1..=3 {
            let mut report = cluster.read(|state, _| report_of(state.volume(volume(1)).unwrap()));
            report.live_needles = 1;
            if n == 2 {
                second(&mut report);
            }
            let beat = heartbeat(n, vec![report]);
            cluster
                .update_topology(|topology, now| ((), topology.receive(beat, now).unwrap().change));
        }
        let facts = ServerFacts { verifications, ..ServerFacts::default() };
        cluster.update_topology(|topology, _| ((), topology.note_replicas(server(1), &facts)));
        cluster.read(|state, topology| {
            let third = topology.server(server(3)).unwrap();
            surplus_replicas(state, topology, third, &cluster.unsettled(state, third))
                == [(volume(1), Epoch(1))]
        })
    }

    fn verified(epoch: u64, progress: VerificationProgress) -> Option<Vec<Verification>> {
        Some(vec![Verification { volume: volume(1), epoch: Epoch(epoch), progress }])
    }

    #[test]
    fn a_surplus_replica_stays_until_every_member_reports_no_corruption_in_this_epoch() {
        for verifications in [None, verified(1, VerificationProgress::Intact)] {
            assert!(may_remove(verifications.clone(), |_| {}));
            assert!(!may_remove(verifications.clone(), |report| report.has_bad_needles = true));
            assert!(!may_remove(verifications, |report| report.epoch = Epoch(0)));
        }
    }

    #[test]
    fn a_surplus_replica_stays_until_the_first_member_is_verified_in_this_epoch() {
        use VerificationProgress::{Corrupt, Intact, Running, Stalled};
        assert!(!may_remove(Some(Vec::new()), |_| {}));
        for (epoch, progress) in [(0, Intact), (1, Running), (1, Stalled), (1, Corrupt)] {
            assert!(!may_remove(verified(epoch, progress), |_| {}), "{epoch} {progress:?}");
        }
    }

    /// What the leader does about a replica of an unreplicated volume on a server that is not its member.
    #[derive(PartialEq, Debug, Default)]
    struct Treatment {
        is_sent_epoch: bool,
        lacks_lease: bool,
        is_surplus: bool,
        is_surplus_if_contained: bool,
        is_contradiction: bool,
    }

    fn treatment(is_leaving: bool, edit: fn(&mut VolumeReport)) -> Treatment {
        let log = Arc::new(InMemoryLog::founded(true));
        let layout = plain_layout();
        let run = Incarnation(1);
        log.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: layout.placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), run)]],
        });
        log.apply(&Command::RenewEpochs { server: server(1), run, volumes: vec![volume(1)] });
        log.apply(&Command::DrainServer { server: server(2), is_leaving });
        let cluster = Cluster::new(log, Some(LIMIT), Clock::manual(1));
        let mut report = cluster.read(|state, _| report_of(state.volume(volume(1)).unwrap()));
        report.live_needles = 1;
        let beat = |n, report| {
            let response =
                receive(&cluster, heartbeat(n, vec![report]), HeartbeatSender::default());
            response.now_or_never().unwrap().unwrap()
        };
        beat(1, report.clone());
        edit(&mut report);
        let response = beat(2, report);
        cluster.rebuild_if_stale();
        let has_lease = cluster.read(|state, topology| {
            let second = topology.server(server(2)).unwrap();
            cluster.leases.grant(
                state,
                second,
                &cluster.unsettled(state, second),
                cluster.clock.boot(),
            )
        });
        Treatment {
            is_sent_epoch: !response.answer.configs.is_empty(),
            lacks_lease: !has_lease,
            is_surplus: !response.orders.surplus_replicas.is_empty(),
            is_surplus_if_contained: !response.orders.surplus_if_contained.is_empty(),
            is_contradiction: !cluster.layouts().contradictions.is_empty(),
        }
    }

    #[test]
    fn a_second_replica_of_an_unreplicated_volume_is_compared_once_it_has_accepted_the_epoch() {
        let with_marks = |edit| treatment(false, edit);
        let fenced = Treatment { is_sent_epoch: true, lacks_lease: true, ..Treatment::default() };
        assert_eq!(with_marks(|report| report.epoch = Epoch(1)), fenced);
        let compared = Treatment { is_surplus_if_contained: true, ..Treatment::default() };
        assert_eq!(with_marks(|_| {}), compared);
        let moved = Treatment { is_surplus: true, ..Treatment::default() };
        assert_eq!(treatment(true, |_| {}), moved);

        let reported = Treatment { is_contradiction: true, ..Treatment::default() };
        assert_eq!(with_marks(|report| report.epoch = Epoch(3)), reported);
        let of_other_kind = |report: &mut VolumeReport| {
            report.epoch = Epoch(1);
            report.ttl = "1d".parse().unwrap();
        };
        assert_eq!(with_marks(of_other_kind), reported);
    }
}
