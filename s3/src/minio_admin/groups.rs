//! The routes of `mc admin group`: members and status.

use dulse_s3_gateway::api::errors::{S3Error, S3Result};
use dulse_s3_store::{
    auth::{
        entities::{self, Dependents},
        policy::action::Action,
        registry,
    },
    error::{AccountFault, Error},
    metadata::access::identity::{
        self, Entity,
        IdentityKind::{Group, User},
    },
};
use serde::Deserialize;
use serde_json::json;

use super::{
    policies::join,
    request::{Reply, Request, Status, USER, missing_as, parse, status_word},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Update {
    group: String,
    members: Option<Vec<String>>,
    /// The group's status, which clients leave empty. Any value other than empty or `enabled` is
    /// refused.
    #[serde(default)]
    group_status: String,
    #[serde(default)]
    is_remove: bool,
}

/// Adds or removes group members. Adding creates a missing group, and a removal with no members
/// deletes the group.
pub(super) async fn update(request: &Request<'_>) -> S3Result<Reply> {
    let Update { group, members, group_status, is_remove } = parse(&request.body)?;
    let store = request.store();
    let members = members.unwrap_or_default();
    if !["", "enabled"].contains(&&*group_status) {
        return Err(registry::invalid(
            "groupStatus is not implemented: use `mc admin group disable`".to_owned(),
        )
        .into());
    }
    if is_remove && members.is_empty() {
        request.require(Action::DeleteGroup, Group, &group)?;
        entities::delete(store, Group, &group, Dependents::Delete).await.map_err(|error| {
            match error {
                Error::Account(AccountFault::InUse, _) => {
                    S3Error::from(error).with_element("Code", "XMinioAdminGroupNotEmpty")
                }
                error => error.into(),
            }
        })?;
        return Ok(Reply::Empty);
    }
    request.require(
        if is_remove { Action::RemoveUserFromGroup } else { Action::AddUserToGroup },
        Group,
        &group,
    )?;
    // Each member needs its own commit, so validate all of them before the first.
    for member in &members {
        let mut user = request.call.entity(User, member).await.map_err(missing_as(USER))?;
        user.groups.extend((!is_remove).then(|| group.clone()));
        entities::check_limits(User, &user)?;
    }
    if !is_remove && identity::find::<Entity>(store.catalog(), Group, &group).await?.is_none() {
        request.require(Action::CreateGroup, Group, &group)?;
        match entities::create_group(store, &group, &entities::blank(store)).await {
            Err(Error::Account(AccountFault::Exists, _)) => {}
            created => created?,
        }
    }
    for member in &members {
        entities::set_member(store, &group, member, !is_remove).await?;
    }
    Ok(Reply::Empty)
}

pub(super) async fn list(request: &Request<'_>) -> S3Result<Reply> {
    request.require(Action::ListGroups, Group, "*")?;
    let groups = registry::all::<Entity>(request.store(), Group).await?;
    Ok(Reply::Json(groups.into_iter().map(|(name, _)| name).collect()))
}

pub(super) async fn info(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("group")?;
    request.require(Action::GetGroup, Group, name)?;
    let group = request.call.entity(Group, name).await?;
    let members: Vec<_> =
        entities::members(request.store(), name).await?.into_iter().map(|(name, _)| name).collect();
    let status = status_word(group.is_disabled);
    Ok(Reply::Json(
        json!({"name": name, "status": status, "members": members, "policy": join(&group.attached)}),
    ))
}

pub(super) async fn set_status(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("group")?;
    let is_disabled = request.status()? == Status::Disabled;
    request.require(Action::UpdateGroup, Group, name)?;
    entities::set_disabled(request.store(), Group, name, is_disabled).await?;
    Ok(Reply::Empty)
}
