//! Compares a user with its declaration, and applies the differences.

use std::ops::RangeInclusive;

use dulse_s3_gateway::api::check_bucket_name;
use dulse_s3_store::{
    auth::{
        accounts, entities,
        registry::{invalid, now_ms},
        service_accounts::check_plain_access_key,
    },
    error::{AccountFault, Error, Result},
    metadata::{
        access::{
            access_keys::{self, AccessKey, Keys},
            identity::{self, Entity, IdentityKind::User},
            permissions::{ALL_BUCKETS, Rights},
            revoked_secrets,
        },
        keys::Table,
        store::Store,
        transaction::Transaction,
    },
};

use super::{
    declared::{Declaration, DeclaredUser},
    diff,
    entity::{DeclaredAccess, EntryPlan},
};

const SECRET_KEY_BYTES: RangeInclusive<usize> = 8..=128;
/// The maximum number of a user's built-in permissions, so that the user's row, with its policies,
/// fits in one commit.
pub(crate) const MAX_PERMISSIONS: usize = 200;

fn access(declared: &DeclaredUser) -> DeclaredAccess<'_> {
    let DeclaredUser { policies, managed_policies, groups, .. } = declared;
    DeclaredAccess { policies, managed_policies, groups }
}

pub(super) async fn plan(
    store: &Store,
    all: &Declaration,
    keys: &accounts::KeysByUser,
    declared: &DeclaredUser,
) -> Result<EntryPlan> {
    let DeclaredUser { name, key, permissions, .. } = declared;
    let stored = identity::find_user(store.catalog(), name).await?;
    let mut changes = Vec::new();
    if stored.is_none() {
        accounts::check_new_user(&mut store.begin(), name).await?;
        changes.push("create");
    }
    let stored = stored.unwrap_or_default();
    let (of_access, undeclared_access) = access(declared).plan(store, all, User, &stored).await?;
    let mut wanted = stored.clone();
    set_access(&mut wanted, declared)?;
    changes.extend((wanted.rights != stored.rights).then_some("set permissions"));
    changes.extend(of_access);

    let keys = keys.get(name).map(Vec::as_slice).unwrap_or_default();
    let (declared_keys, others): (Vec<_>, Vec<_>) =
        keys.iter().partition(|(id, _)| key.as_ref().is_some_and(|key| key.access_key == *id));
    let mut undeclared = Vec::new();
    if let Some(key) = key {
        check_form(key)?;
        let change = if declared_keys.is_empty() { "create access key" } else { "set secret key" };
        match stage_key(store, &mut store.begin(), name, key).await? {
            StagedKey::Changed => changes.push(change),
            StagedKey::Unchanged => {}
            StagedKey::Revoked => {
                let id = &key.access_key;
                undeclared
                    .push(format!("the revocation of key {id}, until its secret file changes"));
            }
        }
    }
    undeclared.extend(others.iter().map(|(id, _)| format!("key {id}")));
    undeclared
        .extend((permissions.is_none() && stored.rights.is_some()).then(|| "permissions".into()));
    undeclared.extend(undeclared_access);
    for (id, key) in declared_keys {
        let state = match key.expires_ms {
            _ if key.has_expired(now_ms(store)) => "has expired",
            _ if key.is_inactive => "is deactivated",
            Some(_) => "will expire",
            None => continue,
        };
        undeclared.push(format!("key {id} {state}; declare another access key to replace it"));
    }
    Ok((changes, undeclared))
}

pub(super) async fn diff(store: &Store, declared: &DeclaredUser) -> Result<Vec<String>> {
    diff::of_entity(store, User, &declared.name, |user| set_access(user, declared)).await
}

pub(super) async fn apply(store: &Store, declared: &DeclaredUser) -> Result<()> {
    let name = &declared.name;
    if let Err(error) = accounts::create_user(store, name, &entities::blank(store)).await
        && identity::find_user(store.catalog(), name).await?.is_none()
    {
        return Err(error);
    }
    entities::edit(store, User, name, |user| set_access(user, declared)).await?;
    let Some(key) = &declared.key else { return Ok(()) };
    let mut txn = store.begin();
    while stage_key(store, &mut txn, name, key).await? == StagedKey::Changed {
        if txn.get::<AccessKey>(Table::AccessKeys.key(&key.access_key)).await?.is_none() {
            accounts::stage_member(store, &mut txn, name).await?;
        }
        if txn.commit().await? {
            break;
        }
    }
    Ok(())
}

fn set_access(user: &mut Entity, declared: &DeclaredUser) -> Result<()> {
    if let Some(permissions) = &declared.permissions {
        if permissions.len() > MAX_PERMISSIONS {
            return Err(invalid(format!("at most {MAX_PERMISSIONS} permissions are allowed")));
        }
        for bucket in permissions.keys().filter(|bucket| *bucket != ALL_BUCKETS) {
            check_bucket_name(bucket).map_err(invalid)?;
        }
        // An empty list would let the user create buckets.
        let rights: Rights = permissions.clone().into_iter().collect();
        user.rights = Some(rights).filter(|rights| !rights.is_empty());
    }
    access(declared).set(user);
    Ok(())
}

#[derive(PartialEq, Eq)]
enum StagedKey {
    Changed,
    Unchanged,
    /// The declared secret was deleted or replaced, and is left out.
    Revoked,
}

/// Adds the declared key to `txn` if it is new or its secret differs. A repeated run must not undo a
/// revocation, so a revoked secret is skipped, and an existing key keeps its deactivation and expiry.
async fn stage_key(
    store: &Store,
    txn: &mut Transaction<'_>,
    user: &str,
    key: &Keys,
) -> Result<StagedKey> {
    let Keys { access_key, secret_key } = key;
    let [stored, namesake] =
        txn.lookup([Table::AccessKeys.key(access_key), Table::Users.key(access_key)]).await?;
    let row = match stored.decode::<AccessKey>()?.map(|row| row.value) {
        Some(row) if row.user.as_deref() == Some(user) => {
            if row.secret(&store.keyring, access_key)? == *secret_key {
                return Ok(StagedKey::Unchanged);
            }
            row
        }
        None if namesake.row.is_none() || access_key == user => {
            let created_ms = Some(store.clock.wall_ns() / 1_000_000);
            AccessKey { user: Some(user.to_owned()), created_ms, ..AccessKey::default() }
        }
        _ => {
            let message = format!("the access key {access_key} belongs to another user");
            return Err(Error::Account(AccountFault::Exists, message));
        }
    };
    if revoked_secrets::contains(store.catalog(), &store.keyring, access_key, secret_key).await? {
        return Ok(StagedKey::Revoked);
    }
    let row = AccessKey { secret_key: secret_key.clone(), ..row };
    access_keys::stage_with_secret(txn, &store.keyring, access_key, row).await?;
    Ok(StagedKey::Changed)
}

fn check_form(Keys { access_key, secret_key }: &Keys) -> Result<()> {
    check_plain_access_key(access_key)?;
    if SECRET_KEY_BYTES.contains(&secret_key.len())
        && secret_key.bytes().all(|byte| byte.is_ascii_graphic())
    {
        Ok(())
    } else {
        Err(invalid(
            "the secret key must have 8 to 128 printable ASCII characters, without spaces"
                .to_owned(),
        ))
    }
}
