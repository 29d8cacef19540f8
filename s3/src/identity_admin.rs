//! The operator's interface to groups, roles, managed policies and providers. [`AccessAdmin::apply`] creates them.

use dulse_catalog::Problem;
use dulse_s3_gateway::import::ImportSource;
use dulse_s3_store::{
    auth::{
        accounts,
        entities::{self, Dependents},
        managed_policies,
        policy::arn::iam_arn,
        providers,
        registry::{self, invalid},
        roles,
        service_accounts::IfUserExists,
    },
    error::Result,
    metadata::access::identity::{Entity, IdentityKind, ManagedPolicy, Provider},
};
use serde_json::{Value, json};

use crate::{access_admin::AccessAdmin, user_import};

impl AccessAdmin {
    /// Lists all identities of one kind, sorted by name. Each is a JSON object with its `name`,
    /// `arn` and settings.
    pub async fn identities(&self, kind: IdentityKind) -> Result<Vec<Value>, Problem> {
        let described: Vec<(String, Value)> = match kind {
            IdentityKind::Policy => {
                let policies = managed_policies::all(&self.0).await?.into_iter();
                let describe = |it: ManagedPolicy| json!({"is_built_in": it.id == 0, "dialect": it.dialect, "document": it.document, "tags": it.tags});
                policies.map(|(name, policy)| (name, describe(policy))).collect()
            }
            IdentityKind::Provider => {
                let providers = registry::all(&self.0, kind).await?.into_iter();
                providers.map(|(name, provider)| (name, describe_provider(&provider))).collect()
            }
            _ => self.entities(kind).await?,
        };
        let complete = |(name, mut settings): (String, Value)| {
            (settings["arn"], settings["name"]) = (iam_arn(kind, &name).into(), name.into());
            settings
        };
        Ok(described.into_iter().map(complete).collect())
    }

    async fn entities(&self, kind: IdentityKind) -> Result<Vec<(String, Value)>> {
        let users = registry::all::<Entity>(&self.0, IdentityKind::User).await?;
        let describe = |(name, entity): (String, Entity)| {
            let notices = roles::notices(&entity);
            let Entity { policies, attached, tags, is_disabled, role, .. } = entity;
            let mut settings =
                json!({"policies": policies, "managed_policies": attached, "tags": tags});
            match role {
                Some(role) => {
                    (settings["trust"], settings["max_session_secs"]) =
                        (role.trust.into(), role.max_session_secs.into())
                }
                None => settings["is_disabled"] = is_disabled.into(),
            }
            if !notices.is_empty() {
                settings["notices"] = notices.into();
            }
            if kind == IdentityKind::Group {
                let members = users.iter().filter(|(_, user)| user.groups.contains(&name));
                settings["members"] = members.map(|(name, _)| &**name).collect();
            }
            (name, settings)
        };
        Ok(registry::all(&self.0, kind).await?.into_iter().map(describe).collect())
    }

    /// Deletes an identity and its inline policies. Fails for a group that has members, or a
    /// managed policy that is attached. A provider may also be named by its URL.
    pub async fn delete_identity(&self, kind: IdentityKind, name: &str) -> Result<(), Problem> {
        Ok(match kind {
            IdentityKind::User => accounts::delete_user(&self.0, name, Dependents::Delete).await,

            IdentityKind::Policy => managed_policies::delete(&self.0, name).await,
            IdentityKind::Provider => {
                providers::delete(&self.0, providers::name_of(name).unwrap_or(name)).await
            }
            _ => entities::delete(&self.0, kind, name, Dependents::Delete).await,
        }?)
    }

    /// Attaches a managed policy to a user, a group or a role, or detaches it.
    pub async fn set_attached(
        &self,
        kind: IdentityKind,
        name: &str,
        policy: &str,
        is_attached: bool,
    ) -> Result<(), Problem> {
        if !IdentityKind::ENTITIES.contains(&kind) {
            return Err(invalid(format!("a {kind} has no policies")).into());
        }
        if is_attached {
            Ok(entities::attach(&self.0, (kind, name), policy).await?)
        } else {
            Ok(entities::detach(&self.0, (kind, name), policy).await?)
        }
    }

    /// Adds a user to a group, or removes it.
    pub async fn set_member(
        &self,
        group: &str,
        user: &str,
        is_member: bool,
    ) -> Result<(), Problem> {
        Ok(entities::set_member(&self.0, group, user, is_member).await?)
    }

    /// Disables or enables a user or a group.
    pub async fn set_disabled(
        &self,
        kind: IdentityKind,
        name: &str,
        is_disabled: bool,
    ) -> Result<(), Problem> {
        Ok(match kind {
            IdentityKind::User | IdentityKind::Group => {
                entities::set_disabled(&self.0, kind, name, is_disabled).await
            }
            _ => Err(invalid(format!("a {kind} cannot be disabled"))),
        }?)
    }

    /// Copies users, groups, policies and service accounts from MinIO, and calls `report` with a
    /// line for each. Returns how many could not be copied exactly. Existing identities are not
    /// changed.
    pub async fn import_users(
        &self,
        source: &ImportSource,
        mut report: impl FnMut(String) + Send,
    ) -> Result<u64, String> {
        user_import::import(&self.0, source, IfUserExists::Refuse, &mut report).await
    }

    /// Like [`Self::import_users`], but updates the identities that an earlier run copied. Use it
    /// only on a store that has not served requests yet.
    pub async fn import_users_before_cut_over(
        &self,
        source: &ImportSource,
        mut report: impl FnMut(String) + Send,
    ) -> Result<u64, String> {
        user_import::import(&self.0, source, IfUserExists::Update, &mut report).await
    }
}

fn describe_provider(provider: &Provider) -> Value {
    json!({
        "url": provider.url,
        "audiences": provider.audiences,
        "has_own_ca": provider.certificates.is_some(),
        "has_pinned_keys": provider.keys.is_some(),
        "policy_claim": provider.policy_claim.as_ref().map(|claim| &claim.name),
        "policy_role": provider.policy_claim.as_ref().map(|claim| &claim.role),
        "tags": provider.tags,
    })
}
