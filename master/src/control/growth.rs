//! Performs what was planned: grows layouts, completes interrupted creations, deletes volumes
//! whose time is over.
//!
//! A layout grows in one task at a time, which everybody who needs it waits for: the first volume
//! is enough for them, the others follow in the background. What a plan says is only ever done by
//! the leader, through a committed command first.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::{ClusterId, VolumeId},
    net::{
        peer::{PeerClient, PeerError},
        tasks::Tasks,
    },
    wire::{Code, CreateVolume, Member, Problem, VolumeConfig, VolumeReport},
};
use futures_util::{StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::replication::neighbours;
use crate::{
    cluster::{Cluster, rollback},
    cluster_state::{Command, Outcome},
    placement::LocationFilter,
    plan::{
        creation::{Creation, creations_of, fully_created, plan_abandonment, plan_creations},
        expiry::plan_deletions,
        growth::volumes_to_grow,
        new_volumes::Growth,
    },
    volume_layout::{LayoutKey, Layouts},
};

/// Creating a volume is a few small files and syncs; a disk that needs longer is no good.
const CREATE_LIMIT: Duration = Duration::from_secs(10);
/// A server whose first heartbeat was just answered is still joining the cluster: it writes that
/// down, which takes a few syncs. It is asked again this often…
const JOIN_ATTEMPTS: u32 = 100;
/// …after this long, so for a second in all.
const JOIN_PAUSE: Duration = Duration::from_millis(10);
/// Volumes created at the same time: enough to hide the latency of syncs, few enough that a disk
/// under load is not flooded.
const CREATIONS_AT_ONCE: usize = 4;
/// Interrupted creations completed in one go; the others in the following ones.
const MAX_COMPLETED_AT_ONCE: usize = 64;
/// Empty volumes that there may be before a new collection gets one.
const MAX_UNUSED: usize = 1_000;
/// A creation that failed rests so long before it is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// A server that could not make a volume is given no others before it made that one or was restarted, or for
/// so long.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);
/// Growing ahead of need rests this long after it failed, so that a full cluster is not asked
/// with every assign.
const GROW_AHEAD_PAUSE: Duration = Duration::from_secs(2);

/// How a growth is getting on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// It is under way.
    Running,
    Ended(Result<(), Problem>),
}

/// Grows layouts and completes creations.
pub(crate) struct Provisioner {
    cluster: Arc<Cluster>,
    peers: PeerClient,
    tasks: Tasks,
    work: Mutex<Work>,
    /// Held from a plan to its agreement, so that no slot is promised twice.
    planning: tokio::sync::Mutex<()>,
}

/// A layout, and where in the cluster it grows.
type GrowthKey = (LayoutKey, LocationFilter);

#[derive(Default)]
struct Work {
    /// Layouts that are growing: at most one growth each in one place.
    growing: HashMap<GrowthKey, watch::Receiver<Progress>>,
    /// When growing a layout ahead of need last failed, and how many slots were free then.
    failed_ahead: HashMap<GrowthKey, (BootTime, u64)>,
    /// Creations under way.
    creating: HashSet<(VolumeId, Member)>,
    /// Creations that failed, and when. A server that is restarted may make what it could not.
    failed: HashMap<(VolumeId, Member), BootTime>,
}

/// A creation under way; whoever waits for it may give it up at any time.
struct CreationGuard<'a> {
    work: &'a Mutex<Work>,
    what: (VolumeId, Member),
}

impl Drop for CreationGuard<'_> {
    fn drop(&mut self) {
        self.work.lock().creating.remove(&self.what);
    }
}

impl Provisioner {
    /// An executor with nothing to do.
    pub(crate) fn new(cluster: Arc<Cluster>, peers: PeerClient, tasks: Tasks) -> Self {
        Self {
            cluster,
            peers,
            tasks,
            work: Mutex::default(),
            planning: tokio::sync::Mutex::default(),
        }
    }

    fn join_or_begin_growth(
        self: &Arc<Self>,
        mut work: MutexGuard<'_, Work>,
        growth: GrowthKey,
        requested: Option<usize>,
    ) -> watch::Receiver<Progress> {
        if let Some(progress) = work.growing.get(&growth) {
            return progress.clone();
        }
        let (report, progress) = watch::channel(Progress::Running);
        work.growing.insert(growth.clone(), progress.clone());
        let provisioner = self.clone();
        self.tasks.spawn_in_background(async move {
            let result = provisioner.grow_layout(&growth, requested).await;
            provisioner.note_growth(growth, &result);
            report.send_replace(Progress::Ended(result));
        });
        progress
    }

    /// Grows a layout that has nothing writable in `seen`, or joins its running growth. None if the layouts have
    /// changed since: a growth may have just ended, and the caller must look again.
    pub(crate) fn grow(
        self: &Arc<Self>,
        seen: &Arc<Layouts>,
        key: &LayoutKey,
        location: &LocationFilter,
        requested: Option<usize>,
    ) -> Option<watch::Receiver<Progress>> {
        let work = self.work.lock();
        let growth = (key.clone(), location.clone());
        (work.growing.contains_key(&growth) || Arc::ptr_eq(seen, &self.cluster.layouts()))
            .then(|| self.join_or_begin_growth(work, growth, requested))
    }

    /// Grows the layout in the background, unless that failed a moment ago and no room came since.
    pub(crate) fn grow_ahead(
        self: &Arc<Self>,
        key: &LayoutKey,
        location: &LocationFilter,
        requested: Option<usize>,
    ) {
        let now = self.cluster.clock.boot();
        let failed = self.work.lock().failed_ahead.get(&(key.clone(), location.clone())).copied();
        let is_due = failed.is_none_or(|(failed, free_slots)| {
            now.since(failed) >= GROW_AHEAD_PAUSE
                || self.cluster.layouts().capacity.free_slots > free_slots
        });
        if is_due {
            self.join_or_begin_growth(self.work.lock(), (key.clone(), location.clone()), requested);
        }
    }

    /// Creates exactly `count` volumes, all of them or none; how many copies there are in all.
    pub(crate) async fn grow_by(
        &self,
        key: &LayoutKey,
        location: &LocationFilter,
        count: usize,
    ) -> Result<usize, Problem> {
        let planning = self.planning.lock().await;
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

    fn note_growth(&self, growth: GrowthKey, result: &Result<(), Problem>) {
        let now = self.cluster.clock.boot();
        let free_slots = self.cluster.layouts().capacity.free_slots;
        let mut work = self.work.lock();
        work.growing.remove(&growth);
        work.failed_ahead.retain(|_, (failed, _)| now.since(*failed) < GROW_AHEAD_PAUSE);
        if result.is_err() {
            work.failed_ahead.insert(growth, (now, free_slots));
        }
    }

    async fn grow_layout(
        &self,
        (key, location): &GrowthKey,
        requested: Option<usize>,
    ) -> Result<(), Problem> {
        self.check_unused(key)?;
        let count = |servers| volumes_to_grow(key.placement, servers, requested);
        let planning = self.planning.lock().await;
        let command = self.plan_growth(key, location, count)?;
        let creations = self.commit_growth(key, command).await?;
        drop(planning);
        self.create_first_then_rest(creations).await
    }

    /// Whoever may assign may name new collections: those that nobody writes to do not fill the memory.
    fn check_unused(&self, key: &LayoutKey) -> Result<(), Problem> {
        let layouts = self.cluster.layouts();
        if layouts.unused < MAX_UNUSED || layouts.layouts.contains_key(key) {
            return Ok(());
        }
        let message = format!(
            "no writable volumes: the limit on empty volumes is reached ({} in other \
             collections); write to them, or wait until they are deleted after one day",
            layouts.unused
        );
        Err(Problem::new(Code::NoWritableVolume, message))
    }

    /// Agrees on new volumes; what is to be made then.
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
        let growth = Growth { key, location, failing: &self.failing_servers() };
        Ok(self
            .cluster
            .read(|state, topology| growth.plan(state, topology, count, &mut rand::rng()))?)
    }

    /// The servers that recently failed to create a volume.
    pub(crate) fn failing_servers(&self) -> HashSet<Member> {
        let now = self.cluster.clock.boot();
        let work = self.work.lock();
        let lately = work.failed.iter().filter(|(_, at)| now.since(**at) < FAILURE_PAUSE);
        lately.map(|((_, member), _)| *member).collect()
    }

    async fn commit_creation(&self, command: Command) -> Result<Vec<VolumeConfig>, Problem> {
        rollback::avoid_reported_ids(&self.cluster).await?;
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

    /// Creations one by one until one succeeded, then the rest side by side: who waits for the
    /// first does not share the disk with the others.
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
        // Whoever needs the layout finds its volumes before it may grow again.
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

    /// Creations side by side. What fails is logged, and tried again by `complete_creations`.
    async fn create_all(&self, cluster: ClusterId, creations: impl IntoIterator<Item = Creation>) {
        let create = async |creation| drop(self.create(cluster, &creation).await);
        stream::iter(creations).for_each_concurrent(CREATIONS_AT_ONCE, create).await;
    }

    /// Makes one volume on one member and takes its report in.
    async fn create(&self, cluster: ClusterId, creation: &Creation) -> Result<(), PeerError> {
        let what = (creation.config.id, creation.member);
        if !self.work.lock().creating.insert(what) {
            return Ok(());
        }
        let _guard = CreationGuard { work: &self.work, what };
        let result = self.ask_to_create(cluster, creation).await;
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
                work.failed.insert(what, now);
                drop(work);
                let id = creation.config.id;
                tracing::warn!("cannot create volume {id}, will retry: {error}");
                Err(error)
            }
        }
    }

    /// Deletes a new volume that a member had no capacity for: its disk filled up since the last heartbeat. The
    /// volume would otherwise lack that replica until the disk is emptied. Whether it was deleted.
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
        let (address, path) = (&creation.cluster_url, "/admin/volume/create");
        let mut left = JOIN_ATTEMPTS;
        loop {
            let response = self.peers.post(address, path, &body, CREATE_LIMIT).await;
            let Err(PeerError::Refused { code: Some(Code::NotReady), .. }) = response else {
                return response;
            };
            left -= 1;
            if left == 0 || self.tasks.is_stopping() {
                return response;
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }

    /// Creates what was agreed on but is not there, because a growth was interrupted.
    pub(crate) async fn complete_creations(&self) {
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

    /// Deletes the volumes of which every member says that they have expired.
    pub(crate) async fn delete_expired(&self) {
        if !self.cluster.log.leadership().is_leader {
            return;
        }
        let volumes = self.cluster.read(plan_deletions);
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
            // They are planned again.
            Err(error) => tracing::warn!("cannot delete expired volumes, will retry: {error}"),
        }
    }

    /// Whether nobody is at it, or was in vain a moment ago. While a layout grows, everything is
    /// left to the growth: its first volume is waited for.
    fn is_ready(&self, creation: &Creation) -> bool {
        let what = (creation.config.id, creation.member);
        let now = self.cluster.clock.boot();
        let work = self.work.lock();
        !work.growing.keys().any(|(key, _)| key.is_of(&creation.config))
            && !work.creating.contains(&what)
            && work.failed.get(&what).is_none_or(|failed| now.since(*failed) >= RETRY_AFTER)
    }

    #[cfg(test)]
    pub(crate) fn is_growing(&self) -> bool {
        !self.work.lock().growing.is_empty()
    }
}
