//! The garbage queue. A needle is deleted only through an entry here, which is written by the same commit
//! that removes its last reference.

use std::collections::HashSet;

use dulse_shared::id::Fid;
use serde::{Deserialize, Serialize};

use super::{
    codec::RowValue,
    keys::{self, Table},
    rows::{Object, fids},
    store::Store,
    transaction::Writes,
};
use crate::error::Result;

/// Entries only ever move forward in this order, so a scan of both misses none.
pub(crate) const QUEUES: [Table; 2] = [Table::Garbage, Table::GarbageRetries];

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Garbage {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) needles: Vec<Fid>,
    /// All parts of this multipart upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) upload: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retry: Option<Retry>,
}

/// The history of an entry whose deletion failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Retry {
    pub(crate) failures: u32,
    pub(crate) first_due_ms: u64,
}

impl RowValue for Garbage {}

impl Garbage {
    pub(crate) fn of_needles(needles: Vec<Fid>) -> Self {
        Self { needles, ..Self::default() }
    }

    pub(crate) fn of_object(object: &Object) -> Self {
        let upload = object.upload.as_ref().map(|upload| upload.id.clone());
        Self { upload, ..Self::of_needles(fids(&object.data)) }
    }

    pub(crate) fn enqueue(&self, writes: &mut Writes, due_ms: u64) -> Result<()> {
        let name = self.needles.first().map(Fid::to_string).or_else(|| self.upload.clone());
        let queue = if self.retry.is_some() { Table::GarbageRetries } else { Table::Garbage };
        name.map_or(Ok(()), |name| writes.put(keys::garbage(queue, due_ms, &name), self))
    }
}

/// Removes from `fids` those that an entry names.
pub(crate) async fn remove_queued(store: &Store, fids: &mut HashSet<Fid>) -> Result<()> {
    let remove = |garbage: &Garbage| {
        for fid in &garbage.needles {
            fids.remove(fid);
        }
        fids.is_empty()
    };
    any(store, remove).await.map(drop)
}

/// Whether the parts of an upload await deletion.
pub(crate) async fn has_upload(store: &Store, upload_id: &str) -> Result<bool> {
    any(store, |garbage| garbage.upload.as_deref() == Some(upload_id)).await
}

async fn any(store: &Store, mut matches: impl FnMut(&Garbage) -> bool) -> Result<bool> {
    for queue in QUEUES {
        let mut walk = store.walk(queue.prefix());
        while let Some(entry) = walk.next().await? {
            if matches(&entry.value) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
