//! The routes of `mc admin user`. As in MinIO, a user's name is also its access key.

use dulse_s3_gateway::api::errors::S3Result;
use dulse_s3_store::{
    auth::{
        accounts,
        entities::{self, Dependents},
        policy::action::Action,
        registry,
        service_accounts::{self, IfUserExists},
    },
    metadata::access::{
        access_keys::Keys,
        identity::{Entity, IdentityKind::User},
    },
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    policies::{join, split},
    request::{POLICY, Reply, Request, Status, missing_as, status_word},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct NewUser {
    secret_key: String,
    #[serde(default)]
    policy: String,
    status: Status,
}

/// Handles `mc admin user add`, which creates a user or replaces an existing user's secret key.
pub(super) async fn add(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("accessKey")?;
    request.require(Action::CreateUser, User, name)?;
    if request.call.gateway.identities.is_configured(name) {
        return Err(registry::invalid(format!("the root key is named {name}")).into());
    }
    let NewUser { secret_key, policy, status } = request.decrypted().await?;
    if !policy.is_empty() {
        request.require(Action::AttachUserPolicy, User, name)?;
    }
    request.refuse_denied(Action::CreateAccessKey, name)?;
    let is_disabled = status == Status::Disabled;
    if request.find_user(name).await?.is_some_and(|user| user.is_disabled != is_disabled) {
        request.require(Action::UpdateUser, User, name)?;
    }
    // Whoever replaces a secret key can act as that user.
    let may_replace = request.require(Action::CreateAccessKey, User, name).is_ok();
    let existing = if may_replace { IfUserExists::Update } else { IfUserExists::Refuse };
    let change = |user: &mut Entity| {
        user.is_disabled = is_disabled;
        user.attached.extend(split(&policy));
    };
    let keys = Keys { access_key: name.to_owned(), secret_key };
    service_accounts::put_user(request.store(), &keys, existing, change)
        .await
        .map_err(missing_as(POLICY))?;
    Ok(Reply::Empty)
}

pub(super) async fn remove(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("accessKey")?;
    request.require(Action::DeleteUser, User, name)?;
    if name == request.call.caller() {
        return Err(registry::invalid("a user cannot remove itself".to_owned()).into());
    }
    accounts::delete_user(request.store(), name, Dependents::Delete).await?;
    Ok(Reply::Empty)
}

pub(super) async fn list(request: &Request<'_>) -> S3Result<Reply> {
    request.require(Action::ListUsers, User, "*")?;
    let users = registry::all::<Entity>(request.store(), User).await?;
    Ok(Reply::Encrypted(users.iter().map(|(name, user)| (name.clone(), describe(user))).collect()))
}

pub(super) async fn info(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("accessKey")?;
    request.require(Action::GetUser, User, name)?;
    Ok(Reply::Json(describe(&request.call.entity(User, name).await?)))
}

pub(super) async fn set_status(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("accessKey")?;
    let is_disabled = request.status()? == Status::Disabled;
    request.require(Action::UpdateUser, User, name)?;
    if name == request.call.caller() {
        return Err(registry::invalid("a user cannot change its own status".to_owned()).into());
    }
    entities::set_disabled(request.store(), User, name, is_disabled).await?;
    Ok(Reply::Empty)
}

fn describe(user: &Entity) -> Value {
    json!({"status": status_word(user.is_disabled), "policyName": join(&user.attached), "memberOf": user.groups})
}
