//! The rows that an upload reads, in one round trip, before it stores its body.
//!
//! An event needs the object key's sequence slot, but only the bucket's row says whether there will
//! be an event. A gateway therefore guesses from the bucket's last upload. A wrong guess costs an
//! extra row or round trip, and changes no result.

use super::objects::{CurrentRows, look_up_current};
use crate::{
    error::Result,
    metadata::{
        codec::{self, Lookup},
        keys::{self, ObjectPath},
        store::Store,
    },
};

pub struct UploadRows {
    pub current: CurrentRows,
    /// The object key's event sequence slot, which is prefetched if the upload is likely to have an
    /// event.
    pub(crate) slot: Option<Lookup>,
}

impl UploadRows {
    pub async fn read(store: &Store, path: ObjectPath<'_>) -> Result<Box<Self>> {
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
