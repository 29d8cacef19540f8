//! One authenticated request of MinIO's admin API, and the forms of its response.

use dulse_s3_gateway::api::errors::{S3Error, S3Result, s3_error};
use dulse_s3_store::{
    auth::{authorize::Resource, policy::action::Action},
    error::{AccountFault, Error},
    metadata::{
        access::identity::{Entity, IdentityKind},
        store::Store,
    },
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::cipher;
use crate::accounts::Call;

/// MinIO's error code for a missing user. The next three constants are those for a group, a policy
/// and a key.
pub(super) const USER: &str = "XMinioAdminNoSuchUser";
pub(super) const GROUP: &str = "XMinioAdminNoSuchGroup";
pub(super) const POLICY: &str = "XMinioAdminNoSuchPolicy";
pub(super) const KEY: &str = "XMinioAdminNoSuchAccessKey";

/// Allows only one decryption at a time, because Argon2 takes 64 MiB.
static DECRYPTION: Semaphore = Semaphore::const_new(1);

pub(super) struct Request<'a> {
    pub(super) call: Call<'a>,
    pub(super) body: Vec<u8>,
}

pub(super) enum Reply {
    Empty,
    NoContent,
    /// Tells `mc` that a setting is in effect without a restart.
    Applied,
    Json(Value),
    Encrypted(Value),
}

/// Whether a user, group or key is enabled. Users and groups spell it `enabled` or `disabled`, and
/// keys also `on` or `off`.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    #[serde(alias = "on")]
    Enabled,
    #[serde(alias = "off")]
    Disabled,
}

pub(super) fn status_word(is_disabled: bool) -> &'static str {
    if is_disabled { "disabled" } else { "enabled" }
}

/// Returns an error converter that gives a "not found" error MinIO's error `code`.
pub(super) fn missing_as(code: &'static str) -> impl Fn(Error) -> S3Error {
    move |error| match error {
        Error::Account(AccountFault::NotFound, _) => {
            S3Error::from(error).with_element("Code", code)
        }
        error => error.into(),
    }
}

impl Request<'_> {
    pub(super) fn store(&self) -> &Store {
        self.call.store()
    }

    /// All values of a query parameter that may be repeated.
    pub(super) fn all(&self, parameter: &str) -> Vec<&str> {
        self.call
            .head
            .query
            .pairs()
            .filter(|(name, _)| *name == parameter)
            .map(|(_, value)| value)
            .collect()
    }

    pub(super) fn one(&self, parameter: &str) -> S3Result<&str> {
        match self.all(parameter)[..] {
            [value] => Ok(value),
            _ => Err(s3_error!(ValidationError, "the parameter {parameter} is required once")),
        }
    }

    pub(super) fn status(&self) -> S3Result<Status> {
        serde_json::from_value(self.one("status")?.into())
            .map_err(|_| s3_error!(ValidationError, "status must be enabled or disabled"))
    }

    pub(super) fn require(&self, action: Action, kind: IdentityKind, name: &str) -> S3Result<()> {
        self.call.require(action, Resource::identity(kind, name))
    }

    /// Refuses a caller who may not perform `action` on any identity at all. Call this before the
    /// costly decryption of a body that names the identity.
    pub(super) fn require_for_some(&self, action: Action, kind: IdentityKind) -> S3Result<()> {
        let mut policies = self.call.principal.user().into_iter().flat_map(|user| &user.policies);
        if policies.any(|held| held.may_grant && held.policy.may_allow(action)) {
            Ok(())
        } else {
            self.require(action, kind, "*")
        }
    }

    /// Fails if a policy explicitly denies `action` on `user`. Use it for a command's side effect,
    /// which needs no Allow of its own.
    pub(super) fn refuse_denied(&self, action: Action, user: &str) -> S3Result<()> {
        self.call.require_unless_unmentioned(action, Resource::user(user))
    }

    /// Looks up a user by name. None if there is no such user.
    pub(super) async fn find_user(&self, name: &str) -> S3Result<Option<Entity>> {
        match self.call.entity(IdentityKind::User, name).await {
            Err(Error::Account(AccountFault::NotFound, _)) => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    pub(super) fn secret_key(&self) -> &str {
        self.call.principal.credential().map_or("", |credential| &credential.secret_key)
    }

    /// Decrypts the body and parses it as JSON. Decryption is expensive, so authorize the caller
    /// first.
    pub(super) async fn decrypted<T: DeserializeOwned>(&self) -> S3Result<T> {
        parse(&self.plaintext().await?)
    }

    /// Like [`Self::decrypted`], for a body that is not JSON.
    pub(super) async fn plaintext(&self) -> S3Result<Vec<u8>> {
        let password = self.secret_key().to_owned();
        let body = self.body.clone();
        let permit = DECRYPTION.acquire().await.map_err(Error::internal)?;
        let opening = spawn_blocking(move || {
            // The decryption continues if the client disconnects, so it keeps the permit.
            let _permit = permit;
            cipher::open(&password, &body)
        });
        let opened = opening.await.map_err(Error::internal)?;
        opened.ok_or_else(|| {
            s3_error!(ValidationError, "the body is not encrypted with the caller's secret key")
        })
    }
}

/// Parses a JSON body. The error omits the parser's message, which may quote a secret, unless that
/// message is about a field's name.
pub(super) fn parse<T: DeserializeOwned>(json: &[u8]) -> S3Result<T> {
    serde_json::from_slice(json).map_err(|error| {
        let message = error.to_string();
        // serde_json tells these two from other errors in the data only by its message.
        if message.starts_with("unknown field") || message.starts_with("missing field") {
            s3_error!(ValidationError, "invalid request: {message}")
        } else {
            s3_error!(
                ValidationError,
                "invalid request: unexpected JSON at column {}",
                error.column()
            )
        }
    })
}
