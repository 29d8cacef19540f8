//! What a gateway's workers would do for a command that uploads through a gateway of its own.

use std::{convert::Infallible, time::Duration};

use dulse_s3_store::{
    data::storage::Storage,
    error::Result,
    metadata::{encryption::activation, store::Store},
};

const INTERVAL: Duration = Duration::from_secs(5);

/// Runs `work` while the gateway's fids and master keys are kept up to date, and then returns the
/// unused fids.
pub(super) async fn during<T>(storage: &Storage, work: impl Future<Output = T>) -> T {
    let outcome = tokio::select! {
        outcome = work => outcome,
        never = keep_up(storage) => match never {},
    };
    if let Err(error) = storage.fids.close(&storage.store).await {
        tracing::warn!("cannot return the unused fids, which expire in two days: {error}");
    }
    outcome
}

async fn keep_up(storage: &Storage) -> Infallible {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let maintained = storage.fids.maintain(&storage.store).await;
        if let Err(error) = maintained.and(follow_master_keys(&storage.store).await) {
            tracing::warn!("cannot reach the catalog, will retry: {error}");
        }
    }
}

/// Loads the active master key versions. A command does not register as a gateway, because one
/// without a key file would block a key rotation.
pub(super) async fn follow_master_keys(store: &Store) -> Result<()> {
    let (activations, _) = activation::read(store.catalog()).await?;
    store.keyring.set_active(activations.active);
    Ok(())
}
