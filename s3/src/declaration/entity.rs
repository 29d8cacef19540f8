//! The settings that declared users, groups and roles share: inline policies, managed policies and
//! groups.

use std::collections::{BTreeMap, BTreeSet};

use dulse_s3_store::{
    auth::{admission, entities, managed_policies, registry},
    error::Result,
    metadata::{
        access::identity::{Entity, IdentityKind},
        store::Store,
    },
};

use super::declared::Declaration;

/// The changes that applying an entry would make, and the entry's undeclared settings, which are
/// kept.
pub(super) type EntryPlan = (Vec<&'static str>, Vec<String>);

pub(super) struct DeclaredAccess<'a> {
    pub(super) policies: &'a Option<BTreeMap<String, String>>,
    pub(super) managed_policies: &'a Option<BTreeSet<String>>,
    pub(super) groups: &'a Option<BTreeSet<String>>,
}

impl DeclaredAccess<'_> {
    pub(super) fn set(&self, entity: &mut Entity) {
        self.policies.iter().for_each(|policies| entity.policies.clone_from(policies));
        self.managed_policies.iter().for_each(|names| entity.attached.clone_from(names));
        self.groups.iter().for_each(|names| entity.groups.clone_from(names));
    }

    pub(super) async fn plan(
        &self,
        store: &Store,
        all: &Declaration,
        kind: IdentityKind,
        stored: &Entity,
    ) -> Result<EntryPlan> {
        for text in self.policies.iter().flat_map(BTreeMap::values) {
            admission::for_identity(text)?;
        }
        let mut wanted = stored.clone();
        self.set(&mut wanted);
        entities::check_limits(kind, &wanted)?;
        for name in
            wanted.attached.iter().filter(|name| all.policies.iter().all(|it| it.name != **name))
        {
            managed_policies::require(store, name).await?;
        }
        for name in
            wanted.groups.iter().filter(|name| all.groups.iter().all(|it| it.name != **name))
        {
            registry::require::<Entity>(store, IdentityKind::Group, name).await?;
        }
        let changes = [
            (wanted.policies != stored.policies, "set policies"),
            (wanted.attached != stored.attached, "set managed policies"),
            (wanted.groups != stored.groups, "set groups"),
        ];
        let undeclared = [
            (self.policies.is_none() && !stored.policies.is_empty(), "policies"),
            (self.managed_policies.is_none() && !stored.attached.is_empty(), "managed policies"),
            (self.groups.is_none() && !stored.groups.is_empty(), "groups"),
            (stored.is_disabled, "disabled"),
        ];
        Ok((
            applicable_labels(changes).collect(),
            applicable_labels(undeclared).map(str::to_owned).collect(),
        ))
    }
}

pub(super) fn applicable_labels<const N: usize>(
    cases: [(bool, &'static str); N],
) -> impl Iterator<Item = &'static str> {
    cases.into_iter().filter_map(|(holds, text)| holds.then_some(text))
}
