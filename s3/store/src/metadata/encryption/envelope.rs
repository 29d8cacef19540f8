//! The data key of an object or upload, which is stored only wrapped by a master key or the
//! customer's key.
//!
//! The wrapping is bound to the bucket and the object key, so the data cannot be served under
//! another name.

use serde::{Deserialize, Serialize};

use super::{
    key_file::{DEFAULT_MASTER_KEY, KeyVersion},
    keyring::Keyring,
    secret::{Blob, Purpose, Secret, random_bytes},
};
use crate::{
    error::{Error, Result},
    metadata::keys::ObjectPath,
};

/// The encryption that a request or a bucket asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Sse {
    S3,
    /// SSE-KMS, with the name of a master key.
    Kms(String),
    Customer(Secret),
}

/// How an object or an upload is encrypted. The serialized names are a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Envelope {
    pub wrapped_by: Wrapping,
    pub data_key: Blob,
    /// The object's ETag and checksums, encrypted with the data key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digests: Option<Blob>,
    /// The HMAC that authenticates the part table of a multipart object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) part_table_tag: Option<Blob>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Wrapping {
    S3(KeyVersion),
    Kms(KeyVersion),
    Customer,
}

/// How one upload of a part is encrypted. The serialized names are a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartEnvelope {
    pub salt: Blob,
    /// The part's ETag and checksums, encrypted with the upload's data key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digests: Option<Blob>,
}

/// An unwrapped data key.
#[derive(Clone, Debug)]
pub struct DataKey {
    pub secret: Secret,
    pub is_customers: bool,
}

impl Sse {
    pub fn customer_key(&self) -> Option<&Secret> {
        match self {
            Self::Customer(key) => Some(key),
            Self::S3 | Self::Kms(_) => None,
        }
    }

    /// Returns the key that wraps new data keys in this mode, and how the envelope identifies it.
    pub fn wrapping_key(&self, keyring: &Keyring) -> Result<(Wrapping, Secret)> {
        match self {
            Self::S3 => keyring
                .active(DEFAULT_MASTER_KEY)
                .map(|(version, secret)| (Wrapping::S3(version), secret)),
            Self::Kms(name) => {
                keyring.active(name).map(|(version, secret)| (Wrapping::Kms(version), secret))
            }
            Self::Customer(key) => Ok((Wrapping::Customer, key.clone())),
        }
    }
}

impl DataKey {
    /// Derives the HMAC key for a multipart object's part table. That key can decrypt nothing.
    pub(crate) fn part_table_key(&self) -> Result<Blob> {
        Ok(Blob(self.secret.derive(Purpose::PartTable, &[], &[])?.0.to_vec()))
    }
}

impl Envelope {
    /// Generates a random data key, and returns it with the envelope that stores it wrapped.
    pub(crate) fn new(
        keyring: &Keyring,
        path: ObjectPath<'_>,
        sse: &Sse,
    ) -> Result<(Self, DataKey)> {
        let (wrapped_by, wrapping_key) = sse.wrapping_key(keyring)?;
        let secret = Secret(random_bytes()?);
        let data_key = wrapping_key.seal(Purpose::DataKey, &context(path), &secret.0)?;
        let key = DataKey { secret, is_customers: wrapped_by == Wrapping::Customer };
        Ok((Self { wrapped_by, data_key, digests: None, part_table_tag: None }, key))
    }

    /// Returns the master key version that wraps the data key, or `None` for SSE-C.
    pub fn master_key(&self) -> Option<&KeyVersion> {
        match &self.wrapped_by {
            Wrapping::S3(version) | Wrapping::Kms(version) => Some(version),
            Wrapping::Customer => None,
        }
    }

    /// Returns the encryption mode that would encrypt another object in the same way, or `None` for
    /// SSE-C.
    pub fn managed_mode(&self) -> Option<Sse> {
        match &self.wrapped_by {
            Wrapping::S3(_) => Some(Sse::S3),
            Wrapping::Kms(version) => Some(Sse::Kms(version.name.clone())),
            Wrapping::Customer => None,
        }
    }

    fn open_with(&self, wrapping_key: &Secret, path: ObjectPath<'_>) -> Option<DataKey> {
        let bytes = wrapping_key.open(Purpose::DataKey, &context(path), &self.data_key)?;
        let is_customers = self.wrapped_by == Wrapping::Customer;
        Some(DataKey { secret: Secret(bytes.try_into().ok()?), is_customers })
    }
}

/// Unwraps the data key of an object or upload, or returns `None` if it is not encrypted.
/// `customer_key` must be given for SSE-C, and only then.
pub fn unlock(
    keyring: &Keyring,
    path: ObjectPath<'_>,
    envelope: Option<&Envelope>,
    customer_key: Option<&Secret>,
) -> Result<Option<DataKey>> {
    let not_sse_c = Error::InvalidRequest(
        "the object or upload is not encrypted with SSE-C: omit the customer key",
    );
    let Some(envelope) = envelope else {
        return if customer_key.is_none() { Ok(None) } else { Err(not_sse_c) };
    };
    let key = match (envelope.master_key(), customer_key) {
        (Some(version), None) => envelope
            .open_with(&keyring.secret(version)?, path)
            .ok_or_else(|| Error::Corrupt(format!("the data key of {path} fails authentication"))),
        (Some(_), Some(_)) => Err(not_sse_c),
        (None, Some(key)) => envelope.open_with(key, path).ok_or(Error::InvalidArgument(
            "the SSE-C key is not the one that the object or upload was encrypted with",
        )),
        (None, None) => Err(Error::InvalidRequest(
            "the object or upload is encrypted with SSE-C: send its customer key",
        )),
    };
    key.map(Some)
}

fn context(path: ObjectPath<'_>) -> Vec<u8> {
    [path.bucket, "\0", path.key].concat().into_bytes()
}
