//! Temporary credentials, which are not stored in the catalog. This file does no I/O.
//!
//! The token describes the session. The session's secret is an HMAC of the token, keyed with the
//! cluster's salt and the secret of the access key that requested it. An altered token therefore
//! verifies no signature, and a session ends when its key does.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::hmac;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    policy::document::Policy,
    principals::{Credential, Session},
};
use crate::error::{Error, Result};

/// The prefix of every temporary access key. No generated permanent key begins with it.
const ACCESS_KEY_PREFIX: &str = "DULSETMP";
/// The maximum size of a session policy, as on AWS. The policy travels with every request.
const MAX_POLICY_BYTES: usize = 2_048;
/// The maximum size of a session token. It fits the longest session policy, escaped and encoded,
/// together with the other claims.
pub(super) const MAX_TOKEN_BYTES: usize = 8 << 10;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Claims {
    /// The access key that requested the session.
    pub(crate) parent: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent_id: Option<ParentId>,
    pub(crate) access_key: String,
    expires_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
}

/// Distinguishes a session's parent key from a later key with the same name and secret, by its
/// user's id and its creation time. Session tokens include it from feature level 5 on.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentId(u64, Option<u64>);

impl ParentId {
    pub fn of(key: &Credential) -> Self {
        Self(key.user.id, key.created_ms)
    }
}

/// Whether `key` is the access key that requested the session whose token contains `claimed`.
pub(super) fn is_parent(claimed: Option<ParentId>, key: &Credential) -> bool {
    claimed.map_or(key.user.generation == 0, |id| id == ParentId::of(key))
}

pub fn is_temporary(access_key: &str) -> bool {
    access_key.starts_with(ACCESS_KEY_PREFIX)
}

/// Issues a user's session, and returns its credential and its token. The session expires no later
/// than its parent key.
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

/// Encodes claims as a session token. `policy` must be the session policy in `claims`, and is
/// checked against the size limit.
pub(super) fn encode(claims: &impl Serialize, policy: Option<&str>) -> Result<String> {
    if policy.is_some_and(|text| text.len() > MAX_POLICY_BYTES) {
        let cause = format!("a session policy must not exceed {MAX_POLICY_BYTES} bytes");
        return Err(Error::MalformedPolicy(cause));
    }
    Ok(BASE64.encode(serde_json::to_vec(claims).map_err(Error::internal)?))
}

/// Decodes a session token. The claims cannot be trusted until a request's signature has been
/// verified with the credential derived from them.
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
