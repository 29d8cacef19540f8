//! Seals the stored secret keys and tokens that are in plaintext, or that an earlier version of the master key has sealed.

use crate::{
    error::{Error, Result},
    metadata::{
        access_keys::{self, AccessKey},
        encryption::{key_file::KeyVersion, secret_keys::sealing_version},
        events::targets::{self, Target, Token},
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
    result.and(seal_tokens(store, &active).await)
}

async fn seal_tokens(store: &Store, active: &KeyVersion) -> Result<()> {
    let mut result = Ok(());
    for row in targets::all(store).await? {
        let (name, mut txn) = (keys::name_of(&row.key), store.begin());
        let opened = match &row.value.token {
            None => continue,
            Some(Token::Sealed(sealed)) if sealed.master_key == *active => continue,
            Some(token) => token.open(&store.keyring, name),
        };
        match opened {
            Err(Error::MasterKeyUnavailable(_)) => {}
            Err(error) => result = Err(error),
            Ok(text) => {
                txn.require(&row);
                let token = Some(Token::new(&mut txn, &store.keyring, name, &text).await?);
                txn.writes.put(row.key, &Target { token, ..row.value })?;
                txn.commit().await?;
            }
        }
    }
    result
}
