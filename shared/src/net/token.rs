//! The JSON Web Tokens by which a master authorizes a client to write or read a needle. The claims
//! are compatible with SeaweedFS.
//!
//! Tokens are always verified as HS256, whatever their `alg` header says, and must have an expiry.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use ring::hmac;
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use super::{
    download_link::{self, DownloadLink},
    upload_link::{self, UploadLink},
};
use crate::{
    id::{Collection, Fid},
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
    /// The collections whose files need no token for a read.
    pub public_collections: Arc<BTreeSet<Collection>>,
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

#[derive(Serialize)]
struct Claims<C> {
    #[serde(flatten)]
    claim: C,
    exp: u64,
    nbf: u64,
}

/// When a token is valid, in seconds since 1970. RFC 7519 allows fractions.
#[derive(Deserialize)]
struct Validity {
    exp: f64,
    #[serde(default)]
    nbf: f64,
}

/// Tells the kinds of token apart, also if their other claims are invalid.
#[derive(Deserialize)]
struct Markers {
    fid: Option<IgnoredAny>,
    upload: Option<IgnoredAny>,
    download: Option<IgnoredAny>,
}

/// The claims of a link that is valid now.
#[derive(Clone, Debug)]
pub struct ValidLink<L> {
    pub claims: L,
    pub expires_at_secs: u64,
}

/// What distinguishes one kind of link.
struct LinkKind {
    name: &'static str,
    is_marked: fn(&Markers) -> bool,
    max_validity: Duration,
}

const UPLOAD_LINK: LinkKind = LinkKind {
    name: "upload link",
    is_marked: |markers| markers.upload.is_some(),
    max_validity: upload_link::MAX_VALIDITY,
};
const DOWNLOAD_LINK: LinkKind = LinkKind {
    name: "download link",
    is_marked: |markers| markers.download.is_some(),
    max_validity: download_link::MAX_VALIDITY,
};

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
        Self {
            write: key(write, WRITE_VALIDITY),
            read: key(read, READ_VALIDITY),
            ..Self::default()
        }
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
        link: &impl Serialize,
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
        let cause = match shown.map(|token| self.verified_claims(token)) {
            None => "is missing",
            Some(None) => "has an invalid signature or format",
            Some(Some((claim, _))) if !claim.covers(wanted) => "does not cover this request",
            Some(Some((_, validity))) => match validity.check(now_secs) {
                Ok(()) => return Ok(()),
                Err(cause) => cause,
            },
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

    /// The upload link that `token` is. `None` if it is another token. Fails if the link is not valid now.
    pub fn upload_link(
        &self,
        token: &str,
        now_secs: u64,
    ) -> Result<Option<ValidLink<UploadLink>>, Problem> {
        self.link(&UPLOAD_LINK, token, now_secs)
    }

    /// Like [`Self::upload_link`].
    pub fn download_link(
        &self,
        token: &str,
        now_secs: u64,
    ) -> Result<Option<ValidLink<DownloadLink>>, Problem> {
        self.link(&DOWNLOAD_LINK, token, now_secs)
    }

    fn link<L: DeserializeOwned>(
        &self,
        kind: &LinkKind,
        token: &str,
        now_secs: u64,
    ) -> Result<Option<ValidLink<L>>, Problem> {
        let Some(json) = self.verified_json(token) else { return Ok(None) };
        let markers = serde_json::from_slice::<Markers>(&json).ok();
        let Some(markers) = markers.filter(kind.is_marked) else { return Ok(None) };
        let latest_secs = now_secs + (kind.max_validity + CLOCK_SKEW).as_secs();
        let cause = match parse_claims::<L>(&json) {
            _ if markers.download.is_some() && markers.fid.is_some() => {
                "has the claim fid".to_owned()
            }
            Err(error) => format!("has invalid claims ({error})"),
            Ok((_, validity)) if let Err(cause) = validity.check(now_secs) => cause.to_owned(),
            Ok((_, validity)) if validity.exp > latest_secs as f64 => {
                format!("lasts longer than {} hours", kind.max_validity.as_secs() / 3600)
            }
            Ok((claims, validity)) => {
                return Ok(Some(ValidLink { claims, expires_at_secs: validity.exp as u64 }));
            }
        };
        Err(Problem::new(Code::Unauthorized, format!("the {} {cause}: ask for another", kind.name)))
    }

    fn verified_claims(&self, token: &str) -> Option<(Claim, Validity)> {
        parse_claims(&self.verified_json(token)?).ok()
    }

    fn verified_json(&self, token: &str) -> Option<Vec<u8>> {
        let (signed, signature) = token.rsplit_once('.')?;
        hmac::verify(&self.key, signed.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        BASE64.decode(signed.split_once('.')?.1).ok()
    }
}

/// Parses the JSON twice, because `#[serde(flatten)]` would allocate a copy of each claim.
fn parse_claims<C: DeserializeOwned>(json: &[u8]) -> serde_json::Result<(C, Validity)> {
    Ok((serde_json::from_slice(json)?, serde_json::from_slice(json)?))
}

impl Claim {
    fn covers(self, wanted: Self) -> bool {
        self.fid == wanted.fid && self.more >= wanted.more && (self.may_list || !wanted.may_list)
    }
}

impl Validity {
    fn check(&self, now_secs: u64) -> Result<(), &'static str> {
        // The clock has whole seconds, so a token that was signed in this one must pass.
        if now_secs < self.nbf as u64 {
            Err("is not valid yet")
        } else if now_secs as f64 >= self.exp {
            Err("has expired")
        } else {
            Ok(())
        }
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

/// A request's token: its parameter `jwt`, or else that in its headers.
pub fn shown_token<'a>(jwt: Option<&'a str>, headers: &'a HeaderMap) -> Option<&'a str> {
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
        let fractions = format!(r#"{{"fid":"3,01637037d6","nbf":{NOW}.25,"exp":{NOW}.75}}"#);
        assert!(passes(&token("secret", HEAD, &fractions), fid), "as Python's time() has them");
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

    proptest::proptest! {
        #[test]
        fn fuzz_a_link_is_accepted_only_as_its_claims_say(
            claims in proptest::collection::btree_map(
                "fid|upload|download|exp|nbf|query|maxSize|type|meta",
                r#""3,01637037d6"|"image/\*"|"[a-z=&%]{0,9}"|-1|179[5-6]0000[0-9]{2}|1e99|null|\{"[a-z:]{0,3}":"x"\}"#,
                0..6,
            ),
        ) {
            let key = TokenKeys::new(Some("secret"), None).write.unwrap();
            let members = Vec::from_iter(claims.iter().map(|(name, value)| format!("{name:?}:{value}")));
            let token = token("secret", HEAD, &format!("{{{}}}", members.join(",")));
            let has = |name: &str| claims.get(name).is_some_and(|value| value == r#""3,01637037d6""#);
            let is_timely = |secs: u64| claims["exp"] == secs.to_string() && (NOW + 1..NOW + 100).contains(&secs);
            if let Ok(Some(link)) = key.upload_link(&token, NOW) {
                assert!(has("upload") && is_timely(link.expires_at_secs));
                assert!(!String::from_utf8(link.claims.meta.to_pairs()).unwrap().contains(r#":":"#));
            }
            if let Ok(Some(link)) = key.download_link(&token, NOW) {
                assert!(has("download") && !has("fid") && is_timely(link.expires_at_secs));
            }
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
