//! The stored secrets of access keys, targets and roles, which are encrypted with the master key
//! `default` once it is active.
//!
//! A commit that stores a secret is conditional on the row of active versions, so none can store
//! plaintext after the activation.

use serde::{Deserialize, Serialize};

use super::{
    activation::Activations,
    key_file::{DEFAULT_MASTER_KEY, KeyVersion},
    keyring::Keyring,
    secret::{Blob, Purpose},
};
use crate::{
    error::{Error, Result},
    metadata::{keys::Table, transaction::Transaction},
};

/// A secret that is encrypted with a master key. The serialized names are a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SealedSecret {
    pub master_key: KeyVersion,
    secret_key: Blob,
}

impl SealedSecret {
    pub fn new(
        keyring: &Keyring,
        master_key: KeyVersion,
        access_key: &str,
        secret_key: &str,
    ) -> Result<Self> {
        let master = keyring.secret_in_file(&master_key).map_err(explain)?;
        let sealed =
            master.seal(Purpose::SecretKey, access_key.as_bytes(), secret_key.as_bytes())?;
        Ok(Self { master_key, secret_key: sealed })
    }

    pub fn open(&self, keyring: &Keyring, access_key: &str) -> Result<String> {
        let master = keyring.secret(&self.master_key).map_err(explain)?;
        let opened = master.open(Purpose::SecretKey, access_key.as_bytes(), &self.secret_key);
        opened.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(|| {
            Error::Corrupt(format!(
                "the stored secret of access key {access_key} fails authentication: replace the key"
            ))
        })
    }
}

/// A target's token, or a role's secret. The serialized names are a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoredSecret {
    Plain(String),
    Sealed(SealedSecret),
}

/// The name of the target or role that a [`StoredSecret`] belongs to.
#[derive(Clone, Copy)]
pub enum Owner<'a> {
    Target(&'a str),
    Role(&'a str),
}

impl Owner<'_> {
    /// Returns the encryption context that binds a secret to its owner. It contains NUL, which no
    /// access key does, so one kind of secret cannot be passed off as another.
    fn context(self) -> String {
        match self {
            Self::Target(name) => format!("target\0{name}"),
            Self::Role(name) => format!("role\0{name}"),
        }
    }
}

impl StoredSecret {
    /// Prepares a secret for storage, encrypting it if the default master key is active. The
    /// transaction becomes conditional on which version is active.
    pub async fn new(
        txn: &mut Transaction<'_>,
        keyring: &Keyring,
        owner: Owner<'_>,
        text: &str,
    ) -> Result<Self> {
        Ok(match sealing_version(txn).await? {
            Some(version) => {
                Self::Sealed(SealedSecret::new(keyring, version, &owner.context(), text)?)
            }
            None => Self::Plain(text.to_owned()),
        })
    }

    pub fn open(&self, keyring: &Keyring, owner: Owner<'_>) -> Result<String> {
        let opened = match self {
            Self::Plain(text) => return Ok(text.clone()),
            Self::Sealed(sealed) => sealed.open(keyring, &owner.context()),
        };
        opened.map_err(|error| match (error, owner) {
            (Error::Corrupt(_), Owner::Target(name)) => Error::Corrupt(format!(
                "the stored token of target {name} fails authentication: replace the target"
            )),
            (Error::Corrupt(_), Owner::Role(name)) => Error::Corrupt(format!(
                "the stored secret of role {name} fails authentication: delete the role, and create it again"
            )),
            (error, _) => error,
        })
    }

    pub fn master_key(&self) -> Option<&KeyVersion> {
        match self {
            Self::Plain(_) => None,
            Self::Sealed(sealed) => Some(&sealed.master_key),
        }
    }
}

/// Returns the master key version with which new secrets are encrypted, or `None` if the default
/// key is not active yet.
pub async fn sealing_version(txn: &mut Transaction<'_>) -> Result<Option<KeyVersion>> {
    let row = txn.get::<Activations>(Table::MasterKeys.prefix()).await?;
    Ok(row.and_then(|row| row.value.active_version(DEFAULT_MASTER_KEY).cloned()))
}

fn explain(error: Error) -> Error {
    Error::MasterKeyUnavailable(format!("secret keys are stored encrypted, and {error}"))
}
