//! Remembers the buckets whose last upload through this gateway produced an event, so that the next
//! one can prefetch its sequence slot.

use std::collections::BTreeSet;

use parking_lot::Mutex;

const MAX_REMEMBERED_BUCKETS: usize = 4_096;

#[derive(Default)]
pub(crate) struct SubscribedBuckets(Mutex<BTreeSet<String>>);

impl SubscribedBuckets {
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.lock().contains(name)
    }

    pub(crate) fn observe(&self, name: &str, has_event: bool) {
        let mut names = self.0.lock();
        if !has_event {
            names.remove(name);
        } else if !names.contains(name) {
            if names.len() == MAX_REMEMBERED_BUCKETS {
                names.clear();
            }
            names.insert(name.to_owned());
        }
    }
}
