//! What a valid signature must also satisfy.
//!
//! `s3s` verifies signatures. This refuses what it lets through: SigV2 outside presigned URLs, unsigned
//! `x-amz-` headers, and presigned URLs that are valid for more than a week.

use http::HeaderMap;
use s3s::{S3Result, s3_error};

use super::query::parameter;

const MAX_VALIDITY_SECS: u64 = 7 * 24 * 3600;

pub(super) fn check_signature(
    operation: &str,
    headers: &HeaderMap,
    query: &str,
    now_secs: u64,
) -> S3Result<()> {
    if parameter(query, "Signature").is_some() {
        return check_presigned_v2(operation, query, now_secs);
    }
    let authorization = headers.get(http::header::AUTHORIZATION);
    let authorization = authorization.and_then(|value| value.to_str().ok());
    let in_query = parameter(query, "X-Amz-SignedHeaders");
    let signed = match (authorization, &in_query) {
        (Some(_), Some(_)) => {
            return Err(s3_error!(
                InvalidRequest,
                "sign in the Authorization header or the query, not both"
            ));
        }
        (Some(text), None) => text.split_once("SignedHeaders=").map(|(_, rest)| rest),
        (None, in_query) => in_query.as_deref(),
    };
    let Some(signed) = signed else {
        return Err(s3_error!(InvalidRequest, "SigV4 is required"));
    };
    let signed = signed.split(',').next().unwrap_or_default();
    let is_signed = |name: &str| signed.split(';').any(|signed| signed.trim() == name);
    let must_be_signed =
        |name: &&str| name.starts_with("x-amz-") && *name != "x-amz-content-sha256";
    let mut names = headers.keys().map(http::HeaderName::as_str).filter(must_be_signed);
    if let Some(name) = names.find(|name| !is_signed(name)) {
        return Err(s3_error!(AccessDenied, "the header {name} is not signed"));
    }
    check_validity(parameter(query, "X-Amz-Expires"), 0)
}

/// AWS clients still presign with SigV2. It covers all `x-amz-` headers, but not every subresource.
fn check_presigned_v2(operation: &str, query: &str, now_secs: u64) -> S3Result<()> {
    if !["GetObject", "HeadObject", "PutObject"].contains(&operation) {
        return Err(s3_error!(InvalidRequest, "a presigned URL for this operation requires SigV4"));
    }
    check_validity(parameter(query, "Expires"), now_secs)
}

fn check_validity(until: Option<String>, since_secs: u64) -> S3Result<()> {
    let until = until.and_then(|secs| secs.parse::<u64>().ok());
    match until.is_some_and(|until| until > since_secs + MAX_VALIDITY_SECS) {
        true => Err(s3_error!(AccessDenied, "a presigned URL can be valid for at most a week")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn what_is_not_signed_is_refused_wherever_the_signature_is() {
        const HEADER: &str = "AWS4-HMAC-SHA256 Credential=k/d/r/s3/aws4_request, \
            SignedHeaders=host;x-amz-date, Signature=00";
        const LINK: &str = "X-Amz-Signature=00&X-Amz-SignedHeaders=host&X-Amz-Expires=604800";
        let check = |authorization: Option<&'static str>, query: &str, names: &[&'static str]| {
            let mut headers = HeaderMap::new();
            headers.extend(names.iter().map(|name| {
                (http::HeaderName::from_static(name), HeaderValue::from_static("films/secret"))
            }));
            headers.extend(
                authorization
                    .map(|text| (http::header::AUTHORIZATION, HeaderValue::from_static(text))),
            );
            check_signature("GetObject", &headers, query, 1_000).is_ok()
        };
        assert!(check(Some(HEADER), "", &["x-amz-date"]));
        assert!(check(None, LINK, &[]));
        let added = ["x-amz-copy-source"];
        assert!(!check(Some(HEADER), "", &added));
        assert!(!check(None, LINK, &added));
        // Whoever has a link may write what they like beside it.
        let claim = Some("SignedHeaders=x-amz-copy-source");
        assert!(!check(claim, LINK, &added));
        assert!(!check(claim, &LINK.replace("X-Amz", "X%2DAmz"), &added));
        assert!(!check(None, &LINK.replace("604800", "604801"), &[]));
        // Of an older link `s3s` compares all headers of Amazon's.
        let old = "AWSAccessKeyId=k&Signature=00&Expires=605800";
        assert!(check(None, old, &[]));
        assert!(!check(None, &old.replace("605800", "605801"), &[]));
        assert!(check_signature("PutObjectRetention", &HeaderMap::new(), old, 1_000).is_err());
    }
}
