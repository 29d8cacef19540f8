//! The routes of `mc admin accesskey`, formerly named `mc admin user svcacct`.

use dulse_s3_gateway::api::{
    errors::{S3Error, S3Result, s3_error},
    request::origin::format_time,
};
use dulse_s3_store::{
    auth::{
        accounts::no_such_key,
        policy::{action::Action, minio_dialect::remove_principals},
        registry,
        service_accounts::{self, is_empty_policy, parse_expiration},
    },
    error::Result,
    metadata::access::{
        access_keys::{self, AccessKey, Keys},
        identity::{Entity, IdentityKind::User, MAX_NAME_BYTES},
        root_keys,
    },
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::request::{Reply, Request, Status};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct NewKey {
    target_user: Option<String>,
    access_key: Option<String>,
    secret_key: Option<String>,
    policy: Option<Value>,
    name: Option<String>,
    #[serde(alias = "comment")]
    description: Option<String>,
    expiration: Option<String>,
    status: Option<Status>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Update {
    #[serde(rename = "newSecretKey")]
    secret_key: Option<String>,
    #[serde(rename = "newPolicy")]
    policy: Option<Value>,
    #[serde(rename = "newStatus")]
    status: Option<Status>,
    #[serde(rename = "newName")]
    name: Option<String>,
    #[serde(rename = "newDescription")]
    description: Option<String>,
    #[serde(rename = "newExpiration")]
    expiration: Option<String>,
}

fn policy_text(policy: &Value) -> Option<String> {
    let mut policy = policy.clone();
    remove_principals(&mut policy);
    (!is_empty_policy(&policy)).then(|| policy.to_string())
}

fn future_expiry(request: &Request<'_>, text: &str) -> Result<Option<u64>> {
    match parse_expiration(text)? {
        Some(ms) if ms <= registry::now_ms(request.store()) => {
            Err(registry::invalid("the expiration has passed".to_owned()))
        }
        expires_ms => Ok(expires_ms),
    }
}

pub(super) async fn add(request: &Request<'_>) -> S3Result<Reply> {
    // Only the encrypted body names the user, so first check that the caller may create keys for
    // anyone at all.
    let caller = request.call.caller();
    request.require_for_some(Action::CreateAccessKey, User)?;
    let new: NewKey = request.decrypted().await?;
    let holder = new.target_user.as_deref().unwrap_or(caller);
    request.require(Action::CreateAccessKey, User, holder)?;
    let random = Keys::random();
    let access_key = new.access_key.unwrap_or(random.access_key);
    let secret_key = new.secret_key.unwrap_or(random.secret_key);
    let identities = &request.call.gateway.identities;
    if identities.is_configured(&access_key) {
        return Err(registry::invalid(format!("the root key is named {access_key}")).into());
    }
    // A service account of the root key has an administrator's permissions.
    if identities.is_configured(holder) {
        request.require(Action::PutUserPolicy, User, holder)?;
        root_keys::record(request.store().catalog(), holder).await?;
    }
    let key = AccessKey {
        is_inactive: new.status == Some(Status::Disabled),
        policy: new.policy.as_ref().and_then(policy_text),
        name: new.name.unwrap_or_default(),
        description: new.description.unwrap_or_default(),
        expires_ms: new.expiration.map(|text| future_expiry(request, &text)).transpose()?.flatten(),
        ..service_accounts::draft(
            request.store(),
            holder,
            identities.is_configured(holder),
            secret_key,
        )
    };
    service_accounts::create(request.store(), &access_key, &key).await?;
    let credentials = json!({"accessKey": access_key, "secretKey": key.secret_key, "expiration": expiration(&key)});
    Ok(Reply::Encrypted(json!({"credentials": credentials})))
}

/// Finds the service account that the request names, and requires permission for `action` on the
/// account's user.
async fn named<'a>(request: &'a Request<'_>, action: Action) -> S3Result<(&'a str, AccessKey)> {
    let access_key = request.one("accessKey")?;
    let key = if access_key.len() <= MAX_NAME_BYTES {
        access_keys::find(request.store().catalog(), access_key).await?
    } else {
        None
    };
    // A denial must not reveal whether the key exists, or whose it is.
    let holder = key.as_ref().map_or("*", |key| key.holder(access_key));
    request.require(action, User, holder).map_err(|_| {
        S3Error::denied(format!("{} may not {action} for this access key", request.call.principal))
    })?;
    if holder == access_key && key.as_ref().is_some_and(|key| key.root.is_none()) {
        // `mc admin user` would show nothing of the change, and could not undo it.
        return Err(s3_error!(
            ValidationError,
            "{access_key} is a user, not a service account: use `mc admin user`"
        ));
    }
    Ok((access_key, key.ok_or_else(|| no_such_key(access_key))?))
}

pub(super) async fn update(request: &Request<'_>) -> S3Result<Reply> {
    let (access_key, key) = named(request, Action::UpdateAccessKey).await?;
    let holder = key.holder(access_key);
    let update = request.decrypted::<Update>().await?;
    // These changes could give the caller a new secret, or a key with more permissions or a longer
    // life.
    if update.secret_key.is_some() || update.policy.is_some() || update.expiration.is_some() {
        request.require(Action::CreateAccessKey, User, holder)?;
        if key.root.is_some() {
            request.require(Action::PutUserPolicy, User, holder)?;
        }
    }
    let expires_ms =
        update.expiration.as_deref().map(|text| future_expiry(request, text)).transpose()?;
    let change = |key: AccessKey| {
        Some(AccessKey {
            policy: update.policy.as_ref().map_or(key.policy, policy_text),
            is_inactive: update.status.map_or(key.is_inactive, |status| status == Status::Disabled),
            name: update.name.clone().unwrap_or(key.name),
            description: update.description.clone().unwrap_or(key.description),
            expires_ms: expires_ms.unwrap_or(key.expires_ms),
            ..key
        })
    };
    service_accounts::edit(
        request.store(),
        (holder, access_key),
        update.secret_key.as_deref(),
        change,
    )
    .await?;
    Ok(Reply::NoContent)
}

pub(super) async fn delete(request: &Request<'_>) -> S3Result<Reply> {
    let (access_key, key) = named(request, Action::DeleteAccessKey).await?;
    service_accounts::edit(request.store(), (key.holder(access_key), access_key), None, |_| None)
        .await?;
    Ok(Reply::NoContent)
}

pub(super) async fn info(request: &Request<'_>) -> S3Result<Reply> {
    let (access_key, key) = named(request, Action::ListAccessKeys).await?;
    let mut info = describe(access_key, &key);
    // In this response `mc` would show 1970 as a real expiry time, so "never" must be null.
    info["expiration"] = key.expires_ms.map(format_time).into();
    info["policy"] = key.policy.unwrap_or_default().into();
    (info["userType"], info["userProvider"]) = ("Service Account".into(), "builtin".into());
    Ok(Reply::Encrypted(info))
}

pub(super) async fn list(request: &Request<'_>) -> S3Result<Reply> {
    let user = request
        .all("user")
        .into_iter()
        .find(|name| !name.is_empty())
        .unwrap_or(request.call.caller());
    let keys = access_keys::all(request.store().catalog()).await?;
    Ok(Reply::Encrypted(json!({"accounts": service_accounts_of(request, user, &keys)?})))
}

/// Lists the service accounts of several users. Temporary credentials are not stored, so they are
/// never listed.
pub(super) async fn list_in_bulk(request: &Request<'_>) -> S3Result<Reply> {
    let kind = request.one("listType")?;
    let store = request.store();
    if !["all", "svcacc-only", "users-only"].contains(&kind) {
        return Err(s3_error!(
            NotImplemented,
            "temporary credentials cannot be listed, because they are not stored"
        ));
    }
    let keys = access_keys::all(store.catalog()).await?;
    let mut users: Vec<String> = request.all("users").into_iter().map(str::to_owned).collect();
    let lists_all = request.all("all") == ["true"];
    let caller = request.call.caller();
    let is_root = |name: &str| request.call.gateway.identities.is_configured(name);
    if lists_all {
        // `mc` falls back to listing the caller's own keys only after exactly this message.
        request
            .require(Action::ListUsers, User, "*")
            .map_err(|_| S3Error::denied_as_aws("Access Denied."))?;
        users.extend(registry::all::<Entity>(store, User).await?.into_iter().map(|(name, _)| name));
        users.extend(keys.iter().filter_map(|(_, key)| key.root.clone()));
        users.extend(is_root(caller).then(|| caller.to_owned()));
    } else if users.is_empty() {
        users.push(caller.to_owned());
    }
    let mut listed = Map::new();
    for user in users {
        let accounts =
            service_accounts_of(request, &user, if kind == "users-only" { &[] } else { &keys })?;
        let exists = lists_all || is_root(&user) || request.find_user(&user).await?.is_some();
        if !accounts.is_empty() || (exists && kind != "svcacc-only") {
            listed.insert(user, json!({"serviceAccounts": accounts}));
        }
    }
    Ok(Reply::Encrypted(listed.into()))
}

fn service_accounts_of(
    request: &Request<'_>,
    user: &str,
    keys: &[(String, AccessKey)],
) -> S3Result<Vec<Value>> {
    request.require(Action::ListAccessKeys, User, user)?;
    let own = keys
        .iter()
        .filter(|(access_key, key)| key.holder(access_key) == user && access_key != user);
    Ok(own.map(|(access_key, key)| describe(access_key, key)).collect())
}

fn describe(access_key: &str, key: &AccessKey) -> Value {
    json!({
        "accessKey": access_key,
        "parentUser": key.holder(access_key),
        "accountStatus": if key.is_inactive { "off" } else { "on" },
        "impliedPolicy": key.policy.is_none(),
        "name": key.name,
        "description": key.description,
        "expiration": expiration(key),
    })
}

/// Formats the key's expiry time. As in MinIO, the start of 1970 means that the key never expires.
fn expiration(key: &AccessKey) -> String {
    format_time(key.expires_ms.unwrap_or_default())
}
