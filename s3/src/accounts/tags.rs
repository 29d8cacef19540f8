//! The IAM operations on the tags of users, roles, managed policies and providers.

use dulse_s3_gateway::api::{errors::S3Result, response::xml::Xml};
use dulse_s3_store::{
    auth::{
        authorize::Resource, entities, managed_policies, policy::action::Action, providers,
        registry,
    },
    metadata::{
        access::identity::{Entity, IdentityKind, Provider},
        rows::Tags,
    },
};

use super::{
    call::Call,
    elements::{list, page},
};

pub(super) async fn perform(
    call: &Call<'_>,
    action: Action,
    kind: IdentityKind,
    name: &str,
) -> S3Result<Xml> {
    let store = call.store();
    if action.is_read() {
        let tags = match kind {
            IdentityKind::Policy => managed_policies::require(store, name).await?.tags,
            IdentityKind::Provider => registry::require::<Provider>(store, kind, name).await?.tags,
            _ => call.entity(kind, name).await?.tags,
        };
        return page(call, "Tags", tags.iter().map(|tag| (tag.0.clone(), member(tag))));
    }
    // An operation has only one of the two parameters.
    let added = call.tags()?;
    let removed = call.list::<Vec<_>>("TagKeys")?;
    let change = |tags: &mut Tags| {
        tags.extend(added.clone());
        tags.retain(|key, _| !removed.contains(key));
    };
    match kind {
        IdentityKind::Policy => {
            _ = managed_policies::edit(store, name, |it| change(&mut it.tags)).await?
        }
        IdentityKind::Provider => providers::edit(store, name, |it| change(&mut it.tags)).await?,
        _ => {
            let change = |entity: &mut Entity| {
                change(&mut entity.tags);
                Ok(())
            };
            entities::edit(store, kind, name, change).await?;
        }
    }
    Ok(Xml::default())
}

/// Reads the tags of a request that creates an identity. Any tag also requires permission for the
/// tagging `action`, because some tags are settings.
pub(super) fn of_new(
    call: &Call<'_>,
    action: Action,
    kind: IdentityKind,
    name: &str,
) -> S3Result<Tags> {
    let tags = call.tags()?;
    if !tags.is_empty() {
        call.require(action, Resource::identity(kind, name))?;
    }
    Ok(tags)
}

/// Builds the `Tags` element, or empty XML if there are no tags.
pub(super) fn element(tags: &Tags) -> Xml {
    if tags.is_empty() { Xml::default() } else { list("Tags", tags.iter().map(member)) }
}

fn member((key, value): (&String, &String)) -> Xml {
    let mut xml = Xml::default();
    xml.text("Key", key).text("Value", value);
    xml
}
