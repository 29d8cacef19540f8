//! Creating roles, and changing the settings that are specific to roles.

use std::ops::RangeInclusive;

use super::{
    entities, group_mapping,
    policy::trust::TrustPolicy,
    registry::{self, check_description, check_name, invalid},
};
use crate::{
    error::{Error, Result},
    metadata::{
        access::{
            generations::PrincipalBindings,
            identity::{Entity, IdentityKind::Role, RoleSettings},
        },
        encryption::secret_keys::{Owner, StoredSecret},
        store::Store,
    },
};

/// The allowed range for a role's maximum session duration, as on AWS. The lower bound is the
/// default.
pub const MAX_SESSION_SECS: RangeInclusive<u64> = 3_600..=43_200;

/// The settings to apply to a role. A setting that is `None` stays unchanged, or gets its default
/// in a new role.
#[derive(Clone, Copy, Default)]
pub struct RoleChange<'a> {
    pub trust: Option<&'a str>,
    pub max_session_secs: Option<u64>,
    pub description: Option<&'a str>,
}

impl RoleChange<'_> {
    pub fn check(self) -> Result<()> {
        self.trust.map(TrustPolicy::parse_new).transpose().map_err(Error::MalformedPolicy)?;
        if self.max_session_secs.is_some_and(|secs| !MAX_SESSION_SECS.contains(&secs)) {
            return Err(invalid(
                "a role's longest session must be between 1 and 12 hours".to_owned(),
            ));
        }
        check_description(self.description.unwrap_or_default())
    }

    /// Binds the principal names in the new trust policy to their current principal generations.
    pub async fn bindings(self, store: &Store) -> Result<PrincipalBindings> {
        let trust =
            self.trust.map(TrustPolicy::parse).transpose().map_err(Error::MalformedPolicy)?;
        PrincipalBindings::read(
            store.catalog(),
            trust.iter().flat_map(TrustPolicy::principals).collect(),
        )
        .await
    }

    pub fn apply(self, settings: &mut RoleSettings, bindings: &PrincipalBindings) {
        if let Some(trust) = self.trust {
            trust.clone_into(&mut settings.trust);
            settings.bindings.clone_from(bindings);
        }
        if let Some(description) = self.description {
            description.clone_into(&mut settings.description);
        }
        settings.max_session_secs = self.max_session_secs.unwrap_or(settings.max_session_secs);
    }
}

pub fn settings_of<'a>(name: &str, role: &'a Entity) -> Result<&'a RoleSettings> {
    role.role.as_ref().ok_or_else(|| Error::Corrupt(format!("the role {name} has no trust policy")))
}

pub(crate) fn trust_policy(name: &str, role: &Entity) -> Result<TrustPolicy> {
    let RoleSettings { trust, bindings, .. } = settings_of(name, role)?;
    let policy = TrustPolicy::parse(trust).map(|policy| policy.bound_to(bindings.clone()));
    policy.map_err(|cause| Error::Corrupt(format!("invalid trust policy of role {name}: {cause}")))
}

/// Returns warnings about a stored role, each saying what an administrator should change.
pub fn notices(role: &Entity) -> Vec<String> {
    let fault = role.role.as_ref().and_then(|it| TrustPolicy::parse_new(&it.trust).err());
    let of_trust = fault.map(|cause| format!("replace its trust policy: {cause}"));
    of_trust.into_iter().chain(group_mapping::notice(role).map(str::to_owned)).collect()
}

/// Creates a role from `role` and `settings`, and returns it as stored.
pub async fn create(
    store: &Store,
    name: &str,
    mut role: Entity,
    settings: RoleChange<'_>,
) -> Result<Entity> {
    check_name(Role, name)?;
    settings.check()?;
    let trust =
        settings.trust.ok_or_else(|| invalid("a new role needs a trust policy".to_owned()))?;
    let secret = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
    let mut txn = store.begin();
    loop {
        registry::reserve(store, &mut txn, Role, name).await?;
        role.role = Some(RoleSettings {
            trust: trust.to_owned(),
            max_session_secs: settings.max_session_secs.unwrap_or(*MAX_SESSION_SECS.start()),
            description: settings.description.unwrap_or_default().to_owned(),
            secret: StoredSecret::new(&mut txn, &store.keyring, Owner::Role(name), &secret).await?,
            bindings: settings.bindings(store).await?,
            maps_groups: false,
        });
        entities::stage(&mut txn, (Role, name), &Entity::default(), &role).await?;
        let staged = txn.writes.staged(&Role.key(name))?;
        if txn.commit().await? {
            return Ok(staged.unwrap_or(role));
        }
    }
}

/// Changes a role's settings, and returns the changed role.
pub async fn update(store: &Store, name: &str, change: RoleChange<'_>) -> Result<Entity> {
    change.check()?;
    let bindings = change.bindings(store).await?;
    let apply = |role: &mut Entity| {
        let mut bindings = bindings.clone();
        if let Some(text) = change.trust
            && text != settings_of(name, role)?.trust
            && let (Ok(new), Ok(old)) = (TrustPolicy::parse(text), trust_policy(name, role))
        {
            new.keep_bindings_of(&old, &mut bindings);
        }
        role.role.iter_mut().for_each(|settings| change.apply(settings, &bindings));
        Ok(role.clone())
    };
    entities::edit(store, Role, name, apply).await
}
