//! Temporary credentials. Nothing is stored for them. Pure.
//!
//! The token describes the session, and the session's secret is an HMAC of the token under the secret of the
//! access key that asked for it. So an altered token verifies no signature, and a session ends with its key.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::hmac;
use serde::{Deserialize, Serialize};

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
const MAX_TOKEN_BYTES: usize = 8 << 10;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Claims {
    /// The access key that asked for the session.
    pub(crate) parent: String,
    pub(crate) access_key: String,
    expires_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
}

pub(crate) fn is_temporary(access_key: &str) -> bool {
    access_key.starts_with(ACCESS_KEY_PREFIX)
}

/// A new session and its token. It ends no later than its parent does.
pub(crate) fn issue(
    parent: &Credential,
    expires_ms: u64,
    policy: Option<&str>,
    random: u64,
) -> Result<(Credential, String)> {
    if policy.is_some_and(|text| text.len() > MAX_POLICY_BYTES) {
        let cause = format!("a session policy must not exceed {MAX_POLICY_BYTES} bytes");
        return Err(Error::MalformedPolicy(cause));
    }
    let claims = Claims {
        parent: parent.access_key.clone(),
        access_key: format!("{ACCESS_KEY_PREFIX}{:012X}", random >> 16),
        expires_ms,
        policy: policy.map(str::to_owned),
    };
    let token = BASE64.encode(serde_json::to_vec(&claims).map_err(Error::internal)?);
    Ok((claims.into_credential(parent, &token)?, token))
}

impl Claims {
    /// They are not authentic until a signature was verified with the credential.
    pub(crate) fn parse(token: &str) -> Option<Self> {
        let json =
            BASE64.decode(Some(token).filter(|token| token.len() <= MAX_TOKEN_BYTES)?).ok()?;
        serde_json::from_slice(&json).ok()
    }

    pub(crate) fn into_credential(self, parent: &Credential, token: &str) -> Result<Credential> {
        let policy = self.policy.as_deref().map(Policy::for_identity).transpose();
        // The prefix separates this key from those that sign requests.
        let key = format!("dulse session\0{}", parent.secret_key);
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()), token.as_bytes());
        Ok(Credential {
            access_key: self.access_key,
            secret_key: hex_simd::encode_to_string(&tag.as_ref()[..20], hex_simd::AsciiCase::Lower),
            expires_ms: Some(self.expires_ms.min(parent.expires_ms.unwrap_or(u64::MAX))),
            user: parent.user.clone(),
            session: Some(Session { policy: policy.map_err(Error::MalformedPolicy)? }),
        })
    }
}
