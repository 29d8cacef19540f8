//! Temporary credentials. They have no rows. Pure.
//!
//! The token describes the session, and the session's secret is an HMAC of the token under the cluster's salt
//! and the secret of the access key that asked for it.
//! So an altered token verifies no signature, and a session ends with its key.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::hmac;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    policy::document::Policy,
    principals::{Credential, Session},
};
use crate::error::{Error, Result};

/// No generated access key begins with it.
const ACCESS_KEY_PREFIX: &str = "DULSETMP";
/// As on AWS. The policy travels with every request.
const MAX_POLICY_BYTES: usize = 2_048;
/// The longest policy, escaped and encoded, with the other claims.
pub(super) const MAX_TOKEN_BYTES: usize = 8 << 10;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Claims {
    /// The access key that asked for the session.
    pub(crate) parent: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent_id: Option<ParentId>,
    pub(crate) access_key: String,
    expires_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
}

/// Tells a key from a later one with the same name and secret: its user's id, and when it was created. Tokens have it
/// from feature level 5 on.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentId(u64, Option<u64>);

impl ParentId {
    pub fn of(key: &Credential) -> Self {
        Self(key.user.id, key.created_ms)
    }
}

/// Whether this is the key that asked for a session.
pub(super) fn is_parent(claimed: Option<ParentId>, key: &Credential) -> bool {
    claimed.map_or(key.user.generation == 0, |id| id == ParentId::of(key))
}

pub fn is_temporary(access_key: &str) -> bool {
    access_key.starts_with(ACCESS_KEY_PREFIX)
}

/// A new session and its token. It ends no later than its parent does.
pub fn issue(
    parent: &Credential,
    parent_id: Option<ParentId>,
    salt: &str,
    expires_ms: u64,
    policy: Option<&str>,
    random: u64,
) -> Result<(Credential, String)> {
    let claims = Claims {
        parent: parent.access_key.clone(),
        parent_id,
        access_key: access_key(random),
        expires_ms,
        policy: policy.map(str::to_owned),
    };
    let token = encode(&claims, policy)?;
    Ok((claims.into_credential(parent, salt, &token)?, token))
}

pub(super) fn access_key(random: u64) -> String {
    format!("{ACCESS_KEY_PREFIX}{:012X}", random >> 16)
}

/// `policy` is the one that the claims have.
pub(super) fn encode(claims: &impl Serialize, policy: Option<&str>) -> Result<String> {
    if policy.is_some_and(|text| text.len() > MAX_POLICY_BYTES) {
        let cause = format!("a session policy must not exceed {MAX_POLICY_BYTES} bytes");
        return Err(Error::MalformedPolicy(cause));
    }
    Ok(BASE64.encode(serde_json::to_vec(claims).map_err(Error::internal)?))
}

/// Claims are not authentic until a signature was verified with their credential.
pub(super) fn decode<T: DeserializeOwned>(token: &str) -> Option<T> {
    let json = BASE64.decode(Some(token).filter(|token| token.len() <= MAX_TOKEN_BYTES)?).ok()?;
    serde_json::from_slice(&json).ok()
}

pub(super) fn secret_key(salt: &str, secret: &str, token: &str) -> String {
    let key = format!("{salt}\0{secret}");
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()), token.as_bytes());
    hex_simd::encode_to_string(&tag.as_ref()[..20], hex_simd::AsciiCase::Lower)
}

pub(super) fn parse_policy(text: Option<&str>) -> Result<Option<Policy>> {
    text.map(Policy::for_identity).transpose().map_err(Error::MalformedPolicy)
}

impl Claims {
    pub(crate) fn into_credential(
        self,
        parent: &Credential,
        salt: &str,
        token: &str,
    ) -> Result<Credential> {
        Ok(Credential {
            access_key: self.access_key,
            secret_key: secret_key(salt, &parent.secret_key, token),
            created_ms: None,
            expires_ms: Some(self.expires_ms.min(parent.expires_ms.unwrap_or(u64::MAX))),
            user: parent.user.clone(),
            key_policy: parent.key_policy.clone(),
            session: Some(Session { policy: parse_policy(self.policy.as_deref())?, role: None }),
        })
    }
}
