//! The embedded catalog back end. Any master accepts a call, and the leader serves it.
//!
//! Reads are linearizable because the leader first confirms its leadership. A commit is retried
//! only if it has certainly reached no log.

use std::{io, sync::Arc};

use axum::body::Body;
use dulse_catalog::{
    CommitOutcome, Export,
    lineage::is_renewal,
    protocol::{self, EXPORT},
    row_stream::read_export,
};
use dulse_master_raft::{catalog::is_corrupt, raft::Raft};
use dulse_shared::{
    id::ClusterId,
    net::{address::ServerAddress, peer::PeerClient, tasks::Tasks},
    wire::{Code, Commit, FeatureLevel, OUTDATED_KEY, Page, Problem, Row, Scan},
};
use futures_util::future::BoxFuture;

use super::{
    call_threads::CallThreads,
    commit_queue::CommitQueue,
    forwarder::Forwarder,
    lineage::LineageKeeper,
    renewal_queue::{RENEWAL_WINDOW, RenewalQueue},
};
use crate::cluster::{
    Cluster,
    forward::{forwarding_error, route_to_leader},
    rollback,
};

/// A handle to the embedded S3 catalog that works on any master, by forwarding calls to the leader.
/// Cheap to clone.
#[derive(Clone)]
pub struct CatalogService(Arc<Parts>);

struct Parts {
    raft: Raft,
    cluster: Arc<Cluster>,
    peers: PeerClient,
    queue: Arc<CommitQueue>,
    renewals: RenewalQueue,
    call_threads: CallThreads,
    forwarder: Forwarder,
    lineage: Arc<LineageKeeper>,
}

impl CatalogService {
    pub fn start(
        raft: Raft,
        cluster: Arc<Cluster>,
        peers: PeerClient,
        has_peers: bool,
        tasks: &Tasks,
    ) -> Self {
        let queue = Arc::new(CommitQueue::start(raft.clone(), has_peers, tasks));
        let renewals = RenewalQueue::new(queue.clone(), RENEWAL_WINDOW, tasks);
        let forwarder = Forwarder::new(cluster.clone(), peers.clone());
        let lineage = LineageKeeper::start(raft.clone(), cluster.clone(), peers.clone(), tasks);
        let call_threads = CallThreads::new(tasks);
        Self(Arc::new(Parts {
            raft,
            cluster,
            peers,
            queue,
            renewals,
            call_threads,
            forwarder,
            lineage,
        }))
    }

    /// Reads the rows with these keys from one consistent state, and returns them in the order of
    /// `keys`.
    pub async fn rows(&self, keys: &[String]) -> Result<Vec<Option<Row>>, Problem> {
        let here = || self.rows_here(keys);
        let there = |leader| Box::pin(self.0.forwarder.rows(leader, keys));
        route_to_leader(&self.0.cluster, here, there).await
    }

    /// Returns one page of a range of rows, in key order.
    pub async fn scan(&self, scan: &Scan) -> Result<Page, Problem> {
        let here = || self.scan_here(scan.clone());
        let there = |leader| Box::pin(self.0.forwarder.scan(leader, scan));
        route_to_leader(&self.0.cluster, here, there).await
    }

    /// Applies a commit if its conditions hold, and returns whether they did. After
    /// [`Code::WriteUnknown`] it may still be applied; after any other error it never is.
    pub async fn commit(&self, commit: &Commit) -> Result<bool, Problem> {
        let here = || self.commit_here(commit.clone());
        route_to_leader(&self.0.cluster, here, |leader| self.0.forwarder.commit(leader, commit))
            .await
    }

    async fn export_at(&self, leader: ServerAddress) -> Result<Body, Problem> {
        let body = self.0.peers.download(&leader.cluster(), EXPORT).await;
        body.map_err(|error| forwarding_error(&leader, error))
    }

    pub(super) fn call_threads(&self) -> &CallThreads {
        &self.0.call_threads
    }

    pub(super) fn raft(&self) -> &Raft {
        &self.0.raft
    }

    /// Fails unless this master is the elected leader of an initialized cluster that awaits no recovery
    /// and no raise of its feature level.
    pub(super) fn require_election(&self) -> Result<(), Problem> {
        let log = &self.0.cluster.log;
        if !log.is_elected() || log.is_recovering() || self.0.raft.applied.awaits_raise() {
            return Err(log.not_leading(log.leadership().leader));
        }
        self.0.cluster.cluster_id().map(drop)
    }

    async fn confirm(&self) -> Result<(), Problem> {
        self.require_election()?;
        // Boxed, or the future of every S3 request would be as large.
        Ok(Box::pin(self.0.raft.confirm_leadership()).await?)
    }

    pub(super) async fn rows_here(&self, keys: &[String]) -> Result<Vec<Option<Row>>, Problem> {
        self.confirm().await?;
        if keys.iter().any(|key| key == OUTDATED_KEY) {
            self.prepare_deletions().await?;
        }
        self.0.raft.catalog.get(keys).await.map_err(|error| self.read_failed(&error))
    }

    /// Checks that it is safe to delete data. Fails while a rollback of the catalog could still be
    /// undetected.
    async fn prepare_deletions(&self) -> Result<(), Problem> {
        let anchored = Box::pin(self.0.lineage.anchor()).await;
        anchored.map_err(|problem| match self.0.raft.catalog.damage() {
            Some(reason) => self.damaged(&reason),
            None => problem,
        })
    }

    /// Waits briefly until the volume servers have recorded the catalog's latest position, so that
    /// a rollback is detectable. Called before a leader stops without a successor.
    pub async fn await_witness(&self) {
        self.0.lineage.anchor_last_commits().await
    }

    pub(super) async fn scan_here(&self, scan: Scan) -> Result<Page, Problem> {
        self.confirm().await?;
        if scan.from == OUTDATED_KEY {
            Box::pin(self.0.lineage.ask_new_servers()).await;
        }
        let scanned = self.0.raft.catalog.blocking(move |catalog| catalog.scan(&scan)).await;
        let page = scanned.map_err(|error| self.read_failed(&error))?;
        Ok(Page { now_ms: self.0.cluster.wall_ms(), ..page })
    }

    pub(super) async fn commit_here(&self, commit: Commit) -> Result<bool, Problem> {
        self.require_election()?;
        if let Some(reason) = self.0.raft.catalog.damage() {
            return Err(self.damaged(&reason));
        }
        rollback::tenure(&self.0.cluster);
        if is_renewal(&commit) {
            let held = self.0.renewals.submit(commit).await;
            self.0.lineage.request_comparison();
            return held;
        }
        // Note the change before the commit too, because the commit continues if its caller is
        // cancelled.
        self.0.lineage.note_change();
        let held = self.0.queue.submit(commit).await;
        self.0.lineage.note_change();
        held
    }

    pub(super) async fn export_here(&self, since: Option<u64>) -> Result<Body, Problem> {
        self.confirm().await?;
        self.0.raft.catalog.send(since).await.map_err(|error| self.read_failed(&error))
    }

    fn read_failed(&self, error: &io::Error) -> Problem {
        match error.kind() {
            _ if is_corrupt(error) => self.damaged(&error.to_string()),
            io::ErrorKind::ResourceBusy => Problem::new(Code::Overloaded, error.to_string()),
            _ => Problem::new(Code::Internal, format!("cannot read the S3 catalog: {error}")),
        }
    }

    fn damaged(&self, reason: &str) -> Problem {
        let (code, remedy) = if self.0.raft.status.is_lone_leader() {
            (Code::Corrupt, "run")
        } else {
            // Callers retry, and find the successor.
            (Code::NoLeader, "unless a healthy master takes over, run")
        };
        Problem::new(
            code,
            format!("the S3 catalog is damaged ({reason}): {remedy} `dulse s3 rebuild`"),
        )
    }
}

impl dulse_catalog::Catalog for CatalogService {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(self.rows(keys))
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(Self::scan(self, scan))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async { protocol::commit_outcome(Self::commit(self, commit).await) })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async {
            let here = || self.export_here(None);
            let there = |leader| self.export_at(leader);
            let body = route_to_leader(&self.0.cluster, here, there).await?;
            read_export(body.into_data_stream()).await
        })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async {
            self.0.cluster.cluster_id()?;
            Ok(self.0.raft.applied.feature_level())
        })
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        Box::pin(async { self.0.cluster.cluster_id() })
    }
}
