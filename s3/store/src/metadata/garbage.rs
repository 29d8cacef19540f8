//! The garbage queues. A needle is deleted only through an entry here, which is written by the same
//! commit that removes its last reference.
//!
//! A *retained* entry is never due, and waits for a purge. Its needles count as quarantined, but no
//! rebuild restores them.

use dulse_shared::id::Fid;
use serde::{Deserialize, Serialize};

use super::{
    codec::RowValue,
    keys::{self, Table},
    rows::Object,
    store::Store,
    transaction::Writes,
};
use crate::error::Result;

/// The garbage queues, in scan order. An entry only ever moves forward in this order, unless a
/// rebuild retains one whose deletion has failed before.
pub const QUEUES: [Table; 2] = [Table::Garbage, Table::GarbageRetries];

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Garbage {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needles: Vec<Fid>,
    /// The id of a multipart upload whose parts are all garbage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
}

/// The retry state of a garbage entry whose deletion failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retry {
    pub failures: u32,
    pub first_due_ms: u64,
}

impl RowValue for Garbage {}

impl Garbage {
    pub fn of_needles(needles: Vec<Fid>) -> Self {
        Self { needles, ..Self::default() }
    }

    pub fn of_object(object: &Object) -> Self {
        let upload = object.upload.as_ref().map(|upload| upload.id.clone());
        Self { upload, ..Self::of_needles(object.needles().collect()) }
    }

    pub fn is_aborted_upload(&self) -> bool {
        self.needles.is_empty()
    }

    fn name(&self) -> Option<String> {
        self.needles.first().map(Fid::to_string).or_else(|| self.upload.clone())
    }

    pub fn enqueue(&self, writes: &mut Writes, due_ms: u64) -> Result<()> {
        let queue = if self.retry.is_some() { Table::GarbageRetries } else { Table::Garbage };
        self.name().map_or(Ok(()), |name| writes.put(keys::garbage(queue, due_ms, &name), self))
    }

    /// Enqueues this garbage as retained, so that only a purge deletes it. `sizes` are the sizes of
    /// its needles, including those of its parts.
    pub fn retain(self, writes: &mut Writes, sizes: &[u64]) -> Result<()> {
        let Some(name) = self.name() else { return Ok(()) };
        let key = keys::retained_entry(&name, sizes.len(), sizes.iter().sum());
        writes.put(key, &Self { retry: None, ..self })
    }

    /// Makes retained garbage due at `due_ms`. It goes into the retry queue, because a concurrent
    /// scan would miss an entry that moved backward.
    pub fn release(self, writes: &mut Writes, due_ms: u64) -> Result<()> {
        let retry = Some(Retry { failures: 0, first_due_ms: due_ms });
        Self { retry, ..self }.enqueue(writes, due_ms)
    }
}

/// Visits each garbage entry at least once. This reads all queues in full, so callers should check
/// many needles in one call.
pub async fn for_each(store: &Store, mut visit: impl FnMut(&Garbage)) -> Result<()> {
    let visit = |garbage: &Garbage| {
        visit(garbage);
        false
    };
    any(store, visit).await.map(drop)
}

/// Whether the parts of an upload await deletion.
pub async fn has_upload(store: &Store, upload_id: &str) -> Result<bool> {
    any(store, |garbage| garbage.upload.as_deref() == Some(upload_id)).await
}

async fn any(store: &Store, mut matches: impl FnMut(&Garbage) -> bool) -> Result<bool> {
    // Scan the retained entries again at the end, to find any that have moved there from the retry
    // queue meanwhile.
    for prefix in QUEUES.map(Table::prefix).into_iter().chain([keys::retained_garbage()]) {
        let mut walk = store.walk(prefix);
        while let Some(entry) = walk.next().await? {
            if matches(&entry.value) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
