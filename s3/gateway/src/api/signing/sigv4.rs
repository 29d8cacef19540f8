//! Signature Version 4 of requests, chunks and POST policies. Pure, except for a cache of derived
//! keys.

use std::{borrow::Cow, cell::RefCell, collections::VecDeque};

pub use dulse_s3_store::protocol::signature::CONTENT_SHA256;
pub(crate) use dulse_s3_store::protocol::signature::{ALGORITHM, UNSIGNED_PAYLOAD};
use dulse_s3_store::protocol::{
    sha256::Sha256,
    signature::{BASIC_DATE, CanonicalRequest, append_values, basic_date, derive_key},
};
use dulse_shared::net::conditional::parse_http_date;
use percent_encoding::{percent_decode_str, percent_encode};
use ring::hmac;
use time::{OffsetDateTime, UtcDateTime, format_description::well_known::Iso8601};

use super::validity::{check_period, check_skew};
use crate::api::{
    errors::{S3Error, S3Result, s3_error},
    request::{
        head::{Head, text_of},
        query::{PATH, canonical, sorted_by_name},
    },
};

const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The number of derived signing keys that each thread caches. The oldest is evicted first.
const MAX_SIGNING_KEYS: usize = 16;

thread_local! {
    static SIGNING_KEYS: RefCell<VecDeque<SigningKey>> = const { RefCell::new(VecDeque::new()) };
}

/// A derived key, with everything that it was derived from.
struct SigningKey {
    access_key: String,
    scope: String,
    secret_key: String,
    key: hmac::Key,
}

pub(super) struct Credential<'a> {
    pub(super) access_key: &'a str,
    /// The credential scope, `DATE/REGION/SERVICE/aws4_request`. Any region is accepted.
    scope: &'a str,
}

impl<'a> Credential<'a> {
    pub(super) fn parse(text: &'a str, timestamp: &str) -> S3Result<Self> {
        let fields: Vec<&str> = text.rsplitn(5, '/').collect();
        let ["aws4_request", "s3" | "sts" | "iam", _, date, access_key] = fields[..] else {
            return Err(malformed("the credential must be KEY/DATE/REGION/s3/aws4_request"));
        };
        if timestamp.get(..8) != Some(date) {
            return Err(s3_error!(
                SignatureDoesNotMatch,
                "invalid SigV4 request: the credential's date differs from x-amz-date"
            ));
        }
        Ok(Self { access_key, scope: &text[access_key.len() + 1..] })
    }

    /// The signing key for this scope. It is cached, because it is valid for a day and deriving it
    /// costs more than verifying a signature.
    pub(super) fn signing_key(&self, secret_key: &str) -> hmac::Key {
        SIGNING_KEYS.with_borrow_mut(|cached| {
            // The secret is compared last, so it is only ever compared with a cached secret of the
            // same access key.
            let is_meant = |it: &&SigningKey| {
                it.access_key == self.access_key
                    && it.scope == self.scope
                    && it.secret_key == secret_key
            };
            if let Some(found) = cached.iter().find(is_meant) {
                return found.key.clone();
            }
            let key = derive_key(secret_key, self.scope);
            let [access_key, scope, secret_key] =
                [self.access_key, self.scope, secret_key].map(str::to_owned);
            cached.truncate(MAX_SIGNING_KEYS - 1);
            cached.push_front(SigningKey { access_key, scope, secret_key, key: key.clone() });
            key
        })
    }
}

/// The signature of a request, not yet verified.
pub(super) struct Signature<'a> {
    pub(super) credential: Credential<'a>,
    timestamp: String,
    signed_headers: Vec<&'a str>,
    /// The payload hashes that the client may have signed. Verification tries each one.
    payload_hashes: Vec<&'a str>,
    value: &'a str,
}

impl<'a> Signature<'a> {
    /// Parses a signature in the Authorization header. `fields` is the text after the algorithm's
    /// name.
    pub(super) fn in_header(head: &'a Head, fields: &'a str, now_secs: u64) -> S3Result<Self> {
        let field = |name: &str| {
            let found =
                fields.split(',').find_map(|it| it.trim().strip_prefix(name)?.strip_prefix('='));
            found.ok_or_else(|| malformed(&format!("the Authorization header lacks {name}")))
        };
        let date = head.header("x-amz-date").or(head.header("date"));
        let (timestamp, signed_at) = parse_date(date.unwrap_or_default())?;
        check_skew(signed_at, now_secs)?;
        let has_body = head.headers.contains_key("transfer-encoding")
            || head.header("content-length").is_some_and(|length| length != "0");
        let payload_hash = head.header(CONTENT_SHA256).or((!has_body).then_some(EMPTY_SHA256));
        let payload_hash = payload_hash
            .ok_or_else(|| malformed("a request with a body requires x-amz-content-sha256"))?;
        Ok(Self {
            credential: Credential::parse(field("Credential")?, &timestamp)?,
            timestamp,
            signed_headers: sorted(field("SignedHeaders")?),
            payload_hashes: vec![payload_hash],
            value: field("Signature")?,
        })
    }

    pub(super) fn in_query(head: &'a Head, now_secs: u64) -> S3Result<Self> {
        let field = |name: &str| {
            head.query
                .get(name)
                .ok_or_else(|| malformed(&format!("the presigned URL lacks {name}")))
        };
        check_algorithm(field("X-Amz-Algorithm")?)?;
        let (timestamp, signed_at) = parse_date(field("X-Amz-Date")?)?;
        let expires = field("X-Amz-Expires")?.parse::<i64>();
        let expires =
            expires.map_err(|_| malformed("X-Amz-Expires must be a number of seconds"))?;
        check_period(signed_at, signed_at.saturating_add_signed(expires), now_secs)?;
        let declared = head.query.get("X-Amz-Content-Sha256").or(head.header(CONTENT_SHA256));
        Ok(Self {
            credential: Credential::parse(field("X-Amz-Credential")?, &timestamp)?,
            timestamp,
            signed_headers: sorted(field("X-Amz-SignedHeaders")?),
            payload_hashes: [UNSIGNED_PAYLOAD].into_iter().chain(declared).collect(),
            value: field("X-Amz-Signature")?,
        })
    }

    /// Verifies the signature, and returns the verifier for the body's chunk signatures. `None` if
    /// the signature does not match.
    pub(super) fn verify(&self, head: &Head, secret_key: &str) -> Option<ChunkVerifier> {
        self.verify_without(head, secret_key, |_| false)
    }

    /// Like [`Self::verify`], for the request without the query parameters whose names `is_omitted`
    /// selects.
    pub(super) fn verify_without(
        &self,
        head: &Head,
        secret_key: &str,
        is_omitted: fn(&str) -> bool,
    ) -> Option<ChunkVerifier> {
        let key = self.credential.signing_key(secret_key);
        let context = [&self.timestamp, "\n", self.credential.scope].concat();
        let is_covered = |name: &str| name != "X-Amz-Signature" && !is_omitted(name);
        let pairs = || head.query.pairs().filter(|(name, _)| is_covered(name));
        let query = canonical(pairs());
        let headers = self.canonical_headers(head, None);
        let names = self.signed_headers.join(";");
        let matches = |path: &str, query: &str, headers: &[u8]| {
            self.payload_hashes.iter().any(|payload| {
                let method = head.method.as_str();
                let request =
                    CanonicalRequest { method, path, query, headers, names: &names, payload };
                is_signed(&key, &request.string_to_sign(&context), self.value)
            })
        };
        let decoded = Cow::from(percent_decode_str(head.uri.path()));
        let path = Cow::from(percent_encode(&decoded, PATH));
        // Some clients sign the path as they send it. Some sign headers in UTF-8 and send them in Latin-1.
        let is_valid = matches(&path, &query, &headers)
            || matches(head.uri.path(), &query, &headers)
            || matches(&path, &query, text_of(&headers).as_bytes())
            || matches(&path, &sorted_by_name(pairs()), &headers)
            || other_spellings(head.header("host").unwrap_or_default())
                .iter()
                .any(|host| matches(&path, &query, &self.canonical_headers(head, Some(host))));
        is_valid.then(|| ChunkVerifier { key, context, previous: self.value.to_owned() })
    }

    pub(super) fn covers_host(&self) -> bool {
        self.signed_headers.contains(&"host")
    }

    /// Rejects a request with unsigned headers that must be signed, because anyone could have added
    /// or changed them.
    pub(super) fn check_coverage(&self, head: &Head) -> S3Result<()> {
        let in_query = |name: &str| head.query.pairs().any(|(it, _)| it.eq_ignore_ascii_case(name));
        let must_be_signed = |name: &str| match name {
            "host" => head.is_virtual_hosted,
            CONTENT_SHA256 | "x-amz-cf-id" => false,
            // Normalization refuses a header that differs from the signed query.
            _ => name.starts_with("x-amz-") && !in_query(name),
        };
        let mut names = head.headers.keys().map(http::HeaderName::as_str);
        match names
            .find(|name| self.signed_headers.binary_search(name).is_err() && must_be_signed(name))
        {
            Some(name) => Err(S3Error::denied_as_aws(format!(
                "There were headers present in the request which were not signed: add {name} to \
                 the SigV4 SignedHeaders list"
            ))
            .with_element("HeadersNotSigned", name)),
            None => Ok(()),
        }
    }

    /// The canonical headers of the string to sign. `other_host`, if given, replaces the request's
    /// `Host`.
    fn canonical_headers(&self, head: &Head, other_host: Option<&str>) -> Vec<u8> {
        let mut lines = Vec::with_capacity(256);
        for name in &self.signed_headers {
            lines.extend(name.bytes().chain(*b":"));
            match other_host {
                Some(host) if *name == "host" => lines.extend(host.bytes()),
                _ => append_values(&mut lines, &head.headers, name),
            }
            match *name {
                _ if head.headers.contains_key(*name) => {}
                // Proxies remove these two headers after they were signed.
                "expect" => lines.extend(b"100-continue"),
                "transfer-encoding" => lines.extend(b"chunked"),
                // Presigners may sign a header and move it to the query.
                _ => {
                    let moved = head.query.pairs().find(|(it, _)| {
                        name.starts_with("x-amz-") && it.eq_ignore_ascii_case(name)
                    });
                    let words =
                        moved.into_iter().flat_map(|(_, value)| value.split_ascii_whitespace());
                    lines.extend(words.collect::<Vec<_>>().join(" ").bytes());
                }
            }
            lines.push(b'\n');
        }
        lines
    }
}

/// The other spellings of a host, with or without a default port. Clients and proxies add or remove
/// that port after a URL is signed.
fn other_spellings(host: &str) -> Vec<String> {
    const DEFAULT_PORTS: [&str; 2] = [":80", ":443"];
    match DEFAULT_PORTS.iter().find_map(|port| host.strip_suffix(port)) {
        Some(bare) => vec![bare.to_owned()],
        None => DEFAULT_PORTS.map(|port| [host, port].concat()).into(),
    }
}

/// Verifies the signatures in an `aws-chunked` body, each of which covers the one before.
pub(crate) struct ChunkVerifier {
    key: hmac::Key,
    context: String,
    previous: String,
}

impl ChunkVerifier {
    pub(crate) fn verify_chunk(&mut self, data: Sha256, signature: &str) -> S3Result<()> {
        self.verify("PAYLOAD", &format!("{EMPTY_SHA256}\n{}", data.hex()), signature)
    }

    pub(crate) fn verify_trailer(&mut self, lines: &str, signature: &str) -> S3Result<()> {
        self.verify("TRAILER", &Sha256::of(lines).hex(), signature)
    }

    fn verify(&mut self, kind: &str, hashes: &str, signature: &str) -> S3Result<()> {
        let text = format!("{ALGORITHM}-{kind}\n{}\n{}\n{hashes}", self.context, self.previous);
        if !is_signed(&self.key, &text, signature) {
            return Err(s3_error!(
                SignatureDoesNotMatch,
                "a signature in the aws-chunked body does not match its data"
            ));
        }
        signature.clone_into(&mut self.previous);
        Ok(())
    }
}

/// Whether `signature` is the hex-encoded HMAC of `text`. Compares in constant time.
pub(super) fn is_signed(key: &hmac::Key, text: &str, signature: &str) -> bool {
    hex_simd::decode_to_vec(signature)
        .is_ok_and(|tag| hmac::verify(key, text.as_bytes(), &tag).is_ok())
}

pub(super) fn check_algorithm(name: &str) -> S3Result<()> {
    match name {
        ALGORITHM => Ok(()),
        _ => Err(s3_error!(NotImplemented, "the signature algorithm must be {ALGORITHM}")),
    }
}

fn sorted(names: &str) -> Vec<&str> {
    let mut names: Vec<&str> = names.split(';').collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Parses a request's date. Returns it in the format that is signed, and in seconds since 1970.
fn parse_date(text: &str) -> S3Result<(String, u64)> {
    if let Some(secs) = parse_basic_date(text) {
        return Ok((text.to_owned(), secs));
    }
    let as_http_date =
        || OffsetDateTime::from_unix_timestamp(parse_http_date(text)?.cast_signed()).ok();
    let date = OffsetDateTime::parse(text, &Iso8601::DEFAULT).ok().or_else(as_http_date);
    let date = date.filter(|date| date.offset().is_utc() && date.year() >= 1970);
    let date =
        date.ok_or_else(|| malformed("x-amz-date must be a time such as 20300131T120000Z"))?;
    Ok((basic_date(date), date.unix_timestamp().cast_unsigned()))
}

/// Parses a date such as `20300131T120000Z`, which nearly all clients send, into seconds since 1970.
pub(super) fn parse_basic_date(text: &str) -> Option<u64> {
    // The library would also accept a signed year, which is not what gets signed.
    let time = UtcDateTime::parse(text, BASIC_DATE).ok().filter(|_| !text.starts_with('+'))?;
    time.unix_timestamp().try_into().ok()
}

fn malformed(cause: &str) -> S3Error {
    s3_error!(InvalidRequest, "invalid SigV4 request: {cause}")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_cached_signing_key_is_not_used_for_another_secret_or_scope() {
        let tag = |key: hmac::Key| hmac::sign(&key, b"text").as_ref().to_vec();
        for round in 0..3 * MAX_SIGNING_KEYS {
            let text = format!("key/20300131/region{}/s3/aws4_request", round / 4);
            let credential = Credential::parse(&text, "20300131T120000Z").unwrap();
            let secret = ["old", "new"][round % 2];
            assert_eq!(
                tag(credential.signing_key(secret)),
                tag(derive_key(secret, credential.scope))
            );
        }
    }

    proptest! {
        #[test]
        fn a_basic_date_means_what_the_general_parser_says(
            text in "(19|20)[0-9]{2}[01][0-9][0-3][0-9]T[0-2][0-9][0-6][0-9][0-5][0-9]Z",
        ) {
            let general = OffsetDateTime::parse(&text, &Iso8601::DEFAULT).ok();
            let general = general.and_then(|date| u64::try_from(date.unix_timestamp()).ok());
            prop_assert_eq!(parse_basic_date(&text), general);
        }
    }
}
