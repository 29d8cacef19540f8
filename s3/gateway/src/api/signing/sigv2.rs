//! Signature Version 2, with which boto3 still presigns by default. Pure.

use std::collections::BTreeSet;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_shared::net::conditional::parse_http_date;
use ring::hmac;

use super::{
    sigv4::parse_basic_date,
    validity::{check_period, check_skew},
};
use crate::api::{
    errors::{S3Error, S3Result, s3_error},
    request::{
        head::{Head, text_of},
        operation::Operation,
    },
};

/// The parameters that the signature covers, besides `response-*`.
const SIGNED_PARAMETERS: &[&str] = &[
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "delete",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "replication",
    "requestPayment",
    "restore",
    "select",
    "select-type",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// The signature of a request, not yet verified.
pub(super) struct Signature<'a> {
    pub(super) access_key: &'a str,
    date_line: &'a str,
    value: &'a str,
}

impl<'a> Signature<'a> {
    /// Parses a signature in the Authorization header. `fields` is the text after `AWS`.
    pub(super) fn in_header(head: &'a Head, fields: &'a str, now_secs: u64) -> S3Result<Self> {
        let (access_key, value) = fields.rsplit_once(':').ok_or_else(|| lacks("a signature"))?;
        let has_amz_date = head.headers.contains_key("x-amz-date");
        let date =
            head.header(if has_amz_date { "x-amz-date" } else { "date" }).unwrap_or_default();
        // A date before 1970 is parsed as 0.
        let signed_at = parse_http_date(&date.replace("+0000", "GMT")).filter(|secs| *secs > 0);
        let signed_at = signed_at.or_else(|| parse_basic_date(date)).ok_or_else(|| {
            s3_error!(AccessDenied, "AWS authentication requires a valid Date or x-amz-date header")
        })?;
        check_skew(signed_at, now_secs)?;
        Ok(Self { access_key, date_line: if has_amz_date { "" } else { date }, value })
    }

    pub(super) fn in_query(head: &'a Head, now_secs: u64) -> S3Result<Self> {
        let field = |name| head.query.get(name).ok_or_else(|| lacks(name));
        let date_line = field("Expires")?;
        check_period(
            now_secs,
            date_line.parse().map_err(|_| lacks("a numeric Expires"))?,
            now_secs,
        )?;
        Ok(Self { access_key: field("AWSAccessKeyId")?, date_line, value: field("Signature")? })
    }

    pub(super) fn verify(&self, head: &Head, secret_key: &str) -> S3Result<bool> {
        let mut headers = head.headers_in_query()?;
        headers.extend(head.headers.clone());
        let value = |name: &str| {
            let values = headers.get_all(name).iter().map(|value| text_of(value.as_bytes()));
            values.collect::<Vec<_>>().join(",")
        };
        let md5 = value("content-md5");
        let content_type = value("content-type");
        let mut text = format!("{}\n{md5}\n{content_type}\n{}\n", head.method, self.date_line);
        let names: BTreeSet<&str> = headers.keys().map(http::HeaderName::as_str).collect();
        for name in names.into_iter().filter(|name| name.starts_with("x-amz-")) {
            text += &format!("{name}:{}\n", value(name));
        }
        if head.is_virtual_hosted {
            text += &format!("/{}", head.bucket);
        }
        let path = head.uri.path();
        let query = signed_query(head)?;
        let matches = |end| is_signed(secret_key, &format!("{text}{path}{end}{query}"), self.value);
        // botocore signs a bucket's path with a slash that it does not send.
        Ok(matches("") || (head.key.is_empty() && !path.ends_with('/') && matches("/")))
    }
}

/// Rejects an operation whose subresource SigV2 does not sign, because anyone could have added it
/// to the request.
pub(super) fn check_coverage(operation: &Operation) -> S3Result<()> {
    match operation.subresource {
        "" | "list-type" => Ok(()),
        name if SIGNED_PARAMETERS.contains(&name) => Ok(()),
        _ => Err(s3_error!(InvalidRequest, "{} requires SigV4", operation.name)),
    }
}

fn signed_query(head: &Head) -> S3Result<String> {
    let is_covered =
        |name: &str| SIGNED_PARAMETERS.contains(&name) || name.starts_with("response-");
    let mut pairs: Vec<_> = head.query.pairs().filter(|(name, _)| is_covered(name)).collect();
    pairs.sort_by_key(|(name, _)| *name);
    let mut text = String::new();
    for (name, value) in pairs {
        // The signed text is not encoded, so one parameter could swallow the next.
        let mut embedded = value.split('&').skip(1).filter_map(|pair| pair.split('=').next());
        if name.contains(['&', '=']) || embedded.any(is_covered) {
            return Err(s3_error!(
                InvalidRequest,
                "cannot verify the signature because an encoded & or = makes the parameter \
                 {name:?} ambiguous in SigV2: use SigV4"
            ));
        }
        text.push(if text.is_empty() { '?' } else { '&' });
        text.extend([name, if value.is_empty() { "" } else { "=" }, value]);
    }
    Ok(text)
}

/// Whether `signature` is the SigV2 signature of `text`. Compares in constant time.
pub(super) fn is_signed(secret_key: &str, text: &str, signature: &str) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret_key.as_bytes());
    BASE64.decode(signature).is_ok_and(|tag| hmac::verify(&key, text.as_bytes(), &tag).is_ok())
}

fn lacks(what: &str) -> S3Error {
    s3_error!(InvalidRequest, "invalid SigV2 request: it lacks {what}")
}
