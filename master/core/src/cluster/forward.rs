//! Forwards a request that only the leader can serve to the leader's cluster port.
//!
//! While there is no leader, a request waits for the election: briefly, and longer if a quorum is
//! running. A request to an unresponsive leader is abandoned as soon as this master no longer
//! regards it as the leader, and is then retried.

use std::time::Duration;

use dulse_shared::{
    net::{
        address::ServerAddress,
        peer::{PeerClient, PeerError},
        route::Post,
    },
    wire::{Code, Problem},
};
use serde::{Serialize, de::DeserializeOwned};

use super::Cluster;

/// How long a request waits for a leader. An election and the first key grant take less, and a
/// client that knows other masters should not be kept from them for longer.
const LEADER_WAIT: Duration = Duration::from_millis(1_500);
/// How much longer a request waits for a leader if a majority of the masters responds. The election
/// is then delayed by a split vote, slow disks or a long election timeout, and no other master
/// could do better.
const SLOW_ELECTION_WAIT: Duration = Duration::from_millis(6_500);
/// How much longer still a request waits if no obstacle to the election is known. A new leader
/// needs several syncs in sequence, and each can take seconds on a busy disk.
const BUSY_DISK_WAIT: Duration = Duration::from_secs(12);
/// The interval between checks of which master is the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long to keep waiting for the previous leader after a successor is known. A leader that has
/// transferred leadership still responds to the requests that it had accepted.
const LAST_RESPONSE_WAIT: Duration = Duration::from_millis(300);

/// Calls `here` if this master leads, and otherwise posts `body` to `route` on the leader. Only for
/// requests that are safe to repeat.
pub async fn at_leader<Q, A, F>(
    cluster: &Cluster,
    peers: &PeerClient,
    route: Post<Q, A>,
    body: &Q,
    limit: Duration,
    here: impl Fn() -> F,
) -> Result<A, Problem>
where
    Q: Serialize + Sync,
    A: DeserializeOwned,
    F: Future<Output = Result<A, Problem>>,
{
    let there = |leader| ask_leader(cluster, peers, leader, route.clone(), body, limit);
    route_to_leader(cluster, here, there).await
}

/// Sends a request to the leader once, and abandons it if the known leader changes. The request
/// must be safe to repeat.
pub(crate) async fn ask_leader<Q: Serialize + Sync, A: DeserializeOwned>(
    cluster: &Cluster,
    peers: &PeerClient,
    leader: ServerAddress,
    route: Post<Q, A>,
    body: &Q,
    limit: Duration,
) -> Result<A, Problem> {
    while_leading(cluster, &leader, peers.post(&leader.cluster(), route, body, limit)).await
}

/// Awaits a response for as long as `leader` is the known leader.
pub(crate) async fn while_leading<A>(
    cluster: &Cluster,
    leader: &ServerAddress,
    response: impl Future<Output = Result<A, PeerError>>,
) -> Result<A, Problem> {
    tokio::select! {
        biased;
        response = response => response.map_err(|error| forwarding_error(leader, error)),
        () = another_leads(cluster, leader) => Err(cluster.log.not_leading(None)),
    }
}

/// Calls `here` if this master leads, else `there` with the leader. Retries across an election for as
/// long as they fail with [`Code::NoLeader`].
pub(crate) async fn route_to_leader<A, H, T>(
    cluster: &Cluster,
    here: impl Fn() -> H,
    there: impl Fn(ServerAddress) -> T,
) -> Result<A, Problem>
where
    H: Future<Output = Result<A, Problem>>,
    T: Future<Output = Result<A, Problem>>,
{
    let mut patience = None;
    loop {
        let done = if cluster.log.is_elected() {
            here().await
        } else if let Some(leader) = cluster.log.forwarding_target() {
            there(leader).await
        } else {
            Err(cluster.log.not_leading(None))
        };
        if !matches!(&done, Err(problem) if problem.code == Code::NoLeader) {
            return done;
        }
        // Boxed, or the future of every request would be as large.
        let patience = patience.get_or_insert_with(|| Box::pin(leader_wait_expires(cluster)));
        tokio::select! {
            () = patience => return done,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Resolves when a request has waited long enough for a leader.
async fn leader_wait_expires(cluster: &Cluster) {
    tokio::time::sleep(LEADER_WAIT).await;
    // No election is coming if this master has not joined a cluster, or is the only master.
    if cluster.cluster_id().is_err() || cluster.log.masters().len() < 2 {
        return;
    }
    if !majority_responds(cluster).await {
        return;
    }
    tokio::time::sleep(SLOW_ELECTION_WAIT).await;
    if cluster.log.obstacle().is_none() && majority_responds(cluster).await {
        tokio::time::sleep(BUSY_DISK_WAIT).await;
    }
}

async fn majority_responds(cluster: &Cluster) -> bool {
    let masters = cluster.log.reachable_masters().await;
    let responding = masters.iter().filter(|(_, responds)| *responds).count();
    2 * responding > masters.len()
}

/// Resolves a little after a master other than `leader` is known to lead.
pub(crate) async fn successor_leads(cluster: &Cluster, leader: &ServerAddress) {
    tokio::time::sleep(POLL_INTERVAL).await;
    while cluster.log.leadership().leader.is_none_or(|known| known == *leader) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    tokio::time::sleep(LAST_RESPONSE_WAIT).await;
}

/// Resolves when `leader` is no longer the known leader.
async fn another_leads(cluster: &Cluster, leader: &ServerAddress) {
    // Most responses arrive before the first check.
    tokio::time::sleep(POLL_INTERVAL).await;
    while cluster.log.forwarding_target().as_ref() == Some(leader) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub fn forwarding_error(leader: &ServerAddress, error: PeerError) -> Problem {
    match error {
        // The leader is stopping, or has lost its leadership.
        PeerError::Refused { code: Some(Code::NotReady), message, .. } => {
            Problem::new(Code::NoLeader, message)
        }
        PeerError::Refused { code: Some(code), message, .. } => Problem::new(code, message),
        error => {
            let message =
                format!("cannot forward the request to the leader {}: {error}", leader.public());
            Problem::new(Code::NoLeader, message)
        }
    }
}
