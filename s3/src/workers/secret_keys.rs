//! Seals the stored secret keys that are in plaintext, or that an earlier version of the master key has sealed.

use crate::{
    error::{Error, Result},
    metadata::{
        access_keys::{self, AccessKey},
        encryption::secret_keys::sealing_version,
        keys::{self, Table},
        store::Store,
    },
};

/// A key that changes meanwhile is left to the next pass.
pub(crate) async fn seal_all(store: &Store) -> Result<()> {
    let Some(active) = sealing_version(&mut store.begin()).await? else { return Ok(()) };
    let (mut walk, mut result) = (store.walk(Table::AccessKeys.prefix()), Ok(()));
    while let Some(row) = walk.next::<AccessKey>().await? {
        if row.value.sealed_secret.as_ref().is_some_and(|sealed| sealed.master_key == active) {
            continue;
        }
        let (access_key, mut txn) = (keys::name_of(&row.key), store.begin());
        let secret_key = match row.value.secret(&store.keyring, access_key) {
            // A health finding reports that, and it must not keep the other secrets in plaintext.
            Err(Error::MasterKeyUnavailable(_)) => continue,
            Err(error) => {
                result = Err(error);
                continue;
            }
            Ok(secret_key) => secret_key,
        };
        txn.require(&row);
        let opened = AccessKey { secret_key, ..row.value.clone() };
        access_keys::stage_with_secret(&mut txn, &store.keyring, access_key, opened).await?;
        txn.commit().await?;
    }
    result
}
