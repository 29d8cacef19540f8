//! The volumes of a generation. Each needle map is loaded on first use, and the least recently used ones are dropped.

use std::{collections::HashMap, sync::Arc};

use dulse_shared::{
    id::{Fid, VolumeId},
    net::gateway::Caller,
    shell::ShellCommand,
    wire::{Code, Problem},
};
use dulse_volume::http::archive::{Archive, ArchivePort, ArchivedVolume, DAMAGE_ADVICE};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use crate::{
    directory::{Generation, VolumeEntry},
    rounds::{facts_of, open_volume},
};

/// The maximum number of needle keys in all cached volumes. Each key takes four to ten bytes.
const MAX_CACHED_KEYS: usize = 16_000_000;

pub(crate) struct Volumes {
    generation: Arc<Generation>,
    cache: Arc<Mutex<Cache<Arc<ArchivedVolume>>>>,
    /// Held while a needle map is loaded, so that concurrent readers of a volume load it only once.
    loading: Arc<tokio::sync::Mutex<()>>,
}

impl Volumes {
    pub(crate) fn of(generation: Arc<Generation>) -> Self {
        let cache = Arc::new(Mutex::new(Cache::new(MAX_CACHED_KEYS)));
        Self { generation, cache, loading: Arc::default() }
    }

    fn cached(&self, id: VolumeId) -> Option<Arc<ArchivedVolume>> {
        self.cache.lock().find(id)
    }

    async fn find_or_load(&self, id: VolumeId) -> Result<Arc<ArchivedVolume>, Problem> {
        if let Some(volume) = self.cached(id) {
            return Ok(volume);
        }
        let entry = self.entry(id)?.clone();
        let turn = self.loading.clone().lock_owned().await;
        if let Some(volume) = self.cached(id) {
            return Ok(volume);
        }
        let generation = self.generation.clone();
        let cache = self.cache.clone();
        // The thread fills the cache, so that a long load is not lost if its request times out.
        let loaded = spawn_blocking(move || {
            let _turn = turn;
            let volume = Arc::new(load(&generation, &entry)?);
            cache.lock().insert(id, volume.clone(), volume.keys());
            Ok(volume)
        });
        loaded.await.map_err(|error| Problem::new(Code::Internal, error.to_string()))?
    }

    fn entry(&self, id: VolumeId) -> Result<&VolumeEntry, Problem> {
        let Generation { manifest, decisions, .. } = &*self.generation;
        if decisions.intent.deleted.contains(&id) {
            let text = format!(
                "volume {id} was deleted before this generation of the backup: choose an earlier \
                 one with --at, or bring the volume back with `{}`",
                ShellCommand::new("dulse volume restore").arg(id.to_string())
            );
            return Err(Problem::new(Code::VolumeNotFound, text));
        }
        manifest.volume(id).ok_or_else(|| {
            if manifest.failed_volumes.contains(&id) {
                let text = format!(
                    "this generation of the backup could not copy volume {id}: choose another \
                     with --at"
                );
                return Problem::new(Code::Corrupt, text);
            }
            let text = format!("this generation of the backup has no volume {id}");
            Problem::new(Code::VolumeNotFound, text)
        })
    }
}

/// The files that a generation has by fid.
pub struct BackupFiles(pub(crate) ArchivePort);

impl BackupFiles {
    pub fn of(generation: Arc<Generation>) -> Self {
        Self(ArchivePort { archive: Arc::new(Volumes::of(generation)), caller: Caller::Public })
    }

    /// Whether the generation has a file with this fid. An error means that it cannot be read.
    pub async fn has(&self, fid: Fid) -> Result<bool, Problem> {
        match self.0.find(fid).await {
            Ok(_) => Ok(true),
            Err(problem) if matches!(problem.code, Code::NotFound | Code::VolumeNotFound) => {
                Ok(false)
            }
            Err(problem) => Err(problem),
        }
    }
}

impl Archive for Volumes {
    fn volume(&self, id: VolumeId) -> BoxFuture<'_, Result<Arc<ArchivedVolume>, Problem>> {
        Box::pin(self.find_or_load(id))
    }
}

fn load(generation: &Generation, entry: &VolumeEntry) -> Result<ArchivedVolume, Problem> {
    // Needles expire as of the backup's start. Format 1 records no start time, so nothing in it has
    // expired.
    let now_secs = generation.manifest.started_ms / 1_000;
    let [_, idx, _] = entry.files;
    let loaded = open_volume(generation, entry)
        .and_then(|files| ArchivedVolume::load(files, facts_of(entry), idx.crc32c, now_secs));
    loaded.map_err(|error| {
        let id = entry.id;
        let text = format!("cannot read volume {id} of the backup: {error}; {DAMAGE_ADVICE}");
        Problem::new(Code::Corrupt, text)
    })
}

/// An LRU cache of volumes with at most `max_keys` needle keys in total. A single volume may exceed
/// that limit.
struct Cache<V> {
    max_keys: usize,
    keys: usize,
    uses: u64,
    volumes: HashMap<VolumeId, Cached<V>>,
}

struct Cached<V> {
    volume: V,
    keys: usize,
    last_use: u64,
}

impl<V: Clone> Cache<V> {
    fn new(max_keys: usize) -> Self {
        Self { max_keys, keys: 0, uses: 0, volumes: HashMap::new() }
    }

    fn find(&mut self, id: VolumeId) -> Option<V> {
        let cached = self.volumes.get_mut(&id)?;
        self.uses += 1;
        cached.last_use = self.uses;
        Some(cached.volume.clone())
    }

    /// Adds a volume that is not cached yet, and evicts the least recently used ones to make space.
    fn insert(&mut self, id: VolumeId, volume: V, keys: usize) {
        self.keys += keys;
        while self.keys > self.max_keys
            && let Some((&oldest, cached)) = self.volumes.iter().min_by_key(|(_, it)| it.last_use)
        {
            self.keys -= cached.keys;
            self.volumes.remove(&oldest);
        }
        self.uses += 1;
        self.volumes.insert(id, Cached { volume, keys, last_use: self.uses });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_maps_make_space_for_a_new_one() {
        let id = |number| VolumeId::new(number).unwrap();
        let mut cache = Cache::new(10);
        cache.insert(id(1), 'a', 4);
        cache.insert(id(2), 'b', 4);
        cache.find(id(1));
        cache.insert(id(3), 'c', 4);
        assert_eq!([1, 2, 3].map(|number| cache.find(id(number))), [Some('a'), None, Some('c')]);
        cache.insert(id(4), 'd', 11);
        assert_eq!([1, 3, 4].map(|number| cache.find(id(number))), [None, None, Some('d')]);
    }
}
