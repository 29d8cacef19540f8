//! The sessions of roles. Like the sessions of [users](super::sessions), they are not stored in the
//! catalog.
//!
//! A session's secret is derived from the role's secret, and from that of the access key that
//! requested it, if any. The token names the role, the provider and the groups together with their
//! ids, so that creating another one of the same name cannot revive a session.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    loading::{self, Memberships, SessionGrants},
    policy::query::RoleSession,
    policy_claim::PolicySelection,
    principals::{Credential, Session},
    registry::{self, over_limit},
    roles::settings_of,
    sessions::{self, MAX_TOKEN_BYTES, ParentId},
};
use crate::{
    error::Result,
    metadata::{
        access::{
            identity::{self, Entity, IdentityKind, Provider},
            session_salt,
        },
        encryption::secret_keys::Owner,
        store::Store,
    },
};

/// The contents of a role's session token. The serialized names are a stored format for as long as
/// a session lasts.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleClaims {
    pub role: String,
    pub role_id: u64,
    pub session_name: String,
    pub access_key: String,
    pub issued_ms: u64,
    pub expires_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The access key that requested the session, if a key did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent_id: Option<ParentId>,
    /// The name and id of the provider, if the session was requested with an identity token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<(String, u64)>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: Memberships,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, String>,
    /// The managed policies that the identity token's policy claim selected. Written from feature
    /// level 5 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selection: Option<PolicySelection>,
}

/// Formats a role's id as IAM shows it.
pub fn role_id(id: u64) -> String {
    format!("AROA{id:016X}")
}

impl RoleClaims {
    /// Issues the session with a new access key. Returns its credential and its session token.
    pub async fn issue(
        mut self,
        store: &Store,
        parent: Option<&Credential>,
    ) -> Result<(Credential, String)> {
        self.access_key = sessions::access_key(store.random());
        let token = sessions::encode(&self, self.policy.as_deref())?;
        if token.len() > MAX_TOKEN_BYTES {
            return Err(over_limit(format!(
                "the session token would exceed {MAX_TOKEN_BYTES} bytes: use a shorter policy, or fewer groups"
            )));
        }
        session_salt::ensure(store).await?;
        let gone = registry::missing(IdentityKind::Role, &self.role);
        Ok((self.into_credential(store, &token, parent).await?.ok_or(gone)?, token))
    }

    /// Builds the session's credential, or returns `None` if its role or provider no longer exists.
    /// If the token names a parent key, the caller must look it up and pass it as `parent`.
    pub(crate) async fn into_credential(
        self,
        store: &Store,
        token: &str,
        parent: Option<&Credential>,
    ) -> Result<Option<Credential>> {
        // The role's id is not a secret, but checking it first rejects a stranger's token early.
        let role =
            identity::find::<Entity>(store.catalog(), IdentityKind::Role, &self.role).await?;
        let Some(role) = role.filter(|role| role.id == self.role_id) else { return Ok(None) };
        if let Some((name, id)) = &self.provider {
            let provider =
                identity::find::<Provider>(store.catalog(), IdentityKind::Provider, name).await?;
            let admits = |provider: Provider| {
                provider.id == *id
                    && self.selection.as_ref().is_none_or(|it| it.holds(&provider, &role))
            };
            if !provider.is_some_and(admits) {
                return Ok(None);
            }
        }
        let policies = self.selection.map(|it| it.policies).unwrap_or_default();
        let acquired = SessionGrants { groups: self.groups, policies };
        let user = loading::load(store, IdentityKind::Role, &self.role, &acquired).await?;
        let Some((user, salt)) =
            user.filter(|it| it.id == role.id).zip(session_salt::find(store).await?)
        else {
            return Ok(None);
        };
        let Ok(policy) = sessions::parse_policy(self.policy.as_deref()) else { return Ok(None) };
        let secret =
            settings_of(&self.role, &role)?.secret.open(&store.keyring, Owner::Role(&self.role))?;
        // Including the parent's secret revokes the session when that secret changes, or when
        // another key takes its name.
        let secret = secret + parent.map_or("", |parent| &parent.secret_key);
        let session = RoleSession {
            user_id: format!("{}:{}", role_id(role.id), self.session_name),
            name: self.session_name,
            assumed_by: parent.map(|parent| parent.user.name.clone()),
            provider: self.provider.map(|(name, _)| name),
            issued_secs: self.issued_ms / 1_000,
            claims: self.claims,
        };
        Ok(Some(Credential {
            access_key: self.access_key,
            secret_key: sessions::secret_key(&salt, &secret, token),
            created_ms: None,
            expires_ms: Some(self.expires_ms),
            user: Arc::new(user),
            key_policy: None,
            session: Some(Session { policy, role: Some(session) }),
        }))
    }
}
