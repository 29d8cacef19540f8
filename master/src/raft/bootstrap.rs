//! How a node gets going: database, storage thread, core, first election.
//!
//! A master without peers is its own quorum and leads at once, whether its directory is new or
//! not: it stands for election instead of waiting for a timeout. Whoever leads a cluster without
//! a name gives it one.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{id::ClusterId, net::address::ServerAddress, wire::FeatureLevel};
use openraft::{Config, ConfigError, SnapshotPolicy, errors::Fatal};
use parking_lot::Mutex;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use super::{
    address_book::AddressBook,
    database::{Contents, Database},
    error::{ProposeError, RaftStartError},
    log_store::LogStore,
    membership::Members,
    naming::Naming,
    network::Network,
    node::{Node, Raft, RaftConfig},
    peers::Peers,
    proposals::Proposals,
    runtime::RaftRuntime,
    state_machine::{Applied, StateMachine},
    status::Status,
    storage_thread::Storage,
    timing::{ELECTION_MAX, Timing},
    type_config::{Core, NodeId, Peer, TypeConfig},
};
use crate::{
    catalog::{CATALOG_FILE, Catalog},
    cluster_state::Command,
    config::MasterOptions,
};

/// A leader without a quorum falls silent and shows itself in turns of this length, so that its
/// heartbeats cannot keep followers from electing another for ever.
const QUORUM_LOSS_PROBE: Duration = Duration::from_secs(1);
/// Entries in one request: with the size of a command they bound its body.
const ENTRIES_PER_REQUEST: u64 = 64;
/// Sending and installing a snapshot: a large one takes seconds.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(20);
/// Messages that may wait for the core.
const CORE_QUEUE: u64 = 4_096;
/// Pauses before a peer that is not there is called again.
const BACKOFF: &str = "50ms 100ms ...500ms";
/// A lone master leads within milliseconds of disk time; past this its disk does not answer.
const LEAD_LIMIT: Duration = Duration::from_secs(30);

/// Opens the node of `config`; it takes part, but nobody has elected it yet.
pub(super) async fn open(config: RaftConfig) -> Result<Raft, RaftStartError> {
    let RaftConfig { dir, address, peers: given, client, beside, options } = config;
    let naming = Naming::new(dir.clone(), beside, !given.is_empty());
    let (database, contents, catalog, timing) = open_database(dir, !given.is_empty()).await?;
    let path = database.path().to_owned();
    let failed = |reason: String| RaftStartError::Failed { path: path.clone(), reason };
    let runtime = RaftRuntime::start().map_err(|error| failed(error.to_string()))?;
    let address_book = AddressBook::default();
    let network = Network::new(database.node(), client.clone(), address_book.clone());
    let config = core_config(timing, options).map_err(|error| failed(error.to_string()))?;
    let started =
        runtime.handle().spawn(start_core(database, contents, catalog.clone(), network, config));
    let started = started.await.map_err(|error| failed(error.to_string()))?;
    let Started { id, core, applied, storage } = started.map_err(failed)?;
    let status = Arc::new(Status {
        id,
        address,
        address_book,
        applied: applied.clone(),
        election_max: timing.election_max,
        metrics: core.metrics(),
        heard_leader: Mutex::default(),
    });
    let peers = Arc::new(Peers { given, client, core: core.clone(), status: status.clone() });
    let node = Node {
        proposals: Proposals::new(core.clone()),
        members: Members::new(core.clone(), status.clone(), peers.clone()),
        status,
        applied,
        catalog,
        naming,
        peers,
        core,
        path,
        storage,
        runtime,
        receiving: Arc::default(),
        obstacle: Mutex::default(),
        stopping: CancellationToken::new(),
    };
    Ok(Raft(Arc::new(node)))
}

/// A node that runs on the runtime on which it was started.
struct Started {
    id: NodeId,
    core: Core,
    applied: Applied,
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
    let applied = Applied::new(contents.snapshot.take());
    let state_machine = StateMachine::new(applied.clone(), catalog, storage.clone());
    let log_store = LogStore::new(contents, storage.clone());
    let core = Core::new(id, Arc::new(config), network, log_store, state_machine).await;
    let core = core.map_err(|error| error.to_string())?;
    Ok(Started { id, core, applied, storage })
}

/// The database, the catalog, and the timers for their disk, which matter to a master that has others beside it.
async fn open_database(
    dir: PathBuf,
    has_peers: bool,
) -> Result<(Database, Contents, Catalog, Timing), RaftStartError> {
    let failed =
        |error: JoinError| RaftStartError::Failed { path: dir.clone(), reason: error.to_string() };
    let path = dir.clone();
    let opening = tokio::task::spawn_blocking(move || {
        let mut database = Database::open(&path)?;
        let contents = database.load()?;
        let catalog = open_catalog(&path, &contents)?;
        let timing = if has_peers || contents.voters() > 1 {
            let unwritable = |source| RaftStartError::Unwritable { path: path.clone(), source };
            Timing::measure(&path).map_err(unwritable)?
        } else {
            Timing::default()
        };
        Ok((database, contents, catalog, timing))
    });
    let opened: Result<_, RaftStartError> = opening.await.map_err(failed)?;
    if opened.as_ref().is_ok_and(|(_, contents, ..): &(_, Contents, _, _)| contents.voters() > 1) {
        // Before it ended it may have promised a leader to elect no other for so long.
        tokio::time::sleep(ELECTION_MAX).await;
    }
    opened
}

/// Opens the catalog. What it lacks another master has, or nobody.
fn open_catalog(dir: &Path, contents: &Contents) -> Result<Catalog, RaftStartError> {
    let refused = |reason| RaftStartError::NotOurs { path: dir.join(CATALOG_FILE), reason };
    let catalog = Catalog::open(dir).map_err(|error| refused(error.to_string()))?;
    let wanted = contents.snapshot.as_ref().map_or(0, |(_, state)| state.catalog);
    if catalog.applied() < wanted {
        let lost = "it is older than the masters' state, or lost";
        if contents.voters() > 1 {
            return Err(refused(format!(
                "{lost}: move the whole directory away, and the other masters send what they have"
            )));
        }
        tracing::error!("{}: {lost}: run `dulse s3 rebuild`", dir.join(CATALOG_FILE).display());
    }
    Ok(catalog)
}

/// Founds a cluster of `members`; only on a node that has never been in one.
pub(super) async fn initialize(
    raft: &Raft,
    members: impl IntoIterator<Item = (NodeId, ServerAddress)>,
) -> Result<(), RaftStartError> {
    let members: BTreeMap<NodeId, Peer> =
        members.into_iter().map(|(node, address)| (node, Peer { address })).collect();
    let initialized = raft.core.initialize(members).await;
    initialized.map_err(|error| raft.failed(error))
}

/// Makes a lone master lead. One that has peers is left to elections.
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
        name_cluster(raft).await
    };
    match tokio::time::timeout(LEAD_LIMIT, leading).await {
        Ok(led) => led.map_err(|error| raft.failed(error)),
        Err(_) => Err(raft.failed(format!(
            "it could not elect itself within {} s; is its disk answering?",
            LEAD_LIMIT.as_secs()
        ))),
    }
}

/// Whether the node is the only voter. Asks the core: metrics may not be out yet.
async fn is_alone(raft: &Raft) -> Result<bool, Fatal<TypeConfig>> {
    let id = raft.status.id;
    let is_alone = raft.core.with_raft_state(move |state| {
        let membership = state.membership_state.effective().membership();
        membership.voter_ids().eq([id])
    });
    is_alone.await
}

/// Gives the cluster a name and its first feature level, if it has no name and may have one.
pub(super) async fn name_cluster(raft: &Raft) -> Result<(), ProposeError> {
    if !raft.applied.is_named() && raft.naming.is_due() {
        // A member that supports only the initial level could not decode the command.
        let level = raft.peers.common_level().await;
        if level > FeatureLevel::INITIAL {
            raft.proposals.propose(Command::RaiseFeatureLevel { level }).await?;
        }
        raft.proposals.propose(Command::FoundCluster { cluster: ClusterId::random() }).await?;
    }
    Ok(())
}

fn core_config(timing: Timing, options: MasterOptions) -> Result<Config, ConfigError> {
    let snapshot_entries = u64::from(options.snapshot_entries.get());
    // For followers that are only a little late.
    let entries_kept = snapshot_entries / 5;
    let config = Config {
        cluster_name: "dulse".to_owned(),
        heartbeat_interval: milliseconds(timing.heartbeat),
        election_timeout_min: milliseconds(timing.election_min),
        election_timeout_max: milliseconds(timing.election_max),
        quorum_loss_probe_interval: Some(milliseconds(
            QUORUM_LOSS_PROBE.max(timing.election_max * 3),
        )),
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        max_in_snapshot_log_to_keep: entries_kept,
        replication_lag_threshold: snapshot_entries + entries_kept,
        max_payload_entries: ENTRIES_PER_REQUEST,
        install_snapshot_timeout: milliseconds(SNAPSHOT_LIMIT),
        api_channel_size: Some(CORE_QUEUE),
        notification_channel_size: Some(CORE_QUEUE),
        backoff: BACKOFF.to_owned(),
        ..Config::default()
    };
    config.validate()
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timers_of_any_disk_make_a_configuration() {
        for ms in [0, 30, 31, 100, 250, 10_000] {
            let timing = Timing::of(Duration::from_millis(ms));
            core_config(timing, MasterOptions::default()).unwrap();
        }
    }
}
