//! Cleans up after crashed gateways: seals their fid batches, and quarantines the needles that they
//! left unreferenced.

use dulse_s3_store::{
    data::storage::Storage,
    error::Result,
    metadata::{
        codec::Stored,
        gc::batches::{self, Batch},
        keys::Table,
        store::Store,
    },
};

use super::{quarantine, references::unreferenced, retained};

/// The age at which an open fid batch counts as abandoned and is sealed. An upload that takes
/// longer fails with 503.
const ABANDONED_AFTER_SECS: u64 = 48 * 3_600;

/// Seals the fid batches of this gateway's earlier runs. Only safe if no other gateway has the same
/// name.
pub(crate) async fn seal_earlier_runs(storage: &Storage) -> Result<()> {
    let fids = &storage.fids;
    seal_where(&storage.store, |Batch { owner: (name, run), .. }| {
        *name == fids.gateway && *run != fids.run
    })
    .await
}

pub(crate) async fn seal_abandoned(store: &Store) -> Result<()> {
    let now_secs = store.now().await?.trusted_ms / 1_000;
    seal_where(store, |batch| batch.opened_secs.abs_diff(now_secs) > ABANDONED_AFTER_SECS).await
}

async fn seal_where(store: &Store, is_meant: impl Fn(&Batch) -> bool) -> Result<()> {
    let mut open = store.walk(Table::OpenBatches.prefix());
    while let Some(batch) = open.next().await? {
        if is_meant(&batch.value) {
            batches::seal(store, &batch.value).await?;
        }
    }
    Ok(())
}

/// Quarantines the unreferenced needles of each sealed fid batch, and deletes the batch. A batch
/// that fails does not block the others.
pub(crate) async fn examine_sealed(storage: &Storage) -> Result<()> {
    let mut sealed = storage.store.walk(Table::SealedBatches.prefix());
    let mut result = Ok(());
    while let Some(batch) = sealed.next().await? {
        result = examine(storage, &batch).await.and(result);
    }
    result
}

async fn examine(storage: &Storage, batch: &Stored<Batch>) -> Result<()> {
    let fids = (0..).map_while(|index| batch.value.fid(index)).collect();
    // A corrupt needle stays where it is, and scrubs report it.
    let written = retained::readable(storage, fids).await?;
    quarantine::add(&storage.store, unreferenced(storage, written).await?).await?;
    let mut txn = storage.store.begin();
    txn.claim(batch);
    txn.commit().await.map(drop)
}
