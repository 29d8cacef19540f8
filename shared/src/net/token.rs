//! The JSON Web Tokens by which a master authorizes a client to write or read a needle. The claims
//! are compatible with SeaweedFS.
//!
//! Tokens are always verified as HS256, whatever their `alg` header says, and must have an expiry.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use ring::hmac;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::upload_link::{MAX_VALIDITY, UploadLink};
use crate::{
    id::Fid,
    wire::{Code, Problem},
};

/// How long a write token is valid. It is short, because a client uploads immediately after a fid
/// is assigned.
const WRITE_VALIDITY: Duration = Duration::from_secs(10);
const READ_VALIDITY: Duration = Duration::from_secs(60);
/// How far the clock of a link's signer may be ahead.
const CLOCK_SKEW: Duration = Duration::from_secs(60);
const HEAD: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// The keys with which masters sign tokens and volume servers verify them. Without a key, no token is required.
#[derive(Clone, Debug, Default)]
pub struct TokenKeys {
    /// The key for the tokens of uploads and deletes.
    pub write: Option<TokenKey>,
    /// The key for the tokens of reads.
    pub read: Option<TokenKey>,
}

/// A key that signs and verifies tokens.
#[derive(Clone, Debug)]
pub struct TokenKey {
    key: hmac::Key,
    validity: Duration,
}

/// What a token authorizes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Claim {
    pub fid: Fid,
    /// Whether the needle may be a chunk manifest. This is a separate permission, because reading or deleting
    /// a manifest also reads or deletes its chunks, which the token does not otherwise cover.
    #[serde(rename = "cm", default, skip_serializing_if = "std::ops::Not::not")]
    pub may_list: bool,
    /// How many subsequent needle keys the token also covers, for an assignment of several fids.
    #[serde(default)]
    pub more: u64,
}

#[derive(Serialize, Deserialize)]
struct Claims<C = Claim> {
    #[serde(flatten)]
    claim: C,
    exp: u64,
    #[serde(default)]
    nbf: u64,
}

/// Tells a link from other tokens, also if its other claims are invalid.
#[derive(Deserialize)]
struct LinkMarker {
    #[serde(rename = "upload")]
    _fid: serde::de::IgnoredAny,
}

impl From<Fid> for Claim {
    fn from(fid: Fid) -> Self {
        Self { fid, may_list: false, more: 0 }
    }
}

impl TokenKeys {
    pub fn new(write: Option<&str>, read: Option<&str>) -> Self {
        let key = |secret: Option<&str>, validity| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, secret?.as_bytes());
            Some(TokenKey { key, validity })
        };
        Self { write: key(write, WRITE_VALIDITY), read: key(read, READ_VALIDITY) }
    }
}

impl TokenKey {
    /// Returns a short hash that lets servers compare keys without revealing them.
    pub(super) fn fingerprint(&self) -> String {
        BASE64.encode(&hmac::sign(&self.key, b"fingerprint").as_ref()[..6])
    }

    /// Issues a token that expires after this key's validity period.
    pub fn sign(&self, claim: impl Into<Claim>, now_secs: u64) -> String {
        self.sign_until(claim.into(), now_secs + self.validity.as_secs())
    }

    /// Issues the token of a link. Without a `validity`, it lasts as long as any other.
    pub fn sign_link(
        &self,
        link: &UploadLink,
        now_secs: u64,
        validity: Option<Duration>,
    ) -> String {
        self.sign_until(link, now_secs + validity.unwrap_or(self.validity).as_secs())
    }

    fn sign_until(&self, claim: impl Serialize, exp: u64) -> String {
        let claims = Claims { claim, exp, nbf: 0 };
        // The claims have only numbers, flags and texts, so they always serialize.
        let claims = serde_json::to_vec(&claims).unwrap_or_default();
        let signed = format!("{}.{}", BASE64.encode(HEAD), BASE64.encode(claims));
        format!("{signed}.{}", BASE64.encode(hmac::sign(&self.key, signed.as_bytes())))
    }

    /// Like [`Self::sign`], but returns the token as an `Authorization` header.
    pub fn header(
        &self,
        claim: impl Into<Claim>,
        now_secs: u64,
    ) -> Option<(HeaderName, HeaderValue)> {
        bearer(&self.sign(claim, now_secs))
    }

    /// Requires a valid token that covers `wanted`, in the `jwt` query parameter or else in the headers.
    pub fn check(
        &self,
        jwt: Option<&str>,
        headers: &HeaderMap,
        wanted: impl Into<Claim>,
        now_secs: u64,
    ) -> Result<(), Problem> {
        let wanted = wanted.into();
        let shown = shown_token(jwt, headers);
        let cause = match shown.map(|token| self.verified_claims::<Claims>(token)) {
            None => "is missing",
            Some(None) => "has an invalid signature or format",
            Some(Some(claims)) if !claims.cover(wanted) => "does not cover this request",
            Some(Some(claims)) if now_secs < claims.nbf => "is not valid yet",
            Some(Some(claims)) if now_secs >= claims.exp => "has expired",
            Some(Some(_)) => return Ok(()),
        };
        let Claim { fid, may_list, .. } = wanted;
        let by = if may_list { "/dir/assign?cm=true" } else { "/dir/assign" };
        let text = format!(
            "wrong jwt: the token for {fid} {cause}; get one from {by} for \
             a new file, or from /dir/lookup?fileId={fid}&verbose=true for an existing file (add \
             &read=yes to read it)"
        );
        Err(Problem::new(Code::Unauthorized, text))
    }

    /// The link that a request shows as its token. `None` if it shows another token, or none. Fails if
    /// the link is not valid now.
    pub fn link(
        &self,
        jwt: Option<&str>,
        headers: &HeaderMap,
        now_secs: u64,
    ) -> Result<Option<UploadLink>, Problem> {
        let is_link = |token: &&str| self.verified_claims::<LinkMarker>(token).is_some();
        let Some(token) = shown_token(jwt, headers).filter(is_link) else { return Ok(None) };
        let latest_secs = now_secs + (MAX_VALIDITY + CLOCK_SKEW).as_secs();
        let cause = match self.verified_claims::<Claims<UploadLink>>(token) {
            None => "has invalid claims",
            Some(claims) if now_secs < claims.nbf => "is not valid yet",
            Some(claims) if now_secs >= claims.exp => "has expired",
            Some(claims) if claims.exp > latest_secs => "lasts longer than an hour",
            Some(claims) => return Ok(Some(claims.claim)),
        };
        Err(Problem::new(Code::Unauthorized, format!("the upload link {cause}: ask for another")))
    }

    fn verified_claims<C: DeserializeOwned>(&self, token: &str) -> Option<C> {
        let (signed, signature) = token.rsplit_once('.')?;
        hmac::verify(&self.key, signed.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        let claims = BASE64.decode(signed.split_once('.')?.1).ok()?;
        serde_json::from_slice(&claims).ok()
    }
}

impl Claims {
    fn cover(&self, wanted: Claim) -> bool {
        let claim = self.claim;
        claim.fid == wanted.fid && claim.more >= wanted.more && (claim.may_list || !wanted.may_list)
    }
}

/// The `Authorization` header for a token; `None` if the token is empty.
pub fn bearer(token: &str) -> Option<(HeaderName, HeaderValue)> {
    let value = HeaderValue::from_bytes(format!("Bearer {token}").as_bytes());
    Some((header::AUTHORIZATION, value.ok().filter(|_| !token.is_empty())?))
}

/// The token of a request's `Authorization: Bearer` header.
pub fn bearer_in(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

fn shown_token<'a>(jwt: Option<&'a str>, headers: &'a HeaderMap) -> Option<&'a str> {
    jwt.filter(|jwt| !jwt.is_empty()).or_else(|| in_headers(headers))
}

fn in_headers(headers: &HeaderMap) -> Option<&str> {
    bearer_in(headers).or_else(|| {
        let mut cookies = headers.get(header::COOKIE)?.to_str().ok()?.split(';');
        cookies.find_map(|cookie| cookie.trim().strip_prefix("AT="))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_795_000_000;

    fn token(key: &str, head: &str, claims: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
        let signed = format!("{}.{}", BASE64.encode(head), BASE64.encode(claims));
        format!("{signed}.{}", BASE64.encode(hmac::sign(&key, signed.as_bytes())))
    }

    #[test]
    fn a_token_authorizes_only_its_needle_until_it_expires() {
        let key = TokenKeys::new(Some("secret"), None).write.unwrap();
        let fid: Fid = "3,01637037d6".parse().unwrap();
        let passes =
            |token: &str, fid: Fid| key.check(Some(token), &HeaderMap::new(), fid, NOW).is_ok();
        let ours = key.sign(fid, NOW);
        assert!(passes(&ours, fid));
        assert!(!passes(&ours, "3,02637037d6".parse().unwrap()));
        assert!(!passes(&key.sign(fid, NOW - 10), fid), "expired just now");
        let check = |token: &str, wanted: Claim| {
            key.check(Some(token), &HeaderMap::new(), wanted, NOW).is_ok()
        };
        let list = Claim { may_list: true, ..fid.into() };
        assert!(!check(&ours, list) && check(&key.sign(list, NOW), list));
        let third = Claim { more: 2, ..fid.into() };
        let fourth = Claim { more: 3, ..fid.into() };
        assert!(!check(&ours, third) && check(&key.sign(third, NOW), third));
        assert!(!check(&key.sign(third, NOW), fourth));
        for len in 0..ours.len() {
            assert!(!passes(&ours[..len], fid), "cut off at {len}");
        }
        let claims = format!(r#"{{"fid":"3,01637037d6","exp":{}}}"#, NOW + 1);
        assert!(passes(&token("secret", HEAD, &claims), fid), "as others sign it");
        for (what, token) in [
            ("nothing", String::new()),
            ("another key", token("secreT", HEAD, &claims)),
            ("no end", token("secret", HEAD, r#"{"fid":"3,01637037d6"}"#)),
            (
                "expired",
                token("secret", HEAD, &claims.replace(&(NOW + 1).to_string(), &NOW.to_string())),
            ),
            ("no needle", token("secret", HEAD, &format!(r#"{{"exp":{}}}"#, NOW + 1))),
            (
                "not signed",
                format!("{}.{}.", BASE64.encode(r#"{"alg":"none"}"#), BASE64.encode(&claims)),
            ),
        ] {
            assert!(!passes(&token, fid), "{what}");
        }
    }

    #[test]
    fn a_token_is_found_where_clients_put_it() {
        let key = TokenKeys::new(None, Some("secret")).read.unwrap();
        let fid: Fid = "3,01637037d6".parse().unwrap();
        let token = key.sign(fid, NOW);
        for (name, value, is_found) in [
            (header::AUTHORIZATION, format!("Bearer {token}"), true),
            (header::AUTHORIZATION, format!("BEARER {token}"), true),
            (header::AUTHORIZATION, token.clone(), false),
            (header::COOKIE, format!("a=b; AT={token}"), true),
            (header::COOKIE, format!("BAT={token}"), false),
        ] {
            let headers = HeaderMap::from_iter([(name, HeaderValue::try_from(&value).unwrap())]);
            assert_eq!(key.check(None, &headers, fid, NOW).is_ok(), is_found, "{value}");
        }
    }
}
