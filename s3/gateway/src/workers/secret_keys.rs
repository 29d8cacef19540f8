//! Encrypts stored secret keys, target tokens and role secrets with the active master key version,
//! if they are in plaintext or use an earlier version.

use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        access::{
            access_keys::{self, AccessKey},
            identity::Entity,
        },
        codec::{RowValue, Stored},
        encryption::{
            key_file::KeyVersion,
            secret_keys::{Owner, StoredSecret, sealing_version},
        },
        events::targets::{self, Target},
        keys::{self, Table},
        store::Store,
    },
};

/// Encrypts every stored secret with the active master key version. A secret that changes in the
/// meantime is left to the next pass.
pub(crate) async fn seal_all(store: &Store) -> Result<()> {
    let Some(active) = sealing_version(&mut store.begin()).await? else { return Ok(()) };
    let mut walk = store.walk(Table::AccessKeys.prefix());
    let mut result = Ok(());
    while let Some(row) = walk.next::<AccessKey>().await? {
        if row.value.sealed_secret.as_ref().is_some_and(|sealed| sealed.master_key == active) {
            continue;
        }
        let access_key = keys::name_of(&row.key);
        let mut txn = store.begin();
        let secret_key = match row.value.secret(&store.keyring, access_key) {
            // A health finding reports the missing master key, which must not keep the other
            // secrets in plaintext.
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
    for row in targets::all(store).await? {
        let name = keys::name_of(&row.key).to_owned();
        result = result.and(reseal(store, &active, row, Owner::Target(&name), target_token).await);
    }
    let mut roles = store.walk(Table::Roles.prefix());
    while let Some(row) = roles.next::<Entity>().await? {
        let name = keys::name_of(&row.key).to_owned();
        result = result.and(reseal(store, &active, row, Owner::Role(&name), role_secret).await);
    }
    result
}

fn target_token(target: &mut Target) -> Option<&mut StoredSecret> {
    target.token.as_mut()
}

fn role_secret(role: &mut Entity) -> Option<&mut StoredSecret> {
    role.role.as_mut().map(|settings| &mut settings.secret)
}

async fn reseal<T: RowValue>(
    store: &Store,
    active: &KeyVersion,
    mut row: Stored<T>,
    owner: Owner<'_>,
    secret_of: fn(&mut T) -> Option<&mut StoredSecret>,
) -> Result<()> {
    let mut txn = store.begin();
    txn.require(&row);
    let Some(secret) = secret_of(&mut row.value).filter(|it| it.master_key() != Some(active))
    else {
        return Ok(());
    };
    let text = match secret.open(&store.keyring, owner) {
        Err(Error::MasterKeyUnavailable(_)) => return Ok(()),
        opened => opened?,
    };
    *secret = StoredSecret::new(&mut txn, &store.keyring, owner, &text).await?;
    txn.writes.put(row.key, &row.value)?;
    txn.commit().await.map(drop)
}
