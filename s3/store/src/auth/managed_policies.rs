//! Creating, changing and deleting managed policies. An attached policy is never deleted, because
//! it might contain a Deny.

use super::{
    admission, built_in_policies,
    registry::{self, check_description, check_name, check_tags, in_use, invalid},
};
use crate::{
    error::{AccountFault, Error, Result},
    metadata::{
        access::identity::{
            self, Dialect, Entity,
            IdentityKind::{self, Policy},
            ManagedPolicy,
        },
        store::Store,
    },
};

/// Returns the managed policy with this name, whether stored or built in.
pub async fn find(store: &Store, name: &str) -> Result<Option<ManagedPolicy>> {
    match built_in_policies::find(name) {
        None => identity::find(store.catalog(), Policy, name).await,
        built_in => Ok(built_in),
    }
}

pub async fn require(store: &Store, name: &str) -> Result<ManagedPolicy> {
    find(store, name).await?.ok_or_else(|| registry::missing(Policy, name))
}

/// Returns all managed policies, stored and built in, sorted by name.
pub async fn all(store: &Store) -> Result<Vec<(String, ManagedPolicy)>> {
    let mut policies = registry::all(store, Policy).await?;
    policies.extend(built_in_policies::all());
    policies.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(policies)
}

/// Builds a new managed policy without storing it.
pub fn draft(store: &Store, document: &str, dialect: Dialect) -> ManagedPolicy {
    let now_ms = registry::now_ms(store);
    let document = document.to_owned();
    let id = store.random().max(1);
    ManagedPolicy {
        created_ms: now_ms,
        updated_ms: now_ms,
        id,
        document,
        dialect,
        version: 1,
        ..Default::default()
    }
}

/// Fails unless a policy of this name can be stored with this document.
pub fn check(name: &str, document: &str, dialect: Dialect) -> Result<()> {
    match dialect {
        Dialect::Aws => check_name(Policy, name)?,
        Dialect::Minio => registry::check_either_name(Policy, name)?,
    }
    refuse_built_in(name)?;
    admission::in_dialect(document, dialect).map(drop)
}

fn refuse_built_in(name: &str) -> Result<()> {
    built_in_policies::find(name).map_or(Ok(()), |_| {
        Err(invalid(format!(
            "the policy {name} is built in and cannot be changed: use another name"
        )))
    })
}

pub async fn create(store: &Store, name: &str, policy: &ManagedPolicy) -> Result<()> {
    check(name, &policy.document, policy.dialect)?;
    check_description(&policy.description)?;
    check_tags(Policy, &policy.tags)?;
    let mut txn = store.begin();
    loop {
        registry::reserve(store, &mut txn, Policy, name).await?;
        txn.writes.put(Policy.key(name), policy)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Applies `change` to a stored managed policy, and returns the changed policy.
pub async fn edit(
    store: &Store,
    name: &str,
    change: impl Fn(&mut ManagedPolicy),
) -> Result<ManagedPolicy> {
    refuse_built_in(name)?;
    let mut txn = store.begin();
    loop {
        let mut policy: ManagedPolicy = registry::read(&mut txn, Policy, name).await?;
        change(&mut policy);
        check_tags(Policy, &policy.tags)?;
        txn.writes.put(Policy.key(name), &policy)?;
        if txn.commit().await? {
            return Ok(policy);
        }
    }
}

/// Replaces the document of an existing policy. If `dialect` is `None`, the policy keeps its
/// dialect, so that a client can edit what it has read without changing its meaning: a Deny covers
/// more in MinIO's dialect than in AWS's.
pub async fn replace(
    store: &Store,
    name: &str,
    document: &str,
    dialect: Option<Dialect>,
) -> Result<ManagedPolicy> {
    let dialect = match dialect {
        Some(dialect) => dialect,
        None => require(store, name).await?.dialect,
    };
    check(name, document, dialect)?;
    let change = |policy: &mut ManagedPolicy| {
        (policy.document, policy.dialect) = (document.to_owned(), dialect);
        (policy.version, policy.updated_ms) = (policy.version + 1, registry::now_ms(store));
    };
    edit(store, name, change).await
}

/// Creates or replaces a policy.
pub async fn put(
    store: &Store,
    name: &str,
    document: &str,
    dialect: Option<Dialect>,
) -> Result<()> {
    match replace(store, name, document, dialect).await {
        Err(Error::Account(AccountFault::NotFound, _)) => {}
        replaced => return replaced.map(drop),
    }
    match create(store, name, &draft(store, document, dialect.unwrap_or_default())).await {
        Err(Error::Account(AccountFault::Exists, _)) => {
            replace(store, name, document, dialect).await.map(drop)
        }
        created => created,
    }
}

/// A user, group or role that has managed policies attached.
pub struct PolicyHolder {
    pub kind: IdentityKind,
    pub name: String,
    pub entity: Entity,
}

/// Returns every identity that has a managed policy attached: users, then groups, then roles, each
/// sorted by name.
pub async fn holders(store: &Store) -> Result<Vec<PolicyHolder>> {
    let mut holders = Vec::new();
    for kind in IdentityKind::ENTITIES {
        let entities = registry::all::<Entity>(store, kind).await?.into_iter();
        let entities = entities.filter(|(_, entity)| !entity.attached.is_empty());
        holders.extend(entities.map(|(name, entity)| PolicyHolder { kind, name, entity }));
    }
    Ok(holders)
}

pub async fn delete(store: &Store, name: &str) -> Result<()> {
    refuse_built_in(name)?;
    let mut txn = store.begin();
    loop {
        registry::read::<ManagedPolicy>(&mut txn, Policy, name).await?;
        registry::serialize(&mut txn).await?;
        let holders = holders(store).await?;
        if let Some(PolicyHolder { kind, name: holder, .. }) =
            holders.iter().find(|it| it.entity.attached.contains(name))
        {
            return Err(in_use(format!(
                "the policy {name} is attached to the {kind} {holder}: detach it first"
            )));
        }
        txn.writes.delete(Policy.key(name));
        if txn.commit().await? {
            return Ok(());
        }
    }
}
