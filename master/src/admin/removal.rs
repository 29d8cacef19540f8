//! Drains and forgets servers, and deletes volumes and collections.
//!
//! No data is deleted until the operator has been told what it is, and has confirmed. The files of
//! a deleted volume stay in its servers' trash for a day.

mod last_copy;
mod obstacle;

use std::{collections::BTreeSet, time::Duration};

use dulse_catalog::placement::DATA_LOSS_KEY;
use dulse_shared::{
    id::{Collection, ServerId},
    net::peer::PeerClient,
    plural::counted,
    wire::{Code, Commit, CopiesChanged, FeatureLevel, Incarnation, Member, Problem, VolumeConfig},
};

use self::{last_copy::check_no_last_copy, obstacle::obstacles};
use super::{
    addresses::{find_server, servers_at},
    colocation::{Departure, departure},
    response::{completed, unconfirmed},
};
use crate::{
    cluster::Cluster,
    cluster_state::{ClusterState, Command, Deletion, desired::DesiredChange},
    coding::{coding_status, needs_narrower_code},
    finding::named,
    placement::{has_left, is_forgotten, takes_volumes},
    topology::{Topology, VolumeServer},
};

/// Heartbeats have reported a recent upload by then, so the operator is never told that its volume
/// is empty.
const REPORTED_WITHIN: Duration = Duration::from_millis(600);
/// The leader has noticed by then that a server's process has exited, even on a busy machine.
const EXIT_NOTICED_WITHIN: Duration = Duration::from_secs(3);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A volume's epoch may change during its deletion, which is then skipped.
const ATTEMPTS: usize = 5;
/// The most that fit into one Raft command.
const DELETED_AT_ONCE: usize = 8_192;

/// Volumes to be deleted, and what they hold.
struct Deletions {
    volumes: Vec<Deletion>,
    needles: u64,
    /// Whether one is an S3 volume that is not known to be empty.
    may_hold_objects: bool,
}

impl Deletions {
    fn of<'a>(configs: impl Iterator<Item = &'a VolumeConfig>, topology: &Topology) -> Self {
        let mut deletions = Self { volumes: Vec::new(), needles: 0, may_hold_objects: false };
        for config in configs {
            let needles = topology.reports_of(config).map(|(_, report)| report.live_needles).max();
            deletions.needles += needles.unwrap_or(0);
            deletions.may_hold_objects |= config.collection.is_s3() && needles != Some(0);
            deletions.volumes.push(Deletion { id: config.id, epoch: config.epoch });
        }
        deletions
    }

    fn names(&self) -> String {
        named(self.volumes.iter().map(|deletion| deletion.id).collect())
    }
}

/// Starts or cancels the drain of a server, which also moves a master off its disk. Repeating the
/// request reports how many volumes remain.
pub(crate) async fn drain(
    cluster: &Cluster,
    peers: &PeerClient,
    address: &str,
    stays: bool,
) -> Result<CopiesChanged, Problem> {
    let (server, is_leaving) = cluster.read(|state, topology| {
        let server = find_server(topology, address)?.id;
        if stays && is_forgotten(state, topology, server) {
            let message =
                format!("the server that was at {address} has been forgotten, so it has no drain");
            return Err(Problem::new(Code::Conflict, message));
        }
        let is_leaving = state.leaving.contains(&server);
        if !stays && !is_leaving {
            check_others(state, topology, server, address)?;
        }
        Ok::<_, Problem>((server, is_leaving))
    })?;
    if is_leaving == stays {
        cluster.log.propose(Command::DrainServer { server, is_leaving: !stays }).await?;
        cluster.refresh();
    }
    if stays {
        return Ok(completed(format!("drain cancelled: {address} accepts new volumes again")));
    }
    let (left, obstacles) = cluster.read(|state, topology| {
        let is_there =
            |config: &&VolumeConfig| config.has_member(server) || config.has_shard_on(server);
        (state.configs().filter(is_there).count(), obstacles(state, topology, server))
    });
    if left == 0 {
        return Ok(conclude(address, departure(cluster, peers, server).await?));
    }
    let mut summary = format!("draining {address}: {} remaining", counted(left, "volume"));
    for obstacle in obstacles {
        summary += &format!("; {obstacle}");
    }
    if is_narrowing(cluster, server) {
        summary += "; too few failure domains remain for the present erasure code, so volumes get a \
                 narrower one or are decoded";
    }
    Ok(CopiesChanged { left, ..completed(summary) })
}

/// What a drain would do, or why it would be refused.
pub(super) fn preview_drain(cluster: &Cluster, address: &str) -> Result<String, Problem> {
    let (server, mut lines) = cluster.read(|state, topology| {
        let server = find_server(topology, address)?.id;
        if !state.leaving.contains(&server) {
            check_others(state, topology, server, address)?;
        }
        let held = state.configs().filter(|it| it.has_member(server) || it.has_shard_on(server));
        let effect = match held.map(|config| config.id).collect::<Vec<_>>() {
            ids if ids.is_empty() => format!("{address} has no volumes, and will get none."),
            ids => format!(
                "{address} will get no new volumes, and its data of {} will move to other servers. \
                 A volume is read-only while it is copied.",
                named(ids)
            ),
        };
        let mut lines = vec![effect];
        lines.extend(obstacles(state, topology, server).iter().map(ToString::to_string));
        Ok::<_, Problem>((server, lines))
    })?;
    if is_narrowing(cluster, server) {
        lines.push("Erasure-coded volumes will get a narrower code, or be decoded.".to_owned());
    }
    Ok(lines.join("\n"))
}

/// The state of a drain that has moved all volumes.
fn conclude(address: &str, departure: Departure) -> CopiesChanged {
    match departure {
        Departure::Unaffected => completed(format!("{address} is drained and can be shut down")),
        Departure::Moving(master) => {
            let summary = format!("draining {address}: master {master} is moving to another disk");
            CopiesChanged { left: 1, ..completed(summary) }
        }
        Departure::Remains(why) | Departure::Blocked(why) => {
            completed(format!("{address} has no volumes left, but {why}"))
        }
    }
}

fn is_narrowing(cluster: &Cluster, server: ServerId) -> bool {
    cluster.read(|state, topology| {
        let mut coded = state.configs().filter(|config| config.has_shard_on(server));
        coded.any(|config| needs_narrower_code(state, topology, config, server))
    })
}

/// Fails unless enough other servers remain for the replicas that this one holds.
fn check_others(
    state: &ClusterState,
    topology: &Topology,
    server: ServerId,
    address: &str,
) -> Result<(), Problem> {
    let held = state.configs().filter(|config| config.has_member(server));
    let is_other = |other: &&VolumeServer| other.id != server && takes_volumes(state, other);
    let others = topology.alive().filter(is_other).count();
    let replicas = held.map(|config| config.placement.copies()).max().unwrap_or(0);
    if others >= replicas {
        return Ok(());
    }
    let mut message = format!(
        "cannot drain {address}: {replicas} replicas need {replicas} volume servers, but only {others} \
         would remain; add one first, or lower the replication with `dulse cluster set-replication`"
    );
    let unused = topology.servers().filter(|other| other.id != server && !is_other(other));
    match unused.filter(|other| !is_forgotten(state, topology, other.id)).min_by_key(|s| s.is_alive)
    {
        Some(other) if state.leaving.contains(&other.id) => {
            message += &format!(", or cancel the drain of {}", other.url);
        }
        Some(other) => message += &format!(", or bring {} back", other.url),
        None => {}
    }
    Err(Problem::new(Code::Conflict, message))
}

/// Finds a dead server and its last run. One that has not reported since this master started, or
/// for a day, can be named only by its id.
fn find_gone(
    state: &ClusterState,
    topology: &Topology,
    named: &str,
) -> Result<(ServerId, Incarnation), Problem> {
    let id = named.parse().ok().filter(|id: &ServerId| topology.server(*id).is_none());
    let runs = state.configs().flat_map(VolumeConfig::holders);
    if let Some(known) = runs.filter(|holder| Some(holder.server) == id).max_by_key(|h| h.run) {
        return Ok((known.server, known.run));
    }
    let is_named = |id: &ServerId| {
        state.leaving.contains(id) || state.configs().any(|config| config.has_shard_on(*id))
    };
    if let Some(server) = id.filter(is_named) {
        return Ok((server, Incarnation::default()));
    }
    // Another server may have taken over its address.
    let gone = servers_at(topology, named).filter(|s| !s.is_alive).max_by_key(|s| {
        (!has_left(state, topology, s), !is_forgotten(state, topology, s.id), s.last_seen)
    });
    let by_id = || topology.server(named.parse().ok()?);
    let server = gone.or_else(by_id).map_or_else(|| find_server(topology, named), Ok)?;
    if server.is_alive {
        let message =
            format!("cannot forget {named} while it is running: drain it first, then stop it");
        return Err(Problem::new(Code::Conflict, message));
    }
    Ok((server.id, server.incarnation))
}

/// Handles an address from which no server has reported since this master started. Only ids are replicated, so
/// it may be that of any stopped server. If all of those were drained, nothing is left to do.
fn forget_unknown(
    state: &ClusterState,
    topology: &Topology,
    address: &str,
    mut unknown: Problem,
) -> Result<CopiesChanged, Problem> {
    let is_unreported = |id: &ServerId| topology.server(*id).is_none();
    let holders = state.configs().flat_map(VolumeConfig::holders);
    let holders = holders.filter(|holder| !state.has_forgotten(holder.server, holder.run));
    let mut holders: BTreeSet<_> =
        holders.map(|holder| holder.server).filter(is_unreported).collect();
    let has_shards = |id: &&ServerId| state.configs().any(|config| config.has_shard_on(**id));
    holders.extend(state.leaving.iter().filter(|id| is_unreported(id)).filter(has_shards));
    if !holders.is_empty() {
        let ids: Vec<String> = holders.iter().map(ToString::to_string).collect();
        unknown.message += &format!(
            "; name a server that stopped before this master started by its id: {}",
            ids.join(", ")
        );
    } else if state.leaving.iter().any(is_unreported) {
        return Ok(completed(format!(
            "{address} is not in the cluster: the drained servers left it when they stopped, and no \
             volumes were lost"
        )));
    }
    Err(unknown)
}

/// An operator who has just stopped a server may be faster than the failure detector.
async fn await_exit(cluster: &Cluster, address: &str) {
    let began = cluster.clock.boot();
    let is_running = || {
        let found = cluster.read(|state, topology| find_gone(state, topology, address));
        found.is_err_and(|problem| problem.code == Code::Conflict)
    };
    while is_running() && cluster.clock.since(began) < EXIT_NOTICED_WITHIN {
        tokio::time::sleep(EXIT_POLL_INTERVAL).await;
    }
}

/// What forgetting a server would do.
pub(super) struct ForgetPlan {
    server: ServerId,
    run: Incarnation,
    lost: Deletions,
    /// Describes the data that would be lost, if any.
    pub(super) warning: Option<String>,
}

pub(super) fn plan_forget(cluster: &Cluster, address: &str) -> Result<ForgetPlan, Problem> {
    let (server, run, lost, has_shards) = cluster.read(|state, topology| {
        let (server, run) = find_gone(state, topology, address)?;
        let is_gone = |holder: Member| {
            holder.server == server || state.has_forgotten(holder.server, holder.run)
        };
        let loses_shards = |config: &VolumeConfig| {
            let is_gone = |holder| holder == server || is_forgotten(state, topology, holder);
            config.has_shard_on(server) && cluster.coding.survey().is_lost(config, is_gone)
        };
        let is_only = |config: &&VolumeConfig| {
            let is_holder = config.holders().any(|holder| holder.server == server);
            (is_holder && config.holders().all(is_gone)) || loses_shards(config)
        };
        check_no_last_copy(state.configs().filter(is_only), topology)?;
        let lost = Deletions::of(state.configs().filter(is_only), topology);
        let has_shards =
            |config| !loses_shards(config) && cluster.coding.survey().has_enough_shards(config);
        Ok::<_, Problem>((server, run, lost, state.configs().filter(is_only).any(has_shards)))
    })?;
    let warning = (!lost.volumes.is_empty()).then(|| {
        let mut summary = format!(
            "{address} has the only replica, or an irreplaceable shard, of {}: forgetting the server loses this data",
            lost.names()
        );
        if has_shards {
            summary += "; its shards are still readable, and would go to the trash: save their files \
                     first with `dulse export --may-lose`";
        }
        summary
    });
    Ok(ForgetPlan { server, run, lost, warning })
}

/// Gives up a dead server, and deletes the volumes that no other server has.
pub(crate) async fn forget(
    cluster: &Cluster,
    address: &str,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    await_exit(cluster, address).await;
    let unknown = cluster.read(|state, topology| {
        let problem = find_gone(state, topology, address).err()?;
        (problem.code == Code::BadRequest)
            .then(|| forget_unknown(state, topology, address, problem))
    });
    if let Some(outcome) = unknown {
        return outcome;
    }
    let ForgetPlan { server, run, lost, warning } = plan_forget(cluster, address)?;
    if let Some(warning) = warning.filter(|_| !is_sure) {
        return Ok(unconfirmed(warning));
    }
    let given_up = match lost.volumes.len() {
        0 => "no volumes were lost".to_owned(),
        _ => format!("lost {}", lost.names()),
    };
    delete_all(cluster, &lost, Motive::Lost).await?;
    cluster.log.propose(Command::ForgetServer { server, run }).await?;
    cluster.refresh();
    let mut summary = format!("removed {address} from the cluster; {given_up}");
    let coded = coding_status(cluster).volumes.into_iter();
    let unreadable: Vec<_> = coded
        .filter(|volume| volume.tolerated_failures.is_none())
        .map(|volume| volume.id)
        .collect();
    if !unreadable.is_empty() {
        summary += &format!(
            "; erasure-coded {} can be read only if other unreachable servers return",
            named(unreadable)
        );
    }
    Ok(completed(summary))
}

/// Refuses to delete S3's collection, which would bypass its permissions and object locks.
pub(crate) fn check_deletable(collection: &Collection) -> Result<(), Problem> {
    if !collection.is_s3() {
        return Ok(());
    }
    let message = "the collection s3 holds all S3 objects and cannot be deleted: delete objects \
                   through S3, and plain files by their fids";
    Err(Problem::new(Code::Forbidden, message))
}

/// Refuses to delete an S3 volume unless it is known to be empty or lost.
fn check_holds_no_objects(
    config: &VolumeConfig,
    state: &ClusterState,
    topology: &Topology,
) -> Result<(), Problem> {
    let may_have_needles = |holder: Member| match topology.server(holder.server) {
        Some(server) if server.is_alive && server.seq > 0 => {
            server.volumes.get(&config.id).is_some_and(|report| report.live_needles > 0)
        }
        _ => !state.has_forgotten(holder.server, holder.run),
    };
    if !config.collection.is_s3() || !config.holders().any(may_have_needles) {
        return Ok(());
    }
    let message = format!(
        "cannot delete volume {}: it may hold S3 objects; delete objects through S3 and plain files by \
         their fids, or give up a lost server with `dulse cluster forget`",
        config.id
    );
    Err(Problem::new(Code::Forbidden, message))
}

/// Deletes the selected volumes if `is_sure`, and otherwise describes them. `what` names them in
/// messages.
pub(crate) async fn delete(
    cluster: &Cluster,
    what: &str,
    is_meant: impl Fn(&VolumeConfig) -> bool,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    tokio::time::sleep(REPORTED_WITHIN).await;
    cluster.read(|state, topology| {
        let (survey, is_gone) =
            (cluster.coding.survey(), |server| is_forgotten(state, topology, server));
        let mut meant =
            state.configs().filter(|config| is_meant(config) && !survey.is_lost(config, is_gone));
        meant.try_for_each(|config| check_holds_no_objects(config, state, topology))?;
        check_no_last_copy(state.configs().filter(|config| is_meant(config)), topology)
    })?;
    let look = || {
        cluster.read(|state, topology| {
            Deletions::of(state.configs().filter(|config| is_meant(config)), topology)
        })
    };
    let deletions = look();
    if deletions.volumes.is_empty() {
        return Err(Problem::new(
            Code::VolumeNotFound,
            format!("cannot delete {what}: it does not exist"),
        ));
    }
    let files = if deletions.needles == 1 { "file" } else { "files" };
    let holds = format!("{what} has {} {files} in {}", deletions.needles, deletions.names());
    if !is_sure {
        return Ok(unconfirmed(holds));
    }
    // A volume whose epoch changes meanwhile is skipped, so look again.
    let mut left = deletions;
    for _ in 0..ATTEMPTS {
        delete_all(cluster, &left, Motive::Unwanted).await?;
        left = look();
        if left.volumes.is_empty() {
            cluster.refresh();
            let summary = "deleted; the volume files stay in their servers' trash for one day";
            return Ok(completed(format!("{holds}: {summary}")));
        }
    }
    let message =
        format!("{what} changed during deletion and still has {}: try again", left.names());
    Err(Problem::new(Code::Conflict, message))
}

/// Why volumes are deleted. A restore brings back only the lost ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Motive {
    Lost,
    Unwanted,
}

async fn delete_all(
    cluster: &Cluster,
    deletions: &Deletions,
    motive: Motive,
) -> Result<(), Problem> {
    if deletions.may_hold_objects {
        record_data_loss(cluster).await?;
    }
    for volumes in deletions.volumes.chunks(DELETED_AT_ONCE) {
        let ids = volumes.iter().map(|deletion| deletion.id).collect();
        tracing::info!("deleting {} at an operator's request", named(ids));
        let volumes = volumes.to_vec();
        if motive == Motive::Unwanted && cluster.feature_level() >= FeatureLevel::VERIFIED_COPIES {
            cluster.log.propose_desired(DesiredChange::DiscardVolumes { volumes }).await?;
        } else {
            cluster.log.propose(Command::DeleteVolumes { volumes }).await?;
        }
    }
    Ok(())
}

/// Call it before S3 volumes are given up: their objects stay listed, and no other finding covers them.
async fn record_data_loss(cluster: &Cluster) -> Result<(), Problem> {
    if cluster.feature_level() >= FeatureLevel::CONVERGENCE {
        let rows = vec![(DATA_LOSS_KEY.to_owned(), Some("{}".into()))];
        let commits = vec![Commit { rows, ..Commit::default() }];
        cluster.log.propose(Command::ChangeCatalog { commits }).await?;
    }
    Ok(())
}
