//! Gives a store that is created in MinIO's place MinIO's dialect, before anything else is stored in it.

use std::time::Duration;

use dulse_catalog::FeatureLevel;
use dulse_s3_gateway::gateway::Gateway;
use dulse_s3_store::{
    error::Error,
    metadata::{dialect, identity::Dialect},
};

use super::retry::{FEW_REFUSALS, persist};

/// A single server finalizes its upgrade by itself, a moment after its start.
const FINALIZE_LIMIT: Duration = Duration::from_secs(30);
const FINALIZE_POLL: Duration = Duration::from_millis(100);

/// Call it before the gateway's workers start.
pub fn request(gateway: &Gateway) {
    dialect::request_minio(gateway.store());
}

/// Waits until a new store has its record. An earlier store keeps its behaviour.
pub async fn settle(gateway: &Gateway) -> Result<(), String> {
    let store = gateway.store();
    persist(FEW_REFUSALS, || async {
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

/// For a store that has served nothing, even if an earlier release has created it.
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
    persist(FEW_REFUSALS, || async {
        match dialect::set(gateway.store(), Dialect::Minio).await {
            // Below its feature level, the import goes on by the rules with which it has begun.
            Ok(()) | Err(Error::InvalidRequest(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    })
    .await
}

pub async fn set_upload_expiry(gateway: &Gateway, expiry: Duration) -> Result<(), String> {
    let store = gateway.store();
    persist(FEW_REFUSALS, || async { Ok(dialect::set_upload_expiry(store, expiry).await?) }).await
}
