//! Compares a managed policy, group or role with its declaration, and applies the differences.

use dulse_s3_store::{
    auth::{
        entities, group_mapping,
        identities::Identities,
        managed_policies,
        policy::trust::TrustPolicy,
        registry::{self, GROUPS_CLAIM_TAG, check_name, invalid},
        roles::{self, RoleChange},
    },
    error::{Error, Result},
    metadata::{
        access::{
            generations::PrincipalBindings,
            identity::{
                self, Entity,
                IdentityKind::{Group, Role},
            },
        },
        rows::Tags,
        store::Store,
    },
};

use super::{
    declared::{Declaration, DeclaredGroup, DeclaredPolicy, DeclaredRole},
    diff::{self, Settings},
    entity::{DeclaredAccess, EntryPlan, applicable_labels},
};

pub(super) fn creation() -> EntryPlan {
    (vec!["create"], Vec::new())
}

/// Sets the tag `key` to the declared value. An empty string removes the tag, and None leaves it
/// unchanged.
pub(super) fn set_tag(tags: &mut Tags, key: &str, declared: Option<&String>) {
    match declared {
        Some(text) if text.is_empty() => _ = tags.remove(key),
        Some(text) => _ = tags.insert(key.to_owned(), text.clone()),
        None => {}
    }
}

impl DeclaredPolicy {
    pub(super) async fn plan(&self, store: &Store) -> Result<EntryPlan> {
        let stored = managed_policies::find(store, &self.name).await?;
        let dialect = stored.as_ref().map(|policy| policy.dialect).unwrap_or_default();
        managed_policies::check(&self.name, &self.document, dialect)?;
        let Some(stored) = stored else { return Ok(creation()) };
        Ok((
            applicable_labels([(stored.document != self.document, "set document")]).collect(),
            Vec::new(),
        ))
    }

    pub(super) async fn diff(&self, store: &Store) -> Result<Vec<String>> {
        let stored = managed_policies::require(store, &self.name).await?;
        Ok(Settings::of_policy(&stored.document).diff(&Settings::of_policy(&self.document)))
    }

    pub(super) async fn apply(&self, store: &Store) -> Result<()> {
        managed_policies::put(store, &self.name, &self.document, None).await
    }
}

impl DeclaredGroup {
    fn access(&self) -> DeclaredAccess<'_> {
        DeclaredAccess {
            policies: &self.policies,
            managed_policies: &self.managed_policies,
            groups: &None,
        }
    }

    pub(super) async fn plan(&self, store: &Store, all: &Declaration) -> Result<EntryPlan> {
        check_name(Group, &self.name)?;
        let stored = identity::find::<Entity>(store.catalog(), Group, &self.name).await?;
        let plan =
            self.access().plan(store, all, Group, &stored.clone().unwrap_or_default()).await?;
        Ok(if stored.is_some() { plan } else { creation() })
    }

    pub(super) async fn diff(&self, store: &Store) -> Result<Vec<String>> {
        let set = |group: &mut Entity| {
            self.access().set(group);
            Ok(())
        };
        diff::of_entity(store, Group, &self.name, set).await
    }

    pub(super) async fn apply(&self, store: &Store) -> Result<()> {
        if identity::find::<Entity>(store.catalog(), Group, &self.name).await?.is_none() {
            let mut group = entities::blank(store);
            self.access().set(&mut group);
            return entities::create_group(store, &self.name, &group).await;
        }
        let set = |group: &mut Entity| {
            self.access().set(group);
            Ok(())
        };
        entities::edit(store, Group, &self.name, set).await
    }
}

impl DeclaredRole {
    fn access(&self) -> DeclaredAccess<'_> {
        DeclaredAccess {
            policies: &self.policies,
            managed_policies: &self.managed_policies,
            groups: &None,
        }
    }

    fn settings(&self) -> RoleChange<'_> {
        let max_session_secs = self.max_session.map(|duration| duration.as_secs());
        RoleChange { trust: self.trust.as_deref(), max_session_secs, description: None }
    }

    fn set(&self, role: &mut Entity, bindings: &PrincipalBindings) {
        self.access().set(role);
        set_tag(&mut role.tags, GROUPS_CLAIM_TAG, self.groups_claim.as_ref());
        self.group_mapping.iter().for_each(|mapping| group_mapping::replace(role, mapping));
        role.role.iter_mut().for_each(|settings| self.settings().apply(settings, bindings));
    }

    pub(super) async fn plan(
        &self,
        store: &Store,
        identities: &Identities,
        all: &Declaration,
    ) -> Result<EntryPlan> {
        check_name(Role, &self.name)?;
        self.settings().check()?;
        if let Some(text) = &self.trust {
            let trust = TrustPolicy::parse(text).map_err(Error::MalformedPolicy)?;
            for user in
                trust.denied_users().filter(|name| all.users.iter().all(|it| it.name != *name))
            {
                identities.require_denied_user(store, user).await?;
            }
        }
        let found = identity::find::<Entity>(store.catalog(), Role, &self.name).await?;
        let stored = found.clone().unwrap_or_default();
        let (mut changes, mut undeclared) = self.access().plan(store, all, Role, &stored).await?;
        let mut wanted = stored.clone();
        self.set(&mut wanted, &self.settings().bindings(store).await?);
        registry::check_tags(Role, &wanted.tags)?;
        if let Some(mapping) = &self.group_mapping {
            for name in
                mapping.values().filter(|name| all.groups.iter().all(|it| it.name != **name))
            {
                registry::require::<Entity>(store, Group, name).await?;
            }
        } else if !group_mapping::of(&stored).is_empty() {
            undeclared.push("group mapping".to_owned());
        }

        if found.is_none() {
            return self
                .trust
                .as_ref()
                .map(|_| creation())
                .ok_or_else(|| invalid("a new role needs a trust policy".to_owned()));
        }
        let settings = [
            (wanted.role != stored.role, "set trust or sessions"),
            (
                wanted.tags.get(GROUPS_CLAIM_TAG) != stored.tags.get(GROUPS_CLAIM_TAG),
                "set groups claim",
            ),
            (group_mapping::of(&wanted) != group_mapping::of(&stored), "set group mapping"),
        ];
        changes.extend(applicable_labels(settings));
        Ok((changes, undeclared))
    }

    pub(super) async fn apply(&self, store: &Store) -> Result<()> {
        let bindings = self.settings().bindings(store).await?;
        if identity::find::<Entity>(store.catalog(), Role, &self.name).await?.is_none() {
            let mut role = entities::blank(store);
            self.set(&mut role, &bindings);
            return roles::create(store, &self.name, role, self.settings()).await.map(drop);
        }
        let set = |role: &mut Entity| {
            self.set(role, &bindings);
            Ok(())
        };
        entities::edit(store, Role, &self.name, set).await
    }

    pub(super) async fn diff(&self, store: &Store) -> Result<Vec<String>> {
        let bindings = self.settings().bindings(store).await?;
        let set = |role: &mut Entity| {
            self.set(role, &bindings);
            Ok(())
        };
        diff::of_entity(store, Role, &self.name, set).await
    }

    pub(super) async fn notices(&self, store: &Store) -> Result<Vec<String>> {
        let stored = identity::find::<Entity>(store.catalog(), Role, &self.name).await?;
        Ok(stored.as_ref().map(roles::notices).unwrap_or_default())
    }
}
