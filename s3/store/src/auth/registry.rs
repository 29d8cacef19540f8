//! What the rows of all identities have in common: names, tags, limits, and a single order of
//! changes.
//!
//! Any change that can add a row or a reference is conditional on the row `I`, and rewrites it. A
//! deletion can therefore scan for references, and a creation can count rows, without an index.

use crate::{
    error::{AccountFault, Error, Result},
    metadata::{
        access::identity::{self, IdentityKind, LastChange},
        codec::RowValue,
        keys::{self, Table},
        rows::Tags,
        store::Store,
        transaction::Transaction,
    },
};

/// The role tag whose value names the token claim that lists groups.
pub const GROUPS_CLAIM_TAG: &str = "dulse:groups-claim";
/// The prefix of the role tags that map groups. The rest of the tag's key is a provider's group,
/// and its value is the local group that members of it join.
pub(crate) const MAPPING_TAG: &str = "dulse:group:";
/// The provider tags that configure console sign-in. The console offers a provider only if it has
/// both.
pub const CONSOLE_TAGS: [&str; 2] = ["dulse:console-client-id", "dulse:console-role"];
/// The maximum number of groups in a cluster. Roles and managed policies each have the same limit.
const MAX_OF_A_KIND: usize = 5_000;
const MAX_TAGS: usize = 20;
/// The maximum number of group mappings per role. They do not count toward the limit on tags.
const MAX_MAPPINGS: usize = 50;
const MAX_TAG_KEY_BYTES: usize = 128;
const MAX_TAG_VALUE_BYTES: usize = 256;
const MAX_DESCRIPTION_BYTES: usize = 1_000;

pub fn invalid(message: String) -> Error {
    Error::Account(AccountFault::InvalidInput, message)
}

pub(crate) fn over_limit(message: String) -> Error {
    Error::Account(AccountFault::OverLimit, message)
}

pub(crate) fn in_use(message: String) -> Error {
    Error::Account(AccountFault::InUse, message)
}

pub fn missing(kind: IdentityKind, name: &str) -> Error {
    Error::Account(AccountFault::NotFound, format!("the {kind} {name:?} does not exist"))
}

pub fn taken(kind: IdentityKind, name: &str) -> Error {
    Error::Account(AccountFault::Exists, format!("the {kind} {name} already exists"))
}

pub fn now_ms(store: &Store) -> u64 {
    store.clock.wall_ns() / 1_000_000
}

/// Fails unless the name is valid under AWS's rules for this kind of identity.
pub fn check_name(kind: IdentityKind, name: &str) -> Result<()> {
    let max_chars = if matches!(kind, IdentityKind::User | IdentityKind::Role) { 64 } else { 128 };
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    if (1..=max_chars).contains(&name.len()) && name.bytes().all(is_valid) {
        return Ok(());
    }
    let rule = format!("use 1 to {max_chars} letters, digits and characters of +=,.@_-");
    Err(invalid(format!("invalid {kind} name {name:?}: {rule}")))
}

/// Fails unless the name is valid under the looser rules for names that come from `mc admin` or a
/// MinIO import.
pub(crate) fn check_minio_name(what: &str, name: &str) -> Result<()> {
    let is_unprintable = |char: char| char.is_control() || "\u{fffe}\u{ffff}".contains(char);
    let is_valid = (1..=identity::MAX_NAME_BYTES).contains(&name.len())
        && name.trim() == name
        && !name.contains(is_unprintable);
    if is_valid {
        return Ok(());
    }
    Err(invalid(format!(
        "{what} must have 1 to {} bytes, no control characters, and no space at either end",
        identity::MAX_NAME_BYTES
    )))
}

/// Fails unless the name is valid under AWS's rules or under MinIO's.
pub(crate) fn check_either_name(kind: IdentityKind, name: &str) -> Result<()> {
    check_name(kind, name).or_else(|_| check_minio_name(&format!("the name of a {kind}"), name))
}

pub(crate) fn check_text(what: &str, text: &str, max_bytes: usize) -> Result<()> {
    let is_unprintable = |char: char| {
        (char.is_control() && !"\t\n\r".contains(char)) || "\u{fffe}\u{ffff}".contains(char)
    };
    if text.len() <= max_bytes && !text.contains(is_unprintable) {
        Ok(())
    } else {
        Err(invalid(format!(
            "{what} can have at most {max_bytes} bytes, and no control characters"
        )))
    }
}

pub(crate) fn check_description(text: &str) -> Result<()> {
    check_text("a description", text, MAX_DESCRIPTION_BYTES)
}

pub fn check_tags(kind: IdentityKind, tags: &Tags) -> Result<()> {
    let (mappings, tags): (Vec<_>, Vec<_>) = tags.iter().partition(|(key, _)| {
        kind == IdentityKind::Role && key.starts_with(MAPPING_TAG) && *key != MAPPING_TAG
    });
    if mappings.len() > MAX_MAPPINGS {
        return Err(over_limit(format!("a role can map at most {MAX_MAPPINGS} groups")));
    }
    for (key, group) in mappings {
        check_text("a provider's group", &key[MAPPING_TAG.len()..], identity::MAX_NAME_BYTES)?;
        check_name(IdentityKind::Group, group)?;
    }
    if tags.len() > MAX_TAGS {
        return Err(over_limit(format!("a {kind} can have at most {MAX_TAGS} tags")));
    }
    let settings: &[&str] = match kind {
        IdentityKind::Role => &[GROUPS_CLAIM_TAG],
        IdentityKind::Provider => &CONSOLE_TAGS,
        _ => &[],
    };
    for (key, value) in tags {
        check_text("a tag's key", key, MAX_TAG_KEY_BYTES)?;
        check_text("a tag's value", value, MAX_TAG_VALUE_BYTES)?;
        if key.is_empty()
            || (key.to_ascii_lowercase().starts_with("dulse:") && !settings.contains(&&**key))
        {
            return Err(invalid(format!("the tag {key:?} is empty, or is no setting of a {kind}")));
        }
    }
    Ok(())
}

/// Makes the transaction conflict with every other one that calls this function. Call it before
/// scanning identities.
pub(crate) async fn serialize(txn: &mut Transaction<'_>) -> Result<()> {
    txn.get::<LastChange>(Table::IdentityChanges.prefix()).await?;
    txn.writes.put(Table::IdentityChanges.prefix(), &LastChange { nonce: rand::random() })
}

/// Records that a role with this name was deleted. AssumeRole would otherwise treat its ARN as a
/// placeholder, and issue a session with the caller's own permissions.
pub(crate) fn mark_role_deleted(txn: &mut Transaction<'_>, name: &str) -> Result<()> {
    txn.writes.put(Table::IdentityChanges.key(name), &LastChange { nonce: 0 })
}

/// Returns the names of all rows of a table, in order.
pub(super) async fn names(store: &Store, table: Table) -> Result<Vec<String>> {
    let mut walk = store.walk(table.prefix()).heads_only().page_size(MAX_OF_A_KIND);
    let mut names = Vec::new();
    while let Some((key, _)) = walk.next_row().await? {
        names.push(keys::name_of(&key).to_owned());
    }
    Ok(names)
}

/// Fails if a group, role, policy or provider of this name exists, or if the cluster has reached
/// its limit for that kind.
pub(crate) async fn reserve(
    store: &Store,
    txn: &mut Transaction<'_>,
    kind: IdentityKind,
    name: &str,
) -> Result<()> {
    serialize(txn).await?;
    let limit = if kind == IdentityKind::Provider { 100 } else { MAX_OF_A_KIND };
    let existing = names(store, kind.table()).await?;
    if existing.iter().any(|other| other == name) {
        return Err(taken(kind, name));
    }
    if existing.len() < limit {
        Ok(())
    } else {
        Err(over_limit(format!("cannot create the {kind}: a cluster can have at most {limit}")))
    }
}

pub async fn require<T: RowValue>(store: &Store, kind: IdentityKind, name: &str) -> Result<T> {
    identity::find(store.catalog(), kind, name).await?.ok_or_else(|| missing(kind, name))
}

/// Like [`require`], but also makes the transaction conditional on the row.
pub(crate) async fn read<T: RowValue>(
    txn: &mut Transaction<'_>,
    kind: IdentityKind,
    name: &str,
) -> Result<T> {
    let row =
        if name.len() <= identity::MAX_NAME_BYTES { txn.get(kind.key(name)).await? } else { None };
    row.map(|row| row.value).ok_or_else(|| missing(kind, name))
}

/// Returns up to `count` identities of one kind in name order, starting at the name `first`.
pub async fn list<T: RowValue>(
    store: &Store,
    kind: IdentityKind,
    first: &str,
    count: usize,
) -> Result<Vec<(String, T)>> {
    let rows = store.walk(kind.table().prefix()).starting_at(kind.key(first)).take(count).await?;
    Ok(rows.into_iter().map(|row| (keys::name_of(&row.key).to_owned(), row.value)).collect())
}

pub async fn all<T: RowValue>(store: &Store, kind: IdentityKind) -> Result<Vec<(String, T)>> {
    list(store, kind, "", usize::MAX).await
}
