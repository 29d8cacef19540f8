//! Fetches the catalog from another master when this master's is damaged, or older than a snapshot
//! that the leader offers. A transfer runs outside any request, so it has no time limit.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use axum::body::Body;
use dulse_catalog::protocol::Salvage;
use dulse_shared::{backoff::doubled, shell::ShellCommand};
use dulse_shared::{
    net::address::ServerAddress,
    wire::{Code, Problem},
};
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use crate::{
    catalog::{Scrub, mark_outdated},
    cluster_state::Command,
    raft::{error::ProposeError, monitor, node::Raft, transport::rpc, type_config::NodeId},
};

/// The first pause after a failed attempt to fetch the catalog. It doubles up to
/// `LAST_RETRY_PAUSE`.
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(200);
const LAST_RETRY_PAUSE: Duration = Duration::from_secs(3);
/// How long a snapshot request waits for the catalog transfer, before the leader is told to retry.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(1);
/// The timeout for another master to start streaming its catalog.
const RESPONSE_LIMIT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(in crate::raft) struct Resync {
    /// The log index that the catalog must reach before an offered snapshot can be installed.
    wanted: AtomicU64,
    requested: Notify,
    finished: Notify,
    /// Why the last transfer failed. Cleared once the catalog is healthy and up to date.
    pub(in crate::raft) failure: Mutex<Option<String>>,
    /// The bytes of all transfers so far, by which the leader sees that one advances.
    pub(in crate::raft) received_bytes: Arc<AtomicU64>,
    salvaging: tokio::sync::Mutex<()>,
}

/// Fetches the catalog from another master whenever it is damaged or behind an offered snapshot.
/// Runs until the node stops.
pub(in crate::raft) async fn run(raft: &Raft) {
    let resync = &raft.resync;
    let mut pause = FIRST_RETRY_PAUSE;
    loop {
        let wanted = resync.wanted.load(Ordering::Relaxed);
        if includes(raft, wanted) {
            *resync.failure.lock() = None;
            resync.finished.notify_waiters();
            pause = FIRST_RETRY_PAUSE;
            tokio::select! {
                () = resync.requested.notified() => {}
                () = raft.catalog.damage_found() => {}
            }
        } else if !fetch_from_any(raft, wanted).await {
            sleep(pause).await;
            pause = doubled(pause, 1, LAST_RETRY_PAUSE);
        }
    }
}

/// Requests a catalog transfer unless the catalog includes log entry `entry`, and waits briefly for
/// it. If this fails, the transfer continues in the background.
pub(in crate::raft) async fn require(raft: &Raft, entry: u64) -> Result<(), Problem> {
    let resync = &raft.resync;
    let finished = resync.finished.notified();
    if includes(raft, entry) {
        return Ok(());
    }
    resync.wanted.fetch_max(entry, Ordering::Relaxed);
    resync.requested.notify_one();
    if timeout(SNAPSHOT_WAIT, finished).await.is_ok() && includes(raft, entry) {
        return Ok(());
    }
    Err(Problem::new(
        Code::NotReady,
        "cannot install the Raft snapshot: the catalog transfer has not finished yet",
    ))
}

fn includes(raft: &Raft, entry: u64) -> bool {
    raft.catalog.damage().is_none() && raft.catalog.applied() >= entry
}

async fn fetch_from_any(raft: &Raft, wanted: u64) -> bool {
    monitor::step_down_if_damaged(raft).await;
    for (node, address) in sources(raft).await {
        let Err(error) = fetch(raft, node, &address, wanted).await else { return true };
        let failure = format!("the catalog transfer from {address} failed: {error}");
        tracing::warn!("{failure}");
        raft.counters.transfer_failures.inc();
        *raft.resync.failure.lock() = Some(failure);
    }
    false
}

/// Lists the masters from which to fetch the catalog: the leader first, then the other members.
async fn sources(raft: &Raft) -> Vec<(NodeId, ServerAddress)> {
    let status = &raft.status;
    let leader = raft.status.followed();
    // A master that lacks the log may know no membership that names its leader.
    if leader.is_some_and(|leader| status.address_of(leader).is_none())
        && let Ok(me) = raft.peers.introduction().await
    {
        raft.peers.ask_all(&me).await;
    }
    let others = status.others().into_iter().filter(|(node, _)| Some(*node) != leader);
    let leader = leader.and_then(|node| Some((node, status.address_of(node)?)));
    leader.into_iter().chain(others).collect()
}

async fn fetch(raft: &Raft, node: NodeId, address: &ServerAddress, wanted: u64) -> io::Result<()> {
    let begin = Instant::now();
    let route = rpc::CATALOG.with(&rpc::TargetQuery { node: Some(node) });
    let body =
        timeout(RESPONSE_LIMIT, raft.peers.client.download(&address.cluster(), route)).await?;
    let received_bytes = raft.resync.received_bytes.clone();
    let chunks = body.map_err(io::Error::other)?.into_data_stream().inspect_ok(move |chunk| {
        received_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
    });
    tracing::info!("receiving the catalog from {address}");
    let is_repair = raft.catalog.damage().is_some();
    let rows = raft.catalog.receive(Body::from_stream(chunks), wanted).await?;
    raft.counters.repairs.inc_by(is_repair.into());
    let done = if is_repair { "repaired" } else { "received" };
    tracing::info!("{done} the catalog from {address}: {rows} rows in {:.1?}", begin.elapsed());
    Ok(())
}

impl Raft {
    /// Salvages the leader's catalog if every master's catalog is damaged. Returns `None` if this
    /// catalog is healthy. Fails unless this master leads.
    pub async fn salvage_catalog(&self) -> Result<Option<Salvage>, Problem> {
        let busy = |_| {
            Problem::new(
                Code::Overloaded,
                "a salvage of the damaged S3 catalog is already running: wait for it to finish",
            )
        };
        let _salvaging = self.resync.salvaging.try_lock().map_err(busy)?;
        let failed = |error| {
            Problem::new(
                Code::Internal,
                format!("salvaging the damaged S3 catalog failed: {error}"),
            )
        };
        // Verify first, so that a rebuild does not stop at damage which no read has found yet.
        let stop = self.stopping.clone();
        self.catalog
            .blocking(move |catalog| Scrub::verify_all(catalog, &stop))
            .await
            .map_err(failed)?;
        let term = self.status.confirmed_term().ok_or(ProposeError::NotLeader { leader: None })?;
        if self.catalog.damage().is_none() {
            return Ok(None);
        }
        require_all_damaged(self).await?;
        self.proposals.propose(mark_outdated()).await?;
        self.proposals.propose(Command::SalvageCatalog).await?;
        let entry = self.catalog.salvage_entry();
        // If the term has changed, the salvage entry may belong to a later leader, which salvages
        // too.
        if self.core.with_raft_state(|state| state.vote_ref().leader_id.term).await != Ok(term) {
            return Err(ProposeError::NotLeader { leader: None }.into());
        }
        let salvaged = self.catalog.blocking(move |catalog| catalog.salvage(entry)).await;
        let summary = salvaged.map_err(failed)?;
        tracing::warn!("{summary}");
        self.retention.request_snapshot();
        Ok(Some(summary))
    }
}

/// Fails if any other master may still have a healthy catalog, because a salvage loses rows.
async fn require_all_damaged(raft: &Raft) -> Result<(), Problem> {
    let membership = raft.status.membership();
    let purged = raft.status.log_bounds().purged;
    for (node, address) in raft.status.others() {
        let is_voter = membership.voter_ids().any(|voter| voter == node);
        let message = match monitor::ask(&raft.peers.client, node, &address).await {
            Ok(report) if report.damage.is_some() => continue,
            // This master needs purged entries, so it cannot catch up without a healthy catalog.
            Ok(report)
                if report.transfer_failure.is_some()
                    && raft.status.replicated(node) < Some(purged) =>
            {
                continue;
            }
            Ok(_) => format!(
                "master {address} has a healthy catalog, from which the leader repairs its own: \
                 run `dulse cluster wait --healthy`, then try again"
            ),
            Err(_) if !is_voter => continue,
            Err(error) => format!(
                "master {address} may have a healthy catalog ({error}): start it, or remove it \
                 with `{}`",
                ShellCommand::new("dulse cluster masters remove").arg(address.to_string())
            ),
        };
        return Err(Problem::new(Code::NotReady, message));
    }
    Ok(())
}
