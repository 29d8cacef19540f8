//! A cache of immutable values, bounded in bytes, that evicts its oldest entry.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use parking_lot::Mutex;

use super::Pool;

/// The approximate size of a cache entry, excluding its value's heap memory.
const ENTRY_BYTES: usize = 256;

pub struct FifoCache<K, V> {
    max_bytes: usize,
    entries: Mutex<Entries<K, V>>,
}

struct Entries<K, V> {
    values: BTreeMap<K, Arc<V>>,
    /// The key and size of each entry, oldest first.
    order: VecDeque<(K, usize)>,
    bytes: usize,
}

impl<K: Ord + Copy, V> FifoCache<K, V> {
    /// Creates a cache with half of [`Pool::ReadCaches`], because two caches share that pool.
    pub fn in_half_of_pool() -> Self {
        Self::new(Pool::ReadCaches.bytes() as usize / 2)
    }

    pub fn new(max_bytes: usize) -> Self {
        let entries = Entries { values: BTreeMap::new(), order: VecDeque::new(), bytes: 0 };
        Self { max_bytes, entries: Mutex::new(entries) }
    }

    pub fn find(&self, key: &K) -> Option<Arc<V>> {
        self.entries.lock().values.get(key).cloned()
    }

    /// Caches `value`, unless it is larger than the cache. All values for the same key must have
    /// the same size.
    pub fn insert(&self, key: K, value: Arc<V>, heap_bytes: usize) {
        let mut entries = self.entries.lock();
        let bytes = heap_bytes + ENTRY_BYTES;
        if bytes > self.max_bytes || entries.values.insert(key, value).is_some() {
            return;
        }
        entries.order.push_back((key, bytes));
        entries.bytes += bytes;
        while entries.bytes > self.max_bytes
            && let Some((oldest, bytes)) = entries.order.pop_front()
        {
            entries.values.remove(&oldest);
            entries.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_make_space_and_an_oversized_one_evicts_nothing() {
        let cache = FifoCache::new(3 * ENTRY_BYTES);
        let kept = || (0..9).filter(|key| cache.find(key).is_some()).collect::<Vec<_>>();
        [1, 2, 2, 3].into_iter().for_each(|key| cache.insert(key, Arc::new(()), 0));
        cache.insert(4, Arc::new(()), 3 * ENTRY_BYTES);
        assert_eq!(kept(), [1, 2, 3]);
        cache.insert(5, Arc::new(()), 1);
        assert_eq!(kept(), [3, 5]);
    }
}
