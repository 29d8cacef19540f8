//! The rows of fid batches, which fence uploads against the garbage collector.
//!
//! A batch's row exists before any of its needles does, and a commit that references new needles
//! requires that row. Sealing the batch deletes the row for good, so a needle that is unreferenced
//! then stays unreferenced.

use std::sync::atomic::{AtomicU64, Ordering};

use dulse_catalog::Row;
use dulse_shared::id::{Fid, NeedleKey};
use serde::{Deserialize, Serialize};

use crate::{
    error::{Error, Result},
    metadata::{
        codec::{self, RowValue, Stored},
        keys::Table,
        store::Store,
        transaction::Transaction,
    },
};

/// Consecutive fids that one gateway may write to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    pub first: Fid,
    pub count: u64,
    #[serde(rename = "taken_secs")]
    pub opened_secs: u64,
    /// The name of the gateway that opened the batch, and the id of that gateway process.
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

/// The row of an open fid batch, which commits that use its needles require to be unchanged. The
/// row is never rewritten, but a migration of the catalog changes its revision.
pub(crate) struct BatchFence {
    pub(crate) key: String,
    pub(crate) batch: Batch,
    revision: AtomicU64,
}

impl BatchFence {
    pub(crate) fn require(&self, txn: &mut Transaction<'_>) {
        let revision = self.revision.load(Ordering::Relaxed);
        txn.require(&Stored { key: self.key.clone(), revision, value: () });
    }

    fn stage_close(&self, txn: &mut Transaction<'_>) {
        self.require(txn);
        txn.writes.delete(self.key.clone());
    }

    /// Adopts the revision of the freshly read `row`, and returns whether the batch is still open.
    pub(crate) fn follow(&self, row: Option<Row>) -> bool {
        let is_own = |row: &Row| {
            codec::decode(&self.key, &row.value).is_ok_and(|it: Batch| it == self.batch)
        };
        row.filter(is_own)
            .inspect(|row| self.revision.store(row.revision, Ordering::Relaxed))
            .is_some()
    }
}

/// Stores the row of a new fid batch, and returns the fence for commits that use its needles. The
/// same commit closes the `spent` batches, as [`close`] would.
pub(crate) async fn open(
    store: &Store,
    batch: &Batch,
    mut spent: &[&BatchFence],
) -> Result<BatchFence> {
    let key = Table::OpenBatches.key(batch.first);
    let mut txn = store.begin();
    loop {
        txn.require_absent(key.clone());
        txn.writes.put(key.clone(), batch)?;
        spent.iter().for_each(|fence| fence.stage_close(&mut txn));
        if txn.commit().await? {
            break;
        }
        if spent.is_empty() {
            return Err(Error::internal(format!("fid {} was assigned twice", batch.first)));
        }
        // A spent batch was sealed or migrated. Any that stay open will be sealed as abandoned.
        spent = &[];
    }
    let Stored { key, revision, value } =
        codec::get(store.catalog(), key).await?.ok_or(Error::BatchSealed)?;
    Ok(BatchFence { key, batch: value, revision: AtomicU64::new(revision) })
}

/// Deletes the row of a batch whose needles are all referenced or queued for deletion.
pub(crate) async fn close(store: &Store, fence: &BatchFence) -> Result<()> {
    let mut txn = store.begin();
    fence.stage_close(&mut txn);
    // A conflict is harmless: the batch was sealed, or will be sealed as abandoned.
    txn.commit().await.map(drop)
}

/// Seals a batch, so that no commit can use its needles any more, and queues it to be examined for
/// unreferenced needles. Sealing it again queues it again.
pub async fn seal(store: &Store, batch: &Batch) -> Result<()> {
    // A fresh run id makes this write distinguishable from an earlier seal if its outcome is unknown.
    let sealed = Batch { owner: (batch.owner.0.clone(), store.random()), ..batch.clone() };
    let mut txn = store.begin();
    txn.writes.delete(Table::OpenBatches.key(batch.first));
    txn.writes.put(Table::SealedBatches.key(batch.first), &sealed)?;
    txn.commit().await.map(drop)
}
