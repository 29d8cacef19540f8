//! The IAM operations on groups, and on the policies of users, groups and roles.

use dulse_s3_gateway::api::{errors::S3Result, request::origin::format_time, response::xml::Xml};
use dulse_s3_store::{
    auth::{
        entities::{self, no_such_policy},
        policy::{
            action::Action::{self, *},
            arn::iam_arn,
        },
        registry,
    },
    metadata::access::identity::{
        Entity,
        IdentityKind::{self, Group, Policy},
    },
};

use super::{
    call::{Call, unhandled},
    elements::{capitalized, describe_user, document, page, page_of_rows, plain, wrapped},
    managed_policies::policy_arn,
};

pub(super) async fn perform(
    call: &Call<'_>,
    action: Action,
    holder: (IdentityKind, &str),
) -> S3Result<Xml> {
    let store = call.store();
    let (kind, name) = holder;
    match action {
        ListUserPolicies | ListGroupPolicies | ListRolePolicies => {
            let names = call.entity(kind, name).await?.policies.into_keys();
            return page(call, "PolicyNames", names.map(|name| (name.clone(), plain(&name))));
        }
        GetUserPolicy | GetGroupPolicy | GetRolePolicy => {
            return inline_policy(call, kind, name).await;
        }
        PutUserPolicy | PutGroupPolicy | PutRolePolicy => {
            let policy = call.required("PolicyName")?;
            let text = call.required("PolicyDocument")?;
            entities::put_policy(store, holder, policy, text).await?;
        }
        DeleteUserPolicy | DeleteGroupPolicy | DeleteRolePolicy => {
            entities::delete_policy(store, holder, call.required("PolicyName")?).await?;
        }
        ListAttachedUserPolicies | ListAttachedGroupPolicies | ListAttachedRolePolicies => {
            let policies = call.entity(kind, name).await?.attached.into_iter().map(|name| {
                let mut xml = Xml::default();
                xml.text("PolicyName", &name).text("PolicyArn", &policy_arn(&name));
                (name, xml)
            });
            return page(call, "AttachedPolicies", policies);
        }
        AttachUserPolicy | AttachGroupPolicy | AttachRolePolicy => {
            entities::attach(store, holder, call.named_by("PolicyArn", Policy)?).await?;
        }
        DetachUserPolicy | DetachGroupPolicy | DetachRolePolicy => {
            entities::detach(store, holder, call.named_by("PolicyArn", Policy)?).await?;
        }
        DeleteGroup | DeleteRole => entities::delete(store, kind, name, call.dependents()?).await?,
        _ => return Err(unhandled(action).into()),
    }
    Ok(Xml::default())
}

async fn inline_policy(call: &Call<'_>, kind: IdentityKind, holder: &str) -> S3Result<Xml> {
    let name = call.required("PolicyName")?;
    let text = call.entity(kind, holder).await?.policies.remove(name);
    let text = text.ok_or_else(|| no_such_policy(kind, holder, name))?;
    let mut xml = Xml::default();
    xml.text(&format!("{}Name", capitalized(kind)), holder)
        .text("PolicyName", name)
        .append(&document("PolicyDocument", &text));
    Ok(xml)
}

pub(super) async fn perform_on_group(call: &Call<'_>, action: Action, name: &str) -> S3Result<Xml> {
    match action {
        ListGroups => page_of_rows(call, (Group, "Groups"), describe_group).await,
        CreateGroup => {
            registry::check_name(Group, name)?;
            let group = entities::blank(call.store());
            entities::create_group(call.store(), name, &group).await?;
            Ok(wrapped("Group", &describe_group(name, &group)))
        }
        GetGroup => {
            let mut xml = wrapped("Group", &describe_group(name, &call.entity(Group, name).await?));
            let members = entities::members(call.store(), name).await?;
            let members =
                members.iter().map(|(name, user)| (name.clone(), describe_user(name, user)));
            xml.append(&page(call, "Users", members)?);
            Ok(xml)
        }
        AddUserToGroup | RemoveUserFromGroup => {
            entities::set_member(
                call.store(),
                name,
                call.required("UserName")?,
                action == AddUserToGroup,
            )
            .await?;
            Ok(Xml::default())
        }
        _ => perform(call, action, (Group, name)).await,
    }
}

/// Builds the XML that describes a group. `Status` is a dulse extension.
pub(super) fn describe_group(name: &str, group: &Entity) -> Xml {
    let mut xml = Xml::default();
    xml.text("Path", "/")
        .text("GroupName", name)
        .value("GroupId", format_args!("AGPA{:016X}", group.id))
        .text("Arn", &iam_arn(Group, name))
        .text("CreateDate", &format_time(group.created_ms))
        .optional("Status", group.is_disabled.then_some("Disabled"));
    xml
}
