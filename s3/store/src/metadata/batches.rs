//! The rows of fid batches, which fence uploads against the garbage collector.
//!
//! A batch's row exists before any of its needles does, and a commit that references new needles requires
//! that row at its first revision. Sealing deletes it for good, so afterwards a needle of the batch that is
//! unreferenced stays so.

use dulse_shared::id::{Fid, NeedleKey};
use serde::{Deserialize, Serialize};

use super::{
    codec::{self, RowValue, Stored},
    keys::Table,
    store::Store,
};
use crate::error::{Error, Result};

/// Consecutive fids that one gateway may write to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    pub first: Fid,
    pub count: u64,
    #[serde(rename = "taken_secs")]
    pub opened_secs: u64,
    /// The gateway's name, and an id of its run.
    #[serde(rename = "by")]
    pub owner: (String, u64),
}

impl RowValue for Batch {}

impl Batch {
    pub fn fid(&self, index: u64) -> Option<Fid> {
        let key = NeedleKey::new(self.first.key.as_u64().checked_add(index)?)?;
        (index < self.count).then_some(Fid { key, ..self.first })
    }

    pub fn contains(&self, fid: Fid) -> bool {
        let index = fid.key.as_u64().checked_sub(self.first.key.as_u64());
        index.and_then(|index| self.fid(index)) == Some(fid)
    }
}

/// Records a batch and returns its fence. The row is never rewritten, so the revision read here is its first.
pub(crate) async fn open(store: &Store, batch: &Batch) -> Result<Stored<Batch>> {
    let key = Table::OpenBatches.key(batch.first);
    let mut txn = store.begin();
    txn.require_absent(key.clone());
    txn.writes.put(key.clone(), batch)?;
    if !txn.commit().await? {
        return Err(Error::internal(format!("fid {} was assigned twice", batch.first)));
    }
    codec::get(store.catalog(), key).await?.ok_or(Error::BatchSealed)
}

/// Forgets a batch whose needles are all referenced or released.
pub(crate) async fn close(store: &Store, fence: &Stored<Batch>) -> Result<()> {
    let mut txn = store.begin();
    txn.claim(fence);
    // On a conflict it was sealed, which is as good.
    txn.commit().await.map(drop)
}

/// Revokes a batch and queues it for examination. Sealing it again has it examined again.
pub async fn seal(store: &Store, batch: &Batch) -> Result<()> {
    // A fresh run id makes this write distinguishable from an earlier seal if its outcome is unknown.
    let sealed = Batch { owner: (batch.owner.0.clone(), store.random()), ..batch.clone() };
    let mut txn = store.begin();
    txn.writes.delete(Table::OpenBatches.key(batch.first));
    txn.writes.put(Table::SealedBatches.key(batch.first), &sealed)?;
    txn.commit().await.map(drop)
}
