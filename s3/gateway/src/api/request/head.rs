//! The head of a request: its target in either addressing style, its query and its headers.

use std::{borrow::Cow, net::Ipv4Addr};

use dulse_s3_store::data::checksums::Hasher;
pub(crate) use dulse_s3_store::protocol::headers::{METADATA_PREFIX, text_of};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, header};
use percent_encoding::{percent_decode_str, utf8_percent_encode};

use super::{
    query::{PATH, Query},
    spelling,
};
use crate::api::errors::{S3Result, s3_error};

pub(crate) const MAX_KEY_BYTES: usize = 1_024;
const MAX_PARAMETERS: usize = 1_200;
const DOMAIN_HINT: &str =
    ". If the bucket is in the host name, add the endpoint's host name to --s3-domain";

/// Query parameters and form fields that only carry a signature, in lower case.
pub(crate) const SIGNATURE_FIELDS: [&str; 8] = [
    "awsaccesskeyid",
    "signature",
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signature",
    "x-amz-signedheaders",
];

/// The standard headers that a presigned URL or a POST form can carry.
pub(crate) const CONTENT_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
];

#[derive(Clone, Debug)]
pub struct Head {
    pub method: Method,
    /// The request's URI, exactly as it was sent.
    pub uri: Uri,
    /// The bucket's name. Empty for a request to the service itself, such as ListBuckets.
    pub bucket: String,
    /// The object's key. Empty unless the request targets an object.
    pub key: String,
    pub is_virtual_hosted: bool,
    pub query: Query,
    pub headers: HeaderMap,
}

impl Head {
    pub fn parse(parts: http::request::Parts, domains: &[String]) -> S3Result<Self> {
        let http::request::Parts { method, uri, headers, .. } = parts;
        let invalid = || s3_error!(InvalidURI, "the path and query must be percent-encoded UTF-8");
        let path = percent_decode_str(uri.path()).decode_utf8().map_err(|_| invalid())?;
        let path = path.strip_prefix('/').ok_or_else(invalid)?;
        let query = Query::parse(uri.query().unwrap_or_default()).ok_or_else(invalid)?;
        if query.0.len() > MAX_PARAMETERS {
            return Err(s3_error!(
                InvalidURI,
                "a query can have at most {MAX_PARAMETERS} parameters"
            ));
        }
        let host = host_name(&headers);
        let hosted = host.as_deref().and_then(|host| bucket_in_host(host, domains));
        let (bucket, key) = match &hosted {
            Some(bucket) => (&**bucket, path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        if hosted.is_some() || !path.is_empty() {
            check_bucket_name(bucket).map_err(|cause| {
                let may_be_key = host.as_deref().is_some_and(|host| is_unlisted(host, domains));
                let hint = if may_be_key { DOMAIN_HINT } else { "" };
                s3_error!(InvalidBucketName, "{cause}{hint}").with_element("BucketName", bucket)
            })?;
        }
        check_key(key)?;
        let bucket = bucket.to_owned();
        let key = key.to_owned();
        Ok(Self { method, uri, bucket, key, is_virtual_hosted: hosted.is_some(), query, headers })
    }

    /// A head without bucket and key, for answering CORS on a presigned request whose target is
    /// invalid. `None` unless the request is presigned and has an `Origin`.
    pub(crate) fn without_target(parts: &http::request::Parts) -> Option<Box<Self>> {
        parts.headers.get(header::ORIGIN)?;
        let head = Self {
            query: Query::parse(parts.uri.query()?)?,
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            headers: parts.headers.clone(),
            bucket: String::new(),
            key: String::new(),
            is_virtual_hosted: false,
        };
        head.is_presigned().then(|| Box::new(head))
    }

    /// The first value of a header. An empty one counts as absent.
    pub fn header(&self, name: &str) -> Option<&str> {
        let value = self.headers.get(name).filter(|value| !value.is_empty())?;
        std::str::from_utf8(value.as_bytes()).ok()
    }

    /// The request's host name, if it may begin with a bucket's name although none of `domains`
    /// covers it.
    pub(crate) fn unlisted_host(&self, domains: &[String]) -> Option<Cow<'_, str>> {
        host_name(&self.headers).filter(|host| is_unlisted(host, domains))
    }

    pub fn is_presigned(&self) -> bool {
        self.query.has("X-Amz-Signature") || self.query.has("Signature")
    }

    /// The URL of the target, as the client addresses it.
    pub(crate) fn url(&self, is_tls: bool) -> String {
        let is_tls = is_tls || self.header("x-forwarded-proto") == Some("https");
        let scheme = if is_tls { "https" } else { "http" };
        let host = self.header("host").unwrap_or_default();
        let key = utf8_percent_encode(&self.key, PATH);
        if self.is_virtual_hosted {
            format!("{scheme}://{host}/{key}")
        } else {
            format!("{scheme}://{host}/{}/{key}", self.bucket)
        }
    }

    /// Normalizes the request: gives every header a single UTF-8 value, moves headers from the
    /// query string into `headers`, and rewrites values in their documented spelling.
    pub fn normalize(&mut self) -> S3Result<()> {
        let is_utf8 = |value: &HeaderValue| std::str::from_utf8(value.as_bytes()).is_ok();
        if self.headers.len() != self.headers.keys_len() || !self.headers.values().all(is_utf8) {
            self.headers = combined(&self.headers)?;
        }
        let mut moved = self.headers_in_query()?;
        if moved.len() != moved.keys_len() {
            moved = combined(&moved)?;
        }
        for (name, value) in &moved {
            if is_placeholder(name.as_str(), value) {
                continue;
            }
            // Browsers send their own Content-Type. As on AWS, the header wins over the query's
            // value.
            if CONTENT_HEADERS.contains(&name.as_str()) && name != "content-md5" {
                self.headers.entry(name).or_insert_with(|| value.clone());
            } else if self.headers.insert(name, value.clone()).is_some_and(|other| other != value) {
                return Err(s3_error!(
                    InvalidRequest,
                    "the parameter {name} has conflicting values in the query and the headers"
                ));
            }
        }
        let is_v2 = self.query.has("Signature");
        let is_presigned = self.is_presigned();
        self.query.0.retain(|(name, _)| {
            let is_signature = is_among(name, &SIGNATURE_FIELDS)
                || (is_v2 && name.eq_ignore_ascii_case("expires"));
            !is_signature && !is_header(name, is_presigned)
        });
        spelling::normalize_headers(&mut self.headers);
        spelling::normalize_query(&mut self.query);
        Ok(())
    }

    /// The headers that presigning has moved into the query.
    pub(crate) fn headers_in_query(&self) -> S3Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        let is_presigned = self.is_presigned();
        for (name, value) in self.query.pairs() {
            if is_header(name, is_presigned) {
                let (name, value) = header_of(name, value)?;
                headers.append(name, value);
            }
        }
        Ok(headers)
    }
}

fn is_header(parameter: &str, is_presigned: bool) -> bool {
    if parameter.get(..6).is_some_and(|prefix| prefix.eq_ignore_ascii_case("x-amz-")) {
        !is_among(parameter, &SIGNATURE_FIELDS)
    } else {
        is_presigned && is_among(parameter, &CONTENT_HEADERS)
    }
}

fn is_among(name: &str, names: &[&str]) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether a header in the query is a placeholder to ignore. The JavaScript SDK presigns the
/// checksum of an empty body, whatever will be uploaded.
fn is_placeholder(name: &str, value: &HeaderValue) -> bool {
    let Some(algorithm) = name.strip_prefix("x-amz-checksum-") else {
        return name == "x-amz-sdk-checksum-algorithm"
            || (name == "content-md5" && value.is_empty());
    };
    let of_nothing = Hasher::new(|known| known.eq_ignore_ascii_case(algorithm)).finish();
    of_nothing.values().any(|checksum| value == checksum)
}

pub(crate) fn header_of(name: &str, value: &str) -> S3Result<(HeaderName, HeaderValue)> {
    let header = HeaderName::try_from(name)
        .ok()
        .zip(HeaderValue::from_bytes(value.trim_ascii().as_bytes()).ok());
    header.ok_or_else(|| {
        s3_error!(
            InvalidArgument,
            "the name or value of {name:?} contains a character that is invalid in an HTTP header"
        )
    })
}

fn combined(headers: &HeaderMap) -> S3Result<HeaderMap> {
    let combine = |name: &HeaderName| {
        let mut values: Vec<_> =
            headers.get_all(name).iter().map(|it| text_of(it.as_bytes())).collect();
        if !name.as_str().starts_with(METADATA_PREFIX) {
            values.dedup();
        }
        header_of(name.as_str(), &values.join(","))
    };
    headers.keys().map(combine).collect()
}

/// The name in the `Host` header, in lower case, and without its port or a final dot.
fn host_name(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let name = headers.get(header::HOST)?.to_str().ok()?.split(':').next()?.trim_end_matches('.');
    let has_capitals = name.bytes().any(|byte| byte.is_ascii_uppercase());
    Some(if has_capitals { name.to_ascii_lowercase().into() } else { name.into() })
}

/// Whether `host` has several labels, and is neither an IP address nor in one of `domains`.
fn is_unlisted(host: &str, domains: &[String]) -> bool {
    let covers = |domain: &String| {
        host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    host.contains('.') && host.parse::<Ipv4Addr>().is_err() && !domains.iter().any(covers)
}

/// The bucket of a virtual-hosted request: the part of `host` before the longest matching domain.
/// `s3.DOMAIN` is an endpoint and not a bucket, because no bucket name is that short.
fn bucket_in_host(host: &str, domains: &[String]) -> Option<String> {
    if domains.iter().any(|domain| domain == host) {
        return None;
    }
    let buckets = domains.iter().filter_map(|domain| host.strip_suffix(domain)?.strip_suffix('.'));
    buckets.min_by_key(|bucket| bucket.len()).filter(|bucket| bucket.len() > 2).map(str::to_owned)
}

/// Checks S3's rules for the name of a bucket.
pub fn check_bucket_name(name: &str) -> Result<(), String> {
    let is_alphanumeric = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
    let is_valid = (3..=63).contains(&name.len())
        && name.chars().all(|char| is_alphanumeric(char) || matches!(char, '.' | '-'))
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && !name.contains("..")
        && !name.starts_with("xn--")
        && name.parse::<Ipv4Addr>().is_err();
    if is_valid {
        Ok(())
    } else {
        Err(format!(
            "invalid bucket name {name:?}: use 3 to 63 lowercase letters, digits, dots and hyphens, \
             as in a host name"
        ))
    }
}

pub(crate) fn check_key(key: &str) -> S3Result<()> {
    match key.len() {
        0..=MAX_KEY_BYTES => Ok(()),
        len => Err(s3_error!(
            KeyTooLongError,
            "the object key has {len} bytes; the limit is {MAX_KEY_BYTES}"
        )
        .with_element("Size", len)
        .with_element("MaxSizeAllowed", MAX_KEY_BYTES)),
    }
}
