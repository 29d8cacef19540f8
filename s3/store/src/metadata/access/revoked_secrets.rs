//! Remembers the secret keys that an operator has deleted or replaced, so that a declaration does not
//! bring a leaked one back.

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        encryption::{
            activation::Activations,
            keyring::Keyring,
            secret_keys::{SealedSecret, StoredSecret},
        },
        keys::Table,
        transaction::Transaction,
    },
    protocol::sha256::Sha256,
};

/// The maximum number of secrets that are remembered for one access key. The oldest is forgotten.
const MAX_SECRETS: usize = 32;

/// The revoked secrets of one access key.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevokedSecrets {
    digests: Vec<String>,
    /// The secrets that were revoked without the master key that had encrypted them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sealed: Vec<SealedSecret>,
}

impl RowValue for RevokedSecrets {
    const NEWEST_FORMAT: u32 = 9;
}

impl RevokedSecrets {
    /// A secret that cannot be decrypted may be this one.
    pub fn contains(&self, keyring: &Keyring, access_key: &str, secret_key: &str) -> bool {
        let may_be_it = |sealed: &SealedSecret| {
            sealed.open(keyring, access_key).ok().is_none_or(|revoked| revoked == secret_key)
        };
        self.digests.contains(&digest(access_key, secret_key)) || self.sealed.iter().any(may_be_it)
    }
}

/// Adds the revocation of an access key's secret to the transaction.
pub(crate) async fn stage(
    txn: &mut Transaction<'_>,
    access_key: &str,
    secret: StoredSecret,
) -> Result<()> {
    let key = Table::RevokedSecrets.key(access_key);
    let stored = txn.get::<RevokedSecrets>(key.clone()).await?;
    let mut revoked = stored.map(|row| row.value).unwrap_or_default();
    match secret {
        StoredSecret::Plain(secret_key) => {
            remember(&mut revoked.digests, digest(access_key, &secret_key));
        }
        StoredSecret::Sealed(sealed) => remember(&mut revoked.sealed, sealed),
    }
    txn.writes.put(key, &revoked)
}

fn remember<T: PartialEq>(known: &mut Vec<T>, secret: T) {
    known.retain(|other| *other != secret);
    known.insert(0, secret);
    known.truncate(MAX_SECRETS);
}

/// Whether this secret of the access key was revoked, or may have been. A revocation whose master key
/// is lost and forgotten does not count, because it would match every secret.
pub async fn contains(
    catalog: &dyn Catalog,
    keyring: &Keyring,
    access_key: &str,
    secret_key: &str,
) -> Result<bool> {
    let row = codec::get::<RevokedSecrets>(catalog, Table::RevokedSecrets.key(access_key)).await?;
    let Some(mut revoked) = row.map(|row| row.value) else { return Ok(false) };
    let activations = codec::get::<Activations>(catalog, Table::MasterKeys.prefix()).await?;
    let Activations { active, retired, .. } = activations.map(|row| row.value).unwrap_or_default();
    revoked.sealed.retain(|SealedSecret { master_key, .. }| {
        active.contains(master_key)
            || retired.contains(master_key)
            || keyring.secret(master_key).is_ok()
    });
    Ok(revoked.contains(keyring, access_key, secret_key))
}

fn digest(access_key: &str, secret_key: &str) -> String {
    Sha256::of(format!("{access_key}\0{secret_key}")).hex()
}
