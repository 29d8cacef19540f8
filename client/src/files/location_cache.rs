//! A cache of volume lookups.
//!
//! Pure: the caller supplies the time. Entries are hints, which callers invalidate when a request
//! fails. When the cache is full, it is cleared.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_shared::{clock::BootTime, id::VolumeId, wire::Location};

/// How long a cached lookup stays valid.
const LIFETIME: Duration = Duration::from_secs(5 * 60);
/// The maximum number of cached volumes. That takes about a megabyte, and is more than most
/// clusters have.
const MAX_VOLUMES: usize = 10_000;

/// The servers that hold a volume, in the order to try them; never empty.
pub type Locations = Arc<[Location]>;

#[derive(Debug, Default)]
pub(crate) struct LocationCache {
    volumes: HashMap<VolumeId, Entry>,
}

#[derive(Debug)]
struct Entry {
    known: Locations,
    learned: BootTime,
}

impl LocationCache {
    /// Returns a volume's cached locations, or `None` if the entry is absent or expired.
    pub(crate) fn find(&self, volume: VolumeId, now: BootTime) -> Option<Locations> {
        let entry = self.volumes.get(&volume)?;
        (now.since(entry.learned) < LIFETIME).then(|| entry.known.clone())
    }

    pub(crate) fn remember(&mut self, volume: VolumeId, known: Locations, now: BootTime) {
        if self.volumes.len() >= MAX_VOLUMES && !self.volumes.contains_key(&volume) {
            self.volumes.clear();
        }
        let learned = now;
        self.volumes.insert(volume, Entry { known, learned });
    }

    pub(crate) fn forget(&mut self, volume: VolumeId) {
        self.volumes.remove(&volume);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootTime {
        BootTime::default().plus(Duration::from_secs(seconds))
    }

    fn volume(id: usize) -> VolumeId {
        VolumeId::new(u32::try_from(id).unwrap()).unwrap()
    }

    fn somewhere() -> Locations {
        let url = "a:1".to_owned();
        let public_url = url.clone();
        Arc::from([Location { url, public_url }])
    }

    #[test]
    fn an_entry_is_found_until_it_expires_or_is_invalidated() {
        let mut cache = LocationCache::default();
        cache.remember(volume(1), somewhere(), at(0));
        assert_eq!(cache.find(volume(1), at(299)), Some(somewhere()));
        assert_eq!(cache.find(volume(1), at(300)), None);
        cache.forget(volume(1));
        assert_eq!(cache.find(volume(1), at(0)), None);
    }

    #[test]
    fn the_cache_size_is_bounded() {
        let mut cache = LocationCache::default();
        (1..=MAX_VOLUMES).for_each(|id| cache.remember(volume(id), somewhere(), at(0)));
        cache.remember(volume(1), somewhere(), at(2));
        assert_eq!(cache.volumes.len(), MAX_VOLUMES, "replacing needs no room");
        cache.remember(volume(MAX_VOLUMES + 1), somewhere(), at(2));
        assert_eq!(cache.volumes.len(), 1);
    }
}
