//! Counts how much of an open data directory's trash can be purged on demand, and purges it.
//!
//! Only what a purge would free is counted: deleted volumes, shards and saved files. Nothing is
//! counted if the directory or the last purge has failed.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::{Ts, VolumeId},
    wire::{
        ShardId,
        erase::{TrashEntry, TrashKind},
    },
};
use parking_lot::Mutex;

use super::{
    SavedFile, Trash,
    purge::{Entry, Purge},
};
use crate::disk::{OpenMode, ShardFile};

#[derive(Debug)]
pub(crate) struct TrashLedger {
    trash: Trash,
    /// Held while files move into the trash, and while a purge lists them. A volume file that was
    /// purged in the middle of its move would leave its sidecar behind, which then looks like a
    /// lost volume.
    moving: Mutex<()>,
    /// The size of each purgeable file. Files in the trash do not change.
    sizes: Mutex<BTreeMap<String, u64>>,
    purgeable_bytes: AtomicU64,
    /// The bytes whose purge has begun since the last measurement of the free space.
    purged_bytes: AtomicU64,
    /// The volumes that have a replica or a truncated tail here, as of the last recount.
    volumes: Mutex<BTreeSet<VolumeId>>,
    /// The volumes that have a lapse here, as of the last recount.
    lapses: Mutex<BTreeSet<VolumeId>>,
    /// The saved files, as of the last call of [`Self::saved_files`].
    saved_paths: Mutex<BTreeMap<(VolumeId, Ts), PathBuf>>,
    is_abandoned: AtomicBool,
    /// Discarded shards that are kept open for readers, keyed by their names in the trash. A purge
    /// closes them, or it would free nothing.
    open_shards: Mutex<BTreeMap<String, (BootTime, Arc<ShardFile>)>>,
}

impl TrashLedger {
    pub(in crate::disk) fn new(trash: Trash) -> Self {
        let (moving, sizes, purgeable_bytes, is_abandoned, open_shards) = Default::default();
        let (volumes, lapses, saved_paths, purged_bytes) = Default::default();
        Self {
            trash,
            moving,
            sizes,
            purgeable_bytes,
            purged_bytes,
            volumes,
            lapses,
            saved_paths,
            is_abandoned,
            open_shards,
        }
    }

    /// The volumes whose records a repair may find in this trash. It does not wait for the disk.
    pub(crate) fn volumes(&self) -> BTreeSet<VolumeId> {
        self.volumes.lock().clone()
    }

    /// The volumes whose deleted files are not all kept. It does not wait for the disk.
    pub(crate) fn lapses(&self) -> BTreeSet<VolumeId> {
        self.lapses.lock().clone()
    }

    /// Lists the saved files, and remembers them for [`Self::saved_path`].
    pub(crate) fn saved_files(&self) -> io::Result<Vec<SavedFile>> {
        let files = self.trash.saved_files()?;
        let paths = files.iter().map(|file| ((file.volume.id, file.at), file.path.clone()));
        *self.saved_paths.lock() = paths.collect();
        Ok(files)
    }

    /// The path of a saved file that was listed. It does not wait for the disk.
    pub(crate) fn saved_path(&self, volume: VolumeId, at: Ts) -> Option<PathBuf> {
        self.saved_paths.lock().get(&(volume, at)).cloned()
    }

    pub(crate) fn purgeable_bytes(&self) -> u64 {
        if self.is_abandoned() { 0 } else { self.purgeable_bytes.load(Ordering::Relaxed) }
    }

    pub(in crate::disk) fn take_purged_bytes(&self) -> u64 {
        self.purged_bytes.swap(0, Ordering::Relaxed)
    }

    /// Stops counting and purging this trash, because its directory has failed.
    pub(in crate::disk) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Relaxed);
    }

    fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Relaxed)
    }

    pub(in crate::disk) fn move_in<T>(&self, action: impl FnOnce(&Trash) -> T) -> T {
        let moving = self.moving.lock();
        let result = action(&self.trash);
        drop(moving);
        self.recount();
        result
    }

    /// Keeps a discarded shard open for readers. `name` is its name in the trash, and `since` the
    /// time of the discard.
    pub(crate) fn keep_open(&self, name: String, since: BootTime, file: Arc<ShardFile>) {
        self.open_shards.lock().insert(name, (since, file));
    }

    pub(crate) fn open_shard(&self, id: ShardId) -> Option<Arc<ShardFile>> {
        let shards = self.open_shards.lock();
        shards.values().map(|(_, file)| file).rfind(|file| file.id == id).cloned()
    }

    /// Closes each discarded shard for whose time of discard `is_over` returns `true`.
    pub(crate) fn close_shards(&self, is_over: impl Fn(BootTime) -> bool) {
        self.open_shards.lock().retain(|_, (since, _)| !is_over(*since));
    }

    /// Recounts the size of the purgeable files. A file that cannot be examined counts as empty
    /// until the next recount.
    pub(in crate::disk) fn recount(&self) {
        let mut sizes = self.sizes.lock();
        let entries = self.entries();
        let volumes_with = |kinds: &[TrashKind]| {
            let entries = entries.iter().filter(|entry| kinds.contains(&entry.kind));
            entries.filter_map(Entry::volume).collect()
        };
        *self.volumes.lock() = volumes_with(&[TrashKind::Replica, TrashKind::Torn]);
        *self.lapses.lock() = volumes_with(&[TrashKind::Lapse]);
        let entries = entries.into_iter().filter(Entry::is_purgeable);
        let size_of = |name: &str| {
            let file = self.trash.disk.open(&self.trash.path.join(name), OpenMode::Read);
            file.and_then(|file| file.len()).ok()
        };
        let sized = |name: String| {
            let size = sizes.get(&name).copied().or_else(|| size_of(&name))?;
            Some((name, size))
        };
        *sizes = entries.flat_map(|entry| entry.names).filter_map(sized).collect();
        let sum = sizes.values().copied().fold(0, u64::saturating_add);
        self.purgeable_bytes.store(sum, Ordering::Relaxed);
    }

    pub(in crate::disk) fn purge_expired(
        &self,
        now_ns: u64,
        keep_deleted: Duration,
        is_low: &mut dyn FnMut() -> bool,
    ) {
        let entries = self.entries().into_iter();
        self.remove(entries.filter(|entry| entry.is_due(now_ns, keep_deleted, is_low)), Purge::Due);
    }

    /// The entries that have records of a volume.
    pub(crate) fn list(&self) -> io::Result<Vec<TrashEntry>> {
        let _moving = self.moving.lock();
        let entries = self.trash.entries()?.into_iter();
        let listed = entries.filter(|entry| entry.kind != TrashKind::Lapse).filter_map(|entry| {
            Some(TrashEntry {
                volume: entry.volume()?,
                kind: entry.kind,
                path: self.path_of(&entry)?,
            })
        });
        Ok(listed.collect())
    }

    /// Purges the entries that [`Self::list`] has given one of these paths.
    pub(in crate::disk) fn purge_listed(&self, paths: &[String]) {
        let is_listed = |entry: &Entry| self.path_of(entry).is_some_and(|it| paths.contains(&it));
        self.remove(self.entries().into_iter().filter(is_listed), Purge::Early);
    }

    fn path_of(&self, entry: &Entry) -> Option<String> {
        Some(self.trash.path.join(entry.names.iter().min()?).display().to_string())
    }

    fn entries(&self) -> Vec<Entry> {
        if self.is_abandoned() {
            return Vec::new();
        }
        let _moving = self.moving.lock();
        self.trash.entries().unwrap_or_else(|error| {
            tracing::warn!("cannot list the trash of {}: {error}", self.trash.dir.display());
            Vec::new()
        })
    }

    fn size_of(&self, entry: &Entry) -> u64 {
        let sizes = self.sizes.lock();
        entry.names.iter().filter_map(|name| sizes.get(name)).sum()
    }

    fn remove(&self, entries: impl Iterator<Item = Entry>, purge: Purge) {
        let begin = |entry: &Entry| {
            self.purged_bytes.fetch_add(self.size_of(entry), Ordering::Relaxed);
            self.open_shards.lock().retain(|name, _| !entry.names.contains(name));
        };
        let removed: io::Result<Vec<String>> = self.trash.remove(entries.inspect(begin), purge);
        let path = self.trash.dir.display();
        match removed {
            Ok(removed) => {
                self.recount();
                if !removed.is_empty() {
                    let names = removed.join(", ");
                    tracing::info!("permanently deleted from the trash of {path}: {names}");
                }
            }
            Err(error) => {
                self.purgeable_bytes.store(0, Ordering::Relaxed);
                self.purged_bytes.store(0, Ordering::Relaxed);
                tracing::warn!("cannot empty the trash of {path}: {error}");
            }
        }
    }
}

/// Purges at least `bytes` from the trash of one file system, or else all that is purgeable. Shards
/// go first, because their data is still in the cluster, then deleted volumes and then saved files,
/// each kind oldest first.
pub(in crate::disk) fn purge_oldest(trashes: &[Arc<TrashLedger>], bytes: u64) {
    let mut entries: Vec<(Entry, usize)> = Vec::new();
    for (number, trash) in trashes.iter().enumerate() {
        let purgeable = trash.entries().into_iter().filter(Entry::is_purgeable);
        entries.extend(purgeable.map(|entry| (entry, number)));
    }
    entries.sort_unstable();
    let mut chosen = vec![Vec::new(); trashes.len()];
    let mut missing_bytes = bytes;
    for (entry, number) in entries {
        if missing_bytes == 0 {
            break;
        }
        missing_bytes = missing_bytes.saturating_sub(trashes[number].size_of(&entry));
        chosen[number].push(entry);
    }
    for (trash, entries) in trashes.iter().zip(chosen) {
        trash.remove(entries.into_iter(), Purge::Early);
    }
}
