//! Drains and forgets servers, and deletes volumes and collections.
//!
//! No data is deleted until the operator has been told what it is, and has confirmed. The files of
//! a deleted volume stay in its servers' trash for a day.

mod drain;
mod last_copy;
mod obstacle;
mod remaining;
mod saved_files;

use std::{collections::BTreeSet, fmt, time::Duration};

use dulse_catalog::placement::DATA_LOSS_KEY;
use dulse_master_core::{
    cluster::Cluster,
    coding::coding_status,
    placement::is_forgotten,
    topology::{
        Topology, VolumeServer,
        addresses::{find_servers, servers_at},
        replicas::{find_replicas, has_current_replica},
    },
};
use dulse_master_raft::{
    cluster_state::{ClusterState, Command, Deletion, desired::DesiredChange, marks::MarkChange},
    finding::named,
};
use dulse_shared::{
    id::{Collection, ServerId, VolumeId},
    wire::{Code, Commit, CopiesChanged, Incarnation, Member, Problem, VolumeConfig},
};

pub(crate) use self::drain::{cancel_drain, drain, drain_progress, preview_drain};
pub(super) use self::drain::{is_running, master_step};
use self::last_copy::check_no_last_copy;
use super::response::{completed, unconfirmed};

/// The delay before a deletion counts a volume's files. Heartbeats have reported any recent upload
/// by then, so the operator is never wrongly told that a volume is empty.
const REPORTED_WITHIN: Duration = Duration::from_millis(600);
/// The time within which the leader notices that a server's process has exited, even on a busy
/// machine.
const EXIT_NOTICED_WITHIN: Duration = Duration::from_secs(3);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of attempts at a deletion, which skips any volume whose epoch changes
/// meanwhile.
const ATTEMPTS: usize = 5;
/// The maximum number of volumes deleted by one Raft command, which has a size limit.
const DELETED_AT_ONCE: usize = 8_192;

/// Volumes to be deleted, and what they hold.
struct Deletions {
    volumes: Vec<Deletion>,
    needles: u64,
    /// Whether any of the volumes is an S3 volume that is not known to be empty.
    may_hold_objects: bool,
}

impl Deletions {
    fn of<'a>(configs: impl Iterator<Item = &'a VolumeConfig>, topology: &Topology) -> Self {
        let mut deletions = Self { volumes: Vec::new(), needles: 0, may_hold_objects: false };
        for config in configs {
            let reports = topology.alive().filter_map(|it| topology.live_report(it.id, config.id));
            let needles = reports.map(|(_, report)| report.live_needles).max();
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

/// Finds the dead servers with this name, each with its last run. A server can be named only by its
/// id if it is not in the roster and has not reported since this master started, or for a day.
fn find_gone(
    state: &ClusterState,
    topology: &Topology,
    named: &str,
) -> Result<Vec<Member>, Problem> {
    let id = named.parse().ok().filter(|id: &ServerId| topology.server(*id).is_none());
    let runs = state.configs().flat_map(VolumeConfig::holders);
    if let Some(known) = runs.filter(|holder| Some(holder.server) == id).max_by_key(|h| h.run) {
        return Ok(vec![known]);
    }
    let is_named = |id: &ServerId| {
        state.leaving.contains(id) || state.configs().any(|config| config.has_shard_on(*id))
    };
    if let Some(server) = id.filter(is_named) {
        return Ok(vec![Member { server, run: Incarnation::default() }]);
    }
    find_servers(topology, named)?;
    let (running, mut gone): (Vec<&VolumeServer>, Vec<&VolumeServer>) =
        servers_at(topology, named).into_iter().partition(|server| server.is_alive);
    // Repeating the command gives up the volumes that a recovery has found since.
    if !gone.iter().all(|server| is_forgotten(state, topology, server.id)) {
        gone.retain(|server| !is_forgotten(state, topology, server.id));
    }
    // Any running servers with this name must be the machine's replacement, which may have more or
    // fewer disks.
    let is_within = |some: &[&VolumeServer], all: &[&VolumeServer]| {
        some.iter().all(|server| all.iter().any(|other| other.url == server.url))
    };
    if gone.is_empty() || !(is_within(&running, &gone) || is_within(&gone, &running)) {
        let mut message =
            format!("cannot forget {named} while it is running: drain it first, then stop it");
        if !gone.is_empty() {
            let urls: Vec<&str> = gone.iter().map(|server| &*server.url).collect();
            message += &format!("; or name only what has stopped: {}", urls.join(", "));
        }
        return Err(Problem::new(Code::Conflict, message));
    }
    Ok(gone.iter().map(|server| Member { server: server.id, run: server.incarnation }).collect())
}

/// Handles `forget` for an address from which no server has reported since this master started.
/// Only ids are replicated, so the address may belong to any stopped server. Succeeds if all of
/// those were drained, and otherwise returns the error `unknown`.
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

/// Waits briefly for the server to be seen as dead, because an operator who has just stopped it may
/// be faster than the failure detector.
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

/// The effect of forgetting a server, or all servers of a machine.
pub(super) struct ForgetPlan {
    servers: Vec<Member>,
    /// What is forgotten, in words that tell it from a server that now runs at its address.
    pub(super) subject: String,
    lost: Deletions,
    /// The server's volumes that have files on running servers, but no replica in service.
    recoverable: Vec<VolumeId>,
    /// Describes the data that would be lost, if any.
    pub(super) warning: Option<String>,
}

/// Whether a new server runs at the address of one of these dead ones.
fn is_replaced(topology: &Topology, servers: &[Member]) -> bool {
    let mut known = servers.iter().filter_map(|it| topology.server(it.server));
    known.any(|old| topology.alive().any(|new| new.url == old.url))
}

pub(super) fn plan_forget(cluster: &Cluster, address: &str) -> Result<ForgetPlan, Problem> {
    cluster.read(|state, topology| {
        let servers = find_gone(state, topology, address)?;
        let subject = if is_replaced(topology, &servers) {
            format!("the old server at {address}")
        } else {
            address.to_owned()
        };
        let is_named = |server| servers.iter().any(|named| named.server == server);
        let survey = cluster.coding.survey();
        let is_gone = |holder| is_named(holder) || is_forgotten(state, topology, holder);
        let loses_shards = |config: &VolumeConfig| {
            servers.iter().any(|it| config.has_shard_on(it.server)) && survey.is_lost(config, is_gone)
        };
        let orphaned = || {
            state.configs().filter(|config| config.holders().all(|it| is_gone(it.server)) || loses_shards(config))
        };
        let has_files = |config: &VolumeConfig| {
            !loses_shards(config) && !find_replicas(state, topology, config).is_empty()
        };
        let lost: Vec<_> = orphaned().filter(|config| !has_files(config)).collect();
        let has_shards = lost.iter().any(|it| !loses_shards(it) && survey.has_enough_shards(it));
        let lost = Deletions::of(lost.into_iter(), topology);
        let warning = (!lost.volumes.is_empty()).then(|| {
            let shards = if has_shards { "; its shards are still readable with `dulse export --may-lose`" } else { "" };
            format!(
                "{subject} has the only replica, or an irreplaceable shard, of {}: forgetting the server \
                 loses this data{shards}",
                lost.names()
            )
        });
        let held = state.configs().filter(|config| config.holders().any(|it| is_named(it.server)));
        let recoverable = held.filter(|it| !has_current_replica(state, topology, it) && has_files(it));
        let recoverable: Vec<_> = recoverable.map(|config| config.id).collect();
        let doubt = (!recoverable.is_empty()).then(|| {
            format!(
                "{subject} may have the only current replica of {}: the files on running servers may lack its \
                 last writes",
                named(recoverable.clone())
            )
        });
        let warning = warning.into_iter().chain(doubt).reduce(|loss, doubt| format!("{loss}; {doubt}"));
        Ok(ForgetPlan { servers, subject, lost, recoverable, warning })
    })
}

/// Removes a dead server or machine from the cluster, and gives up the volumes that no running
/// server has.
pub(crate) async fn forget(
    cluster: &Cluster,
    address: &str,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    let address = cluster.server_name(address);
    await_exit(cluster, address).await;
    let unknown = cluster.read(|state, topology| {
        let problem = find_gone(state, topology, address).err()?;
        (problem.code == Code::BadRequest)
            .then(|| forget_unknown(state, topology, address, problem))
    });
    if let Some(outcome) = unknown {
        return outcome;
    }
    let ForgetPlan { servers, subject, lost, recoverable, warning } =
        plan_forget(cluster, address)?;
    if let Some(warning) = warning.filter(|_| !is_sure) {
        return Ok(unconfirmed(warning));
    }
    let given_up = match lost.volumes.len() {
        0 if !recoverable.is_empty() => "keep its disks".to_owned(),
        0 => "no volumes were lost".to_owned(),
        _ => format!("lost {}", lost.names()),
    };
    delete_all(cluster, &lost, DeletionReason::Lost).await?;
    for &Member { server, run } in &servers {
        cluster.log.propose(Command::ForgetServer { server, run }).await?;
    }
    cluster.refresh();
    let has_successor = cluster.read(|_, topology| is_replaced(topology, &servers));
    let successor = if has_successor { ", and its replacement stays in service" } else { "" };
    let mut summary = format!("removed {subject} from the cluster{successor}; {given_up}");
    if let Some(step) = master_step(cluster, address) {
        summary += &format!("; its {step}");
    }
    if !recoverable.is_empty() {
        summary += &format!(
            "; other servers have files of {} that are not in service: see `dulse status`",
            named(recoverable)
        );
    }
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

/// Fails for S3's collection, because deleting it would bypass S3 permissions and object locks.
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
        _ => !is_forgotten(state, topology, holder.server),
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

/// The volumes that an operator has asked to delete.
#[derive(Clone, Copy)]
pub(crate) enum Selection<'a> {
    Volume(VolumeId),
    Collection(&'a Collection),
}

impl Selection<'_> {
    fn includes(self, config: &VolumeConfig) -> bool {
        match self {
            Self::Volume(id) => config.id == id,
            Self::Collection(collection) => config.collection == *collection,
        }
    }
}

impl fmt::Display for Selection<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(id) => write!(formatter, "volume {id}"),
            Self::Collection(collection) => write!(formatter, "collection {collection:?}"),
        }
    }
}

/// Deletes the selected volumes if `is_sure`, and otherwise describes them.
pub(crate) async fn delete(
    cluster: &Cluster,
    what: Selection<'_>,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    let is_meant = |config: &VolumeConfig| what.includes(config);
    tokio::time::sleep(REPORTED_WITHIN).await;
    cluster.read(|state, topology| {
        let survey = cluster.coding.survey();
        let is_gone = |server| is_forgotten(state, topology, server);
        let mut meant =
            state.configs().filter(|config| is_meant(config) && !survey.is_lost(config, is_gone));
        meant.try_for_each(|config| check_holds_no_objects(config, state, topology))?;
        check_no_last_copy(state.configs().filter(|config| is_meant(config)), topology)
    })?;
    let look = || {
        cluster.read_marks(|state, topology, marks| {
            Deletions::of(
                state.configs().chain(marks.lost()).filter(|config| is_meant(config)),
                topology,
            )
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
    let place = match what {
        Selection::Volume(_) => String::new(),
        Selection::Collection(_) => format!(" in {}", deletions.names()),
    };
    let holds = format!("{what} has {} {files}{place}", deletions.needles);
    if !is_sure {
        return Ok(unconfirmed(holds));
    }
    // A volume whose epoch changes meanwhile is skipped, so look again.
    let mut left = deletions;
    for _ in 0..ATTEMPTS {
        delete_all(cluster, &left, DeletionReason::Unwanted).await?;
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

/// The reason why volumes are deleted. A restore brings back only lost volumes, and any files of a
/// lost volume that reappear are kept.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeletionReason {
    Lost,
    Unwanted,
}

async fn delete_all(
    cluster: &Cluster,
    deletions: &Deletions,
    motive: DeletionReason,
) -> Result<(), Problem> {
    if deletions.may_hold_objects {
        record_data_loss(cluster).await?;
    }
    for volumes in deletions.volumes.chunks(DELETED_AT_ONCE) {
        let ids = volumes.iter().map(|deletion| deletion.id).collect();
        tracing::info!("deleting {} at an operator's request", named(ids));
        let volumes = volumes.to_vec();
        let change = if motive == DeletionReason::Unwanted {
            DesiredChange::DiscardVolumes { volumes }
        } else {
            MarkChange::Lose(volumes).into()
        };
        cluster.log.propose_desired(change).await?;
    }
    Ok(())
}

/// Records in the catalog that S3 data was lost. Call this before giving up S3 volumes, because
/// their objects stay listed and no other finding reports them.
async fn record_data_loss(cluster: &Cluster) -> Result<(), Problem> {
    let rows = vec![(DATA_LOSS_KEY.to_owned(), Some("{}".into()))];
    let commits = vec![Commit { rows, ..Commit::default() }];
    cluster.log.propose(Command::ChangeCatalog { commits }).await?;
    Ok(())
}
