//! Anchors the embedded catalog's lineage in the volume servers, so that a rollback is detected.
//!
//! The leader anchors it for every lookup of the outdated marker, which precedes each deletion, and
//! within a second of any commit but a renewal. After a renewal it only compares the servers'
//! copies, which takes no log entry. A lookup relies on nothing in this process's memory, so a
//! leader that resumes from a memory snapshot is detected just like one that starts on an old
//! directory.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_catalog::{
    Catalog, CommitOutcome, Export,
    lineage::{SharedRounds, VolumeServers, Witnesses},
    protocol,
};
use dulse_master_raft::raft::Raft;
use dulse_shared::{
    id::ServerId,
    net::{peer::PeerClient, routes, tasks::Tasks},
    wire::{
        Code, Commit, FeatureLevel, Incarnation, Lineage, LineageOffer, LineageReply, OUTDATED_KEY,
        Page, Problem, Row, Scan,
    },
};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use super::{commit_queue::CommitQueue, offer_deadlines::OfferDeadlines};
use crate::cluster::{Cluster, volume_ids};

/// The interval between background anchors of the lineage. A rollback by less than this can lose
/// uploads unnoticed.
const ANCHOR_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The poll interval while no commit awaits an anchor and the cluster does not change.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for the final anchor before a leader stops without a successor.
const STOP_LIMIT: Duration = Duration::from_secs(1);
/// The maximum number of concurrent lineage requests to volume servers, which bounds memory use in
/// a large cluster.
const OFFERS_AT_ONCE: usize = 128;
/// The start and end of the range of catalog keys that holds the S3 buckets.
const BUCKET_ROWS: (&str, &str) = ("b", "c");

/// The volume server runs whose stored lineage was already compared with the catalog, in one term
/// and since one salvage.
#[derive(Default)]
struct CheckedServers {
    term: u64,
    /// The log entry of the catalog's last salvage. A salvage may lose the masters' lineage record,
    /// so all servers are asked again after one.
    salvage_entry: u64,
    servers: HashSet<(ServerId, Incarnation)>,
}

pub(super) struct LineageKeeper {
    raft: Raft,
    cluster: Arc<Cluster>,
    peers: PeerClient,
    queue: CommitQueue,
    rounds: SharedRounds,
    deadlines: OfferDeadlines,
    /// A counter that rises with each commit and each request for an anchor.
    demanded: AtomicU64,
    /// The value of `demanded` that the last anchor covers.
    anchored: AtomicU64,
    /// Whether the servers' copies are to be compared even if no anchor is needed.
    is_comparison_due: AtomicBool,
    /// Wakes the background loop when an anchor or a comparison is needed.
    wake: Notify,
    asked: Mutex<CheckedServers>,
}

impl LineageKeeper {
    pub(super) fn start(
        raft: Raft,
        cluster: Arc<Cluster>,
        peers: PeerClient,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let keeper = Arc::new(Self {
            queue: CommitQueue::start(raft.clone(), false, tasks),
            raft,
            cluster,
            peers,
            rounds: SharedRounds::default(),
            deadlines: OfferDeadlines::default(),
            demanded: AtomicU64::new(0),
            anchored: AtomicU64::new(0),
            is_comparison_due: AtomicBool::new(false),
            wake: Notify::new(),
            asked: Mutex::default(),
        });
        let background = keeper.clone();
        let inner = tasks.clone();
        tasks.spawn("catalog lineage", async move {
            tokio::select! {
                () = inner.stopped() => {}
                () = background.keep_up() => {}
            }
        });
        keeper
    }

    /// Records that the catalog needs a new anchor. Call it after each commit.
    pub(super) fn note_change(&self) {
        self.demanded.fetch_add(1, Ordering::SeqCst);
        self.wake.notify_one();
    }

    /// Has the servers' copies of the lineage compared within a second, without a new anchor. So an
    /// idle cluster too notices a store that has resumed from a memory snapshot.
    pub(super) fn request_comparison(&self) {
        self.is_comparison_due.store(true, Ordering::SeqCst);
        self.wake.notify_one();
    }

    /// Anchors the lineage in the volume servers. Afterwards the outdated marker reflects any
    /// rollback that a running server knows of, and a later rollback is detectable.
    pub(super) async fn anchor(&self) -> Result<(), Problem> {
        self.note_change();
        self.rounds.run(self.round()).await
    }

    /// Checks the lineage against servers that have only just reported, so that the outdated marker
    /// reflects what they know.
    pub(super) async fn ask_new_servers(&self) {
        if self.has_new_servers() {
            self.try_round().await;
        }
    }

    /// Anchors any commits that have no anchor yet, within a time limit. Called before a leader
    /// stops without a successor.
    pub(super) async fn anchor_last_commits(&self) {
        if self.awaits_anchor() {
            drop(tokio::time::timeout(STOP_LIMIT, self.try_round()).await);
        }
    }

    async fn keep_up(&self) {
        let mut last_round = self.cluster.clock.boot();
        let mut layouts = self.cluster.watch_layouts();
        let mut applied = self.cluster.watch_layouts_index();
        loop {
            let is_active = self.awaits_anchor()
                || tokio::select! {
                    () = self.wake.notified() => true,
                    _ = layouts.changed() => true,
                    _ = applied.changed() => true,
                    () = tokio::time::sleep(self.cluster.clock.until_tick(IDLE_INTERVAL)) => false,
                };
            if is_active {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            let is_due = self.cluster.clock.since(last_round) >= ANCHOR_INTERVAL
                && (self.is_comparison_due.swap(false, Ordering::SeqCst) || self.awaits_anchor());
            if is_due || self.has_new_servers() {
                self.try_round().await;
                last_round = self.cluster.clock.boot();
            }
        }
    }

    /// Runs one round of lineage checks, and only logs a failure. The next round retries, and the
    /// health check reports a missing leader or server.
    async fn try_round(&self) {
        if let Err(error) = self.rounds.run(self.round()).await {
            tracing::debug!("cannot anchor the S3 catalog: {error}");
        }
    }

    fn awaits_anchor(&self) -> bool {
        self.demanded.load(Ordering::SeqCst) > self.anchored.load(Ordering::SeqCst)
            && self.cluster.log.leads()
    }

    fn has_new_servers(&self) -> bool {
        let Some(term) = self.cluster.log.confirmed_term() else {
            return false;
        };
        let salvage_entry = self.raft.catalog.salvage_entry();
        let asked = self.asked.lock();
        let is_outdated = (asked.term, asked.salvage_entry) != (term, salvage_entry);
        // Skip a damaged catalog, because a salvage is logged before it has finished.
        self.raft.catalog.damage().is_none()
            && self.cluster.read(|_, topology| {
                let mut runs = topology.alive().map(|server| (server.id, server.incarnation));
                runs.any(|run| is_outdated || !asked.servers.contains(&run))
            })
    }

    async fn round(&self) -> Result<(), Problem> {
        let log = &self.cluster.log;
        let demanded = self.demanded.load(Ordering::SeqCst);
        let term = log.confirmed_term().ok_or_else(|| log.not_leading(log.leadership().leader))?;
        let must_anchor = demanded > self.anchored.load(Ordering::SeqCst);
        // Wait for all members, because the first server to report may have missed the last lineage
        // epochs.
        while must_anchor
            && self.cluster.read(|state, topology| self.cluster.awaits_members(state, topology))
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let salvage_entry = self.raft.catalog.salvage_entry();
        let servers = LiveServers::of(self);
        let is_new_term = self.asked.lock().term != term;
        let result = self.exchange(&servers, must_anchor, is_new_term).await;
        *self.asked.lock() =
            CheckedServers { term, salvage_entry, servers: servers.runs().collect() };
        result.inspect(|()| self.anchored.store(demanded, Ordering::SeqCst))
    }

    async fn exchange(
        &self,
        servers: &LiveServers<'_>,
        must_anchor: bool,
        is_new_term: bool,
    ) -> Result<(), Problem> {
        let live: Vec<ServerId> = servers.by_id.keys().copied().collect();
        if live.is_empty() && !self.has_s3_volumes() {
            return Ok(());
        }
        let mut witnesses =
            Witnesses::read(self, servers, self.cluster.cluster_id()?, &live).await?;
        // The previous leader's last commits may have no anchor.
        if must_anchor || (is_new_term && witnesses.is_established()) {
            witnesses.anchor().await
        } else {
            witnesses.verify().await.map(drop)
        }
    }

    fn has_s3_volumes(&self) -> bool {
        self.cluster.read(|state, topology| {
            let mut reported = topology.servers().flat_map(|server| server.volumes.values());
            state.configs().any(|config| config.collection.is_s3())
                || reported.any(|volume| volume.collection.is_s3())
        })
    }
}

/// Gives direct access to this master's rows, without forwarding and without requesting an anchor.
/// A deposed leader may read stale rows, but then cannot commit.
impl Catalog for LineageKeeper {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(async { self.raft.catalog.get(keys).await.map_err(unreadable) })
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        let scan = scan.clone();
        Box::pin(async {
            self.raft.catalog.blocking(move |catalog| catalog.scan(&scan)).await.map_err(unreadable)
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async { protocol::commit_outcome(self.queue.submit(commit.clone()).await) })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async { Err(Problem::new(Code::Internal, "the lineage needs no export")) })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(self.cluster.feature_level()) })
    }
}

fn unreadable(error: std::io::Error) -> Problem {
    Problem::new(Code::NotReady, format!("cannot read the S3 catalog's lineage: {error}"))
}

/// The volume servers that were alive when a round of lineage checks began.
struct LiveServers<'a> {
    keeper: &'a LineageKeeper,
    /// Each server's run and cluster address.
    by_id: BTreeMap<ServerId, (Incarnation, String)>,
    /// Whether volume ids were already skipped for the rollback that the outdated marker records.
    has_skipped_ids: AtomicBool,
    turns: Semaphore,
}

impl<'a> LiveServers<'a> {
    fn of(keeper: &'a LineageKeeper) -> Self {
        let by_id = keeper.cluster.read(|_, topology| {
            let alive = topology.alive();
            alive
                .map(|server| (server.id, (server.incarnation, server.cluster_url.clone())))
                .collect()
        });
        let is_marked = keeper.cluster.log.catalog_row(OUTDATED_KEY).is_some();
        let turns = Semaphore::new(OFFERS_AT_ONCE);
        Self { keeper, by_id, has_skipped_ids: AtomicBool::new(is_marked), turns }
    }

    fn runs(&self) -> impl Iterator<Item = (ServerId, Incarnation)> {
        self.by_id.iter().map(|(id, (incarnation, _))| (*id, *incarnation))
    }
}

impl VolumeServers for LiveServers<'_> {
    fn offer(&self, offer: LineageOffer) -> BoxFuture<'_, Option<LineageReply>> {
        Box::pin(async move {
            let (incarnation, address) = self.by_id.get(&offer.server)?;
            let run = (offer.server, *incarnation);
            let deadlines = &self.keeper.deadlines;
            let _turn = self.turns.acquire().await;
            let limit = deadlines.limit(run, self.runs());
            let reply = self.keeper.peers.post(address, routes::LINEAGE, &offer, limit);
            let log = |error: &_| tracing::debug!("cannot send the S3 catalog's lineage: {error}");
            let reply = reply.await.inspect_err(log).ok();
            deadlines.note(run, matches!(reply, None | Some(LineageReply::Unwritable)));
            reply
        })
    }

    fn has_s3_data(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        let from = BUCKET_ROWS.0.to_owned();
        let to = BUCKET_ROWS.1.to_owned();
        let buckets = Scan { from, to, limit: 1, ..Scan::default() };
        Box::pin(async move {
            Ok(self.keeper.has_s3_volumes() || !self.keeper.scan(&buckets).await?.items.is_empty())
        })
    }

    fn report_rollback(&self, server: ServerId, reply: &LineageReply) -> BoxFuture<'_, ()> {
        let is_masters = matches!(reply, LineageReply::MastersRolledBack(_));
        let (older, newer) = if is_masters {
            ("the masters".to_owned(), format!("volume server {server}"))
        } else {
            (format!("volume server {server}"), "the masters".to_owned())
        };
        tracing::error!(
            "the state of {older} lacks history that {newer} saw, so S3's lifecycle rules and garbage \
             collection are paused: run `dulse s3 rebuild --replace`"
        );
        Box::pin(async move {
            if is_masters
                && !self.has_skipped_ids.swap(true, Ordering::Relaxed)
                && let Err(error) = volume_ids::skip_lost_volume_ids(&self.keeper.cluster).await
            {
                tracing::warn!("cannot skip the volume ids that a rollback has lost: {error}");
            }
        })
    }

    fn token(&self) -> u64 {
        Lineage::random_token()
    }
}
