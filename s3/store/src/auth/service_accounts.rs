//! Access keys in MinIO's style: with a chosen name and secret, and optionally with a policy that
//! limits them.
//!
//! A MinIO user corresponds to a user here together with the access key of the same name. The
//! user's other keys are its service accounts.

use std::ops::RangeInclusive;

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::{
    accounts::{self, no_such_key},
    admission, entities,
    policy::arn::split_principal,
    registry::{self, check_text, invalid},
    sessions,
};
use crate::{
    error::{AccountFault, Error, Result},
    metadata::{
        access::{
            access_keys::{self, AccessKey, Identity, Keys},
            identity::{Dialect, Entity, IdentityKind::User},
        },
        keys::Table,
        store::Store,
    },
};

const MIN_ACCESS_KEY_BYTES: usize = 3;
const SECRET_KEY_BYTES: RangeInclusive<usize> = 8..=1_024;
/// The maximum size of a key's policy. This limit and the next two are MinIO's.
const MAX_POLICY_BYTES: usize = 4 << 10;
const MAX_NAME_BYTES: usize = 32;
const MAX_DESCRIPTION_BYTES: usize = 256;

pub fn check_access_key(access_key: &str) -> Result<()> {
    registry::check_minio_name("an access key", access_key)?;
    let flaw = if access_key.len() < MIN_ACCESS_KEY_BYTES {
        "has fewer than 3 characters"
    } else if access_key.contains(',') {
        "has a comma, which separates the fields of an Authorization header"
    } else if sessions::is_temporary(access_key) {
        "has the prefix of temporary credentials"
    } else if split_principal(access_key).0 != User {
        "has the prefix of a role or a provider, for which policies would take it"
    } else {
        return Ok(());
    };
    Err(invalid(format!("the access key {flaw}")))
}

/// Checks an access key's name against the stricter rules for declarations.
pub fn check_plain_access_key(access_key: &str) -> Result<()> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@+".contains(&byte);
    if !(MIN_ACCESS_KEY_BYTES..=64).contains(&access_key.len()) || !access_key.bytes().all(is_plain)
    {
        return Err(invalid(
            "the access key must have 3 to 64 letters, digits and characters of ._-@+".to_owned(),
        ));
    }
    check_access_key(access_key)
}

fn admit_access_key(access_key: &str) -> Result<()> {
    check_access_key(access_key)?;
    registry::check_either_name(User, access_key)
}

fn check_secret_key(secret_key: &str) -> Result<()> {
    if SECRET_KEY_BYTES.contains(&secret_key.len()) && !secret_key.contains(char::is_control) {
        Ok(())
    } else {
        Err(invalid(
            "the secret key must have 8 to 1024 bytes, and no control characters".to_owned(),
        ))
    }
}

fn check_settings(key: &AccessKey) -> Result<()> {
    check_text("a key's name", &key.name, MAX_NAME_BYTES)?;
    check_text("a key's description", &key.description, MAX_DESCRIPTION_BYTES)?;
    match &key.policy {
        Some(text) if text.len() > MAX_POLICY_BYTES => Err(Error::MalformedPolicy(format!(
            "a key's policy must not exceed {MAX_POLICY_BYTES} bytes"
        ))),
        Some(text) => admission::in_dialect(text, Dialect::Minio).map(drop),
        None => Ok(()),
    }
}

/// Whether a policy is the empty document by which MinIO says that a key has no policy.
pub fn is_empty_policy(policy: &serde_json::Value) -> bool {
    let has_no_statement = |members: &serde_json::Map<_, _>| {
        let statements = members.get("Statement").unwrap_or(&serde_json::Value::Null);
        let has_version = members.get("Version").is_some_and(|version| version != "");
        (statements.is_null() || statements.as_array().is_some_and(Vec::is_empty))
            && !has_version
            && members.keys().all(|name| ["ID", "Statement", "Version"].contains(&&**name))
    };
    policy.is_null() || policy.as_object().is_some_and(has_no_statement)
}

/// Parses a key's expiration to milliseconds since 1970. Returns `None` for a time at or before the
/// start of 1970, which MinIO writes for a key that never expires.
pub fn parse_expiration(text: &str) -> Result<Option<u64>> {
    let time = OffsetDateTime::parse(text, &Rfc3339);
    let time = time.map_err(|_| {
        invalid("an expiration must be a time such as 2030-01-31T12:00:00Z".to_owned())
    })?;
    Ok(u64::try_from(time.unix_timestamp()).ok().filter(|secs| *secs > 0).map(|secs| secs * 1_000))
}

/// Builds an access key without storing it. It belongs to the user `holder`, or with `is_root` to
/// the root key of that name.
pub fn draft(store: &Store, holder: &str, is_root: bool, secret_key: String) -> AccessKey {
    let holder = Some(holder.to_owned());
    let created_ms = Some(registry::now_ms(store));
    if is_root {
        AccessKey { root: holder, created_ms, ..Identity::all(secret_key).into() }
    } else {
        AccessKey { user: holder, created_ms, secret_key, ..AccessKey::default() }
    }
}

fn taken(access_key: &str) -> Error {
    Error::Account(
        AccountFault::Exists,
        format!("a user or access key named {access_key} already exists"),
    )
}

pub async fn create(store: &Store, access_key: &str, key: &AccessKey) -> Result<()> {
    admit_access_key(access_key)?;
    check_secret_key(&key.secret_key)?;
    check_settings(key)?;
    let mut txn = store.begin();
    loop {
        registry::serialize(&mut txn).await?;
        let namesakes =
            txn.lookup([Table::AccessKeys.key(access_key), User.key(access_key)]).await?;
        if namesakes.iter().any(|found| found.row.is_some()) {
            return Err(taken(access_key));
        }
        if let Some(user) = &key.user {
            accounts::stage_member(store, &mut txn, user).await?;
        }
        access_keys::stage_with_secret(&mut txn, &store.keyring, access_key, key.clone()).await?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Applies `change` to an access key, and deletes the key if `change` returns `None`. Fails unless
/// the key still belongs to `holder`.
pub async fn edit(
    store: &Store,
    (holder, access_key): (&str, &str),
    secret_key: Option<&str>,
    change: impl Fn(AccessKey) -> Option<AccessKey>,
) -> Result<()> {
    secret_key.map_or(Ok(()), check_secret_key)?;
    let mut txn = store.begin();
    let row_key = Table::AccessKeys.key(access_key);
    loop {
        registry::serialize(&mut txn).await?;
        let found = txn.get::<AccessKey>(row_key.clone()).await?.map(|row| row.value);
        let found = found
            .filter(|key| key.holder(access_key) == holder)
            .ok_or_else(|| no_such_key(access_key))?;
        match change(found.clone()) {
            None => {
                access_keys::stage_deletion(&mut txn, &store.keyring, access_key, &found).await?
            }
            Some(key) => {
                check_settings(&key)?;
                match secret_key.map(str::to_owned) {
                    Some(secret_key) => {
                        access_keys::stage_replacement(
                            &mut txn,
                            &store.keyring,
                            (access_key, &found),
                            &secret_key,
                        )
                        .await?;
                        let key = AccessKey { secret_key, ..key };
                        access_keys::stage_with_secret(&mut txn, &store.keyring, access_key, key)
                            .await?;
                    }
                    None => txn.writes.put(row_key.clone(), &key)?,
                }
            }
        }
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// What [`put_user`] does if the user already exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfUserExists {
    Refuse,
    Update,
}

/// Sets a key's secret. A new secret reactivates an expired or deactivated key. The same secret
/// must not, because setup scripts are often run again.
fn with_secret(store: &Store, name: &str, key: AccessKey, secret_key: &str) -> Result<AccessKey> {
    let is_revoked = key.is_inactive || key.has_expired(registry::now_ms(store));
    let is_new = match key.secret(&store.keyring, name) {
        // The old secret cannot be read, so the new one may be the same.
        Err(error) if is_revoked => return Err(error),
        old => !old.is_ok_and(|old| old == secret_key),
    };
    let key = AccessKey { secret_key: secret_key.to_owned(), ..key };
    if is_new {
        return Ok(AccessKey { expires_ms: None, is_inactive: false, ..key });
    }
    if is_revoked {
        Err(invalid(format!(
            "the access key {name} has expired or was deactivated: give it a new secret key"
        )))
    } else {
        Ok(key)
    }
}

/// Creates or updates a user and the key of the same name, in one commit.
pub async fn put_user(
    store: &Store,
    Keys { access_key: name, secret_key }: &Keys,
    existing: IfUserExists,
    change: impl Fn(&mut Entity),
) -> Result<()> {
    admit_access_key(name)?;
    check_secret_key(secret_key)?;
    let mut txn = store.begin();
    loop {
        registry::serialize(&mut txn).await?;
        let [user, key] = txn.lookup([User.key(name), Table::AccessKeys.key(name)]).await?;
        let user = user.decode::<Entity>()?;
        let key = key.decode::<AccessKey>()?.map(|row| row.value);
        let before = match user {
            None => {
                accounts::check_unused(&mut txn, name).await.map(|()| entities::blank(store))?
            }
            Some(_) if existing == IfUserExists::Refuse => return Err(taken(name)),
            Some(_) if key.as_ref().is_some_and(|key| key.user.as_ref() != Some(name)) => {
                return Err(taken(name));
            }
            Some(user) if key.is_some() => user.value,
            Some(user) => {
                accounts::stage_member(store, &mut txn, name).await.map(|_| user.value)?
            }
        };
        let mut user = before.clone();
        change(&mut user);
        entities::stage(&mut txn, (User, name), &before, &user).await?;
        if let Some(key) = &key {
            access_keys::stage_replacement(&mut txn, &store.keyring, (name, key), secret_key)
                .await?;
        }
        let key = key.unwrap_or_else(|| draft(store, name, false, String::new()));
        let key = with_secret(store, name, key, secret_key)?;
        access_keys::stage_with_secret(&mut txn, &store.keyring, name, key).await?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}
