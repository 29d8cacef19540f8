//! The steps of Signature Version 4 that signing and verifying share.

use http::HeaderMap;
use ring::hmac;
use time::{
    OffsetDateTime, format_description::StaticFormatDescription, macros::format_description,
};

use super::sha256::Sha256;

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
pub const CONTENT_SHA256: &str = "x-amz-content-sha256";
pub const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// The parts of a request that a SigV4 signature covers, each in its canonical form.
pub struct CanonicalRequest<'a> {
    pub method: &'a str,
    pub path: &'a str,
    pub query: &'a str,
    pub headers: &'a [u8],
    pub names: &'a str,
    pub payload: &'a str,
}

impl CanonicalRequest<'_> {
    /// Returns SigV4's string to sign. `context` is the timestamp and the credential scope, on two
    /// lines.
    pub fn string_to_sign(&self, context: &str) -> String {
        let mut request = Sha256::default();
        let lines = [self.method, self.path, self.query].map(str::as_bytes);
        for line in lines.into_iter().chain([self.headers, self.names.as_bytes()]) {
            request.update(line);
            request.update("\n");
        }
        request.update(self.payload);
        [ALGORITHM, "\n", context, "\n", &request.hex()].concat()
    }
}

/// Appends the values of one header in their canonical form.
pub fn append_values(lines: &mut Vec<u8>, headers: &HeaderMap, name: &str) {
    for (index, value) in headers.get_all(name).iter().enumerate() {
        lines.extend((index > 0).then_some(b','));
        let words = value.as_bytes().split(u8::is_ascii_whitespace).filter(|it| !it.is_empty());
        lines.extend(words.collect::<Vec<_>>().join(&b' '));
    }
}

/// Derives the SigV4 signing key. `scope` is `DATE/REGION/SERVICE/aws4_request`.
pub fn derive_key(secret_key: &str, scope: &str) -> hmac::Key {
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let first = key(format!("AWS4{secret_key}").as_bytes());
    scope.split('/').fold(first, |last, field| key(hmac::sign(&last, field.as_bytes()).as_ref()))
}

/// The format of a signed time in UTC, such as `20300131T120000Z`.
pub const BASIC_DATE: StaticFormatDescription =
    format_description!("[year][month][day]T[hour][minute][second]Z");

pub fn basic_date(date: OffsetDateTime) -> String {
    date.format(BASIC_DATE).unwrap_or_default()
}
