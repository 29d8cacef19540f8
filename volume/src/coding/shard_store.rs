//! The shards in this server's data directories.
//!
//! A shard file gets its final name only after it was synced and verified from the disk. It is
//! removed only by a decision that is newer than its assignment, never for being unknown.

mod presence;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use dulse_shared::{
    capacity::Work,
    clock::{BootTime, Clock},
    wire::{DiskType, Epoch, ShardId, ShardReport},
};
use parking_lot::{Mutex, RwLock};

use crate::disk::{
    Claim, DataDir, OpenMode, ProbeSchedule, ShardFile, Trash, VolumeFile, parse_shard_name,
    replace_file, shard_name, staged_path, write_all_at,
};

/// How long a discarded shard stays readable for downloads and backups that already use it, unless
/// its space is needed.
const READABLE_AFTER_DISCARD: Duration = Duration::from_secs(600);
/// The maximum number of unsynced bytes in a new shard. A larger sync would delay the syncs of
/// client writes.
const UNSYNCED_BYTES: u64 = 32 << 20;

#[derive(Debug)]
pub(crate) struct ShardStore {
    dirs: Vec<Arc<DataDir>>,
    clock: Clock,
    shards: RwLock<BTreeMap<ShardId, StoredShard>>,
    /// Shards that are being written.
    writing: Mutex<BTreeSet<ShardId>>,
    /// Held while a shard is installed or discarded.
    changing: Mutex<()>,
    probes: Mutex<ProbeSchedule<ShardId>>,
    may_have_displaced: AtomicBool,
}

#[derive(Clone, Debug)]
struct StoredShard {
    dir: Arc<DataDir>,
    file: Arc<ShardFile>,
    /// When to restore the shard from its open file. Set only if its path no longer names that
    /// file.
    restore_at: Option<BootTime>,
}

impl StoredShard {
    fn new(dir: &Arc<DataDir>, file: ShardFile) -> Self {
        Self { dir: dir.clone(), file: Arc::new(file), restore_at: None }
    }

    /// Whether the shard's file is in place on a working disk, so that a restart would find it.
    fn is_on_disk(&self) -> bool {
        self.dir.failure().is_none() && self.restore_at.is_none()
    }
}

impl ShardStore {
    /// Opens the shards in `dirs`. A shard that cannot be opened is left in place, and counts as
    /// missing.
    pub(crate) fn open(dirs: &[Arc<DataDir>], clock: Clock) -> Self {
        let mut shards: BTreeMap<ShardId, StoredShard> = BTreeMap::new();
        for dir in dirs.iter().filter(|dir| dir.failure().is_none()) {
            let entries = dir.files().list(dir.path()).unwrap_or_else(|error| {
                tracing::error!("cannot list the shards in {}: {error}", dir.path().display());
                Vec::new()
            });
            for file in entries.iter().filter_map(|entry| open_entry(dir, &entry.name)) {
                let assigned_in = file.trailer.assigned_in;
                let is_newest = |other: &StoredShard| other.file.trailer.assigned_in < assigned_in;
                if shards.get(&file.id).is_none_or(is_newest) {
                    shards.insert(file.id, StoredShard::new(dir, file));
                }
            }
        }
        let (writing, changing) = Default::default();
        Self {
            dirs: dirs.to_vec(),
            clock,
            shards: RwLock::new(shards),
            writing,
            changing,
            probes: Mutex::new(ProbeSchedule::new(dirs, presence::SHARDS_PER_TURN)),
            may_have_displaced: AtomicBool::new(false),
        }
    }

    /// Returns a shard if this server holds it and its file is in place.
    pub(crate) fn held(&self, id: ShardId) -> Option<Arc<ShardFile>> {
        let shards = self.shards.read();
        let stored = shards.get(&id).filter(|stored| stored.is_on_disk());
        stored.map(|stored| stored.file.clone())
    }

    /// Returns a shard that this server can read: one that it holds, is restoring, or has just
    /// discarded. One in a failed directory counts too, because its disk may only be read-only.
    pub(crate) fn readable(&self, id: ShardId) -> Option<Arc<ShardFile>> {
        let stored = self.shards.read().get(&id).cloned();
        stored
            .map(|stored| stored.file)
            .or_else(|| self.dirs.iter().find_map(|dir| dir.space().trash().open_shard(id)))
    }

    pub(crate) fn reports(&self) -> Vec<ShardReport> {
        for dir in &self.dirs {
            dir.space().trash().close_shards(|at| self.clock.since(at) >= READABLE_AFTER_DISCARD);
        }
        let shards = self.shards.read();
        let usable = shards.values().filter(|stored| stored.is_on_disk());
        usable.map(|stored| stored.file.report()).collect()
    }

    /// Begins to write a shard whose estimated size is `bytes`. `replaces` is the directory of the
    /// volume's full replica, which will shrink to a stub.
    pub(crate) fn create(
        self: &Arc<Self>,
        id: ShardId,
        disk: &DiskType,
        bytes: u64,
        replaces: Option<&Path>,
    ) -> io::Result<NewShard> {
        let (dir, space) = self.claim_space(id, disk, bytes, replaces).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot store {}: {error}", shard_name(id)))
        })?;
        let staging = StagedShard::begin(self, dir, id)?;
        let file = staging.dir.files().open(&staging.staged(), OpenMode::WriteOrCreate)?;
        file.truncate(0)?;
        Ok(NewShard { staging, space, file, len: 0, synced: 0 })
    }

    /// Chooses a directory for a new shard, and claims space there. A shard that replaces a shard
    /// or a replica of its volume may use the reserve of that disk, because the disk gets the space
    /// back.
    fn claim_space(
        &self,
        id: ShardId,
        disk: &DiskType,
        bytes: u64,
        replaces: Option<&Path>,
    ) -> io::Result<(Arc<DataDir>, Claim)> {
        let is_usable = |dir: &&Arc<DataDir>| dir.liveness().is_in_service();
        let (same, predecessor) = {
            let shards = self.shards.read();
            let of_volume = shards.iter().filter(|(other, _)| other.volume == id.volume);
            let of_replica = self.dirs.iter().filter(|dir| Some(dir.path()) == replaces);
            let predecessor =
                of_volume.map(|(_, stored)| &stored.dir).chain(of_replica).find(is_usable).cloned();
            (shards.get(&id).map(|stored| &stored.dir).filter(is_usable).cloned(), predecessor)
        };
        let claim = |dir: Arc<DataDir>, work| {
            io::Result::Ok((dir.clone(), dir.space().claim(work, bytes)?))
        };
        // Stay in the directory of an existing copy of this shard, because its file is replaced by
        // a rename.
        if let Some(dir) = same {
            return claim(dir, Work::Reclaim);
        }
        let suited = self.dirs.iter().filter(|dir| is_usable(dir) && dir.disk() == disk);
        let largest = suited.max_by_key(|dir| {
            Work::Placement.usable_bytes(dir.space().available_bytes(), dir.min_free_bytes())
        });
        let place = || {
            let no_dir = || io::Error::other("no usable data directory has its disk type");
            // Claim as a repair, as for a replica: the shard may replace a lost one, and the
            // masters plan all others outside the reserve.
            claim(largest.ok_or_else(no_dir)?.clone(), Work::Repair)
        };
        match predecessor {
            Some(dir) => claim(dir, Work::Reclaim).or_else(|error| place().map_err(|_| error)),
            None => place(),
        }
    }

    /// Moves a shard to the trash, unless it was assigned in or after `decided_in`, the epoch in
    /// which the masters decided to discard it.
    pub(crate) fn discard(&self, id: ShardId, decided_in: Epoch) -> io::Result<()> {
        let _changing = self.changing.lock();
        let stored = self.shards.read().get(&id).cloned();
        let Some(StoredShard { dir, file, .. }) =
            stored.filter(|at| at.file.trailer.assigned_in < decided_in)
        else {
            return Ok(());
        };
        let name = shard_name(id);
        let now_ns = self.clock.wall_ns();
        dir.space().trash().keep_open(Trash::name_of_shard(&name, now_ns), self.clock.boot(), file);
        // Forget the shard first, because a move that reports failure may still have happened.
        self.shards.write().remove(&id);
        dir.space().move_to_trash(|trash| trash.take_shard(&name, now_ns))?;
        tracing::info!("moved {} to the trash: it is no longer needed", shard_name(id));
        Ok(())
    }
}

/// Opens a directory entry if it is a usable shard of this cluster. Removes the file if an
/// interrupted write of a shard left it.
fn open_entry(dir: &DataDir, name: &str) -> Option<ShardFile> {
    let path = dir.path().join(name);
    if name.strip_suffix(".new").and_then(parse_shard_name).is_some() {
        match dir.files().remove(&path) {
            Ok(()) => tracing::info!("removed {name}, left by an interrupted operation"),
            Err(error) => tracing::warn!("cannot remove {}: {error}", path.display()),
        }
    }
    let id = parse_shard_name(name)?;
    let opened = dir.files().open(&path, OpenMode::Read).and_then(|file| ShardFile::open(file, id));
    let ours = dir.identity().cluster;
    let error = match opened {
        Ok(mut file) if ours == Some(file.trailer.descriptor.cluster) => {
            file.queue = Some(dir.reads.clone());
            return Some(file);
        }
        Ok(file) => format!("it belongs to cluster {}", file.trailer.descriptor.cluster),
        Err(error) => error.to_string(),
    };
    tracing::error!("cannot use {}: {error}", path.display());
    None
}

fn path_of(dir: &DataDir, id: ShardId) -> PathBuf {
    dir.path().join(shard_name(id))
}

/// The exclusive permission to write one shard. Dropping it removes the staged file, unless that
/// was installed.
#[derive(Debug)]
struct StagedShard {
    store: Arc<ShardStore>,
    dir: Arc<DataDir>,
    id: ShardId,
}

impl StagedShard {
    fn begin(store: &Arc<ShardStore>, dir: Arc<DataDir>, id: ShardId) -> io::Result<Self> {
        if !store.writing.lock().insert(id) {
            return Err(io::Error::other(format!("{} is already being written", shard_name(id))));
        }
        Ok(Self { store: store.clone(), dir, id })
    }

    fn staged(&self) -> PathBuf {
        staged_path(&path_of(&self.dir, self.id))
    }
}

impl Drop for StagedShard {
    fn drop(&mut self) {
        // If the removal fails, the file is removed by the next start, or overwritten.
        drop(self.dir.files().remove(&self.staged()));
        self.store.writing.lock().remove(&self.id);
    }
}

/// A shard that is being written.
#[derive(Debug)]
pub(crate) struct NewShard {
    staging: StagedShard,
    space: Claim,
    file: Arc<dyn VolumeFile>,
    len: u64,
    synced: u64,
}

impl NewShard {
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let end = self.len + bytes.len() as u64;
        self.space.consume(bytes.len() as u64)?;
        write_all_at(&*self.file, &mut [IoSlice::new(bytes)], self.len)?;
        self.file.begin_writeback(self.len..end);
        self.len = end;
        if end - self.synced >= UNSYNCED_BYTES {
            self.file.sync_data()?;
            self.synced = end;
        }
        Ok(())
    }

    /// Syncs the shard's file, verifies it from the disk, and renames it into place.
    pub(crate) fn install(self) -> io::Result<()> {
        let StagedShard { store, dir, id } = &self.staging;
        self.file.sync_data()?;
        let mut new = ShardFile::open(self.file.clone(), *id)?;
        new.queue = Some(dir.reads.clone());
        if new.verify_all(&mut |_| {})? != new.trailer.lost_pages {
            return Err(io::Error::other("the new shard does not verify: check the disk"));
        }
        let _changing = store.changing.lock();
        if let Some(old) = store.held(*id) {
            if old.trailer.descriptor != new.trailer.descriptor {
                return Err(io::Error::other("a different shard with this name exists"));
            }
            if old.trailer.assigned_in > new.trailer.assigned_in {
                return Err(io::Error::other("the shard was assigned again in a later epoch"));
            }
        }
        replace_file(&**dir.files(), &self.staging.staged(), &path_of(dir, *id))?;
        store.shards.write().insert(*id, StoredShard::new(dir, new));
        Ok(())
    }
}
