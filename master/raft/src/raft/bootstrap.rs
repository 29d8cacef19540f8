//! Starts a node: the database, the storage thread, the Raft core and the first election.
//!
//! A master without peers is its own quorum. It calls an election at once instead of waiting for a
//! timeout, whether or not its directory is new. The leader of a cluster without an id gives it
//! one.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Once},
    time::Duration,
};

use dulse_shared::{
    disk::DiskFailure, id::ClusterId, net::address::ServerAddress,
    runtime::dedicated::DedicatedRuntime,
};
use openraft::{Config, SnapshotPolicy, errors::Fatal};
use parking_lot::Mutex;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use super::{
    election::{suspend::SuspendDetector, timing::Timing},
    error::{ProposeError, RaftStartError},
    members::{membership::Members, naming::ClusterIdGuard, peers::Peers},
    node::{Node, Raft, RaftConfig},
    persistence::{
        database::{Contents, Database},
        log_store::LogStore,
        retention::{LogRetention, min_kept_entries},
        state_machine::{AppliedState, StateMachine},
        storage_thread::Storage,
    },
    proposals::Proposals,
    recovery::{divergence, sole_voter::SoleVoterGuard},
    status::Status,
    transport::{address_book::AddressBook, network::Network},
    type_config::{Core, NodeId, Peer, TypeConfig},
};
use crate::{
    catalog::{CATALOG_FILE, Catalog},
    cluster_state::Command,
    config::RaftOptions,
    storage::bad_sector,
};

/// The number of threads that Raft has to itself, so that neither an upload nor a report of 100,000
/// volumes delays a heartbeat: one for the core, and one to encode and decode large messages.
const THREADS: usize = 2;
/// The maximum number of entries in one append request. The log store also bounds the request's
/// size.
const ENTRIES_PER_REQUEST: u64 = 1_024;
/// The timeout for sending and installing a snapshot. A large snapshot takes seconds.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(20);
/// The maximum number of messages that wait in each of the Raft core's queues.
const CORE_QUEUE: u64 = 4_096;
/// The pauses before an unreachable peer is called again.
const BACKOFF: &str = "50ms 100ms ...500ms";
/// The timeout for a single master to elect itself. That takes a few syncs, so a longer delay means
/// that its disk has stalled.
const LEAD_LIMIT: Duration = Duration::from_secs(30);

/// Opens the database and starts the Raft node. The node then takes part in Raft, but is not
/// elected yet.
pub(super) async fn open(config: RaftConfig) -> Result<Raft, RaftStartError> {
    let (database, contents, catalog) = open_files(&config.dir).await?;
    let timing = choose_timing(&config, contents.voters()).await?;
    let RaftConfig { dir, address, peers: given, client, beside, options } = config;
    let naming = ClusterIdGuard::new(dir, beside, !given.is_empty());
    let path = database.path().to_owned();
    let failed = |reason: String| RaftStartError::Failed { path: path.clone(), reason };
    let runtime = DedicatedRuntime::start("raft", THREADS).map_err(|it| failed(it.to_string()))?;
    let address_book = AddressBook::default();
    let retention = LogRetention::default();
    let network = Network {
        from: database.node(),
        client: client.clone(),
        address_book: address_book.clone(),
        timing,
        retention: retention.clone(),
    };
    let config = core_config(timing, options).map_err(failed)?;
    let started =
        runtime.handle().spawn(start_core(database, contents, catalog.clone(), network, config));
    let started = started.await.map_err(|error| failed(error.to_string()))?;
    let Started { id, core, log, applied, storage } = started.map_err(failed)?;
    let status = Arc::new(Status {
        id,
        address,
        address_book,
        applied: applied.clone(),
        timing,
        suspends: SuspendDetector::new(),
        metrics: core.metrics(),
        heard_leader: Mutex::default(),
        full_disk: storage.full_disk.clone(),
        refused_leader: Mutex::default(),
        is_leaving: false.into(),
        transferred_term: 0.into(),
        stray: Default::default(),
        removal: Default::default(),
    });
    let sole_voter = SoleVoterGuard::new(given.iter().any(|peer| *peer != status.address));
    let peers = Arc::new(Peers { given, client, core: core.clone(), status: status.clone() });
    let node = Node {
        proposals: Proposals::new(core.clone()).outlasting_stalls(status.clone()),
        members: Members::new(core.clone(), status.clone(), peers.clone()),
        status,
        applied,
        catalog,
        naming,
        joining: Default::default(),
        strays: Default::default(),
        sole_voter,
        peers,
        core,
        log,
        divergence: Once::new(),
        file_identity: file_identity(&path),
        path,
        storage,
        runtime,
        retention,
        resync: Default::default(),
        observations: Mutex::default(),
        damaged_files: Mutex::default(),
        counters: Default::default(),
        obstacle: Mutex::default(),
        recovery_obstacle: Mutex::default(),
        raise_obstacle: Mutex::default(),
        stopping: CancellationToken::new(),
    };
    Ok(Raft(Arc::new(node)))
}

/// Returns a number that distinguishes a file from its copies: its creation time, or its inode
/// number if the file system keeps no creation time.
fn file_identity(path: &std::path::Path) -> Option<u64> {
    let metadata = std::fs::metadata(path).ok()?;
    let created =
        metadata.created().ok().and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
    let created_ns = created.and_then(|since| u64::try_from(since.as_nanos()).ok());
    Some(created_ns.unwrap_or_else(|| std::os::unix::fs::MetadataExt::ino(&metadata)))
}

/// The parts of a newly started Raft node, whose tasks run on the runtime that started it.
struct Started {
    id: NodeId,
    core: Core,
    log: LogStore,
    applied: AppliedState,
    storage: Storage,
}

async fn start_core(
    database: Database,
    mut contents: Contents,
    catalog: Catalog,
    network: Network,
    config: Config,
) -> Result<Started, String> {
    let id = database.node();
    let storage = Storage::spawn(database).map_err(|error| error.to_string())?;
    let applied = AppliedState::new(contents.snapshot.take());
    let state_machine =
        StateMachine::new(applied.clone(), catalog, storage.clone(), network.retention.clone());
    let log = LogStore::new(contents, storage.clone());
    let core = Core::new(id, Arc::new(config), network, log.clone(), state_machine).await;
    let core = core.map_err(|error| error.to_string())?;
    Ok(Started { id, core, log, applied, storage })
}

async fn open_files(dir: &Path) -> Result<(Database, Contents, Catalog), RaftStartError> {
    let failed = |error: JoinError| RaftStartError::Failed {
        path: dir.to_owned(),
        reason: error.to_string(),
    };
    let dir = dir.to_owned();
    let opening = tokio::task::spawn_blocking(move || {
        let (database, contents) = open_database(&dir)?;
        let catalog = open_catalog(&dir, &contents)?;
        Ok((database, contents, catalog))
    });
    opening.await.map_err(failed)?
}

/// Opens and reads the database in `dir`, and reports a bad sector in it as damage. Blocks on the
/// disk.
pub(super) fn open_database(dir: &Path) -> Result<(Database, Contents), RaftStartError> {
    // A diverged master awaits an operator's choice, even if its database is damaged too.
    divergence::require_no_marker(dir)?;
    match Database::open(dir).and_then(Database::load_or_close) {
        Err(RaftStartError::Unwritable { path, source })
            if DiskFailure::Unreadable.caused(&source) =>
        {
            let Some(offset) = bad_sector::find(&path) else {
                return Err(RaftStartError::Unwritable { path, source });
            };
            let reason = format!("its disk has a bad sector near offset {offset}");
            Err(RaftStartError::Damaged { path, reason })
        }
        opened => opened,
    }
}

pub(super) fn open_catalog(dir: &Path, contents: &Contents) -> Result<Catalog, RaftStartError> {
    let (oldest, snapshot) = contents
        .snapshot
        .as_ref()
        .map_or((0, None), |(meta, state)| (state.cluster.catalog, meta.last_log_id));
    let log_end = contents.last().max(snapshot).map_or(0, |log_id| log_id.index);
    // A catalog that is ahead of the log may belong to another history, so it counts as damaged. If
    // a transfer left it, the transfer is repeated.
    Catalog::open(dir, oldest..=log_end.max(oldest)).map_err(|source| {
        let path = dir.join(CATALOG_FILE);
        match source.raw_os_error() {
            Some(_) => RaftStartError::Unwritable { path, source },
            None => RaftStartError::NotOurs { path, reason: source.to_string() },
        }
    })
}

/// Chooses the Raft timeouts. A single master measures nothing.
async fn choose_timing(config: &RaftConfig, voters: usize) -> Result<Timing, RaftStartError> {
    let RaftConfig { dir, address, peers, options, .. } = config;
    if peers.is_empty() && voters <= 1 {
        return Ok(Timing::new(options, Duration::ZERO, Duration::ZERO));
    }
    let others: Vec<_> = peers.iter().filter(|peer| *peer != address).cloned().collect();
    let timing = Timing::measure(options, dir, &others).await;
    timing.map_err(|source| RaftStartError::Unwritable { path: dir.clone(), source })
}

/// Founds a cluster of `members`. Call this only on a node that has never been in a cluster.
pub(super) async fn initialize(
    raft: &Raft,
    members: impl IntoIterator<Item = (NodeId, ServerAddress)>,
) -> Result<(), RaftStartError> {
    let members: BTreeMap<NodeId, Peer> =
        members.into_iter().map(|(node, address)| (node, Peer { address })).collect();
    let initialized = raft.core.initialize(members).await;
    initialized.map_err(|error| raft.failed(error))
}

/// Makes a single master the leader, founding its cluster if necessary. Does nothing if there are
/// other voters, which need an ordinary election.
pub(super) async fn lead_alone(raft: &Raft) -> Result<(), RaftStartError> {
    let is_initialized = raft.core.is_initialized().await;
    if !is_initialized.map_err(|error| raft.failed(error))? {
        let status = &raft.status;
        initialize(raft, [(status.id, status.address.clone())]).await?;
    } else if !is_alone(raft).await.map_err(|error| raft.failed(error))? {
        return Ok(());
    }
    let elected = raft.core.trigger().elect(false).await;
    elected.map_err(|error| raft.failed(error))?;
    let leading = async {
        raft.status.wait_until(Status::is_elected).await;
        assign_cluster_id(raft).await
    };
    match tokio::time::timeout(LEAD_LIMIT, leading).await {
        Ok(led) => led.map_err(|error| raft.failed(error)),
        Err(_) => Err(raft.failed(format!(
            "leader election timed out after {} s; check that the disk is responding",
            LEAD_LIMIT.as_secs()
        ))),
    }
}

/// Whether the node is the only voter. Asks the core, because the metrics may not be published yet.
async fn is_alone(raft: &Raft) -> Result<bool, Fatal<TypeConfig>> {
    let id = raft.status.id;
    let is_alone = raft.core.with_raft_state(move |state| {
        let membership = state.membership_state.effective().membership();
        membership.voter_ids().eq([id])
    });
    is_alone.await
}

/// Gives the cluster its id and its initial feature level, if it has no id yet and nothing prevents
/// it from getting one.
pub(super) async fn assign_cluster_id(raft: &Raft) -> Result<(), ProposeError> {
    if !raft.applied.has_cluster_id() && raft.naming.is_due() {
        let common = raft.peers.common_level().await;
        raft.naming.await_founder(common.as_ref().err());
        let Ok(level) = common else { return Ok(()) };
        raft.proposals.propose(Command::RaiseFeatureLevel { level }).await?;
        raft.proposals.propose(Command::CodeByDefault).await?;
        raft.proposals.propose(Command::FoundCluster { cluster: ClusterId::random() }).await?;
    }
    Ok(())
}

fn core_config(timing: Timing, options: RaftOptions) -> Result<Config, String> {
    let timeouts = RaftOptions::ELECTION_TIMEOUTS;
    let heartbeats = RaftOptions::HEARTBEAT_INTERVALS;
    if !timeouts.contains(&timing.election_timeout) || !heartbeats.contains(&timing.heartbeat) {
        return Err(format!(
            "the election timeout must be in {timeouts:?} and the heartbeat interval in \
             {heartbeats:?}"
        ));
    }
    let timeout_ms = milliseconds(timing.election_timeout);
    let snapshot_entries = u64::from(options.snapshot_entries.get());
    let config = Config {
        cluster_name: "dulse".to_owned(),
        // These values only set deadlines and the leader's lease, because our ticker triggers
        // heartbeats and elections. openraft requires them to ascend strictly.
        heartbeat_interval: timeout_ms - 2,
        election_timeout_min: timeout_ms - 1,
        election_timeout_max: timeout_ms,
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        // A leader without a quorum falls silent for this long at a time, so that its heartbeats cannot
        // keep followers from electing another for ever.
        quorum_loss_probe_interval: Some(timeout_ms * 2),
        // A follower that starts on an older directory is sent the entries again.
        allow_log_reversion: Some(true),
        enable_pre_vote: Some(true),
        enable_local_lease_read: Some(true),
        // A read need not wait for entries that are committed, but not yet applied or acknowledged.
        enable_relaxed_read: Some(true),
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        // The log is purged by its size, in `maintenance::purge_log`.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: snapshot_entries + min_kept_entries(&options),
        max_payload_entries: ENTRIES_PER_REQUEST,
        install_snapshot_timeout: milliseconds(SNAPSHOT_LIMIT),
        api_channel_size: Some(CORE_QUEUE),
        notification_channel_size: Some(CORE_QUEUE),
        backoff: Some(BACKOFF.to_owned()),
        ..Config::default()
    };
    config.validate().map_err(|error| error.to_string())
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_timers_within_their_limits_make_a_configuration() {
        for (ms, is_valid) in [(0, false), (499, false), (500, true), (30_000, true)] {
            let election_timeout = Some(Duration::from_millis(ms));
            let options = RaftOptions { election_timeout, ..RaftOptions::default() };
            let timing = Timing::new(&options, Duration::ZERO, Duration::ZERO);
            assert_eq!(core_config(timing, options).is_ok(), is_valid, "{ms}");
        }
    }
}
