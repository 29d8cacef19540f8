//! Creates volumes, completes interrupted creations, and deletes expired volumes.
//!
//! The decisions are in [`crate::plan`]. Only the leader acts on them, and it commits each one
//! through Raft before it contacts a volume server.
//!
//! At most one task grows a layout at a location, and every assignment that needs it waits for that
//! task. They continue as soon as its first volume exists, and it creates the rest in the
//! background.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use dulse_master_raft::cluster_state::{Command, Outcome};
use dulse_shared::{
    backoff::Backoff,
    clock::BootTime,
    id::{ClusterId, VolumeId},
    net::{
        peer::{CallError, PeerClient, PeerError},
        routes::CREATE_VOLUME,
        tasks::Tasks,
    },
    wire::{Code, CreateVolume, Member, Problem, VolumeConfig, VolumeReport},
};
use futures_util::{StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::replication::neighbours;
use crate::{
    cluster::{Cluster, deaths::server_dies, volume_ids},
    placement::LocationFilter,
    plan::{
        creation::{Creation, creations_of, fully_created, plan_abandonment, plan_creations},
        expiry::plan_deletions,
        growth::volumes_to_grow,
        new_volumes::{GrowthRequest, check_unused},
    },
    topology::has_healthy_replica,
    volume_layout::{LayoutKey, Layouts},
};

/// The timeout for creating a replica, which writes and syncs a few small files. A disk that takes
/// longer is faulty.
const CREATE_LIMIT: Duration = Duration::from_secs(10);
/// How many times a creation is attempted on a server that is not ready. After its first heartbeat,
/// a server must persist the cluster id before it accepts volumes, which takes a few syncs.
const JOIN_ATTEMPTS: u32 = 100;
/// The pause between attempts to create a volume on a server that is not ready. All pauses add up
/// to one second.
const JOIN_PAUSE: Duration = Duration::from_millis(10);
/// The maximum number of concurrent replica creations: enough to hide the latency of syncs, and too
/// few to flood a busy disk.
const CREATIONS_AT_ONCE: usize = 4;
/// The maximum number of interrupted creations that one round completes. The rest follow in later
/// rounds.
const MAX_COMPLETED_AT_ONCE: usize = 64;
/// The delay before a failed creation is retried.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// How long a server that failed to create a volume gets no new ones, unless it restarts or a retry
/// succeeds.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);
/// The pause after a background attempt to add volumes has failed, so that a full cluster does not
/// plan it again for every assignment.
const GROW_AHEAD_PAUSE: Duration = Duration::from_secs(2);

/// The state of a task that adds volumes to a layout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GrowthProgress {
    Running,
    Ended(Result<(), Problem>),
    /// The task created nothing, because the default replication that it was based on has changed.
    Obsolete,
}

/// The options with which an assignment asks for new volumes, besides the layout and the location.
#[derive(Clone, Copy, Debug, Default)]
pub struct GrowthOptions {
    /// How many volumes to create. `None` lets the planner decide.
    pub volumes: Option<usize>,
    /// Whether the layout's replication is the default, because the client specified none.
    pub(crate) follows_default: bool,
}

/// Creates and expires volumes on the leader.
pub struct Provisioner {
    cluster: Arc<Cluster>,
    peers: PeerClient,
    tasks: Tasks,
    work: Mutex<GrowthTracker>,
}

/// A layout, and the location in which it grows.
type GrowthKey = (LayoutKey, LocationFilter);

#[derive(Default)]
struct GrowthTracker {
    /// The running growth tasks.
    growing: HashMap<GrowthKey, watch::Receiver<GrowthProgress>>,
    /// When each growth last failed, and how many volume slots were free then.
    failed_ahead: HashMap<GrowthKey, (BootTime, u64)>,
    /// The creations in flight.
    creating: HashSet<(VolumeId, Member)>,
    /// When each creation last failed. The key includes the server's run, so a restart clears its
    /// record.
    failed: HashMap<(VolumeId, Member), BootTime>,
    /// The failed creations that were abandoned because the server died or stalled. They do not
    /// count against the server once it has recovered.
    interrupted: HashSet<(VolumeId, Member)>,
}

/// Removes a creation from the in-flight set when dropped, even if its future is cancelled.
struct CreationGuard<'a> {
    work: &'a Mutex<GrowthTracker>,
    what: (VolumeId, Member),
}

impl Drop for CreationGuard<'_> {
    fn drop(&mut self) {
        self.work.lock().creating.remove(&self.what);
    }
}

impl Provisioner {
    pub fn new(cluster: Arc<Cluster>, peers: PeerClient, tasks: Tasks) -> Self {
        Self { cluster, peers, tasks, work: Mutex::default() }
    }

    fn join_or_begin_growth(
        self: &Arc<Self>,
        mut work: MutexGuard<'_, GrowthTracker>,
        growth: GrowthKey,
        demand: GrowthOptions,
    ) -> watch::Receiver<GrowthProgress> {
        if let Some(progress) = work.growing.get(&growth) {
            return progress.clone();
        }
        let (report, progress) = watch::channel(GrowthProgress::Running);
        work.growing.insert(growth.clone(), progress.clone());
        let provisioner = self.clone();
        self.tasks.spawn_in_background(async move {
            let progress = provisioner.grow_layout(&growth, demand).await;
            let progress = progress.unwrap_or_else(|problem| GrowthProgress::Ended(Err(problem)));
            provisioner.note_growth(growth, &progress);
            report.send_replace(progress);
        });
        progress
    }

    /// Starts to grow a layout that has no writable volume in `seen`, or joins its running growth.
    /// Returns `None` if the layouts have changed since: a growth may have just finished, so the
    /// caller must pick again.
    pub fn grow(
        self: &Arc<Self>,
        seen: &Arc<Layouts>,
        key: &LayoutKey,
        location: &LocationFilter,
        demand: GrowthOptions,
    ) -> Option<watch::Receiver<GrowthProgress>> {
        let work = self.work.lock();
        let growth = (key.clone(), location.clone());
        (work.growing.contains_key(&growth) || Arc::ptr_eq(seen, &self.cluster.layouts()))
            .then(|| self.join_or_begin_growth(work, growth, demand))
    }

    /// Starts growing a layout in the background, and returns the progress. Returns `None` if it is
    /// already growing, or if growth failed recently and no volume slot has become free since.
    pub(crate) fn grow_ahead(
        self: &Arc<Self>,
        key: &LayoutKey,
        location: &LocationFilter,
        demand: GrowthOptions,
    ) -> Option<watch::Receiver<GrowthProgress>> {
        let now = self.cluster.clock.boot();
        let failed = self.work.lock().failed_ahead.get(&(key.clone(), location.clone())).copied();
        let is_due = failed.is_none_or(|(failed, free_slots)| {
            now.since(failed) >= GROW_AHEAD_PAUSE
                || self.cluster.layouts().capacity.free_slots > free_slots
        });
        let work = self.work.lock();
        let growth = (key.clone(), location.clone());
        (is_due && !work.growing.contains_key(&growth))
            .then(|| self.join_or_begin_growth(work, growth, demand))
    }

    /// Commits exactly `count` volumes or none, and creates them. Returns the number of replicas.
    pub(crate) async fn grow_by(
        &self,
        key: &LayoutKey,
        location: &LocationFilter,
        count: usize,
        follows_default: bool,
    ) -> Result<usize, Problem> {
        let planning = self.cluster.planning.lock().await;
        let key = &if follows_default {
            LayoutKey { placement: self.cluster.placement_of(&key.collection), ..key.clone() }
        } else {
            key.clone()
        };
        let command = self.plan_growth(key, location, |_| count)?;
        let planned = match &command {
            Command::CreateVolumes { members, .. } => members.len(),
            _ => 0,
        };
        if planned < count {
            let message = format!(
                "the cluster has capacity for only {planned} of the {count} requested volumes; \
                 nothing was created: add a volume server, or lower the count"
            );
            return Err(Problem::new(Code::NoWritableVolume, message));
        }
        let creations = self.commit_growth(key, command).await?;
        drop(planning);
        let replicas = creations.len();
        self.create_first_then_rest(creations).await.map(|()| replicas)
    }

    fn note_growth(&self, growth: GrowthKey, progress: &GrowthProgress) {
        let now = self.cluster.clock.boot();
        let free_slots = self.cluster.layouts().capacity.free_slots;
        let mut work = self.work.lock();
        work.growing.remove(&growth);
        work.failed_ahead.retain(|_, (failed, _)| now.since(*failed) < GROW_AHEAD_PAUSE);
        if matches!(progress, GrowthProgress::Ended(Err(_))) {
            work.failed_ahead.insert(growth, (now, free_slots));
        }
    }

    async fn grow_layout(
        &self,
        (key, location): &GrowthKey,
        demand: GrowthOptions,
    ) -> Result<GrowthProgress, Problem> {
        check_unused(&self.cluster.layouts(), key)?;
        let count = |servers| volumes_to_grow(key.placement, servers, demand.volumes);
        let planning = self.cluster.planning.lock().await;
        if demand.follows_default && key.placement != self.cluster.placement_of(&key.collection) {
            return Ok(GrowthProgress::Obsolete);
        }
        let command = self.plan_growth(key, location, count)?;
        let creations = self.commit_growth(key, command).await?;
        drop(planning);
        Ok(GrowthProgress::Ended(self.create_first_then_rest(creations).await))
    }

    /// Commits the new volumes, and returns the replicas to create.
    async fn commit_growth(
        &self,
        key: &LayoutKey,
        command: Command,
    ) -> Result<Vec<Creation>, Problem> {
        let configs = self.commit_creation(command).await?;
        tracing::info!(
            "creating {} volumes for collection {:?}, replication {}, TTL {:?}, disk {}",
            configs.len(),
            key.collection,
            key.placement,
            key.ttl.to_string(),
            key.disk.0
        );
        Ok(self.cluster.read(|state, topology| {
            let of_each = configs.iter().map(|c| creations_of(state, c, topology));
            of_each.flatten().collect()
        }))
    }

    fn plan_growth(
        &self,
        key: &LayoutKey,
        location: &LocationFilter,
        count: impl Fn(usize) -> usize,
    ) -> Result<Command, Problem> {
        let growth = GrowthRequest { key, location, failing: &self.failing_servers() };
        self.cluster.read(|state, topology| {
            growth.check_disks(state, topology)?;
            Ok(growth.plan(state, topology, count, &mut rand::rng())?)
        })
    }

    /// The servers that recently failed to create a volume.
    pub(crate) fn failing_servers(&self) -> HashSet<Member> {
        let now = self.cluster.clock.boot();
        let work = self.work.lock();
        let lately = work.failed.iter().filter(|(_, at)| now.since(**at) < FAILURE_PAUSE);
        let lately = lately.map(|(what, _)| *what).filter(|what| !work.interrupted.contains(what));
        let lately: Vec<(VolumeId, Member)> = lately.collect();
        drop(work);
        self.cluster.read(|_, topology| {
            // The creations on a stalled disk finish when it responds.
            let is_explained = |(id, member): &(VolumeId, Member)| {
                let server = topology.server(member.server);
                server.is_some_and(|it| it.stalled_disks() > 0 || has_healthy_replica(it, *id))
            };
            lately.into_iter().filter(|it| !is_explained(it)).map(|(_, member)| member).collect()
        })
    }

    async fn commit_creation(&self, command: Command) -> Result<Vec<VolumeConfig>, Problem> {
        volume_ids::avoid_lost_ids(&self.cluster).await?;
        match self.cluster.log.propose(command).await? {
            Outcome::Volumes { configs } => Ok(configs),
            Outcome::Refused { refusal } => {
                Err(Problem::new(Code::NoWritableVolume, refusal.to_string()))
            }
            other => Err(Problem::new(
                Code::Internal,
                format!("internal error: volume creation returned the unexpected result {other:?}"),
            )),
        }
    }

    /// Creates replicas one at a time until one succeeds, and then the rest concurrently. The
    /// first, which assignments wait for, thus has the disk to itself.
    async fn create_first_then_rest(&self, creations: Vec<Creation>) -> Result<(), Problem> {
        let cluster = self.cluster.cluster_id()?;
        let mut rest = creations.into_iter();
        let mut last_error = None;
        for creation in rest.by_ref() {
            match self.create(cluster, &creation).await {
                Ok(()) => {
                    last_error = None;
                    break;
                }
                Err(error) => last_error = Some(error),
            }
        }
        self.create_all(cluster, rest).await;
        // Publish the new volumes before the growth ends, or a waiting assignment would grow the
        // layout again.
        self.cluster.rebuild_if_stale();
        match last_error {
            None => Ok(()),
            Some(PeerError::Refused { code: Some(Code::VolumeFull), .. }) => Err(Problem::new(
                Code::NoWritableVolume,
                "no writable volumes: a volume server has just become full; try again, and see `dulse status`",
            )),
            Some(error) => Err(Problem::new(
                Code::NoWritableVolume,
                format!("cannot create a volume: {error}; see the volume server's log"),
            )),
        }
    }

    /// Runs creations concurrently. A failure is logged, and `complete_creations` retries it.
    async fn create_all(&self, cluster: ClusterId, creations: impl IntoIterator<Item = Creation>) {
        let create = async |creation| drop(self.create(cluster, &creation).await);
        stream::iter(creations).for_each_concurrent(CREATIONS_AT_ONCE, create).await;
    }

    /// Creates one replica, and records the server's report of it in the topology.
    async fn create(&self, cluster: ClusterId, creation: &Creation) -> Result<(), PeerError> {
        let what = (creation.config.id, creation.member);
        // `complete_creations` may have begun this one. It can still fail, and a repetition is harmless.
        while !self.work.lock().creating.insert(what) {
            tokio::time::sleep(JOIN_PAUSE).await;
        }
        let _guard = CreationGuard { work: &self.work, what };
        let mut is_interrupted = false;
        let result = tokio::select! {
            result = self.ask_to_create(cluster, creation) => result,
            () = server_dies(&self.cluster, creation.member.server) => {
                is_interrupted = true;
                let source = CallError::Broken("it is dead, or its disk has stalled".to_owned());
                Err(PeerError::Unreachable { url: creation.cluster_url.clone(), source })
            }
        };
        let is_full =
            matches!(result, Err(PeerError::Refused { code: Some(Code::VolumeFull), .. }));
        if is_full && self.abandon(creation).await {
            return result.map(drop);
        }
        match result {
            Ok(report) => {
                self.work.lock().failed.remove(&what);
                self.cluster.record_creation(creation.member, report);
                Ok(())
            }
            Err(error) => {
                let now = self.cluster.clock.boot();
                let mut work = self.work.lock();
                work.failed.retain(|_, at| now.since(*at) < FAILURE_PAUSE);
                let GrowthTracker { failed, interrupted, .. } = &mut *work;
                interrupted.retain(|it| *it != what && failed.contains_key(it));
                interrupted.extend(is_interrupted.then_some(what));
                failed.insert(what, now);
                drop(work);
                let id = creation.config.id;
                tracing::warn!("cannot create volume {id}, will retry: {error}");
                Err(error)
            }
        }
    }

    /// Deletes a new volume that a member refused because its disk has filled since the last
    /// heartbeat. The volume would otherwise lack that replica until space is freed. Returns
    /// whether it is deleted.
    async fn abandon(&self, creation: &Creation) -> bool {
        let id = creation.config.id;
        let Some(deletion) =
            self.cluster.read(|state, topology| plan_abandonment(state, topology, id))
        else {
            return self.cluster.log.read(|state| state.deleted.contains(id));
        };
        let deleted =
            self.cluster.log.propose(Command::DeleteVolumes { volumes: vec![deletion] }).await;
        self.cluster.refresh();
        let is_deleted = deleted.is_ok_and(|outcome| outcome == Outcome::Deleted { ids: vec![id] });
        if is_deleted {
            tracing::info!("gave up the new volume {id}: one of its servers has become full");
        }
        is_deleted
    }

    async fn ask_to_create(
        &self,
        cluster: ClusterId,
        creation: &Creation,
    ) -> Result<VolumeReport, PeerError> {
        let config = creation.config.clone();
        let servers = self.cluster.read(|_, topology| neighbours(&config, topology).collect());
        let body = CreateVolume { cluster, config, servers };
        let address = &creation.cluster_url;
        let mut retries = Backoff::constant(JOIN_ATTEMPTS - 1, JOIN_PAUSE);
        loop {
            let response = self.peers.post(address, CREATE_VOLUME, &body, CREATE_LIMIT).await;
            let Err(PeerError::Refused { code: Some(Code::NotReady), .. }) = response else {
                return response;
            };
            if self.tasks.is_stopping() || !retries.pause().await {
                return response;
            }
        }
    }

    /// Records the volumes that all their members have created, and creates the replicas that an
    /// interrupted growth left out. This is also how a new leader finishes its predecessor's
    /// growth.
    pub async fn complete_creations(&self) {
        if !self.cluster.log.leadership().is_leader {
            return;
        }
        let Ok(cluster) = self.cluster.cluster_id() else {
            return;
        };
        let volumes = self.cluster.read(fully_created);
        if !volumes.is_empty()
            && let Err(error) = self.cluster.log.propose(Command::NoteMade { volumes }).await
        {
            tracing::warn!("cannot record the creation of new volumes, will retry: {error}");
        }
        let due = self.cluster.read(|state, topology| {
            plan_creations(state, topology, |c| self.is_ready(c), MAX_COMPLETED_AT_ONCE)
        });
        self.create_all(cluster, due).await;
    }

    /// Deletes the volumes that their members report as expired.
    pub(crate) async fn delete_expired(&self) {
        if !self.cluster.log.leadership().is_leader {
            return;
        }
        let volumes = self.cluster.read_marks(plan_deletions);
        if volumes.is_empty() {
            return;
        }
        match self.cluster.log.propose(Command::DeleteVolumes { volumes }).await {
            Ok(Outcome::Deleted { ids }) => {
                for id in ids {
                    tracing::info!("volume {id} was deleted: all its needles have expired");
                }
                self.cluster.refresh();
            }
            Ok(other) => tracing::error!(
                "internal error: volume deletion returned the unexpected result {other:?}"
            ),
            // The next round plans them again.
            Err(error) => tracing::warn!("cannot delete expired volumes, will retry: {error}"),
        }
    }

    /// Whether a creation may be attempted now: it is not in flight, and has not failed recently.
    /// While its layout is growing it is left to that task, whose first volume must not wait for
    /// the disk.
    fn is_ready(&self, creation: &Creation) -> bool {
        let what = (creation.config.id, creation.member);
        let now = self.cluster.clock.boot();
        let work = self.work.lock();
        !work.growing.keys().any(|(key, _)| key.is_of(&creation.config))
            && !work.creating.contains(&what)
            && work.failed.get(&what).is_none_or(|failed| now.since(*failed) >= RETRY_AFTER)
    }

    /// Whether volumes are being created. Used only by tests.
    pub fn is_growing(&self) -> bool {
        !self.work.lock().growing.is_empty()
    }
}
