//! Creating, changing and deleting users and their access keys.
//!
//! A commit that adds a key rewrites its user's row, so a user is never deleted while it has one.

use std::time::Duration;

use super::{
    admission,
    entities::{self, Dependents, read_user},
    registry::{check_name, missing, now_ms},
    sessions,
};
use crate::{
    error::{AccountFault, Error, Result},
    metadata::{
        access::{
            access_keys::{self, AccessKey, Keys},
            generations,
            identity::{Entity, IdentityKind::User},
            permissions::Rights,
        },
        codec::Stored,
        keys::Table,
        store::Store,
        transaction::Transaction,
    },
};

const MAX_KEYS_PER_USER: usize = 100;
pub const MAX_LIFETIME: Duration = Duration::from_secs(36_500 * 86_400);

fn fault<T>(kind: AccountFault, message: String) -> Result<T> {
    Err(Error::Account(kind, message))
}

pub fn no_such_key(access_key: &str) -> Error {
    Error::Account(AccountFault::NotFound, format!("the access key {access_key:?} does not exist"))
}

fn end_ms(store: &Store, lifetime: Duration) -> Result<u64> {
    if lifetime <= MAX_LIFETIME {
        Ok(now_ms(store) + lifetime.as_millis() as u64)
    } else {
        fault(AccountFault::InvalidInput, "a key can last at most 36500 days".to_owned())
    }
}

pub async fn create_user(store: &Store, name: &str, user: &Entity) -> Result<()> {
    for text in user.policies.values() {
        admission::for_identity(text)?;
    }
    let mut txn = store.begin();
    loop {
        check_new_user(&mut txn, name).await?;
        entities::stage(&mut txn, (User, name), &Entity::default(), user).await?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Fails unless the name is valid for a new user and is not in use.
pub async fn check_new_user(txn: &mut Transaction<'_>, name: &str) -> Result<()> {
    check_name(User, name)?;
    check_unused(txn, name).await
}

pub(super) async fn check_unused(txn: &mut Transaction<'_>, name: &str) -> Result<()> {
    let taken = txn.lookup([Table::Users.key(name), Table::AccessKeys.key(name)]).await?;
    if taken.iter().any(|found| found.row.is_some()) || sessions::is_temporary(name) {
        let message = format!("a user or access key named {name} already exists");
        return fault(AccountFault::Exists, message);
    }
    Ok(())
}

/// Deletes a user and its access keys. The user's buckets remain.
pub async fn delete_user(store: &Store, name: &str, dependents: Dependents) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let user = txn.get::<Entity>(Table::Users.key(name)).await?;
        let user = user.ok_or_else(|| missing(User, name))?;
        let keys = keys_of(store, name).await?;
        let Entity { policies, attached, groups, .. } = &user.value;
        let is_bare =
            keys.is_empty() && policies.is_empty() && attached.is_empty() && groups.is_empty();
        if dependents == Dependents::Refuse && !is_bare {
            let message =
                format!("the user {name} has access keys, policies or groups: remove them first");
            return fault(AccountFault::InUse, message);
        }
        for (access_key, key) in &keys {
            access_keys::stage_revocation(&mut txn, &store.keyring, access_key, key).await?;
            txn.writes.delete(Table::AccessKeys.key(access_key));
        }
        generations::stage_next(&mut txn, name).await?;
        txn.writes.delete(user.key);
        if txn.commit().await? {
            return Ok(());
        }
    }
}

pub async fn keys_of(store: &Store, user: &str) -> Result<Vec<(String, AccessKey)>> {
    let mut keys = access_keys::all(store.catalog()).await?;
    keys.retain(|(_, key)| key.user.as_deref() == Some(user));
    Ok(keys)
}

/// The access keys of each user that has any, with their ids.
pub type KeysByUser = std::collections::BTreeMap<String, Vec<(String, AccessKey)>>;

/// Like [`keys_of`] for every user, at the cost of one call.
pub async fn keys_by_user(store: &Store) -> Result<KeysByUser> {
    let mut keys = KeysByUser::new();
    for (id, key) in access_keys::all(store.catalog()).await? {
        if let Some(user) = key.user.clone() {
            keys.entry(user).or_default().push((id, key));
        }
    }
    Ok(keys)
}

/// Who a new access key belongs to.
#[derive(Clone, Copy)]
pub enum NewKeyOwner<'a> {
    User(&'a str),
    /// The key is its own user, with these built-in permissions.
    Itself(&'a Rights),
    /// The new key replaces the named key, and inherits its user and its policy. The old key
    /// expires after the given grace period, unless it expires sooner anyway.
    SuccessorOf(&'a str, Duration),
}

/// Creates an access key. Returns its id and its row, with the secret in plaintext.
pub async fn create_key(
    store: &Store,
    holder: NewKeyOwner<'_>,
    lifetime: Option<Duration>,
) -> Result<(String, AccessKey)> {
    let Keys { access_key, secret_key } = Keys::random();
    let expires_ms = lifetime.map(|lifetime| end_ms(store, lifetime)).transpose()?;
    let mut key = AccessKey { secret_key, expires_ms, ..AccessKey::default() };
    if lifetime.is_some() || !matches!(holder, NewKeyOwner::Itself(_)) {
        key.created_ms = Some(now_ms(store));
    }
    let mut txn = store.begin();
    loop {
        match holder {
            NewKeyOwner::Itself(rights) => key.rights.clone_from(rights),
            NewKeyOwner::User(name) => key.user = Some(stage_member(store, &mut txn, name).await?),
            NewKeyOwner::SuccessorOf(old, grace) => {
                let retired = stage_retirement(store, &mut txn, old, grace, lifetime).await?;
                let AccessKey { user, root, rights, policy, name, description, .. } = retired;
                key = AccessKey { user, root, rights, policy, name, description, ..key };
            }
        }
        txn.require_absent(Table::AccessKeys.key(&access_key));
        access_keys::stage_with_secret(&mut txn, &store.keyring, &access_key, key.clone()).await?;
        if txn.commit().await? {
            return Ok((access_key, key));
        }
    }
}

/// Prepares a user for one more access key, and returns the user's name. At the limit on keys, it
/// deletes an expired one, or fails if there is none.
pub async fn stage_member(store: &Store, txn: &mut Transaction<'_>, name: &str) -> Result<String> {
    let user = read_user(store, txn, name).await?;
    txn.writes.put(Table::Users.key(name), &user)?;
    let keys = keys_of(store, name).await?;
    if keys.iter().any(|(_, key)| key.root.is_some()) {
        return Err(entities::not_a_user(name));
    }
    if keys.len() >= MAX_KEYS_PER_USER {
        let mut expired = keys.iter().filter(|(_, key)| key.has_expired(now_ms(store)));
        let Some((access_key, key)) = expired.next() else {
            let message = format!("a user can have at most {MAX_KEYS_PER_USER} access keys");
            return fault(AccountFault::OverLimit, message);
        };
        access_keys::stage_deletion(txn, &store.keyring, access_key, key).await?;
    }
    Ok(name.to_owned())
}

async fn stage_retirement(
    store: &Store,
    txn: &mut Transaction<'_>,
    access_key: &str,
    grace: Duration,
    successor_lifetime: Option<Duration>,
) -> Result<AccessKey> {
    let old = txn.get::<AccessKey>(Table::AccessKeys.key(access_key)).await?;
    let Stored { key, value, .. } = old.ok_or_else(|| no_such_key(access_key))?;
    if value.expires_ms.is_some() && successor_lifetime.is_none() {
        let message = format!(
            "access key {access_key} has an expiry date, so its successor needs one too: pass \
             --expires-in, or create a permanent key with `dulse s3 key add --user NAME`"
        );
        return fault(AccountFault::InvalidInput, message);
    }
    let expires_ms = Some(end_ms(store, grace)?.min(value.expires_ms.unwrap_or(u64::MAX)));
    let mut retired = AccessKey { expires_ms, ..value };
    if retired.user.is_some() || retired.root.is_none() {
        retired.user = Some(stage_member(store, txn, retired.holder(access_key)).await?);
        retired.rights.clear();
    }
    txn.writes.put(key, &retired)?;
    Ok(retired)
}

#[derive(Clone, Copy)]
pub enum KeyChange {
    Activate,
    Deactivate,
    Delete,
}

/// Activates, deactivates or deletes an access key, provided that it belongs to `user`.
pub async fn change_key(
    store: &Store,
    user: &str,
    access_key: &str,
    change: KeyChange,
) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let found = txn.get::<AccessKey>(Table::AccessKeys.key(access_key)).await?;
        let found = found.filter(|key| key.value.user.as_deref() == Some(user));
        let Stored { key, value, .. } = found.ok_or_else(|| no_such_key(access_key))?;
        match change {
            KeyChange::Activate => {
                txn.writes.put(key, &AccessKey { is_inactive: false, ..value })?
            }
            KeyChange::Deactivate => {
                txn.writes.put(key, &AccessKey { is_inactive: true, ..value })?
            }
            KeyChange::Delete => {
                access_keys::stage_deletion(&mut txn, &store.keyring, access_key, &value).await?
            }
        }
        if txn.commit().await? {
            return Ok(());
        }
    }
}
