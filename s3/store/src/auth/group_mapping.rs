//! Maps the groups in an identity token to the local groups that a role's session joins. The
//! mapping is stored in the role's tags.

use std::collections::{BTreeMap, BTreeSet};

use super::registry::{self, GROUPS_CLAIM_TAG, MAPPING_TAG, check_name};
use crate::{
    error::Result,
    metadata::{
        access::identity::{
            Entity,
            IdentityKind::{Group, Role},
        },
        store::Store,
        transaction::Transaction,
    },
};

const DEFAULT_CLAIM: &str = "groups";

/// Returns a role's group mapping, from the provider's group names to local group names.
pub fn of(role: &Entity) -> BTreeMap<&str, &str> {
    role.tags
        .iter()
        .filter_map(|(key, group)| Some((key.strip_prefix(MAPPING_TAG)?, &**group)))
        .collect()
}

pub fn replace(role: &mut Entity, mapping: &BTreeMap<String, String>) {
    role.tags.retain(|key, _| !key.starts_with(MAPPING_TAG));
    role.tags.extend(
        mapping.iter().map(|(theirs, ours)| ([MAPPING_TAG, theirs].concat(), ours.clone())),
    );
    let has_claim = role.tags.contains_key(GROUPS_CLAIM_TAG);
    role.role.iter_mut().for_each(|settings| settings.maps_groups |= has_claim);
}

/// Whether the role's sessions join every local group that has the same name as a group in the
/// token. A role from before feature level 5 does so until it gets a mapping.
fn joins_same_named_groups(role: &Entity) -> bool {
    role.tags.contains_key(GROUPS_CLAIM_TAG) && role.role.as_ref().is_some_and(|it| !it.maps_groups)
}

/// Returns the name of the token claim that lists groups, or `None` if the role does not use
/// groups.
pub(crate) fn claim(role: &Entity) -> Option<&str> {
    let named = role.tags.get(GROUPS_CLAIM_TAG).map(String::as_str);
    named.or_else(|| (!of(role).is_empty()).then_some(DEFAULT_CLAIM))
}

pub(crate) fn joined<'a>(
    role: &'a Entity,
    claimed: impl Iterator<Item = &'a str>,
) -> BTreeSet<&'a str> {
    if joins_same_named_groups(role) {
        // Keycloak sends groups as paths by default, with a leading slash.
        let names = claimed.map(|name| name.strip_prefix('/').unwrap_or(name));
        return names.filter(|name| check_name(Group, name).is_ok()).collect();
    }
    let mapping = of(role);
    claimed.filter_map(|name| mapping.get(name).copied()).collect()
}

fn maps_to(role: &Entity, group: &str) -> bool {
    of(role).into_values().any(|ours| ours == group)
}

/// Whether the role's sessions can join this group.
pub(super) fn reaches(role: &Entity, group: &str) -> bool {
    joins_same_named_groups(role) || maps_to(role, group)
}

/// Fails if any role maps to the group. Call this before deleting a group: otherwise sessions would
/// lose its Deny statements, and could join a later group of the same name.
pub(super) async fn refuse_mapped(store: &Store, group: &str) -> Result<()> {
    let roles = registry::all::<Entity>(store, Role).await?;
    match roles.iter().find(|(_, role)| maps_to(role, group)) {
        Some((role, _)) => Err(registry::in_use(format!(
            "the role {role} maps a provider's group to {group}: remove that mapping first"
        ))),
        None => Ok(()),
    }
}

pub(crate) fn notice(role: &Entity) -> Option<&'static str> {
    if joins_same_named_groups(role) {
        return Some(
            "its sessions join any group that the provider names: limit them with `dulse s3 role set --map-group`",
        );
    }
    (claim(role).is_some() && of(role).is_empty()).then_some(
        "its sessions join no group, because it maps none: see `dulse s3 role set --map-group`",
    )
}

/// Checks and completes the group mapping of a role that is about to be stored. A group that does
/// not exist is refused, because a misspelled name would skip the intended group's Deny statements.
pub(super) async fn stage(
    txn: &mut Transaction<'_>,
    before: &Entity,
    role: &mut Entity,
) -> Result<()> {
    let [old, new] = [before, role].map(|it| BTreeSet::from_iter(of(it).into_values()));
    for group in new.difference(&old) {
        registry::read::<Entity>(txn, Group, group).await?;
    }
    let is_kept = new.is_empty() && joins_same_named_groups(before);
    if claim(role).is_some() && !is_kept {
        role.role.iter_mut().for_each(|settings| settings.maps_groups = true);
    }
    Ok(())
}
