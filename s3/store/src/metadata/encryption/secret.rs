//! 256-bit secrets, and the keys that are derived from them with HKDF-SHA-256.
//!
//! A secret never encrypts anything directly. Each message gets its own derived key, so no key and
//! nonce are ever reused together.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf,
    rand::{SecureRandom, SystemRandom},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::error::{Error, Result};

pub const SECRET_BYTES: usize = 32;

/// The random value that makes a derived key unique.
pub(crate) type Salt = [u8; 32];

/// A master key, a customer's key or a data key.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub [u8; SECRET_BYTES]);

/// What a derived key is for. The labels are a stored format.
#[derive(Clone, Copy)]
pub enum Purpose {
    DataKey,
    Digests,
    Fingerprint,
    PartEtag,
    PartTable,
    SecretKey,
    Segments,
}

impl Purpose {
    fn label(self) -> &'static [u8] {
        match self {
            Self::DataKey => b"dulse data key\0",
            Self::Digests => b"dulse digests\0",
            Self::Fingerprint => b"dulse fingerprint\0",
            Self::PartEtag => b"dulse part etag\0",
            Self::PartTable => b"dulse part table\0",
            Self::SecretKey => b"dulse secret key\0",
            Self::Segments => b"dulse segments\0",
        }
    }
}

/// Bytes that a row stores in base64.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Blob(pub Vec<u8>);

pub(crate) fn random_bytes() -> Result<[u8; 32]> {
    let mut bytes = [0; 32];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| Error::internal("the operating system provides no random numbers"))?;
    Ok(bytes)
}

impl Secret {
    pub(crate) fn derive(&self, purpose: Purpose, salt: &[u8], context: &[u8]) -> Result<Self> {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0);
        let info = [purpose.label(), context];
        let mut derived = [0; SECRET_BYTES];
        let expanded = extracted.expand(&info, hkdf::HKDF_SHA256);
        expanded.and_then(|key| key.fill(&mut derived)).map_err(Error::internal)?;
        Ok(Self(derived))
    }

    pub(crate) fn cipher(
        &self,
        purpose: Purpose,
        salt: &[u8],
        context: &[u8],
    ) -> Result<LessSafeKey> {
        let key = UnboundKey::new(&AES_256_GCM, &self.derive(purpose, salt, context)?.0);
        Ok(LessSafeKey::new(key.map_err(Error::internal)?))
    }

    /// Encrypts a short message, and returns a random salt followed by the ciphertext and its tag.
    pub fn seal(&self, purpose: Purpose, context: &[u8], message: &[u8]) -> Result<Blob> {
        let salt = random_bytes()?;
        let mut sealed = message.to_vec();
        self.cipher(purpose, &salt, context)?
            .seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut sealed)
            .map_err(Error::internal)?;
        Ok(Blob([&salt[..], &sealed].concat()))
    }

    /// Decrypts a message from `seal`. Returns `None` unless it is intact and was encrypted with
    /// this secret, purpose and context.
    pub fn open(&self, purpose: Purpose, context: &[u8], sealed: &Blob) -> Option<Vec<u8>> {
        let (salt, ciphertext) = sealed.0.split_at_checked(size_of::<Salt>())?;
        let cipher = self.cipher(purpose, salt, context).ok()?;
        let mut message = ciphertext.to_vec();
        let len = cipher.open_in_place(only_nonce(), Aad::empty(), &mut message).ok()?.len();
        message.truncate(len);
        Some(message)
    }
}

/// Returns the zero nonce, which is safe only for a key that encrypts a single message.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BASE64.decode(String::deserialize(deserializer)?).map(Self).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_message_opens_only_unaltered_and_with_its_secret_purpose_and_context() {
        let secret = Secret([1; 32]);
        let sealed = secret.seal(Purpose::DataKey, b"here", b"message").unwrap();
        assert_eq!(secret.open(Purpose::DataKey, b"here", &sealed).unwrap(), b"message");
        let again = secret.seal(Purpose::DataKey, b"here", b"message").unwrap();
        assert_ne!(again.0[32..], sealed.0[32..]);

        assert_eq!(Secret([2; 32]).open(Purpose::DataKey, b"here", &sealed), None);
        assert_eq!(secret.open(Purpose::Digests, b"here", &sealed), None);
        assert_eq!(secret.open(Purpose::DataKey, b"there", &sealed), None);
        for index in 0..sealed.0.len() {
            let mut altered = sealed.clone();
            altered.0[index] ^= 1;
            assert_eq!(secret.open(Purpose::DataKey, b"here", &altered), None);
            let truncated = Blob(sealed.0[..index].to_vec());
            assert_eq!(secret.open(Purpose::DataKey, b"here", &truncated), None);
        }
    }
}
