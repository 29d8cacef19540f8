//! Masters in one process that can be cut off, killed and wiped, and the record of what they did.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    ops::Range,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use axum::{
    body::{Body, to_bytes},
    extract::Request,
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    id::ClusterId,
    net::{address::ServerAddress, peer::PeerClient, tasks::Tasks},
    wire::{Code, Problem},
};
use openraft::{ServerState, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use tokio::{net::TcpListener, time::sleep};

use crate::{
    key_range::KeyRange,
    raft::{
        Raft, RaftConfig,
        status::Status,
        tests::{LIMIT, free_port, interception::intercepted},
        type_config::NodeId,
    },
};

/// More than half a grant, so that each needs a commit.
const KEYS_PER_TAKE: u64 = 60_000;
const TAKE_PAUSE: Duration = Duration::from_millis(40);

/// What the masters did, over all their lives.
#[derive(Default)]
pub(super) struct History {
    pub(super) leaders: BTreeMap<u64, BTreeSet<NodeId>>,
    pub(super) clusters: BTreeSet<ClusterId>,
    pub(super) keys: Vec<Range<u64>>,
    /// The sizes of the voter sets that leaders had.
    pub(super) voter_counts: BTreeSet<usize>,
}

#[derive(Default)]
struct Network {
    /// The machine of each node that ever ran.
    machines: BTreeMap<String, usize>,
    /// These reach only each other.
    cut_off: BTreeSet<usize>,
}

pub(super) struct Running {
    pub(super) raft: Raft,
    pub(super) tasks: Tasks,
}

pub(super) struct World {
    root: tempfile::TempDir,
    pub(super) addresses: Vec<ServerAddress>,
    /// By machine.
    pub(super) running: BTreeMap<usize, Running>,
    network: Arc<Mutex<Network>>,
    pub(super) history: Arc<Mutex<History>>,
}

impl World {
    pub(super) fn new(machines: usize) -> Self {
        let address =
            |_| ServerAddress { host: "127.0.0.1".to_owned(), port: 1, cluster_port: free_port() };
        Self {
            root: tempfile::tempdir().unwrap(),
            addresses: (0..machines).map(address).collect(),
            running: BTreeMap::new(),
            network: Arc::default(),
            history: Arc::default(),
        }
    }

    pub(super) fn dir(&self, machine: usize) -> PathBuf {
        self.root.path().join(machine.to_string())
    }

    /// Starts a master that is down, with the first `listed` machines as its `--peers`.
    pub(super) async fn start(&mut self, machine: usize, listed: usize) {
        if self.running.contains_key(&machine) {
            return;
        }
        let tasks = Tasks::new();
        let address = self.addresses[machine].clone();
        let listener = TcpListener::bind(address.cluster()).await.unwrap();
        let config = RaftConfig {
            dir: self.dir(machine),
            address,
            peers: self.addresses[..listed].to_vec(),
            client: PeerClient::new(None),
            beside: None,
            options: Default::default(),
        };
        let raft = Raft::start(config, &tasks).await.unwrap();
        self.network.lock().machines.insert(raft.status.id.to_string(), machine);
        let network = self.network.clone();
        let partition = middleware::from_fn(move |request, next| {
            deliver(request, next, machine, network.clone())
        });
        let router = intercepted(&raft, &tasks, |routes| routes.layer(partition));
        let node = raft.clone();
        let history = self.history.clone();
        let stop = tasks.clone();
        tasks.spawn_contained(async move {
            tokio::select! {
                _ = axum::serve(listener, router) => {}
                _ = node.status.wait_until(|status| record(status, &history)) => {}
                () = take_keys(&node, &history) => {}
                () = stop.stopped() => {}
            }
        });
        self.running.insert(machine, Running { raft, tasks });
    }

    /// Ends a master without a handover. Returns why it had stopped by itself, if it had.
    pub(super) async fn kill(&mut self, machine: usize) -> Option<String> {
        let Running { raft, tasks } = self.running.remove(&machine)?;
        let failure = tasks.failure().map(str::to_owned);
        tasks.stop();
        raft.stopping.cancel();
        raft.core.shutdown().await.unwrap();
        raft.stop().await;
        assert!(tasks.drain(LIMIT).await);
        failure
    }

    pub(super) fn wipe(&self, machine: usize) {
        if self.dir(machine).exists() {
            fs::remove_dir_all(self.dir(machine)).unwrap();
        }
    }

    /// Replaces the current partition. An empty set heals it.
    pub(super) fn cut_off(&self, machines: impl IntoIterator<Item = usize>) {
        self.network.lock().cut_off = machines.into_iter().collect();
    }

    pub(super) fn leader(&self) -> Option<(usize, Raft)> {
        let leads = |(_, one): &(&usize, &Running)| one.raft.status.confirmed_term().is_some();
        self.running.iter().find(leads).map(|(machine, one)| (*machine, one.raft.clone()))
    }
}

/// Never satisfied: it is called for every change of a node's metrics.
fn record(status: &Status, history: &Mutex<History>) -> bool {
    let metrics = status.metrics.borrow_watched().clone();
    let mut history = history.lock();
    history.clusters.extend(status.applied.read(|state| state.cluster));
    if metrics.state == ServerState::Leader {
        history.leaders.entry(metrics.current_term).or_default().insert(status.id);
        let configs = metrics.membership_config.membership().get_joint_config();
        history.voter_counts.extend(configs.iter().map(BTreeSet::len));
    }
    false
}

/// Assigns whenever this master believes that it may.
async fn take_keys(raft: &Raft, history: &Mutex<History>) {
    let keys = KeyRange::new(Arc::new(raft.clone()));
    loop {
        if let Ok(first) = keys.take(KEYS_PER_TAKE).await {
            history.lock().keys.push(first..first + KEYS_PER_TAKE);
        }
        sleep(TAKE_PAUSE).await;
    }
}

/// Drops a request across the partition. One whose sender is unknown does not cross any.
async fn deliver(
    request: Request,
    next: Next,
    to: usize,
    network: Arc<Mutex<Network>>,
) -> Response {
    let lost = || Problem::new(Code::Internal, "the network is partitioned").into_response();
    let (head, body) = request.into_parts();
    let Ok(body) = to_bytes(body, 64 << 20).await else { return lost() };
    let json: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let is_cut = || {
        let network = network.lock();
        let sender = json["from"].as_str().or(json["node"].as_str());
        match sender.and_then(|node| network.machines.get(node)) {
            Some(from) => network.cut_off.contains(from) != network.cut_off.contains(&to),
            None => !network.cut_off.is_empty(),
        }
    };
    if is_cut() {
        return lost();
    }
    let response = next.run(Request::from_parts(head, Body::from(body))).await;
    if is_cut() { lost() } else { response }
}
