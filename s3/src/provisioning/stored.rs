//! Imports what `mc admin config set` has stored in MinIO's directory.

use dulse_s3_gateway::gateway::Gateway;
use dulse_s3_minio::ServerSetting;

use crate::declaration::{Declaration, apply_and_log, find_target, minio_webhook};

/// Imports a stored MinIO setting as a webhook target, and returns false if the setting is not a
/// webhook. As on MinIO, a webhook that environment variables declare takes precedence.
pub async fn import_webhook(gateway: &Gateway, setting: &ServerSetting) -> Result<bool, String> {
    let Some(name) = minio_webhook::name_in(&setting.name) else { return Ok(false) };
    if find_target(gateway.store(), name).await.map_err(|error| error.to_string())?.is_none() {
        let mut target = minio_webhook::blank(name);
        for (key, value) in setting.values.iter().filter(|(key, _)| *key != "enable") {
            minio_webhook::set(&mut target, key, value)?;
        }
        let declaration = Declaration { targets: vec![target], ..Declaration::default() };
        apply_and_log(gateway.store(), &declaration).await.map_err(|problem| problem.message)?;
    }
    Ok(true)
}
