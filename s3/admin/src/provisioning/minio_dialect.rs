//! Sets MinIO's dialect on a new store that replaces a MinIO server, before anything else is stored
//! in it.

use std::time::Duration;

use dulse_catalog::FeatureLevel;
use dulse_s3_gateway::gateway::Gateway;
use dulse_s3_store::{
    error::Error,
    metadata::{access::identity::Dialect, dialect},
};

use super::retry::{MAX_CONFLICTS, retry_transient};

/// How long to wait for the feature level that MinIO's dialect needs. A single server finalizes its
/// upgrade by itself, shortly after it starts.
const FINALIZE_LIMIT: Duration = Duration::from_secs(30);
const FINALIZE_POLL: Duration = Duration::from_millis(100);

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
/// store that has not served requests yet.
pub async fn adopt(gateway: &Gateway) -> Result<(), String> {
    let catalog = gateway.store().catalog();
    let finalized = async {
        while !catalog.feature_level().await.is_ok_and(|it| it >= FeatureLevel::GENERATIONS) {
            tokio::time::sleep(FINALIZE_POLL).await;
        }
    };
    if tokio::time::timeout(FINALIZE_LIMIT, finalized).await.is_err() {
        tracing::warn!("importing without MinIO's dialect and names, which need feature level 6");
    }
    retry_transient(MAX_CONFLICTS, || async {
        match dialect::set(gateway.store(), Dialect::Minio).await {
            // If the feature level is too low for the dialect, the import continues under the rules
            // with which it began.
            Ok(()) | Err(Error::InvalidRequest(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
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
