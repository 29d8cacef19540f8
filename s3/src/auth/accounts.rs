//! Creating, changing and deleting users, their access keys and their policies.
//!
//! A commit that adds a key rewrites its user's row, so a user is never deleted while it has one.

use std::time::Duration;

use super::{admission, sessions};
use crate::{
    error::{AccountFault, Error, Result},
    metadata::{
        access_keys::{self, AccessKey, Keys},
        codec::Stored,
        keys::{self, Table},
        level::require_access_control,
        permissions::Rights,
        rows::Bucket,
        store::Store,
        transaction::Transaction,
        users::UserRow,
    },
};

const MAX_NAME_CHARS: usize = 64;
const MAX_KEYS_PER_USER: usize = 20;
const MAX_POLICIES_PER_USER: usize = 20;
/// Of all policies of a user, so that its row fits a commit.
const MAX_POLICY_BYTES_PER_USER: usize = 40 << 10;
pub(crate) const MAX_LIFETIME: Duration = Duration::from_secs(36_500 * 86_400);

fn fault<T>(kind: AccountFault, message: String) -> Result<T> {
    Err(Error::Account(kind, message))
}

pub(crate) fn no_such_user(name: &str) -> Error {
    Error::Account(AccountFault::NotFound, format!("the user {name:?} does not exist"))
}

pub(crate) fn no_such_policy(user: &str, name: &str) -> Error {
    Error::Account(AccountFault::NotFound, format!("the user {user:?} has no policy {name:?}"))
}

fn no_such_key(access_key: &str) -> Error {
    Error::Account(AccountFault::NotFound, format!("the access key {access_key:?} does not exist"))
}

fn check_name(kind: &str, name: &str) -> Result<()> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    if (1..=MAX_NAME_CHARS).contains(&name.len()) && name.bytes().all(is_valid) {
        return Ok(());
    }
    let rule = format!("use 1 to {MAX_NAME_CHARS} letters, digits and characters of +=,.@_-");
    fault(AccountFault::InvalidInput, format!("invalid {kind} name {name:?}: {rule}"))
}

fn now_ms(store: &Store) -> u64 {
    store.clock.wall_ns() / 1_000_000
}

fn end_ms(store: &Store, lifetime: Duration) -> Result<u64> {
    match lifetime <= MAX_LIFETIME {
        true => Ok(now_ms(store) + lifetime.as_millis() as u64),
        false => fault(AccountFault::InvalidInput, "a key can last at most 36500 days".to_owned()),
    }
}

pub(crate) async fn create_user(
    store: &Store,
    name: &str,
    rights: Option<Rights>,
    policy: Option<(&str, &str)>,
) -> Result<UserRow> {
    require_access_control(store.catalog()).await?;
    let id = store.random().max(1);
    let mut user = UserRow { created_ms: now_ms(store), id, rights, ..UserRow::default() };
    if let Some((policy, text)) = policy {
        admission::for_identity(store, text).await?;
        insert_policy(&mut user, policy, text)?;
    }
    let mut txn = store.begin();
    loop {
        check_new_user(store, &mut txn, name).await?;
        txn.writes.put(Table::Users.key(name), &user)?;
        if txn.commit().await? {
            return Ok(user);
        }
    }
}

/// Fails unless a new user can have this name.
pub(crate) async fn check_new_user(
    store: &Store,
    txn: &mut Transaction<'_>,
    name: &str,
) -> Result<()> {
    check_name("user", name)?;
    let taken = txn.lookup([Table::Users.key(name), Table::AccessKeys.key(name)]).await?;
    if taken.iter().any(|found| found.row.is_some()) || sessions::is_temporary(name) {
        let message = format!("a user or access key named {name} already exists");
        return fault(AccountFault::Exists, message);
    }
    refuse_former_owner(store, name).await
}

/// A new user must not inherit the buckets of a deleted one.
async fn refuse_former_owner(store: &Store, name: &str) -> Result<()> {
    let mut buckets = store.walk(Table::Buckets.prefix());
    while let Some(bucket) = buckets.next::<Bucket>().await? {
        if bucket.value.owner == name {
            let bucket = keys::name_of(&bucket.key);
            let message = format!("the name {name} is taken by the owner of bucket {bucket}");
            return fault(AccountFault::Exists, message);
        }
    }
    Ok(())
}

/// What deleting a user does about its keys and policies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dependents {
    Refuse,
    Delete,
}

/// Its buckets remain.
pub(crate) async fn delete_user(store: &Store, name: &str, dependents: Dependents) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let user = txn.get::<UserRow>(Table::Users.key(name)).await?;
        let (user, keys) = (user.ok_or_else(|| no_such_user(name))?, keys_of(store, name).await?);
        if dependents == Dependents::Refuse && !(keys.is_empty() && user.value.policies.is_empty())
        {
            let message = format!("the user {name} has access keys or policies: delete them first");
            return fault(AccountFault::InUse, message);
        }
        keys.iter()
            .for_each(|(access_key, _)| txn.writes.delete(Table::AccessKeys.key(access_key)));
        txn.writes.delete(user.key);
        if txn.commit().await? {
            return Ok(());
        }
    }
}

pub(crate) async fn keys_of(store: &Store, user: &str) -> Result<Vec<(String, AccessKey)>> {
    let mut keys = access_keys::all(store.catalog()).await?;
    keys.retain(|(_, key)| key.user.as_deref() == Some(user));
    Ok(keys)
}

/// A user's row. An access key that was its own user gets one in this transaction, with the same name, so
/// it keeps its buckets and grants.
async fn read_user(store: &Store, txn: &mut Transaction<'_>, name: &str) -> Result<UserRow> {
    let [user, key] = txn.lookup([Table::Users.key(name), Table::AccessKeys.key(name)]).await?;
    if let Some(user) = user.decode()? {
        return Ok(user.value);
    }
    let key = key.decode::<AccessKey>()?.filter(|key| key.value.user.is_none());
    let Stored { key, mut value, .. } = key.ok_or_else(|| no_such_user(name))?;
    let rights = Some(std::mem::take(&mut value.rights));
    txn.writes.put(key, &AccessKey { user: Some(name.to_owned()), ..value })?;
    Ok(UserRow { created_ms: now_ms(store), rights, ..UserRow::default() })
}

pub(crate) async fn edit_user(
    store: &Store,
    name: &str,
    change: impl Fn(&mut UserRow) -> Result<()>,
) -> Result<()> {
    require_access_control(store.catalog()).await?;
    let mut txn = store.begin();
    loop {
        let mut user = read_user(store, &mut txn, name).await?;
        change(&mut user)?;
        txn.writes.put(Table::Users.key(name), &user)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

pub(crate) async fn put_policy(store: &Store, user: &str, name: &str, text: &str) -> Result<()> {
    admission::for_identity(store, text).await?;
    edit_user(store, user, |row| insert_policy(row, name, text)).await
}

pub(crate) async fn delete_policy(store: &Store, user: &str, name: &str) -> Result<()> {
    let remove = |row: &mut UserRow| {
        row.policies.remove(name).map(drop).ok_or_else(|| no_such_policy(user, name))
    };
    edit_user(store, user, remove).await
}

pub(crate) fn insert_policy(user: &mut UserRow, name: &str, text: &str) -> Result<()> {
    check_name("policy", name)?;
    user.policies.insert(name.to_owned(), text.to_owned());
    let bytes: usize = user.policies.values().map(String::len).sum();
    if user.policies.len() > MAX_POLICIES_PER_USER || bytes > MAX_POLICY_BYTES_PER_USER {
        let message = format!(
            "a user can have at most {MAX_POLICIES_PER_USER} policies, of \
             {MAX_POLICY_BYTES_PER_USER} bytes together"
        );
        return fault(AccountFault::OverLimit, message);
    }
    Ok(())
}

/// Whose key a new one is.
#[derive(Clone, Copy)]
pub(crate) enum Holder<'a> {
    User(&'a str),
    /// The key is its own user.
    Itself(&'a Rights),
    /// The user of this key, which then expires after the grace period, unless it does sooner.
    SuccessorOf(&'a str, Duration),
}

/// Returns the new access key and its row, with the secret in plaintext.
pub(crate) async fn create_key(
    store: &Store,
    holder: Holder<'_>,
    lifetime: Option<Duration>,
) -> Result<(String, AccessKey)> {
    let Keys { access_key, secret_key } = Keys::random();
    let expires_ms = lifetime.map(|lifetime| end_ms(store, lifetime)).transpose()?;
    let mut key = AccessKey { secret_key, expires_ms, ..AccessKey::default() };
    if lifetime.is_some() || !matches!(holder, Holder::Itself(_)) {
        require_access_control(store.catalog()).await?;
        key.created_ms = Some(now_ms(store));
    }
    let mut txn = store.begin();
    loop {
        match holder {
            Holder::Itself(rights) => key.rights.clone_from(rights),
            Holder::User(name) => key.user = Some(stage_member(store, &mut txn, name).await?),
            Holder::SuccessorOf(old, grace) => {
                let user = stage_retirement(store, &mut txn, old, grace, lifetime).await?;
                key.user = Some(user);
            }
        }
        txn.require_absent(Table::AccessKeys.key(&access_key));
        access_keys::stage_with_secret(&mut txn, &store.keyring, &access_key, key.clone()).await?;
        if txn.commit().await? {
            return Ok((access_key, key));
        }
    }
}

/// Makes room for one more key of a user, by deleting its expired keys if need be. Returns its name.
pub(crate) async fn stage_member(
    store: &Store,
    txn: &mut Transaction<'_>,
    name: &str,
) -> Result<String> {
    let user = read_user(store, txn, name).await?;
    txn.writes.put(Table::Users.key(name), &user)?;
    let keys = keys_of(store, name).await?;
    if keys.len() >= MAX_KEYS_PER_USER {
        let mut expired = keys.iter().filter(|(_, key)| key.has_expired(now_ms(store)));
        let Some((access_key, _)) = expired.next() else {
            let message = format!("a user can have at most {MAX_KEYS_PER_USER} access keys");
            return fault(AccountFault::OverLimit, message);
        };
        txn.writes.delete(Table::AccessKeys.key(access_key));
    }
    Ok(name.to_owned())
}

async fn stage_retirement(
    store: &Store,
    txn: &mut Transaction<'_>,
    access_key: &str,
    grace: Duration,
    successor_lifetime: Option<Duration>,
) -> Result<String> {
    let old = txn.get::<AccessKey>(Table::AccessKeys.key(access_key)).await?;
    let Stored { key, value, .. } = old.ok_or_else(|| no_such_key(access_key))?;
    if value.expires_ms.is_some() && successor_lifetime.is_none() {
        let message = format!(
            "access key {access_key} has an expiry date, so its successor needs one too: pass \
             --expires-in, or create a permanent key with `dulse s3 key add --user`"
        );
        return fault(AccountFault::InvalidInput, message);
    }
    let user = stage_member(store, txn, value.user.as_deref().unwrap_or(access_key)).await?;
    let expires_ms = Some(end_ms(store, grace)?.min(value.expires_ms.unwrap_or(u64::MAX)));
    let retired =
        AccessKey { user: Some(user.clone()), rights: Rights::new(), expires_ms, ..value };
    txn.writes.put(key, &retired)?;
    Ok(user)
}

#[derive(Clone, Copy)]
pub(crate) enum KeyChange {
    Activate,
    Deactivate,
    Delete,
}

/// Changes a key, provided that it is this user's.
pub(crate) async fn change_key(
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
            KeyChange::Delete => txn.writes.delete(key),
        }
        if txn.commit().await? {
            return Ok(());
        }
    }
}
