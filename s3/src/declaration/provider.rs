//! Compares an OpenID Connect provider with its declaration, and applies the differences.

use dulse_s3_store::{
    auth::{
        providers,
        registry::{self, CONSOLE_TAGS, invalid},
    },
    error::Result,
    metadata::{
        access::identity::{
            self, Entity,
            IdentityKind::{self, Role},
            PolicyClaim, Provider,
        },
        store::Store,
    },
};

use super::{
    declared::{Declaration, DeclaredProvider, DeclaredRole},
    diff::Settings,
    entity::{EntryPlan, applicable_labels},
    identities::{creation, set_tag},
};

impl DeclaredProvider {
    /// Returns the declared policy claim, if any. Its role must be stored or be one of the declared
    /// `roles`, which may not exist yet.
    async fn wanted_claim(
        &self,
        store: &Store,
        roles: &[DeclaredRole],
    ) -> Result<Option<PolicyClaim>> {
        let (name, role) = match (self.policy_claim.as_deref(), self.policy_role.as_deref()) {
            (None, None) | (Some(""), _) => return Ok(None),
            (Some(name), Some(role)) => (name.to_owned(), role.to_owned()),
            _ => {
                return Err(invalid(
                    "policy-claim and policy-role must be set together".to_owned(),
                ));
            }
        };
        let role_id = match identity::find::<Entity>(store.catalog(), Role, &role).await? {
            Some(stored) => stored.id,
            None if roles.iter().any(|it| it.name == role) => 0,
            None => return Err(registry::missing(Role, &role)),
        };
        Ok(Some(PolicyClaim { name, role, role_id }))
    }

    fn set(&self, provider: &mut Provider, claim: Option<PolicyClaim>) {
        if self.policy_claim.is_some() {
            provider.policy_claim = claim;
        }
        self.audiences.iter().for_each(|audiences| provider.audiences.clone_from(audiences));
        for (setting, declared) in
            [(&mut provider.certificates, &self.certificates), (&mut provider.keys, &self.keys)]
        {
            if let Some(text) = declared {
                *setting = Some(text.clone()).filter(|text| !text.is_empty());
            }
        }
        for (tag, declared) in
            CONSOLE_TAGS.into_iter().zip([&self.console_client_id, &self.console_role])
        {
            set_tag(&mut provider.tags, tag, declared.as_ref());
        }
    }

    async fn stored(&self, store: &Store) -> Result<Option<Provider>> {
        let name = providers::name_of(&self.url)?;
        match identity::find::<Provider>(store.catalog(), IdentityKind::Provider, name).await? {
            Some(other) if other.url != self.url => {
                Err(registry::taken(IdentityKind::Provider, &other.url))
            }
            stored => Ok(stored),
        }
    }

    pub(super) async fn plan(&self, store: &Store, all: &Declaration) -> Result<EntryPlan> {
        let stored = self.stored(store).await?;
        let mut wanted = stored.clone().unwrap_or_default();
        self.set(&mut wanted, self.wanted_claim(store, &all.roles).await?);
        providers::check(&wanted)?;
        if wanted.audiences.is_empty() {
            return Err(invalid("a provider needs an audience".to_owned()));
        }
        match CONSOLE_TAGS.map(|tag| wanted.tags.get(tag)) {
            [Some(_), Some(role)] if all.roles.iter().all(|it| it.name != *role) => {
                registry::require::<Entity>(store, Role, role).await?;
            }
            [Some(_), None] | [None, Some(_)] => {
                return Err(invalid("the console needs both a client id and a role".to_owned()));
            }
            _ => {}
        }
        let Some(stored) = stored else { return Ok(creation()) };
        providers::check_rotation(&stored, &wanted)?;
        let keeps_claim = self.policy_claim.is_none() && stored.policy_claim.is_some();
        let undeclared = keeps_claim.then(|| "policy claim".to_owned());
        Ok((
            applicable_labels([(wanted != stored, "update")]).collect(),
            Vec::from_iter(undeclared),
        ))
    }

    pub(super) async fn diff(&self, store: &Store, all: &Declaration) -> Result<Vec<String>> {
        let mut provider = self.stored(store).await?.unwrap_or_default();
        let old = Settings::of_provider(&provider);
        self.set(&mut provider, self.wanted_claim(store, &all.roles).await?);
        Ok(old.diff(&Settings::of_provider(&provider)))
    }

    pub(super) async fn apply(&self, store: &Store) -> Result<()> {
        let claim = self.wanted_claim(store, &[]).await?;
        if self.stored(store).await?.is_some() {
            return providers::edit(store, providers::name_of(&self.url)?, |provider| {
                self.set(provider, claim.clone())
            })
            .await;
        }
        let mut provider = providers::draft(store, &self.url);
        self.set(&mut provider, claim);
        providers::create(store, &provider).await
    }
}
