//! The operations that users, groups and roles have in common: inline policies, attached policies,
//! tags, and deletion.

use super::{
    admission, built_in_policies, group_mapping,
    policy::arn::principal_name,
    registry::{self, check_name, check_tags, in_use, over_limit},
};
use crate::{
    error::{AccountFault, Error, Result},
    metadata::{
        access::{
            access_keys::AccessKey,
            generations,
            identity::{self, Entity, IdentityKind, ManagedPolicy},
        },
        codec::{RowValue, Stored},
        keys::Table,
        store::Store,
        transaction::Transaction,
    },
};

const MAX_INLINE_POLICIES: usize = 20;
/// The maximum total size of an identity's inline policies, so that its row fits in a commit.
const MAX_INLINE_BYTES: usize = 40 << 10;
/// The maximum number of managed policies attached to one identity. MinIO has no limit on policies
/// or groups, but here their names share one row, which must fit in a commit.
pub const MAX_ATTACHMENTS: usize = 100;
pub const MAX_GROUPS: usize = 64;

pub fn no_such_policy(kind: IdentityKind, holder: &str, name: &str) -> Error {
    Error::Account(AccountFault::NotFound, format!("the {kind} {holder:?} has no policy {name:?}"))
}

pub(super) fn not_a_user(name: &str) -> Error {
    registry::invalid(format!(
        "{name} is a service account of the root key, not a user: use `mc admin accesskey edit`, or create a user"
    ))
}

/// Whether deleting an identity is refused while it has keys, policies or memberships, or deletes
/// them too.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dependents {
    Refuse,
    Delete,
}

/// Reads a user's row. If the name belongs to an access key that is its own user, this transaction
/// converts it into a key of a new user with the same name, so that it keeps its buckets and
/// grants.
pub(super) async fn read_user(
    store: &Store,
    txn: &mut Transaction<'_>,
    name: &str,
) -> Result<Entity> {
    let [user, key] = txn.lookup([Table::Users.key(name), Table::AccessKeys.key(name)]).await?;
    if let Some(user) = user.decode()? {
        return Ok(user.value);
    }
    let key = key.decode::<AccessKey>()?.filter(|key| key.value.user.is_none());
    let Stored { key, mut value, .. } =
        key.ok_or_else(|| registry::missing(IdentityKind::User, name))?;
    if value.root.is_some() {
        return Err(not_a_user(name));
    }
    let rights = Some(std::mem::take(&mut value.rights));
    txn.writes.put(key, &AccessKey { user: Some(name.to_owned()), ..value })?;
    Ok(Entity { created_ms: registry::now_ms(store), rights, ..Entity::default() })
}

/// Returns an empty user, group or role with a new random id.
pub fn blank(store: &Store) -> Entity {
    Entity { created_ms: registry::now_ms(store), id: store.random().max(1), ..Entity::default() }
}

pub fn check_limits(kind: IdentityKind, entity: &Entity) -> Result<()> {
    entity.policies.keys().try_for_each(|name| check_name(IdentityKind::Policy, name))?;
    let bytes: usize = entity.policies.values().map(String::len).sum();
    let limit = if entity.policies.len() > MAX_INLINE_POLICIES || bytes > MAX_INLINE_BYTES {
        format!("{MAX_INLINE_POLICIES} policies, of {MAX_INLINE_BYTES} bytes together")
    } else if entity.attached.len() > MAX_ATTACHMENTS {
        format!("{MAX_ATTACHMENTS} managed policies")
    } else if entity.groups.len() > MAX_GROUPS {
        format!("{MAX_GROUPS} groups")
    } else {
        return check_tags(kind, &entity.tags);
    };
    Err(over_limit(format!("a {kind} can have at most {limit}")))
}

/// Adds a user's, group's or role's row to the transaction, after checking its limits and that
/// every newly referenced policy and group exists.
pub(crate) async fn stage(
    txn: &mut Transaction<'_>,
    (kind, name): (IdentityKind, &str),
    before: &Entity,
    entity: &Entity,
) -> Result<()> {
    check_limits(kind, entity)?;
    if kind != IdentityKind::User || entity.format() >= identity::FORMAT {
        registry::serialize(txn).await?;
    }
    for policy in entity.attached.difference(&before.attached) {
        if built_in_policies::find(policy).is_none() {
            registry::read::<ManagedPolicy>(txn, IdentityKind::Policy, policy).await?;
        }
    }
    for group in entity.groups.difference(&before.groups) {
        registry::read::<Entity>(txn, IdentityKind::Group, group).await?;
    }
    let mut entity = entity.clone();
    group_mapping::stage(txn, before, &mut entity).await?;
    // An access key that is converted into a user (id 0) stays the same principal, and so keeps its
    // principal generation.
    if kind != IdentityKind::Group
        && entity.id != 0
        && txn.get::<Entity>(kind.key(name)).await?.is_none()
    {
        entity.generation = generations::of_new(txn, &principal_name(kind, name)).await?;
    }
    txn.writes.put(kind.key(name), &entity)
}

/// Creates a group. Its name may follow MinIO's looser rules.
pub async fn create_group(store: &Store, name: &str, group: &Entity) -> Result<()> {
    registry::check_either_name(IdentityKind::Group, name)?;
    let mut txn = store.begin();
    loop {
        registry::reserve(store, &mut txn, IdentityKind::Group, name).await?;
        stage(&mut txn, (IdentityKind::Group, name), &Entity::default(), group).await?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

pub async fn edit<T>(
    store: &Store,
    kind: IdentityKind,
    name: &str,
    change: impl Fn(&mut Entity) -> Result<T>,
) -> Result<T> {
    let mut txn = store.begin();
    loop {
        let before = match kind {
            IdentityKind::User => read_user(store, &mut txn, name).await?,
            _ => registry::read(&mut txn, kind, name).await?,
        };
        let mut entity = before.clone();
        let result = change(&mut entity)?;
        stage(&mut txn, (kind, name), &before, &entity).await?;
        if txn.commit().await? {
            return Ok(result);
        }
    }
}

pub async fn put_policy(
    store: &Store,
    (kind, holder): (IdentityKind, &str),
    name: &str,
    text: &str,
) -> Result<()> {
    admission::for_identity(text)?;
    let insert = |entity: &mut Entity| Ok(entity.policies.insert(name.to_owned(), text.to_owned()));
    edit(store, kind, holder, insert).await.map(drop)
}

pub async fn delete_policy(
    store: &Store,
    (kind, holder): (IdentityKind, &str),
    name: &str,
) -> Result<()> {
    let remove = |entity: &mut Entity| {
        entity.policies.remove(name).ok_or_else(|| no_such_policy(kind, holder, name))
    };
    edit(store, kind, holder, remove).await.map(drop)
}

pub async fn attach(
    store: &Store,
    (kind, holder): (IdentityKind, &str),
    policy: &str,
) -> Result<()> {
    edit(store, kind, holder, |entity| Ok(entity.attached.insert(policy.to_owned())))
        .await
        .map(drop)
}

pub async fn detach(
    store: &Store,
    (kind, holder): (IdentityKind, &str),
    policy: &str,
) -> Result<()> {
    let remove = |entity: &mut Entity| {
        if entity.attached.remove(policy) {
            Ok(())
        } else {
            Err(no_such_policy(kind, holder, policy))
        }
    };
    edit(store, kind, holder, remove).await
}

pub async fn set_member(store: &Store, group: &str, user: &str, is_member: bool) -> Result<()> {
    // A removal from a misspelled group must not seem to succeed.
    registry::require::<Entity>(store, IdentityKind::Group, group).await?;
    let change = |entity: &mut Entity| {
        Ok(if is_member {
            entity.groups.insert(group.to_owned())
        } else {
            entity.groups.remove(group)
        })
    };
    edit(store, IdentityKind::User, user, change).await.map(drop)
}

/// Disables or enables a user or a group.
pub async fn set_disabled(
    store: &Store,
    kind: IdentityKind,
    name: &str,
    is_disabled: bool,
) -> Result<()> {
    let change = |entity: &mut Entity| {
        entity.is_disabled = is_disabled;
        Ok(())
    };
    edit(store, kind, name, change).await
}

pub async fn members(store: &Store, group: &str) -> Result<Vec<(String, Entity)>> {
    let mut users = registry::all::<Entity>(store, IdentityKind::User).await?;
    users.retain(|(_, user)| user.groups.contains(group));
    Ok(users)
}

/// Deletes a group or a role. A group that still has members is refused, because they would lose
/// its Deny statements.
pub async fn delete(
    store: &Store,
    kind: IdentityKind,
    name: &str,
    dependents: Dependents,
) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let entity: Entity = registry::read(&mut txn, kind, name).await?;
        registry::serialize(&mut txn).await?;
        if kind == IdentityKind::Group
            && let Some((member, _)) = members(store, name).await?.first()
        {
            return Err(in_use(format!(
                "the group {name} has members, such as {member}: remove them first"
            )));
        }
        if kind == IdentityKind::Group {
            group_mapping::refuse_mapped(store, name).await?;
        }
        if dependents == Dependents::Refuse
            && !(entity.policies.is_empty() && entity.attached.is_empty())
        {
            return Err(in_use(format!(
                "the {kind} {name} has policies: delete or detach them first"
            )));
        }
        if kind == IdentityKind::Role {
            registry::mark_role_deleted(&mut txn, name)?;
            generations::stage_next(&mut txn, &principal_name(kind, name)).await?;
        }
        txn.writes.delete(kind.key(name));
        if txn.commit().await? {
            return Ok(());
        }
    }
}
