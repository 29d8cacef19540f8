//! Records MinIO's dialect and upload expiry at each start of a server that replaces MinIO. Other
//! servers do nothing here.

use std::env;

use dulse_s3::{Gateway, provisioning::minio_dialect};

use crate::flags::{MINIO_UPLOAD_EXPIRY_VARIABLE, is_minio, parse_duration};

/// Under `dulse minio`, asks that a new store use MinIO's dialect. Call this before the gateway's
/// workers start.
pub(in crate::roles) fn request(gateway: &Gateway) {
    if is_minio() {
        minio_dialect::request(gateway);
    }
}

/// Under `dulse minio`, waits until the store's dialect is recorded, and applies MinIO's upload
/// expiry. Call this before any bucket is created.
pub(in crate::roles) async fn settle(gateway: &Gateway) -> Result<(), String> {
    if !is_minio() {
        return Ok(());
    }
    minio_dialect::settle(gateway).await?;
    set_upload_expiry(gateway, None).await
}

/// Switches the store to MinIO's dialect before an import. `stored_expiry` is the expiry of
/// unfinished uploads from MinIO's stored settings.
pub(super) async fn adopt(gateway: &Gateway, stored_expiry: Option<String>) -> Result<(), String> {
    minio_dialect::adopt(gateway).await?;
    set_upload_expiry(gateway, stored_expiry).await
}

/// Sets the expiry of unfinished uploads from MinIO's variable, or else from its `stored` setting,
/// in the same order as MinIO.
async fn set_upload_expiry(gateway: &Gateway, stored: Option<String>) -> Result<(), String> {
    let variable = env::var(MINIO_UPLOAD_EXPIRY_VARIABLE).ok().filter(|it| !it.trim().is_empty());
    let Some(text) = variable.or(stored) else { return Ok(()) };
    match parse_duration(&text) {
        // To MinIO, 0 means its default.
        Ok(expiry) if expiry.is_zero() => Ok(()),
        Ok(expiry) => minio_dialect::set_upload_expiry(gateway, expiry).await,
        Err(cause) => {
            tracing::warn!("ignoring MinIO's expiry of unfinished uploads: {cause}");
            Ok(())
        }
    }
}
