//! Parses a provider's public keys from a JWK set (RFC 7517), and verifies signatures with them.
//! This file does no I/O.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use p521::ecdsa::{self, signature::Verifier};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;
use serde_json::Value;

/// The maximum number of keys in a set, because a token without a key id is tried against each of
/// them.
const MAX_KEYS: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Es256,
    Es384,
    Es512,
}

#[derive(Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The algorithm that the key is restricted to, or `None` if the provider does not say.
    algorithm: Option<Algorithm>,
    material: Material,
}

#[derive(Debug)]
enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// An elliptic curve key: its uncompressed point, and the algorithm for its curve.
    Ec(Vec<u8>, Algorithm),
}

#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<Algorithm>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Parses a JWK set. Keys for encryption or for unsupported algorithms are skipped, as the RFC
    /// demands.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        let document: Value = serde_json::from_slice(json).unwrap_or_default();
        let keys = document.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or("the keys must be a JWK set: a JSON object with the list `keys`")?;
        if keys.iter().any(|key| key.get("d").is_some() || key.get("k").is_some()) {
            return Err("the JWK set contains a private key".to_owned());
        }
        let keys: Vec<_> =
            keys.iter().filter_map(|key| Jwk::deserialize(key).ok()?.into_key()).collect();
        match keys.len() {
            1..=MAX_KEYS => Ok(Self(keys)),
            _ => Err(format!(
                "a JWK set must have 1 to {MAX_KEYS} RSA, P-256, P-384 or P-521 keys for signatures"
            )),
        }
    }

    fn candidates(&self, id: Option<&str>) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(move |key| id.is_none() || key.id.as_deref() == id)
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.0
            .iter()
            .any(|key| other.0.iter().any(|it| it.material.bytes() == key.material.bytes()))
    }

    pub fn has(&self, id: Option<&str>) -> bool {
        self.candidates(id).next().is_some()
    }

    pub fn verifies(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let mut keys =
            self.candidates(id).filter(|key| key.algorithm.is_none_or(|it| it == algorithm));
        keys.any(|key| key.material.verifies(algorithm, message, signature))
    }
}

impl Jwk {
    fn into_key(self) -> Option<Key> {
        let bytes = |text: Option<String>| BASE64.decode(text?.trim_end_matches('=')).ok();
        // Some providers keep the leading zero byte of a signed big integer.
        let number = |text| Some(bytes(text)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let point = || Some([vec![4], bytes(self.x)?, bytes(self.y)?].concat());
        let material = match (&*self.kty, self.crv.as_deref()) {
            _ if self.purpose.is_some_and(|purpose| purpose != "sig") => return None,
            ("RSA", _) => {
                Material::Rsa(RsaPublicKeyComponents { n: number(self.n)?, e: number(self.e)? })
            }
            ("EC", Some("P-256")) => Material::Ec(point()?, Algorithm::Es256),
            ("EC", Some("P-384")) => Material::Ec(point()?, Algorithm::Es384),
            ("EC", Some("P-521")) => Material::Ec(point()?, Algorithm::Es512),
            _ => return None,
        };
        Some(Key { id: self.kid, algorithm: self.alg, material })
    }
}

/// Verifies an ES512 signature with another crate, because `ring` lacks the curve P-521.
fn verify_p521(point: &[u8], message: &[u8], signed: &[u8]) -> Result<(), ecdsa::Error> {
    ecdsa::VerifyingKey::from_sec1_bytes(point)?
        .verify(message, &ecdsa::Signature::from_slice(signed)?)
}

impl Material {
    /// Returns the bytes that identify the key: its RSA modulus or its curve point.
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Rsa(key) => &key.n,
            Self::Ec(point, _) => point,
        }
    }

    fn verifies(&self, algorithm: Algorithm, message: &[u8], signed: &[u8]) -> bool {
        let by_rsa =
            |key: &RsaPublicKeyComponents<_>, parameters| key.verify(parameters, message, signed);
        let by_ec =
            |point: &[u8], curve| UnparsedPublicKey::new(curve, point).verify(message, signed);
        match (self, algorithm) {
            (Self::Rsa(key), Algorithm::Rs256) => {
                by_rsa(key, &signature::RSA_PKCS1_2048_8192_SHA256)
            }
            (Self::Rsa(key), Algorithm::Rs384) => {
                by_rsa(key, &signature::RSA_PKCS1_2048_8192_SHA384)
            }
            (Self::Rsa(key), Algorithm::Rs512) => {
                by_rsa(key, &signature::RSA_PKCS1_2048_8192_SHA512)
            }
            (Self::Ec(point, Algorithm::Es256), Algorithm::Es256) => {
                by_ec(point, &signature::ECDSA_P256_SHA256_FIXED)
            }
            (Self::Ec(point, Algorithm::Es384), Algorithm::Es384) => {
                by_ec(point, &signature::ECDSA_P384_SHA384_FIXED)
            }
            (Self::Ec(point, Algorithm::Es512), Algorithm::Es512) => {
                return verify_p521(point, message, signed).is_ok();
            }
            _ => return false,
        }
        .is_ok()
    }
}
