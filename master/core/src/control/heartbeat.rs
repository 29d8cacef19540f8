//! Handles a volume server's heartbeat.
//!
//! Every master records the report in its topology, and responds with newer configurations. The
//! leader also renews the epochs of unreplicated volumes, admits foreign volumes, names the
//! replicas to delete, and grants the read lease.
//!
//! Each kind of work has a limit per heartbeat. The rest follows with the next ones, twice a
//! second.

use std::collections::BTreeSet;

use dulse_master_raft::{
    cluster_state::{ClusterState, Command, Outcome, marks::Marks},
    key_range::MAX_JUMP,
};
use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    net::heartbeat::{HeartbeatError, HeartbeatResponse, Orders, Refusal, ServerFacts},
    wire::{
        Code, Condition, FeatureLevel, Heartbeat, HeartbeatAnswer, Member, Problem, RefusedVolume,
        VolumeConfig, VolumeReport,
    },
};
use futures_util::future::join_all;

use super::{
    enrollment, marks,
    surplus::{must_be_contained, removal_order, surplus_replicas, verification_orders},
};
use crate::{
    cluster::Cluster,
    plan::admission::{Admission, plan_admission},
    topology::{
        HeartbeatReceipt, ServerDetails, Topology, TopologyChange, Unreachable,
        contradiction::is_removable,
        full_address,
        replicas::{may_be_replica, needs_sidecar},
    },
};

const MAX_ADMISSIONS: usize = 64;
const MAX_CONFIGS: usize = 4_096;
const MAX_RENEWED: usize = 16_384;
/// The maximum number of deleted volumes in one heartbeat response. A server removes only a few at
/// a time.
const MAX_DELETED: usize = 64;
/// The maximum number of replicas that one heartbeat response lists as contradicting their
/// configuration, for the server's status page.
const MAX_CONTRADICTIONS: usize = 64;

/// What is known about the sender of a heartbeat, in addition to its report.
#[derive(Default)]
pub(crate) struct HeartbeatSender {
    pub(crate) facts: ServerFacts,
    /// The result of probing the sender's addresses: `None` if no probe was just made, and
    /// `Some(None)` if it is reachable.
    pub(crate) probed: Option<Option<Unreachable>>,
}

/// Records a heartbeat, commits the changes that it requires if this master is the leader, and
/// returns the response.
pub(crate) async fn receive(
    cluster: &Cluster,
    heartbeat: Heartbeat,
    HeartbeatSender { mut facts, probed }: HeartbeatSender,
) -> Result<HeartbeatResponse, HeartbeatError> {
    let cluster_id = check_cluster(cluster, &heartbeat)?;
    let server = heartbeat.server;
    let seq = heartbeat.seq;
    let is_stopping = heartbeat.stopping;
    let is_full = heartbeat.since == 0;
    let commits = std::mem::take(&mut facts.commits);
    let probed = probed.map(|outcome| (Member { server, run: heartbeat.incarnation }, outcome));
    let admitted = cluster.update_topology(|topology, now| {
        let admitted = enrollment::admit(cluster, topology, heartbeat, &facts, now);
        let mut change =
            admitted.as_ref().map_or(TopologyChange::None, |(received, _)| received.change);
        if admitted.as_ref().is_ok_and(|(received, _)| received.acknowledged <= seq) {
            change = change.max(topology.note_replicas(server, &facts));
            change = change.max(note_facts(topology, server, facts));
        }
        cluster.log.read(|state| topology.note_unsettled(server, state, cluster.log.applied()));
        if probed.is_some() {
            change = change.max(topology.note_reachability(probed));
        }
        (admitted, change)
    });
    let is_leader = cluster.log.leadership().is_leader;
    let (received, enrollment) = admitted?;
    // Ignore an overtaken report, which may come from a process that was reverted to a snapshot.
    if received.acknowledged <= seq {
        let now = cluster.clock.boot();
        cluster.log.read_marks(|state, marks| cluster.commits.note(state, marks, &commits, now));
    }
    if is_leader {
        if let Some(enrollment) = enrollment {
            enrollment.commit(cluster).await?;
        }
        renew_epochs(cluster, server).await;
        if is_stopping {
            marks::raise_before_stop(cluster).await;
        }
    }
    let foreign = match cluster.admissions.try_read() {
        Ok(_admissions) if is_leader => admit_foreign(cluster, server).await,
        _ => Admitted::default(),
    };
    let answer = build_response(cluster, cluster_id, server, is_leader, received, foreign);
    let mut response = HeartbeatResponse { answer, orders: orders_for(cluster, server) };
    let access = cluster.access.settings();
    response.orders.trusted_clients = is_leader.then(|| access.trusted_clients.clone());
    response.orders.is_trust_implicit = access.is_trust_implicit;
    response.orders.protections = access.protections;
    response.orders.keep_deleted_secs = access.keep_deleted.as_secs();
    add_volume_orders(cluster, server, is_full, &mut response);
    Ok(response)
}

/// Adds the server's volume configurations, marks and removal orders to the response, all from one
/// consistent state.
fn add_volume_orders(
    cluster: &Cluster,
    server: ServerId,
    is_full: bool,
    response: &mut HeartbeatResponse,
) {
    let HeartbeatResponse { answer, orders } = response;
    let layouts = cluster.layouts();
    cluster.read_marks(|state, topology, marks| {
        let Some(server) = topology.server(server) else { return };
        let unsettled = cluster.unsettled(state, server);
        answer.configs.extend(newer_configs(state, server.id, &unsettled));
        answer.configs.truncate(MAX_CONFIGS);
        // Only the leader orders deletions: a follower's state may be stale.
        if answer.is_leader {
            answer.deleted = deleted_volumes(state, marks, &unsettled);
            let survey = cluster.coding.survey();
            let may_go =
                |id| state.volume(id).is_some_and(|c| survey.may_drop_replica(c, server.id));
            (orders.surplus_if_contained, orders.surplus_replicas) =
                surplus_replicas(state, topology, server, &unsettled)
                    .into_iter()
                    .filter(|(id, _)| may_go(*id))
                    .filter_map(|it| removal_order(state, topology, marks, it))
                    .partition(|order| must_be_contained(state, order.mark.volume, server.id));
            // A master that has just started may not have heard of the former replicas yet.
            orders.verify = (!cluster.has_just_started())
                .then(|| verification_orders(state, topology, &layouts, server.id));
            orders.is_draining = state.leaving.contains(&server.id);
        }
        let mut ids: BTreeSet<_> = answer.configs.iter().map(|config| config.id).collect();
        if is_full {
            ids.extend(server.volumes.keys());
        }
        let configs = ids.into_iter().filter_map(|id| marks.config(state, id));
        orders.marks = configs.map(|config| marks.for_config(config)).collect();
    });
}

fn note_facts(topology: &mut Topology, server: ServerId, facts: ServerFacts) -> TopologyChange {
    let ServerFacts { free_bytes, trash_bytes, certificate_expires_at_secs, boot_id, .. } = facts;
    let ServerFacts { copies, access, .. } = facts;
    let details = ServerDetails {
        free_bytes,
        trash_bytes,
        certificate_expires_at_secs,
        boot_id,
        copies,
        access,
    };
    topology.note_details(server, details);
    let change = topology.note_disks(server, facts.disks);
    change.max(topology.note_file_systems(server, facts.file_systems))
}

fn orders_for(cluster: &Cluster, server: ServerId) -> Orders {
    let timeline = cluster.log.desired().timeline;
    cluster.read(|state, topology| {
        let avoided = topology.server(server).filter(|server| server.is_avoided);
        let unreachable = avoided.and_then(|server| server.unreachable.as_ref());
        // Below level 3, the default of a recovered cluster may be that of the one it replaced.
        let knows_default = state.feature_level >= FeatureLevel::CONVERGENCE;
        Orders {
            feature_level: state.feature_level,
            timeline,
            codes_by_default: knows_default.then_some(state.codes_by_default),
            run_token: enrollment::token_of(topology, server),
            unreachable: unreachable.map(|it| it.reason.clone()),
            applied_index: Some(cluster.log.applied()),
            ..Orders::default()
        }
    })
}

/// Returns the cluster's id. Fails if there is none yet, or if the server belongs to another
/// cluster.
pub(crate) fn check_cluster(
    cluster: &Cluster,
    heartbeat: &Heartbeat,
) -> Result<ClusterId, HeartbeatError> {
    let ours = cluster.log.read(|state| state.cluster);
    if let Some(stray) =
        cluster.log.stray().filter(|_| ours.is_some() && heartbeat.cluster.or(ours) == ours)
    {
        return Err(Refusal::MustNotServe(stray.sentence.clone()).into());
    }
    // A removed master's outdated roster could accept a directory that the cluster refuses.
    if let Some(removal) = cluster.log.removal() {
        return Err(Problem::new(Code::NoLeader, removal.sentence).into());
    }
    let cluster_id = cluster.cluster_id().inspect_err(|_| {
        if let Some(theirs) = heartbeat.cluster {
            cluster.log.hear_cluster(&address_of(heartbeat), theirs);
        }
    })?;
    match heartbeat.cluster {
        Some(other) if other != cluster_id => {
            let is_empty = cluster.read(|state, _| state.volumes.is_empty());
            let has_volumes = heartbeat.since != 0 || !heartbeat.volumes.is_empty();
            // A server without volumes is no sign that these masters have lost any.
            if has_volumes || !is_empty {
                cluster.log.hear_cluster(&address_of(heartbeat), other);
            }
            let message = other_cluster(heartbeat, other, cluster_id, is_empty);
            if is_empty && has_volumes {
                Err(Refusal::EmptyMaster(message).into())
            } else {
                Err(Refusal::OtherCluster(message).into())
            }
        }
        _ => Ok(cluster_id),
    }
}

fn build_response(
    cluster: &Cluster,
    cluster_id: ClusterId,
    server: ServerId,
    is_leader: bool,
    received: HeartbeatReceipt,
    foreign: Admitted,
) -> HeartbeatAnswer {
    let layouts = cluster.layouts();
    let mut refused = foreign.refused;
    let contradictions =
        layouts.contradictions.iter().filter(|found| is_leader && found.server == server);
    refused.extend(
        contradictions
            .filter(|found| {
                cluster.discrepancies.is_confirmed(found.volume, &*cluster.log, &cluster.clock)
            })
            .take(MAX_CONTRADICTIONS)
            .map(|found| RefusedVolume { id: found.volume, reason: found.to_string() }),
    );
    HeartbeatAnswer {
        cluster: cluster_id,
        is_leader,
        acknowledged: received.acknowledged,
        volume_size_limit_bytes: layouts.volume_size_limit_bytes,
        configs: foreign.configs,
        refused,
        deleted: Vec::new(),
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
            topology.server(server).is_some_and(|server| {
                cluster.leases.grant(state, server, &cluster.unsettled(state, server), now)
            })
        })
}

/// Begins a new epoch for each volume whose only member is this server, if it has restarted. An
/// epoch names one run of a server, so the volume rejects writes until then.
async fn renew_epochs(cluster: &Cluster, server: ServerId) {
    let renewal = cluster.read(|state, topology| {
        let known = topology.server(server)?;
        let run = known.incarnation;
        let is_due = |report: &&VolumeReport| {
            let Some(config) = state.volume(report.id) else { return false };
            // The replica can be ahead of the masters if they were restored from an old directory.
            let is_behind = report.condition == Condition::Starting && report.epoch >= config.epoch;
            let is_due = config.is_to_be_renewed(server, run)
                || (is_behind && config.is_written_alone(server));
            is_due && !known.is_stale(config)
        };
        let due = cluster.unsettled(state, known).into_iter().filter(is_due);
        let volumes: Vec<VolumeId> = due.map(|report| report.id).take(MAX_RENEWED).collect();
        (!volumes.is_empty()).then_some((run, volumes))
    });
    let Some((run, volumes)) = renewal else { return };
    let renewed = async {
        // Raise the marks first, because the previous run's last reports are valid only in its
        // epoch.
        let commits: Vec<_> = volumes.iter().filter_map(|id| cluster.commits.latest(*id)).collect();
        marks::raise(cluster, &commits).await?;
        cluster.log.propose(Command::RenewEpochs { server, run, volumes }).await
    };
    match renewed.await {
        Ok(_) => cluster.refresh(),
        // The next heartbeat retries.
        Err(error) => tracing::warn!(
            "cannot renew the replication epochs of the volumes on server {server}, will \
             retry: {error}"
        ),
    }
}

/// Decides which of a server's foreign volumes, whose files belong to no cluster, are imported, and
/// commits those imports.
async fn admit_foreign(cluster: &Cluster, server: ServerId) -> Admitted {
    let mut admitted = Admitted::default();
    let commands = cluster.read_marks(|state, topology, marks| {
        let Some(server) = topology.server(server) else {
            return Vec::new();
        };
        let mut commands = Vec::new();
        for foreign in &server.foreign {
            let known = marks.config(state, foreign.id).filter(|it| may_be_replica(it, foreign));
            if known.is_some() && needs_sidecar(marks, foreign.id) {
                let reason = "without its .dulse file, it cannot be told from an older copy: put that file \
                              back, or see `dulse status`";
                admitted.refused.push(RefusedVolume { id: foreign.id, reason: reason.to_owned() });
                continue;
            }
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

/// Commits the imports of foreign volumes, and returns the configurations of those that succeeded.
/// One is refused if another server's volume has taken its id meanwhile, which the next heartbeat
/// response reports.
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

fn address_of(heartbeat: &Heartbeat) -> String {
    full_address(&heartbeat.url, &heartbeat.cluster_url)
}

/// The refusal message for a server of another cluster. If this master has no volumes, it may have
/// lost its directory and initialized a new cluster, so the message suggests a recovery.
fn other_cluster(
    heartbeat: &Heartbeat,
    theirs: ClusterId,
    ours: ClusterId,
    is_empty: bool,
) -> String {
    let url = &heartbeat.url;
    let loss = if is_empty {
        "; this master has no volumes: if it lost its data directory, run `dulse cluster recover \
         --from HOST:PORT` listing every running volume server (see docs/reference/recovery.md)"
    } else {
        "; for the empty volume server of a recovered `dulse server`, see docs/reference/recovery.md"
    };
    format!(
        "volume server {url} belongs to cluster {theirs}, but this master belongs to cluster \
         {ours}: give the server a different data directory, or set --master to a master of its \
         own cluster{loss}"
    )
}

/// Which of a server's foreign volumes were imported into the cluster, and which were refused.
#[derive(Default)]
struct Admitted {
    configs: Vec<VolumeConfig>,
    refused: Vec<RefusedVolume>,
}

/// The committed configurations that are newer than what a server reports. Members of replicated
/// volumes are left out: [`super::replication`] sends theirs, together with the addresses of the
/// other members.
pub(crate) fn newer_configs(
    state: &ClusterState,
    server: ServerId,
    reports: &[&VolumeReport],
) -> Vec<VolumeConfig> {
    let newer = reports.iter().filter_map(|report| {
        let config = state.volume(report.id)?;
        let is_told = if config.has_member(server) {
            !config.is_shared()
        } else {
            is_removable(config, report)
        };
        (is_told && config.epoch > report.epoch).then(|| config.clone())
    });
    newer.collect()
}

/// A server's volumes that have been deleted, perhaps while it was down. Only the leader may send
/// them: a lagging follower may not know that one was restored.
pub(crate) fn deleted_volumes(
    state: &ClusterState,
    marks: &Marks,
    reports: &[&VolumeReport],
) -> Vec<VolumeId> {
    let ids = reports.iter().map(|report| report.id);
    ids.filter(|id| marks.is_deleted(state, *id)).take(MAX_DELETED).collect()
}
