//! Sets MinIO's dialect on a new store that replaces a MinIO server, before anything else is stored
//! in it.

use std::time::Duration;

use dulse_s3_gateway::gateway::Gateway;
use dulse_s3_store::metadata::{access::identity::Dialect, dialect, endpoints::recorded};

use super::retry::{MAX_CONFLICTS, retry_transient};

/// Asks that the store use MinIO's dialect if it is new. Call this before the gateway's workers
/// start.
pub fn request(gateway: &Gateway) {
    dialect::request_minio(gateway.store());
}

/// Waits until a new store's dialect is recorded. An existing store keeps its dialect.
pub async fn settle(gateway: &Gateway) -> Result<(), String> {
    let store = gateway.store();
    retry_transient(MAX_CONFLICTS, || async {
        if dialect::settle(store).await? == Dialect::Aws && !dialect::is_chosen(store).await? {
            tracing::info!(
                "this store follows AWS where MinIO differs: `dulse s3 dialect minio` shows what \
                 would change"
            );
        }
        Ok(())
    })
    .await
}

/// Switches the store to MinIO's dialect, even if an earlier release created it. Use it only on a
/// store that has not served requests yet. The store inherits MinIO's clients, so it also begins to
/// learn their endpoints.
pub async fn adopt(gateway: &Gateway) -> Result<(), String> {
    retry_transient(MAX_CONFLICTS, || async {
        recorded::learn_again(gateway.store()).await?;
        Ok(dialect::set(gateway.store(), Dialect::Minio).await?)
    })
    .await
}

pub async fn set_upload_expiry(gateway: &Gateway, expiry: Duration) -> Result<(), String> {
    let store = gateway.store();
    retry_transient(MAX_CONFLICTS, || async {
        Ok(dialect::set_upload_expiry(store, expiry).await?)
    })
    .await
}
