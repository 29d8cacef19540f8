//! Parses an identity token (a JWT, RFC 7519), and verifies its signature and lifetime. This file
//! does no I/O.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{
    claims::{NO_IDENTITY, VerifiedToken, invalid},
    key_set::{Algorithm, KeySet},
};
use crate::{
    error::{Error, Result, TokenFault},
    metadata::access::identity::Provider,
};

/// The maximum size of an identity token, as on AWS.
const MAX_BYTES: usize = 20_000;
/// The clock skew that is tolerated when a token's lifetime is checked.
const LEEWAY_SECS: f64 = 60.0;

/// A parsed identity token that has not been verified, so nothing in it can be trusted yet. Keys
/// and URLs in its header are never used.
pub struct Token<'a> {
    algorithm: Algorithm,
    pub key_id: Option<String>,
    signed_text: &'a str,
    signature: Vec<u8>,
    claims: Map<String, Value>,
}

impl<'a> Token<'a> {
    pub fn parse(text: &'a str) -> Result<Self> {
        if text.len() > MAX_BYTES {
            return Err(invalid(format_args!("it exceeds {MAX_BYTES} bytes")));
        }
        let malformed =
            || invalid("it must be a signed JWT: three parts in base64url, separated by dots");
        let object =
            |part: &str| serde_json::from_slice::<Map<_, _>>(&BASE64.decode(part).ok()?).ok();
        // A token file may end with a line break.
        let (signed_text, signature) = text.trim().rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed_text.split_once('.').ok_or_else(malformed)?;
        let (header, claims) = object(header).zip(object(claims)).ok_or_else(malformed)?;
        let algorithm = header
            .get("alg")
            .filter(|it| it.is_string())
            .and_then(|it| Algorithm::deserialize(it).ok());
        let algorithm = algorithm
            .ok_or_else(|| invalid("alg must be RS256, RS384, RS512, ES256, ES384 or ES512"))?;
        if header.contains_key("crit") {
            return Err(invalid("it has critical extensions (crit), which are not implemented"));
        }
        let kind =
            header.get("typ").and_then(Value::as_str).unwrap_or_default().to_ascii_lowercase();
        if kind.ends_with("logout+jwt") || kind.ends_with("secevent+jwt") {
            return Err(invalid(NO_IDENTITY));
        }
        let key_id = header.get("kid").and_then(Value::as_str).map(str::to_owned);
        let signature = BASE64.decode(signature).map_err(|_| malformed())?;
        Ok(Self { algorithm, key_id, signed_text, signature, claims })
    }

    pub(crate) fn is_signed_by(&self, keys: &KeySet) -> bool {
        keys.verifies(
            self.key_id.as_deref(),
            self.algorithm,
            self.signed_text.as_bytes(),
            &self.signature,
        )
    }

    pub(crate) fn issuer(&self) -> Result<&str> {
        self.text("iss")
    }

    fn text(&self, claim: &str) -> Result<&str> {
        let text = self.claims.get(claim).and_then(Value::as_str).filter(|text| !text.is_empty());
        text.ok_or_else(|| invalid(format_args!("it needs the claim {claim}, as a string")))
    }

    fn time(&self, claim: &str) -> Result<Option<f64>> {
        let secs = |value: &Value| {
            value.as_f64().ok_or_else(|| invalid(format_args!("{claim} must be a number")))
        };
        self.claims.get(claim).map(secs).transpose()
    }

    /// Verifies the token's signature, lifetime and audience. `provider` must be the token's
    /// issuer, and `keys` that provider's keys.
    pub fn verify(
        self,
        provider: &Provider,
        keys: &KeySet,
        now_secs: u64,
    ) -> Result<VerifiedToken> {
        let key_id = self.key_id.as_deref();
        if !keys.has(key_id) {
            return Err(invalid("its key id (kid) is not among the provider's keys"));
        }
        if !self.is_signed_by(keys) {
            return Err(invalid("its signature is wrong, or its RSA key has fewer than 2048 bits"));
        }
        let now_secs = now_secs as f64;
        let expiry = self.time("exp")?.ok_or_else(|| invalid("it needs the claim exp"))?;
        if now_secs >= expiry + LEEWAY_SECS {
            let message =
                format!("the identity token expired (exp) {:.0} seconds ago", now_secs - expiry);
            return Err(Error::WebIdentity(TokenFault::Expired, message));
        }
        if self.time("nbf")?.is_some_and(|start| start > now_secs + LEEWAY_SECS) {
            return Err(invalid(
                "it is not valid yet (nbf): compare the clocks of the provider and the gateway",
            ));
        }
        VerifiedToken::new(self.text("sub")?, &self.claims, provider)
    }
}
