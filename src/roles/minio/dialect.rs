//! What a server in MinIO's place records about its dialect at each start. Other servers do nothing here.

use std::env;

use dulse_s3::Gateway;
use dulse_s3_admin::provisioning::minio_dialect;

use crate::flags::{AS_MINIO_VARIABLE, MINIO_UPLOAD_EXPIRY_VARIABLE, parse_duration};

fn is_minio() -> bool {
    env::var_os(AS_MINIO_VARIABLE).is_some()
}

/// Call it before the gateway's workers start.
pub(in crate::roles) fn request(gateway: &Gateway) {
    if is_minio() {
        minio_dialect::request(gateway);
    }
}

/// Call it before any bucket is created.
pub(in crate::roles) async fn settle(gateway: &Gateway) -> Result<(), String> {
    if !is_minio() {
        return Ok(());
    }
    minio_dialect::settle(gateway).await?;
    set_upload_expiry(gateway, None).await
}

/// For an import. `stored_expiry` is from MinIO's own settings.
pub(super) async fn adopt(gateway: &Gateway, stored_expiry: Option<String>) -> Result<(), String> {
    minio_dialect::adopt(gateway).await?;
    set_upload_expiry(gateway, stored_expiry).await
}

/// As on MinIO, the variable takes precedence.
async fn set_upload_expiry(gateway: &Gateway, stored: Option<String>) -> Result<(), String> {
    let variable = env::var(MINIO_UPLOAD_EXPIRY_VARIABLE).ok().filter(|it| !it.trim().is_empty());
    let Some(text) = variable.or(stored) else { return Ok(()) };
    match parse_duration(&text) {
        // MinIO takes this for its default.
        Ok(expiry) if expiry.is_zero() => Ok(()),
        Ok(expiry) => minio_dialect::set_upload_expiry(gateway, expiry).await,
        Err(cause) => {
            tracing::warn!("ignoring MinIO's expiry of unfinished uploads: {cause}");
            Ok(())
        }
    }
}
