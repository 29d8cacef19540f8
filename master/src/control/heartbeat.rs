//! Answering a volume server's heartbeat: take in its report, admit what it brought, tell it
//! what the masters agreed on.

use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    net::address::ServerAddress,
    wire::{
        Code, Condition, Epoch, ForeignVolume, Heartbeat, HeartbeatAnswer, Problem, RefusedVolume,
        VolumeConfig, VolumeReport, VolumeState,
    },
};
use futures_util::future::join_all;

use crate::{
    cluster::{Cluster, key_range::MAX_JUMP},
    cluster_state::{ClusterState, Command, Outcome},
    plan::admission::{Admission, plan_admission},
    topology::{
        Change, Received, Rejection, Topology, VolumeServer,
        contradiction::{is_same_kind, may_be_former_replica},
        has_healthy_replica,
    },
};

/// Volumes admitted on one heartbeat; the others on the following ones, twice a second.
const MAX_ADMISSIONS: usize = 64;
/// Configurations in one answer; the others go with the following ones.
const MAX_CONFIGS: usize = 4_096;
/// Epochs renewed on one heartbeat; the others on the following ones.
const MAX_RENEWED: usize = 16_384;
/// Deleted volumes named in one answer: a server takes a few at a time out of use.
const MAX_DELETED: usize = 64;
/// Contradictions named in one answer, for the status page of the server.
const MAX_CONTRADICTIONS: usize = 64;

/// Takes in a heartbeat and answers it.
pub(crate) async fn receive(
    cluster: &Cluster,
    heartbeat: Heartbeat,
) -> Result<HeartbeatAnswer, Problem> {
    let cluster_id = check_cluster(cluster, &heartbeat)?;
    let server = heartbeat.server;
    let received = cluster
        .update_topology(|topology, now| match topology.receive(heartbeat, now) {
            Ok(received) => (Ok(received), received.change),
            Err(rejection) => (Err(rejection), Change::None),
        })
        .map_err(rejected)?;
    let is_leader = cluster.log.leadership().is_leader;
    if is_leader {
        renew_epochs(cluster, server).await;
    }
    let foreign = match cluster.admissions.try_read() {
        Ok(_admissions) if is_leader => admit_foreign(cluster, server).await,
        _ => Admitted::default(),
    };
    Ok(build_response(cluster, cluster_id, server, is_leader, received, foreign))
}

/// The cluster's id, unless the server belongs to another one.
pub(crate) fn check_cluster(
    cluster: &Cluster,
    heartbeat: &Heartbeat,
) -> Result<ClusterId, Problem> {
    let cluster_id = cluster.cluster_id().inspect_err(|_| {
        if let Some(theirs) = heartbeat.cluster {
            cluster.log.hear_cluster(&address_of(heartbeat), theirs);
        }
    })?;
    match heartbeat.cluster {
        Some(other) if other != cluster_id => {
            let is_empty = cluster.read(|state, _| state.volumes.is_empty());
            Err(other_cluster(heartbeat, other, cluster_id, is_empty))
        }
        _ => Ok(cluster_id),
    }
}

fn build_response(
    cluster: &Cluster,
    cluster_id: ClusterId,
    server: ServerId,
    is_leader: bool,
    received: Received,
    foreign: Admitted,
) -> HeartbeatAnswer {
    let (mut configs, mut deleted, mut surplus) = (foreign.configs, Vec::new(), Vec::new());
    cluster.read(|state, topology| {
        if let Some(server) = topology.server(server) {
            configs.extend(newer_configs(state, server));
            // A follower may only not have heard yet of what was agreed on.
            if is_leader {
                deleted.extend(deleted_volumes(state, server));
                surplus = surplus_replicas(state, topology, server);
                let survey = cluster.coding.survey();
                let may_go =
                    |id| state.volume(id).is_some_and(|c| survey.may_drop_replica(c, server.id));
                surplus.retain(|(id, _)| may_go(*id));
            }
        }
    });
    configs.truncate(MAX_CONFIGS);
    let (layouts, mut refused) = (cluster.layouts(), foreign.refused);
    let contradictions =
        layouts.contradictions.iter().filter(|found| is_leader && found.server == server);
    refused.extend(
        contradictions
            .take(MAX_CONTRADICTIONS)
            .map(|found| RefusedVolume { id: found.volume, reason: found.to_string() }),
    );
    HeartbeatAnswer {
        cluster: cluster_id,
        is_leader,
        acknowledged: received.acknowledged,
        volume_size_limit_bytes: layouts.volume_size_limit_bytes,
        configs,
        refused,
        deleted,
        surplus,
        wall_ns: cluster.clock.wall_ns(),
        masters: cluster.log.masters(),
        keys_below: Some(cluster.log.read(|state| state.next_key).saturating_add(MAX_JUMP)),
        has_lease: is_leader && grant_lease(cluster, server),
    }
}

fn grant_lease(cluster: &Cluster, server: ServerId) -> bool {
    let now = cluster.clock.boot();
    cluster.log.may_grant_leases()
        && cluster.read(|state, topology| {
            topology.server(server).is_some_and(|server| cluster.leases.grant(state, server, now))
        })
}

/// Has a server that was started again go on with the volumes that it holds alone.
async fn renew_epochs(cluster: &Cluster, server: ServerId) {
    let command = cluster.read(|state, topology| {
        let known = topology.server(server)?;
        let run = known.incarnation;
        let is_due = |(id, report): &(&VolumeId, &VolumeReport)| {
            let Some(config) = state.volume(**id) else { return false };
            // The masters know less than the volume if an older state of theirs was put back.
            let is_behind = report.condition == Condition::Starting && report.epoch >= config.epoch;
            config.is_to_be_renewed(server, run) || (is_behind && config.is_written_alone(server))
        };
        let due = known.volumes.iter().filter(is_due);
        let volumes: Vec<VolumeId> = due.map(|(id, _)| *id).take(MAX_RENEWED).collect();
        (!volumes.is_empty()).then_some(Command::RenewEpochs { server, run, volumes })
    });
    let Some(command) = command else { return };
    match cluster.log.propose(command).await {
        Ok(_) => cluster.refresh(),
        // The next heartbeat tries again.
        Err(error) => tracing::warn!(
            "cannot renew the replication epochs of the volumes on server {server}, will \
             retry: {error}"
        ),
    }
}

/// Decides on all foreign volumes of a server and commits the admissions.
async fn admit_foreign(cluster: &Cluster, server: ServerId) -> Admitted {
    let mut admitted = Admitted::default();
    let commands = cluster.read(|state, topology| {
        let Some(server) = topology.server(server) else {
            return Vec::new();
        };
        let mut commands = Vec::new();
        for foreign in &server.foreign {
            match plan_admission(state, topology, server, foreign) {
                Admission::Admit(command) => commands.push(command),
                Admission::Admitted(config) => admitted.configs.push(config),
                Admission::Refused(refused) => admitted.refused.push(refused),
            }
        }
        commands.truncate(MAX_ADMISSIONS);
        commands
    });
    if commands.is_empty() {
        return admitted;
    }
    let configs = commit_admissions(cluster, commands).await;
    admitted.configs.extend(configs);
    cluster.refresh();
    admitted
}

/// A refusal here means that another server's copy came first: the next heartbeat is told so.
async fn commit_admissions(cluster: &Cluster, commands: Vec<Command>) -> Vec<VolumeConfig> {
    let outcomes = join_all(commands.into_iter().map(|command| cluster.log.propose(command)));
    let mut admitted = Vec::new();
    for outcome in outcomes.await {
        match outcome {
            Ok(Outcome::Volumes { configs }) => admitted.extend(configs),
            Ok(_) => {}
            Err(error) => {
                tracing::warn!("cannot import a volume into the cluster, will retry: {error}");
            }
        }
    }
    admitted
}

/// The server's address as people write it: with its cluster port, where that is not the usual one.
fn address_of(heartbeat: &Heartbeat) -> String {
    let port = heartbeat.cluster_url.rsplit_once(':').map_or("", |(_, port)| port);
    let address = format!("{}.{port}", heartbeat.url).parse::<ServerAddress>();
    address.map_or_else(|_| heartbeat.url.clone(), |address| address.to_string())
}

/// A master that has no volumes at all may be one that lost its directory, and founded anew.
fn other_cluster(
    heartbeat: &Heartbeat,
    theirs: ClusterId,
    ours: ClusterId,
    is_empty: bool,
) -> Problem {
    let url = &heartbeat.url;
    let loss = if is_empty {
        "; this master has no volumes: if it lost its data directory, run `dulse cluster recover \
         --from HOST:PORT` listing every running volume server (see docs/backup.md)"
    } else {
        ""
    };
    let message = format!(
        "volume server {url} belongs to cluster {theirs}, but this master belongs to cluster \
         {ours}: give the server a different data directory, or set --master to a master of its \
         own cluster{loss}"
    );
    Problem::new(Code::OtherCluster, message)
}

/// What became of a server's foreign volumes.
#[derive(Default)]
struct Admitted {
    configs: Vec<VolumeConfig>,
    refused: Vec<RefusedVolume>,
}

/// What a server serves in an older configuration than was agreed on. Members that have to agree with others
/// are told by `control::replication`, with what they need to find each other.
pub(crate) fn newer_configs(state: &ClusterState, server: &VolumeServer) -> Vec<VolumeConfig> {
    let newer = server.volumes.values().filter_map(|report| {
        let config = state.volume(report.id)?;
        let is_told = match config.has_member(server.id) {
            true => !config.is_shared(),
            false => may_be_former_replica(state, config, server.id, report),
        };
        (is_told && config.epoch > report.epoch).then(|| config.clone())
    });
    newer.collect()
}

/// Those of a server's volumes that were deleted, perhaps while it was away. Only the leader names
/// them: a master that is behind may not know that one was restored.
pub(crate) fn deleted_volumes(state: &ClusterState, server: &VolumeServer) -> Vec<VolumeId> {
    let ids = server.volumes.keys().filter(|id| state.deleted.contains(**id));
    ids.take(MAX_DELETED).copied().collect()
}

/// Copies that are of no use: all that are needed are elsewhere, or it lost its sidecar while another one is
/// there to be copied.
fn surplus_replicas(
    state: &ClusterState,
    topology: &Topology,
    server: &VolumeServer,
) -> Vec<(VolumeId, Epoch)> {
    let is_surplus = |report: &&VolumeReport| {
        state.volume(report.id).is_some_and(|config| {
            let mut members = config.members.iter().map(|member| member.server);
            config.state == VolumeState::Writable
                && !config.has_member(server.id)
                && may_be_former_replica(state, config, server.id, report)
                && is_same_kind(config, report)
                && report.epoch == config.epoch
                && members.all(|member| {
                    // What one of them cannot read may be intact here. A report from an earlier epoch may
                    // predate the transfer that brought the corruption.
                    let member = topology.live_report(member, report.id);
                    member.is_some_and(|(server, replica)| {
                        replica.epoch >= config.epoch
                            && !replica.has_bad_needles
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
    surplus.chain(lost).take(MAX_DELETED).collect()
}

fn rejected(rejection: Rejection) -> Problem {
    let code = match rejection {
        Rejection::Twin { .. } => Code::Conflict,
        Rejection::TooMany => Code::Overloaded,
    };
    Problem::new(code, rejection.to_string())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_shared::{clock::Clock, wire::Incarnation};

    use super::*;
    use crate::testing::{LIMIT, LoneLog, heartbeat, plain_layout, report_of, server, volume};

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
                surplus_replicas(state, topology, topology.server(server(3)).unwrap())
            })
        };
        assert_eq!(surplus(|_| {}), [(volume(1), Epoch(1))]);
        assert_eq!(surplus(|report| report.has_bad_needles = true), []);
        assert_eq!(surplus(|report| report.epoch = Epoch(0)), []);
    }
}
