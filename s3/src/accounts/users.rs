//! The IAM operations on users and their access keys.

use dulse_s3_gateway::api::{errors::S3Result, request::origin::format_time, response::xml::Xml};
use dulse_s3_store::{
    auth::{
        self,
        accounts::{self, KeyChange, NewKeyOwner},
        policy::action::Action,
    },
    error::{AccountFault, Error},
    metadata::access::{
        access_keys::AccessKey,
        identity::{
            Entity,
            IdentityKind::{Group, User},
        },
    },
};

use super::{
    call::{Call, invalid},
    elements::{describe_user, page, page_of_rows, wrapped},
    entities, tags,
};

pub(super) async fn perform(call: &Call<'_>, action: Action, user: &str) -> S3Result<Xml> {
    match action {
        Action::ListUsers => return page_of_rows(call, (User, "Users"), describe_user).await,
        Action::CreateUser => return create_user(call, user).await,
        Action::GetUser => return Ok(user_element(user, &call.entity(User, user).await?)),
        Action::ListAccessKeys => return list_keys(call, user).await,
        Action::CreateAccessKey => return create_key(call, user).await,
        Action::ListGroupsForUser => return list_groups(call, user).await,
        Action::DeleteUser => accounts::delete_user(call.store(), user, call.dependents()?).await?,
        Action::UpdateAccessKey | Action::DeleteAccessKey => {
            let change = match call.optional("Status") {
                _ if action == Action::DeleteAccessKey => KeyChange::Delete,
                Some("Active") => KeyChange::Activate,
                Some("Inactive") => KeyChange::Deactivate,
                _ => return Err(invalid("Status must be Active or Inactive".to_owned())),
            };
            accounts::change_key(call.store(), user, call.required("AccessKeyId")?, change).await?;
        }
        _ => return entities::perform(call, action, (User, user)).await,
    }
    Ok(Xml::default())
}

async fn create_user(call: &Call<'_>, name: &str) -> S3Result<Xml> {
    if call.gateway.identities.is_configured(name) {
        let message = format!("the root key is named {name}");
        return Err(Error::Account(AccountFault::Exists, message).into());
    }
    let tags = tags::of_new(call, Action::TagUser, User, name)?;
    let user = Entity { tags, ..auth::entities::blank(call.store()) };
    accounts::create_user(call.store(), name, &user).await?;
    Ok(user_element(name, &user))
}

fn user_element(name: &str, user: &Entity) -> Xml {
    wrapped("User", describe_user(name, user).append(&tags::element(&user.tags)))
}

async fn list_groups(call: &Call<'_>, user: &str) -> S3Result<Xml> {
    let mut groups = Vec::new();
    for name in call.entity(User, user).await?.groups {
        let described = entities::describe_group(&name, &call.entity(Group, &name).await?);
        groups.push((name, described));
    }
    page(call, "Groups", groups.into_iter())
}

async fn create_key(call: &Call<'_>, user: &str) -> S3Result<Xml> {
    let lifetime = call.duration(accounts::MAX_LIFETIME.as_secs())?;
    let (id, key) = accounts::create_key(call.store(), NewKeyOwner::User(user), lifetime).await?;
    let mut xml = Xml::default();
    xml.open("AccessKey")
        .append(&describe_key(user, &id, &key))
        .text("SecretAccessKey", &key.secret_key)
        .close("AccessKey");
    Ok(xml)
}

async fn list_keys(call: &Call<'_>, user: &str) -> S3Result<Xml> {
    call.entity(User, user).await?;
    let keys = accounts::keys_of(call.store(), user).await?;
    let described = keys.iter().map(|(id, key)| (id.clone(), describe_key(user, id, key)));
    page(call, "AccessKeyMetadata", described)
}

/// Builds the XML that describes an access key. `Expiration` is a dulse extension.
fn describe_key(user: &str, id: &str, key: &AccessKey) -> Xml {
    let mut xml = Xml::default();
    xml.text("UserName", user)
        .text("AccessKeyId", id)
        .text("Status", if key.is_inactive { "Inactive" } else { "Active" })
        .optional("CreateDate", key.created_ms.map(format_time))
        .optional("Expiration", key.expires_ms.map(format_time));
    xml
}
