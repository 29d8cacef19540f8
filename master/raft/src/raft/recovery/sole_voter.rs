//! Keeps a master that starts on an old copy of its directory, from when it was the only voter,
//! from leading a second cluster beside the one that has since grown.
//!
//! Such a copy is indistinguishable from a single master that has just been given `--peers`, so
//! every sole voter asks its peers first. It leads unless a quorum of them might be running but
//! unreachable, and stops as soon as any master shows a later membership. A sole voter also accepts
//! no Raft request: if it had led on a copy, its log would have different entries under the same
//! terms and indexes.

use std::{
    io,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use dulse_shared::{net::address::ServerAddress, wire::FeatureLevel};
use futures_util::future::join_all;
use tokio::{net::TcpStream, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::raft::{
    members::{
        founding::Responses,
        hello::{Introduction, MasterState},
    },
    node::Raft,
};

/// The timeout for a probe's connection to be refused. A running host refuses it within one round
/// trip.
const REFUSAL_LIMIT: Duration = Duration::from_secs(1);

pub(in crate::raft) struct SoleVoterGuard {
    has_checked_peers: AtomicBool,
    /// Why this master may not call an election yet, if there is a reason.
    obstacle: parking_lot::Mutex<Option<String>>,
    /// Why this master must stop, set once its directory is known to be outdated.
    outdated: OnceLock<String>,
    found_outdated: CancellationToken,
}

impl SoleVoterGuard {
    pub(in crate::raft) fn new(has_other_peers: bool) -> Self {
        Self {
            has_checked_peers: AtomicBool::new(!has_other_peers),
            obstacle: parking_lot::Mutex::default(),
            outdated: OnceLock::new(),
            found_outdated: CancellationToken::new(),
        }
    }

    /// Whether this master may call an election.
    pub(in crate::raft) fn allows_election(&self) -> bool {
        self.has_checked_peers.load(Ordering::Acquire) && self.outdated.get().is_none()
    }

    pub(in crate::raft) fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().clone()
    }

    /// Stops this master because its directory is outdated. Only the first `reason` is kept.
    pub(in crate::raft) fn stop(&self, reason: String) {
        self.outdated.get_or_init(|| reason);
        self.found_outdated.cancel();
    }

    /// Resolves with the reason once this master's directory has turned out to be an old copy.
    pub(in crate::raft) async fn outdated(&self) -> String {
        self.found_outdated.cancelled().await;
        self.outdated.get().cloned().unwrap_or_default()
    }
}

/// Checks one discovery round's responses for signs that this master is an old copy, and calls the
/// first election once they rule that out.
pub(in crate::raft) async fn check_responses(raft: &Raft, responses: &Responses) {
    let guard = &raft.sole_voter;
    for introduction in responses.values().flatten() {
        check_introduction(raft, introduction).await;
    }
    if guard.has_checked_peers.load(Ordering::Acquire) {
        return;
    }
    let since = sole_voter_since(raft).await;
    let is_sole_voter = since.is_some();
    // After a recovery the check is skipped, because the operator has declared the other masters
    // lost.
    let may_be_copy =
        is_sole_voter && since != raft.applied.desired().continuation.map(|it| it.index);
    let obstacle = if may_be_copy { hidden_quorum(raft, responses).await } else { None };
    if let Some(why) = &obstacle {
        tracing::warn!("{why}");
    }
    guard.has_checked_peers.store(obstacle.is_none(), Ordering::Release);
    *guard.obstacle.lock() = obstacle;
    if is_sole_voter && guard.allows_election() {
        // The trigger fails only when the node does, which the watch task reports.
        let _ = raft.core.trigger().elect(false).await;
    }
}

/// Stops this master if it is the sole voter and `other` has applied a later membership of its
/// cluster. Nothing is committed without the sole voter, so this master must have lost that entry.
pub(in crate::raft) async fn check_introduction(raft: &Raft, other: &Introduction) {
    let MasterState::Member { cluster, members, leader } = &other.state else {
        return;
    };
    // A recovered cluster keeps its ID, so the ID alone does not show that the log is the same.
    let is_rival = leader.is_some()
        && *cluster == raft.applied.read(|state| state.cluster)
        && raft.peers.given.contains(&other.address.address);
    if !is_rival && !members.contains_key(&raft.status.id) {
        return;
    }
    if sole_voter_since(raft).await.is_some_and(|index| Some(index) < other.membership_index) {
        raft.sole_voter.stop(format!(
            "{} is an outdated copy: it records this master as the only one, but {} shows that \
                 the cluster has grown since. {}",
            raft.path.display(),
            other.address.address,
            raft.how_to_rejoin()
        ));
    }
}

/// Returns the log index of the current membership if this master is its only voter, and `None`
/// otherwise. Asks the Raft core, because the metrics may be older than the response that they are
/// compared with.
async fn sole_voter_since(raft: &Raft) -> Option<u64> {
    let id = raft.status.id;
    let since = raft.core.with_raft_state(move |state| {
        let effective = state.membership_state.effective();
        let index = effective.log_id().map(|log_id| log_id.index);
        index.filter(|_| effective.membership().voter_ids().eq([id]))
    });
    since.await.ok().flatten()
}

/// Returns a message if the peers that neither respond nor are known to be down could form a
/// quorum, and `None` otherwise.
async fn hidden_quorum(raft: &Raft, responses: &Responses) -> Option<String> {
    // Removals are not recorded at this feature level, so the unreachable peers may have been
    // removed long ago.
    if raft.applied.feature_level() < FeatureLevel::CONVERGENCE {
        return None;
    }
    let desired = raft.applied.desired();
    let unresponsive = raft.peers.given.iter().filter(|peer| {
        let address = peer.to_string();
        responses.get(&address).is_some_and(Option::is_none)
            && !desired.removed_masters.contains(&address)
    });
    let probes = unresponsive.map(async |peer| (!is_down(peer).await).then(|| peer.to_string()));
    let silent: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
    (silent.len() > raft.peers.given.len() / 2).then(|| {
        format!(
            "waiting for {}: this master is the only voter, and must first rule out that they \
             have become a cluster without it; start them with the same cluster secret, or \
             restart this master without --peers if they never joined",
            silent.join(" and ")
        )
    })
}

/// Whether the peer's host is reachable but refuses connections, which shows that no master runs
/// there.
async fn is_down(peer: &ServerAddress) -> bool {
    let connected = timeout(REFUSAL_LIMIT, TcpStream::connect(peer.cluster())).await;
    matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}
