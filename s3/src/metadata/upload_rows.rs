//! The rows that an upload reads before it stores its body, in one round trip.
//!
//! An event needs the key's slot, but only the bucket's row says whether there is one. So a gateway remembers
//! that of each bucket's last upload. A wrong guess costs a row or a round trip, and changes no result.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::{
    codec::{self, Lookup},
    keys::{self, ObjectPath},
    objects::{CurrentRows, look_up_current},
    store::Store,
};
use crate::error::Result;

const MAX_REMEMBERED_BUCKETS: usize = 4_096;

pub(crate) struct UploadRows {
    pub(crate) current: CurrentRows,
    /// The key's slot, if the upload is likely to have an event.
    pub(crate) slot: Option<Lookup>,
}

impl UploadRows {
    pub(crate) async fn read(store: &Store, path: ObjectPath<'_>) -> Result<Box<Self>> {
        if !store.subscribed_buckets.contains(path.bucket) {
            let current = look_up_current(store.catalog(), path).await?;
            return Ok(Box::new(Self { current, slot: None }));
        }
        path.validate()?;
        let keys = [keys::bucket(path.bucket), keys::object(path), keys::slot(keys::hash_of(path))];
        let [bucket, current, slot] = codec::lookup(store.catalog(), keys).await?;
        Ok(Box::new(Self { current: [bucket, current], slot: Some(slot) }))
    }
}

/// The buckets whose last upload through this gateway matched a subscription.
#[derive(Default)]
pub(crate) struct SubscribedBuckets(Mutex<BTreeSet<String>>);

impl SubscribedBuckets {
    fn contains(&self, name: &str) -> bool {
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
