//! The key that signs the actions of the admin pages, so that no secret leaves the browser.
//!
//! The key is derived from the admin token or from an S3 secret key, and cannot sign S3 requests.
//! `master/assets/actions.js` derives it in the same way.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use ring::{
    digest::{SHA256, SHA256_OUTPUT_LEN, digest},
    hmac,
};

/// The HMAC key that signs and verifies the actions of the admin pages, derived from one secret.
#[derive(Clone, Copy)]
pub struct AdminKey([u8; SHA256_OUTPUT_LEN]);

impl AdminKey {
    /// Derives the key from an admin token or an S3 secret key.
    pub fn derive(secret: &str) -> Self {
        let mut key = [0; SHA256_OUTPUT_LEN];
        key.copy_from_slice(digest(&SHA256, format!("dulse-admin:{secret}").as_bytes()).as_ref());
        Self(key)
    }

    /// The string to sign for a request with this body, at this Unix time.
    pub fn string_to_sign(at_secs: u64, body: &[u8]) -> String {
        format!("{at_secs}\n{}", STANDARD.encode(digest(&SHA256, body)))
    }

    /// The HMAC-SHA256 of `text`, in base64.
    pub fn sign(&self, text: &str) -> String {
        STANDARD.encode(hmac::sign(&self.hmac_key(), text.as_bytes()))
    }

    /// Whether `signature` is this key's signature of `text`. Compares in constant time.
    pub fn verifies(&self, text: &str, signature: &str) -> bool {
        let tag = STANDARD.decode(signature);
        tag.is_ok_and(|tag| hmac::verify(&self.hmac_key(), text.as_bytes(), &tag).is_ok())
    }

    /// Whether this key was derived from `secret`. Compares in constant time.
    pub fn is_derived_from(&self, secret: &str) -> bool {
        self.verifies("", &Self::derive(secret).sign(""))
    }

    fn hmac_key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &self.0)
    }
}

impl fmt::Debug for AdminKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AdminKey")
    }
}
