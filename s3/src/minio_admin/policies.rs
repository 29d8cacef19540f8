//! The routes of `mc admin policy`: documents and attachments.

use std::collections::BTreeSet;

use dulse_s3_gateway::api::{
    errors::{S3Error, S3Result, s3_error},
    request::origin::format_time,
};
use dulse_s3_store::{
    auth::{
        built_in_policies, entities, managed_policies,
        policy::{action::Action, minio_dialect::remove_principals},
        registry,
    },
    error::{AccountFault, Error, Result},
    metadata::access::identity::{
        self, Dialect, Entity,
        IdentityKind::{self, Group, Policy, User},
        ManagedPolicy,
    },
};
use dulse_shared::text_file;
use serde::Deserialize;
use serde_json::{Value, json};

use super::request::{GROUP, Reply, Request, USER, missing_as};

/// Joins policy names with commas, which is how MinIO's API represents a list of policies.
pub(super) fn join(names: &BTreeSet<String>) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

pub(super) fn split(names: &str) -> BTreeSet<String> {
    names.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Handles `mc admin policy create`. It replaces a policy of the same name if the caller may create
/// policy versions.
pub(super) async fn add(request: &Request<'_>) -> S3Result<Reply> {
    let store = request.store();
    let name = request.one("name")?;
    let text = str::from_utf8(&request.body)
        .map_err(|_| Error::MalformedPolicy("it is not UTF-8".to_owned()))?;
    let mut document: Value = serde_json::from_str(text).unwrap_or_default();
    let rewritten = remove_principals(&mut document).then(|| document.to_string());
    let text = rewritten.as_deref().unwrap_or(text);
    if name.contains(',') {
        return Err(registry::invalid("a policy's name must not contain a comma".to_owned()).into());
    }
    request.require(Action::CreatePolicy, Policy, name)?;
    match request.require(Action::CreatePolicyVersion, Policy, name) {
        Ok(()) => managed_policies::put(store, name, text, Some(Dialect::Minio)).await?,
        Err(_) => {
            managed_policies::create(
                store,
                name,
                &managed_policies::draft(store, text, Dialect::Minio),
            )
            .await?
        }
    }
    Ok(Reply::Empty)
}

/// Deletes a managed policy. A missing policy is not an error, because setup scripts remove
/// policies without checking that they exist.
pub(super) async fn remove(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("name")?;
    request.require(Action::DeletePolicy, Policy, name)?;
    match managed_policies::delete(request.store(), name).await {
        Ok(()) | Err(Error::Account(AccountFault::NotFound, _)) => Ok(Reply::Empty),
        Err(error @ Error::Account(AccountFault::InUse, _)) => {
            Err(S3Error::from(error).with_element("Code", "XMinioIAMPolicyInUse"))
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn info(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("name")?;
    request.require(Action::GetPolicy, Policy, name)?;
    let policy = managed_policies::require(request.store(), name).await?;
    if request.all("v").is_empty() {
        return Ok(Reply::Json(document(&policy)?));
    }
    let mut info = json!({"PolicyName": name, "Policy": document(&policy)?});
    if policy.id != 0 {
        info["CreateDate"] = format_time(policy.created_ms).into();
        info["UpdateDate"] = format_time(policy.updated_ms).into();
    }
    Ok(Reply::Json(info))
}

pub(super) async fn list(request: &Request<'_>) -> S3Result<Reply> {
    request.require(Action::ListPolicies, Policy, "*")?;
    let policies = managed_policies::all(request.store()).await?;
    let entry = |(name, policy): &(String, ManagedPolicy)| {
        let is_readable = request.require(Action::GetPolicy, Policy, name).is_ok();
        Ok((name.clone(), if is_readable { document(policy)? } else { json!({}) }))
    };
    Ok(Reply::Json(policies.iter().map(entry).collect::<Result<_>>()?))
}

fn document(policy: &ManagedPolicy) -> Result<Value> {
    serde_json::from_str(text_file::without_marks(&policy.document)).map_err(Error::internal)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Association {
    policies: BTreeSet<String>,
    user: Option<String>,
    group: Option<String>,
}

pub(super) async fn attach(request: &Request<'_>) -> S3Result<Reply> {
    associate(request, [Action::AttachUserPolicy, Action::AttachGroupPolicy], true).await
}

pub(super) async fn detach(request: &Request<'_>) -> S3Result<Reply> {
    associate(request, [Action::DetachUserPolicy, Action::DetachGroupPolicy], false).await
}

async fn associate(
    request: &Request<'_>,
    [on_user, on_group]: [Action; 2],
    attaches: bool,
) -> S3Result<Reply> {
    // Only the encrypted body names the user or group, so first check that the caller may do this
    // to anyone at all.
    request
        .require_for_some(on_user, User)
        .or_else(|_| request.require_for_some(on_group, Group))?;
    let Association { policies, user, group } = request.decrypted().await?;
    let (action, kind, name) = match (user, group) {
        (Some(name), None) => (on_user, User, name),
        (None, Some(name)) => (on_group, Group, name),
        _ => return Err(s3_error!(ValidationError, "either a user or a group is required")),
    };
    request.require(action, kind, &name)?;
    if !attaches {
        refuse_former_names(request, (kind, &name), &policies).await?;
    }
    let change = |attached: &mut BTreeSet<String>| {
        let is_changed = |policy: &&String| {
            if attaches { attached.insert((*policy).clone()) } else { attached.remove(*policy) }
        };
        policies.iter().filter(is_changed).cloned().collect::<Vec<_>>()
    };
    let changed = edit_attachments(request, (kind, &name), &policies, change).await?;
    if changed.is_empty() {
        let error = s3_error!(ValidationError, "the change of the policies is already in effect");
        return Err(error.with_element("Code", "XMinioAdminPolicyChangeAlreadyApplied"));
    }
    let list = if attaches { "policiesAttached" } else { "policiesDetached" };
    Ok(Reply::Encrypted(
        json!({list: changed, "updatedAt": format_time(registry::now_ms(request.store()))}),
    ))
}

/// Refuses to detach a built-in policy while its edited version, which an import renamed, stays
/// attached. `mc` would otherwise report success, although the permissions remain.
async fn refuse_former_names(
    request: &Request<'_>,
    (kind, name): (IdentityKind, &str),
    detached: &BTreeSet<String>,
) -> S3Result<()> {
    let holder = identity::find::<Entity>(request.store().catalog(), kind, name).await?;
    let attached = holder.unwrap_or_default().attached;
    for policy in detached.iter().filter(|it| built_in_policies::find(it).is_some()) {
        let edited = built_in_policies::name_of_edited(policy);
        if attached.contains(&edited) && !detached.contains(&edited) {
            return Err(s3_error!(
                ValidationError,
                "the {kind} {name} has {edited}, as an import calls an edited {policy}: detach that too"
            ));
        }
    }
    Ok(())
}

/// Handles `mc admin policy set` from older clients, which replaces all of a user's or group's
/// attached policies.
pub(super) async fn set(request: &Request<'_>) -> S3Result<Reply> {
    let name = request.one("userOrGroup")?;
    let policies = split(request.one("policyName")?);
    let (kind, actions) = match request.one("isGroup")? {
        "true" => (Group, [Action::AttachGroupPolicy, Action::DetachGroupPolicy]),
        "false" => (User, [Action::AttachUserPolicy, Action::DetachUserPolicy]),
        _ => return Err(s3_error!(ValidationError, "isGroup must be true or false")),
    };
    actions.into_iter().try_for_each(|action| request.require(action, kind, name))?;
    edit_attachments(request, (kind, name), &policies, |attached| attached.clone_from(&policies))
        .await?;
    Ok(Reply::Empty)
}

/// Applies `change` to the policies attached to a user or group. Fails unless every policy in
/// `named` exists.
async fn edit_attachments<T>(
    request: &Request<'_>,
    (kind, name): (IdentityKind, &str),
    named: &BTreeSet<String>,
    change: impl Fn(&mut BTreeSet<String>) -> T,
) -> S3Result<T> {
    for policy in named {
        managed_policies::require(request.store(), policy).await?;
    }
    let edited =
        entities::edit(request.store(), kind, name, |entity| Ok(change(&mut entity.attached)))
            .await;
    edited.map_err(missing_as(if kind == User { USER } else { GROUP }))
}

/// Handles `mc admin policy entities`. Without a filter, it lists every attached policy with its
/// users and groups.
pub(super) async fn holders(request: &Request<'_>) -> S3Result<Reply> {
    request.require(Action::ListEntitiesForPolicy, Policy, "*")?;
    let users = request.all("user");
    let groups = request.all("group");
    let policies = request.all("policy");
    let holders = managed_policies::holders(request.store()).await?;
    let of_group = |name: &str| {
        let group = holders.iter().find(|holder| holder.kind == Group && holder.name == name)?;
        Some(json!({"group": name, "policies": group.entity.attached}))
    };
    let mut of_users = Vec::new();
    for name in &users {
        let Some(Entity { attached, groups, .. }) = request.find_user(name).await? else {
            continue;
        };
        let of_groups: Vec<_> = groups.iter().filter_map(|name| of_group(name)).collect();
        of_users.push(json!({"user": name, "policies": attached, "memberOfMappings": of_groups}));
    }
    let is_unfiltered = users.is_empty() && groups.is_empty() && policies.is_empty();
    let attached: BTreeSet<&str> =
        holders.iter().flat_map(|it| &it.entity.attached).map(String::as_str).collect();
    let of_policies = attached
        .into_iter()
        .filter(|name| is_unfiltered || policies.contains(name))
        .map(|policy| {
            let [users, groups] = [User, Group].map(|kind| {
                let named = holders
                    .iter()
                    .filter(|it| it.kind == kind && it.entity.attached.contains(policy));
                named.map(|holder| &holder.name).collect::<Vec<_>>()
            });
            json!({"policy": policy, "users": users, "groups": groups})
        });
    Ok(Reply::Encrypted(json!({
        "timestamp": format_time(registry::now_ms(request.store())),
        "userMappings": of_users,
        "groupMappings": groups.into_iter().filter_map(of_group).collect::<Vec<_>>(),
        "policyMappings": of_policies.collect::<Vec<_>>(),
    })))
}
