//! All volumes of a server: opens them at the start, creates new ones, and closes them at the end.
//!
//! A volume that the masters have not admitted is open but not served: see `foreign`.

pub(crate) mod arriving;
pub(crate) mod copy_states;
mod deletion;
pub(crate) mod disposal;
mod foreign;
pub(crate) mod gauges;
mod holdings;
mod level;
mod locks;
mod parallel;
mod presence;
mod replicas;
mod report_table;
mod restore;
mod scan;
pub(crate) mod staged_copies;
pub(crate) mod stalls;
mod stored_lineage;
mod stubs;
#[cfg(test)]
pub(crate) mod test_store;
mod unserved;
mod witness;
mod worn_disks;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt::Display,
    sync::{Arc, OnceLock},
};

use dulse_shared::{
    capacity::Work,
    id::{ClusterId, ServerId, VolumeId},
    net::gateway::PLAIN_KEY_BIT,
    wire::{
        DirReport, UnservedVolume, VolumeConfig, VolumeReport, VolumeState,
        replicas::SetAsideReplica,
    },
};
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;

pub use self::{
    foreign::{Foreign, ForeignVolumes},
    replicas::Neighbours,
};
use self::{level::StoredLevel, parallel::in_parallel, unserved::Unserved};
pub(crate) use self::{
    presence::{has_displaced_files, restore_files},
    replicas::configure_replicas,
    report_table::{ChangedReports, ReportTable},
    restore::IncomingVolume,
    stored_lineage::StoredLineage,
    stubs::{connect_stubs, shared_neighbours},
    witness::StoredCatalogPosition,
    worn_disks::WornDisks,
};
use crate::{
    disk::{DataDir, DataDirError, ProbeSchedule, VolumeName},
    engine::{
        displaced::restore_now,
        log::close,
        open::Opener,
        volume::{Shared, Volume},
    },
    erasure::ShardAccess,
};

/// The free space that counts as one volume slot.
const MIN_VOLUME_BYTES: u64 = 1 << 20;

/// How many volumes are closed in parallel. Closing a volume mostly waits for syncs.
const CLOSED_AT_ONCE: usize = 16;

/// The volumes and directories of a server. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dirs: Vec<Arc<DataDir>>,
    level: StoredLevel,
    witness: StoredCatalogPosition,
    lineage: StoredLineage,
    opener: Opener,
    /// All open volumes, including foreign ones.
    volumes: RwLock<BTreeMap<VolumeId, Arc<Volume>>>,
    foreign: ForeignVolumes,
    unserved: Mutex<Unserved>,
    set_aside: Mutex<Vec<SetAsideReplica>>,
    /// Held while set-aside replicas are moved or listed. Lock it after `changing`.
    setting_aside: Mutex<()>,
    /// Held while a volume is created, replaced or removed.
    changing: locks::VolumeLocks,
    /// The directory of each volume that is being created. Such a volume already takes a slot
    /// there.
    creating: Mutex<HashMap<VolumeId, Arc<DataDir>>>,
    staged: staged_copies::StagedCopies,
    copy_states: copy_states::CopyStates,
    neighbours: Arc<Neighbours>,
    /// The interface through which stubs read their shards.
    shard_access: OnceLock<Arc<dyn ShardAccess>>,
    /// The volume ids that are reserved while a transferred or restored volume is being opened.
    replaced: Mutex<HashSet<VolumeId>>,
    changed: watch::Sender<()>,
    /// Held while joining a cluster, because masters of two clusters may respond at once.
    joining: Mutex<()>,
    probes: Mutex<ProbeSchedule<VolumeId>>,
    /// Lock it before `volumes`, and before any lock of a volume.
    report_table: Mutex<ReportTable>,
    worn_disks: WornDisks,
    arriving: arriving::ArrivingBytes,
}

/// Why a volume cannot be created, or its configuration cannot be accepted.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The server has not joined a cluster yet.
    #[error("the volume server has not joined a cluster yet: check that it can reach a master")]
    NoCluster,
    /// The request comes from a master of another cluster.
    #[error(
        "this volume server belongs to cluster {ours}, but the request is for cluster {theirs}"
    )]
    OtherCluster {
        /// The cluster that this server belongs to.
        ours: ClusterId,
        /// The cluster that the request is for.
        theirs: ClusterId,
    },
    /// No directory has both a free slot and free space.
    #[error(
        "cannot create volume {0}: no data directory has both a free volume slot and enough free \
         space"
    )]
    NoRoom(VolumeId),
    /// The server already has files with that id.
    #[error("volume {0} already exists on this server with a different configuration")]
    Exists(VolumeId),
    /// The volume's or a directory's files cannot be written.
    #[error("{0}")]
    Disk(String),
}

impl StoreError {
    fn of(id: VolumeId, error: &dyn Display) -> Self {
        Self::Disk(format!("cannot update the files of volume {id}: {error}"))
    }
}

impl Store {
    /// Opens every volume of `dirs`, in parallel. A volume that cannot be opened is reported and
    /// left untouched, without affecting the others. The same goes for an unreadable directory,
    /// unless it is the only usable one.
    pub fn open(dirs: Vec<DataDir>, opener: Opener) -> Result<Self, DataDirError> {
        let dirs: Vec<Arc<DataDir>> = dirs.into_iter().map(Arc::new).collect();
        let me = dirs.first().map_or(ServerId::from(0), |dir| dir.identity().server);
        let witness = StoredCatalogPosition::open(&dirs);
        let store = Self(Arc::new(Inner {
            level: StoredLevel::of(&dirs),
            lineage: StoredLineage::open(&dirs, witness.latest().is_some()),
            witness,
            probes: Mutex::new(presence::probe_schedule(&dirs)),
            dirs,
            opener,
            volumes: RwLock::default(),
            foreign: ForeignVolumes::default(),
            unserved: Mutex::default(),
            set_aside: Mutex::default(),
            setting_aside: Mutex::default(),
            changing: Default::default(),
            creating: Mutex::default(),
            staged: Default::default(),
            copy_states: Default::default(),
            neighbours: Arc::new(Neighbours::of(me)),
            shard_access: OnceLock::new(),
            replaced: Mutex::default(),
            changed: watch::Sender::new(()),
            joining: Mutex::default(),
            report_table: Mutex::default(),
            worn_disks: WornDisks::default(),
            arriving: arriving::ArrivingBytes::default(),
        }));
        let found = scan::find_volumes(&store.0.dirs, &store.0.unserved)?;
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        in_parallel(&found, threads, |(dir, name)| store.open_one(dir, name));
        disposal::refresh_set_aside(&store);
        Ok(store)
    }

    fn open_one(&self, dir: &Arc<DataDir>, name: &VolumeName) {
        match self.0.opener.open(dir, name) {
            Ok(volume) => {
                self.0.foreign.note(&volume);
                self.insert(volume);
            }
            Err(error) => self.0.unserved.lock().note(name, &error.to_string()),
        }
    }

    /// Adds an opened volume to the store. The caller must ensure that no volume with its id is
    /// open.
    fn insert(&self, volume: Arc<Volume>) {
        stubs::connect_stub(self, &volume);
        let mut volumes = self.0.volumes.write();
        let dirty = volume.dir().dirty().flag_of(volume.id());
        volumes.insert(volume.id(), volume);
        dirty.set();
    }

    /// Returns the volume with this id if it is served, which excludes foreign volumes.
    pub fn volume(&self, id: VolumeId) -> Option<Arc<Volume>> {
        self.open_volume(id).filter(|volume| !volume.is_foreign())
    }

    /// All volumes that are served, sorted by id.
    pub fn volumes(&self) -> Vec<Arc<Volume>> {
        self.open_volumes().into_iter().filter(|volume| !volume.is_foreign()).collect()
    }

    pub(crate) fn open_volume(&self, id: VolumeId) -> Option<Arc<Volume>> {
        self.0.volumes.read().get(&id).cloned()
    }

    fn open_volumes(&self) -> Vec<Arc<Volume>> {
        self.0.volumes.read().values().cloned().collect()
    }

    /// Volumes that have files here but are not served.
    pub fn unserved(&self) -> Vec<UnservedVolume> {
        self.0.unserved.lock().reports()
    }

    /// Why a volume that has files here is not served. `None` if it is served or has no files here.
    pub fn unserved_reason(&self, id: VolumeId) -> Option<String> {
        self.0.unserved.lock().reason_of(id).map(str::to_owned)
    }

    /// The server's id, the same in all its directories.
    pub fn server(&self) -> ServerId {
        self.0.dirs.first().map_or(ServerId::from(0), |dir| dir.identity().server)
    }

    /// The cluster that the server has joined.
    pub fn cluster(&self) -> Option<ClusterId> {
        let usable = self.0.dirs.iter().find(|dir| dir.failure().is_none());
        usable.or(self.0.dirs.first()).and_then(|dir| dir.identity().cluster)
    }

    /// Durably joins a cluster. It is idempotent, and fails if the server has joined another one,
    /// even concurrently.
    pub fn join(&self, cluster: ClusterId) -> Result<(), StoreError> {
        let _joining = self.0.joining.lock();
        if self.cluster().is_some() {
            self.check_cluster(cluster)?;
        }
        for dir in self.0.dirs.iter().filter(|dir| dir.identity().cluster != Some(cluster)) {
            dir.join(cluster).map_err(|error| StoreError::Disk(error.to_string()))?;
        }
        Ok(())
    }

    pub(crate) fn level(&self) -> &StoredLevel {
        &self.0.level
    }

    /// The state that all volumes share: the clock, the limits and the lease.
    pub fn shared(&self) -> &Shared {
        &self.0.opener.shared
    }

    /// Volumes that the masters have not admitted.
    pub fn foreign(&self) -> &ForeignVolumes {
        &self.0.foreign
    }

    /// The servers that hold other replicas of this server's volumes.
    pub fn neighbours(&self) -> &Neighbours {
        &self.0.neighbours
    }

    /// Measures the free space of every disk again, and checks that the directories and the
    /// volumes' files are still at their paths.
    pub fn measure(&self) {
        for dir in &self.0.dirs {
            dir.measure(&self.shared().clock);
        }
        presence::probe_files(self);
    }

    /// The data directories.
    pub fn data_dirs(&self) -> &[Arc<DataDir>] {
        &self.0.dirs
    }

    /// The free bytes on all disks. A disk with several data directories counts once.
    pub fn free_bytes(&self) -> u64 {
        let free = self.0.dirs.iter().map(|dir| (dir.space().pool_id(), dir.free_bytes()));
        free.collect::<BTreeMap<u64, u64>>().values().sum()
    }

    /// The directories and their available space.
    pub fn dirs(&self) -> Vec<DirReport> {
        let held = self.slots_in_use();
        let reports = self.0.dirs.iter().zip(held).map(|(dir, volumes)| DirReport {
            dir: dir.path().display().to_string(),
            disk: dir.disk().clone(),
            max_volumes: slots_of(dir, volumes),
            volumes,
            total_bytes: dir.total_bytes(),
            free_bytes: if dir.space().refuses_writes() {
                0
            } else {
                dir.space().available_bytes()
            },
            withheld_bytes: dir.space().withheld_bytes(),
            min_free_bytes: dir.min_free_bytes(),
            is_low: dir.is_low(),
            trouble: dir.failure().map(str::to_owned),
        });
        reports.collect()
    }

    fn slots_in_use(&self) -> Vec<u32> {
        let usage = ReportTable::of(self).usage_by_dir();
        let in_use = self.0.dirs.iter().zip(usage).map(|(dir, usage)| {
            u32::try_from(usage.slots + self.0.staged.slots_in(dir)).unwrap_or(u32::MAX)
        });
        in_use.collect()
    }

    /// The status of every served volume.
    pub fn reports(&self) -> Vec<VolumeReport> {
        self.volumes().iter().map(|volume| volume.report()).collect()
    }

    /// The highest needle key below `bound` in any served volume. Keys of plain files in S3's
    /// collection count without `PLAIN_KEY_BIT`, as the masters granted them.
    pub fn max_key_below(&self, bound: u64) -> u64 {
        self.volumes().iter().map(|volume| max_key_in(volume, bound)).max().unwrap_or(0)
    }

    /// Returns a receiver that is notified of every change that warrants an immediate heartbeat.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.0.changed.subscribe()
    }

    /// Creates a volume that the cluster state lists. A repeated call returns the same volume.
    pub fn create(
        &self,
        cluster: ClusterId,
        config: VolumeConfig,
    ) -> Result<Arc<Volume>, StoreError> {
        self.check_cluster(cluster)?;
        let _changing = self.0.changing.lock(config.id);
        if let Some(volume) = self.open_volume(config.id) {
            let is_same = volume.config().members == config.members;
            return if is_same { Ok(volume) } else { Err(StoreError::Exists(config.id)) };
        }
        if self.0.unserved.lock().has(config.id) || self.0.replaced.lock().contains(&config.id) {
            return Err(StoreError::Exists(config.id));
        }
        let id = config.id;
        let mut creating = self.0.creating.lock();
        let dir = self.emptiest_dir(&config, &creating).ok_or(StoreError::NoRoom(id))?;
        creating.insert(id, dir.clone());
        let volume =
            MutexGuard::unlocked(&mut creating, || self.0.opener.create(dir, cluster, config));
        creating.remove(&id);
        let volume = volume.map_err(|error| StoreError::of(id, &error))?;
        self.insert(volume.clone());
        self.0.changed.send_replace(());
        Ok(volume)
    }

    /// Accepts a configuration from the masters, if the volume is here. This admits a foreign
    /// volume.
    pub fn accept_config(
        &self,
        cluster: ClusterId,
        config: VolumeConfig,
    ) -> Result<(), StoreError> {
        self.check_cluster(cluster)?;
        let id = config.id;
        let volume = self.open_volume(id);
        let Some(volume) = volume.filter(|v| *v.collection() == config.collection) else {
            return Ok(());
        };
        let is_admitted = volume.is_foreign();
        let accepted = volume.accept_config(cluster, config);
        accepted.map_err(|error| StoreError::of(id, &error))?;
        if is_admitted {
            self.0.foreign.remove(id);
            tracing::info!("imported volume {id} into the cluster");
            self.0.changed.send_replace(());
        }
        Ok(())
    }

    fn emptiest_dir(
        &self,
        config: &VolumeConfig,
        creating: &HashMap<VolumeId, Arc<DataDir>>,
    ) -> Option<&Arc<DataDir>> {
        let in_use = self.slots_in_use();
        let eligible = self.0.dirs.iter().zip(in_use).filter(|(dir, in_use)| {
            let in_use =
                in_use + creating.values().map(|it| u32::from(Arc::ptr_eq(it, dir))).sum::<u32>();
            let fits = match config.state {
                _ if config.has_stubs() => dir.space().admits(Work::Reclaim, 0),
                _ if in_use >= slots_of(dir, in_use) => false,
                VolumeState::Repairing { .. } => dir.space().admits(Work::Repair, 0),
                _ => !dir.is_low(),
            };
            *dir.disk() == config.disk && dir.liveness().is_in_service() && fits
        });
        // Directories may have different reserves.
        let usable_bytes = |dir: &DataDir| {
            let available = dir.space().available_bytes();
            let reserve = dir.min_free_bytes();
            [Work::Placement, Work::Reclaim].map(|work| work.usable_bytes(available, reserve))
        };
        eligible.map(|(dir, _)| dir).max_by_key(|dir| {
            (!dir.liveness().is_stalled(), !dir.liveness().is_slow(), usable_bytes(dir))
        })
    }

    pub(crate) fn check_cluster(&self, theirs: ClusterId) -> Result<(), StoreError> {
        match self.cluster() {
            Some(ours) if ours == theirs => Ok(()),
            Some(ours) => Err(StoreError::OtherCluster { ours, theirs }),
            None => Err(StoreError::NoCluster),
        }
    }

    /// Closes all volumes in parallel: each commits its queued writes and takes a checkpoint.
    /// Files that were removed while they were open are put back first.
    pub fn close(&self) {
        self.0.dirs.iter().for_each(|dir| dir.reclaim());
        in_parallel(&self.open_volumes(), CLOSED_AT_ONCE, |volume| {
            close(volume);
            restore_now(volume);
        });
    }
}

/// What [`Store::max_key_below`] finds in one volume.
pub(crate) fn max_key_in(volume: &Volume, bound: u64) -> u64 {
    let published = volume.published();
    let floor = Some(published.key_floor()).filter(|floor| *floor < bound).unwrap_or(0);
    let highest = published.max_key_below(bound).max(floor);
    if !volume.collection().is_s3() {
        return highest;
    }
    let plain = published.max_key_below(bound.saturating_add(PLAIN_KEY_BIT));
    highest.max(plain.saturating_sub(PLAIN_KEY_BIT))
}

/// How many volumes a directory may hold: the configured number, or else the volumes in use plus as
/// many as its free space allows. A directory that is down to its reserve keeps one slot open to
/// replace a lost replica, however small.
fn slots_of(dir: &DataDir, in_use: u32) -> u32 {
    dir.max_volumes().unwrap_or_else(|| {
        let available = dir.space().available_bytes();
        let reserve = dir.min_free_bytes();
        let new_volumes = Work::Placement.usable_bytes(available, reserve) / MIN_VOLUME_BYTES;
        let takes_repair = reserve > 0 && Work::Repair.usable_bytes(available, reserve) > 0;
        let free_slots = new_volumes.max(takes_repair.into());
        in_use.saturating_add(u32::try_from(free_slots).unwrap_or(u32::MAX))
    })
}
