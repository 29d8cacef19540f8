//! A request to another store, in path style, and its signature.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use dulse_shared::clock::Clock;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use percent_encoding::utf8_percent_encode;
use ring::hmac;
use time::OffsetDateTime;

use super::{
    error::{RemoteError, RemoteResult},
    operation::Operation,
};
use crate::{
    metadata::{access::access_keys::Keys, keys::ObjectPath},
    protocol::{
        query::{PATH, Query, canonical},
        sha256::Sha256,
        signature::{
            ALGORITHM, CONTENT_SHA256, CanonicalRequest, UNSIGNED_PAYLOAD, append_values,
            basic_date, derive_key,
        },
    },
};

/// The endpoint that requests go to, and the credentials that sign them.
pub(super) struct Signer {
    pub(super) scheme: String,
    pub(super) authority: String,
    pub(super) region: String,
    pub(super) keys: Keys,
}

#[must_use]
pub struct Request {
    method: Method,
    path: String,
    query: Query,
    headers: Vec<(String, String)>,
    body: Body,
    payload_hash: String,
    accepts_gzip: bool,
}

impl Request {
    /// Builds a request to a bucket. An empty name addresses the store itself.
    pub fn bucket(method: Method, name: &str) -> Self {
        Self {
            method,
            path: format!("/{}", utf8_percent_encode(name, PATH)),
            query: Query::default(),
            headers: Vec::new(),
            body: Body::empty(),
            payload_hash: UNSIGNED_PAYLOAD.to_owned(),
            accepts_gzip: false,
        }
    }

    pub fn object(method: Method, path: ObjectPath<'_>, version_id: Option<&str>) -> Self {
        let request = Self::bucket(method, &[path.bucket, "/", path.key].concat());
        match version_id {
            Some(id) => request.query("versionId", id),
            None => request,
        }
    }

    pub fn query(mut self, name: &str, value: impl ToString) -> Self {
        self.query.0.push((name.to_owned(), value.to_string()));
        self
    }

    /// Adds a header, which the signature will cover.
    pub fn header(self, name: &str, value: impl ToString) -> Self {
        self.headers([(name.to_owned(), value.to_string())])
    }

    pub fn headers(mut self, headers: impl IntoIterator<Item = (String, String)>) -> Self {
        self.headers.extend(headers);
        self
    }

    /// Asks a store not to decompress an object that it holds as gzip, as Google's does. Google also
    /// changes this header on the way, so the signature does not cover it.
    pub fn accept_gzip(self, accepts_gzip: bool) -> Self {
        Self { accepts_gzip, ..self }
    }

    /// Sets a body whose hash the signature covers.
    pub fn bytes(self, bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        let payload_hash = Sha256::of(&bytes).hex();
        let size = bytes.len() as u64;
        Self { payload_hash, ..self }.stream(bytes.into(), size)
    }

    /// Sets a streamed body, which the signature does not cover.
    pub(crate) fn stream(self, body: Body, size: u64) -> Self {
        Self { body, ..self }.header("content-length", size)
    }

    pub(super) fn operation(&self) -> Option<Operation> {
        Operation::of(&self.method, &self.path, &self.query)
    }

    pub(super) fn sign(
        self,
        signer: &Signer,
        now: OffsetDateTime,
    ) -> RemoteResult<http::Request<Body>> {
        let Signer { scheme, authority, region, keys } = signer;
        let timestamp = basic_date(now);
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            insert(&mut headers, name, value)?;
        }
        insert(&mut headers, "host", authority)?;
        insert(&mut headers, "x-amz-date", &timestamp)?;
        insert(&mut headers, CONTENT_SHA256, &self.payload_hash)?;

        let (names, lines) = canonical_headers(&headers);
        let path = &self.path;
        let query = canonical(self.query.pairs());
        let request = CanonicalRequest {
            method: self.method.as_str(),
            path,
            query: &query,
            headers: &lines,
            names: &names,
            payload: &self.payload_hash,
        };
        let scope = format!("{}/{region}/s3/aws4_request", &timestamp[..8]);
        let text = request.string_to_sign(&format!("{timestamp}\n{scope}"));
        let tag = hmac::sign(&derive_key(&keys.secret_key, &scope), text.as_bytes());
        let authorization = format!(
            "{ALGORITHM} Credential={}/{scope}, SignedHeaders={names}, Signature={}",
            keys.access_key,
            hex_simd::encode_to_string(tag, hex_simd::AsciiCase::Lower)
        );
        insert(&mut headers, "authorization", &authorization)?;
        insert(&mut headers, "user-agent", "dulse")?;
        if self.accepts_gzip {
            insert(&mut headers, "accept-encoding", "gzip")?;
        }

        let separator = if query.is_empty() { "" } else { "?" };
        let uri = format!("{scheme}://{authority}{path}{separator}{query}");
        let request = http::Request::builder().method(self.method).uri(uri).body(self.body);
        let mut request = request.map_err(|cause| RemoteError::Invalid(cause.to_string()))?;
        *request.headers_mut() = headers;
        Ok(request)
    }
}

/// Builds a signed request for `dulse benchmark`. Its payload is unsigned, so that hashing does not
/// limit the throughput.
pub fn signed_request(
    keys: &Keys,
    method: Method,
    authority: &str,
    path: &str,
    body: Bytes,
) -> Result<http::Request<Body>, String> {
    let [scheme, authority, region] = ["http", authority, "us-east-1"].map(str::to_owned);
    let signer = Signer { scheme, authority, region, keys: keys.clone() };
    let size = body.len() as u64;
    let now = Duration::from_secs(Clock::System.wall_secs());
    let request = Request::bucket(method, path.trim_start_matches('/')).stream(body.into(), size);
    request.sign(&signer, OffsetDateTime::UNIX_EPOCH + now).map_err(|error| error.to_string())
}

/// Returns SigV4's list of signed header names, and the canonical header lines.
fn canonical_headers(headers: &HeaderMap) -> (String, Vec<u8>) {
    let mut names: Vec<&str> = headers.keys().map(HeaderName::as_str).collect();
    names.sort_unstable();
    let mut lines = Vec::new();
    for name in &names {
        lines.extend(name.bytes().chain(*b":"));
        append_values(&mut lines, headers, name);
        lines.push(b'\n');
    }
    (names.join(";"), lines)
}

fn insert(headers: &mut HeaderMap, name: &str, value: &str) -> RemoteResult<()> {
    let (Ok(parsed), Ok(value)) =
        (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes()))
    else {
        return Err(RemoteError::Invalid(format!("the header {name:?} has invalid characters")));
    };
    headers.insert(parsed, value);
    Ok(())
}
