//! Remembers the secret keys that an operator has deleted or replaced, so that a declaration does not
//! bring a leaked one back.

use dulse_catalog::Catalog;
use dulse_shared::wire::FeatureLevel;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        transaction::Transaction,
    },
    protocol::sha256::Sha256,
};

/// The maximum number of secrets that are remembered for one access key. The oldest is forgotten.
const MAX_DIGESTS: usize = 32;

/// The revoked secrets of one access key.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevokedSecrets {
    digests: Vec<String>,
    /// Whether a secret was revoked without the master key that encrypted it. Any secret may be that
    /// one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_unknown: bool,
}

impl RowValue for RevokedSecrets {
    const NEWEST_FORMAT: u32 = 9;
}

impl RevokedSecrets {
    pub fn contains(&self, access_key: &str, secret_key: &str) -> bool {
        self.has_unknown || self.digests.contains(&digest(access_key, secret_key))
    }
}

/// Adds the revocation of an access key's secret to the transaction. `secret_key` is `None` if it
/// cannot be decrypted.
pub(crate) async fn stage(
    txn: &mut Transaction<'_>,
    access_key: &str,
    secret_key: Option<&str>,
) -> Result<()> {
    if txn.catalog.feature_level().await? < FeatureLevel::DECLARATION_RECORDS {
        return Ok(());
    }
    let key = Table::RevokedSecrets.key(access_key);
    let stored = txn.get::<RevokedSecrets>(key.clone()).await?;
    let mut revoked = stored.map(|row| row.value).unwrap_or_default();
    match secret_key.map(|secret_key| digest(access_key, secret_key)) {
        Some(digest) => {
            revoked.digests.retain(|known| *known != digest);
            revoked.digests.insert(0, digest);
            revoked.digests.truncate(MAX_DIGESTS);
        }
        None => revoked.has_unknown = true,
    }
    txn.writes.put(key, &revoked)
}

/// Whether this secret of the access key was revoked, or may have been.
pub async fn contains(catalog: &dyn Catalog, access_key: &str, secret_key: &str) -> Result<bool> {
    let row = codec::get::<RevokedSecrets>(catalog, Table::RevokedSecrets.key(access_key)).await?;
    Ok(row.is_some_and(|row| row.value.contains(access_key, secret_key)))
}

fn digest(access_key: &str, secret_key: &str) -> String {
    Sha256::of(format!("{access_key}\0{secret_key}")).hex()
}
