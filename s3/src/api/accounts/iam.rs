//! The IAM operations on users, their access keys and their inline policies. Each returns its result's XML.

use percent_encoding::utf8_percent_encode;

use super::call::{Call, invalid};
use crate::{
    api::{
        errors::S3Result,
        request::{origin::format_time, query::COMPONENT},
        response::xml::Xml,
    },
    auth::{
        accounts::{self, Dependents, Holder, KeyChange, no_such_policy, no_such_user},
        policy::{action::Action, arn::user_arn},
    },
    error::{AccountFault, Error, Result},
    metadata::{
        access_keys::AccessKey,
        keys::{self, Table},
        users::{self, UserRow},
    },
};

pub(super) const NAMESPACE: &str = "https://iam.amazonaws.com/doc/2010-05-08/";
const MAX_ITEMS: u64 = 1_000;
const DEFAULT_ITEMS: u64 = 100;

pub(super) async fn perform(call: &Call<'_>, action: Action, user: &str) -> S3Result<Xml> {
    let store = call.gateway.store();
    if let Some(name) = ["Path", "PathPrefix"]
        .iter()
        .find(|name| call.optional(name).is_some_and(|path| path != "/"))
    {
        return Err(invalid(format!("{name} must be /: users have no paths")));
    }
    match action {
        Action::ListUsers => return list_users(call).await,
        Action::CreateUser => return create_user(call, user).await,
        Action::GetUser => return Ok(user_element(user, &find(call, user).await?)),
        Action::ListAccessKeys => return list_keys(call, user).await,
        Action::CreateAccessKey => return create_key(call, user).await,
        Action::ListUserPolicies => {
            let names = find(call, user).await?.policies.into_keys();
            let members = names.map(|name| {
                let mut xml = Xml::default();
                xml.escape(&name);
                (name, xml)
            });
            return page(call, "PolicyNames", members);
        }
        Action::GetUserPolicy => return policy(call, user).await,
        Action::DeleteUser => accounts::delete_user(store, user, Dependents::Refuse).await?,
        Action::UpdateAccessKey | Action::DeleteAccessKey => {
            let change = match call.optional("Status") {
                _ if action == Action::DeleteAccessKey => KeyChange::Delete,
                Some("Active") => KeyChange::Activate,
                Some("Inactive") => KeyChange::Deactivate,
                _ => return Err(invalid("Status must be Active or Inactive".to_owned())),
            };
            accounts::change_key(store, user, call.required("AccessKeyId")?, change).await?;
        }
        Action::PutUserPolicy => {
            let (name, text) = (call.required("PolicyName")?, call.required("PolicyDocument")?);
            accounts::put_policy(store, user, name, text).await?;
        }
        Action::DeleteUserPolicy => {
            accounts::delete_policy(store, user, call.required("PolicyName")?).await?;
        }
        _ => return Err(Error::internal(format!("{action} is not an IAM operation")).into()),
    }
    Ok(Xml::default())
}

pub(super) async fn find(call: &Call<'_>, name: &str) -> Result<UserRow> {
    users::find(call.gateway.store().catalog(), name).await?.ok_or_else(|| no_such_user(name))
}

async fn create_user(call: &Call<'_>, name: &str) -> S3Result<Xml> {
    if call.gateway.identities.is_configured(name) {
        let message = format!("the root key is named {name}");
        return Err(Error::Account(AccountFault::Exists, message).into());
    }
    let user = accounts::create_user(call.gateway.store(), name, None, None).await?;
    Ok(user_element(name, &user))
}

fn user_element(name: &str, user: &UserRow) -> Xml {
    let mut xml = Xml::default();
    xml.open("User").append(&describe_user(name, user)).close("User");
    xml
}

async fn list_users(call: &Call<'_>) -> S3Result<Xml> {
    let from = Table::Users.key(call.optional("Marker").unwrap_or_default());
    let mut walk = call.gateway.store().walk(Table::Users.prefix()).starting_at(from);
    let rows = walk.take::<UserRow>(page_size(call)? + 1).await?;
    let users = rows.iter().map(|row| {
        let name = keys::name_of(&row.key);
        (name.to_owned(), describe_user(name, &row.value))
    });
    page(call, "Users", users)
}

/// `Permissions` is dulse's own.
fn describe_user(name: &str, user: &UserRow) -> Xml {
    let permissions = user.rights.as_ref().map(|rights| match &rights[..] {
        [] => "own buckets".to_owned(),
        _ => rights
            .iter()
            .map(|(bucket, right)| format!("{bucket}:{right}"))
            .collect::<Vec<_>>()
            .join(" "),
    });
    let mut xml = Xml::default();
    xml.text("Path", "/")
        .text("UserName", name)
        .text("UserId", name)
        .text("Arn", &user_arn(name))
        .text("CreateDate", &format_time(user.created_ms))
        .optional("Permissions", permissions);
    xml
}

async fn create_key(call: &Call<'_>, user: &str) -> S3Result<Xml> {
    let lifetime = call.duration(accounts::MAX_LIFETIME.as_secs())?;
    let (id, key) =
        accounts::create_key(call.gateway.store(), Holder::User(user), lifetime).await?;
    let mut xml = Xml::default();
    xml.open("AccessKey")
        .append(&describe_key(user, &id, &key))
        .text("SecretAccessKey", &key.secret_key)
        .close("AccessKey");
    Ok(xml)
}

async fn list_keys(call: &Call<'_>, user: &str) -> S3Result<Xml> {
    find(call, user).await?;
    let keys = accounts::keys_of(call.gateway.store(), user).await?;
    let described = keys.iter().map(|(id, key)| (id.clone(), describe_key(user, id, key)));
    page(call, "AccessKeyMetadata", described)
}

/// `Expiration` is dulse's own.
fn describe_key(user: &str, id: &str, key: &AccessKey) -> Xml {
    let mut xml = Xml::default();
    xml.text("UserName", user)
        .text("AccessKeyId", id)
        .text("Status", if key.is_inactive { "Inactive" } else { "Active" })
        .optional("CreateDate", key.created_ms.map(format_time))
        .optional("Expiration", key.expires_ms.map(format_time));
    xml
}

async fn policy(call: &Call<'_>, user: &str) -> S3Result<Xml> {
    let name = call.required("PolicyName")?;
    let text = find(call, user).await?.policies.remove(name);
    let text = text.ok_or_else(|| no_such_policy(user, name))?;
    let mut xml = Xml::default();
    xml.text("UserName", user)
        .text("PolicyName", name)
        .value("PolicyDocument", utf8_percent_encode(&text, COMPONENT));
    Ok(xml)
}

fn page_size(call: &Call<'_>) -> S3Result<usize> {
    Ok(call.number("MaxItems", MAX_ITEMS)?.unwrap_or(DEFAULT_ITEMS) as usize)
}

/// One page of members, which are given in order by name and XML. A marker is the first name of a page.
pub(super) fn page(
    call: &Call<'_>,
    list: &str,
    members: impl Iterator<Item = (String, Xml)>,
) -> S3Result<Xml> {
    let marker = call.optional("Marker").unwrap_or_default();
    let mut members = members.skip_while(|(name, _)| **name < *marker);
    let mut xml = Xml::default();
    xml.open(list);
    for (_, member) in members.by_ref().take(page_size(call)?) {
        xml.open("member").append(&member).close("member");
    }
    let next = members.next().map(|(name, _)| name);
    xml.close(list).value("IsTruncated", next.is_some()).optional("Marker", next);
    Ok(xml)
}
