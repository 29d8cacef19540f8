//! Signs the benchmark's S3 requests with SigV4. Pure.
//!
//! The requests have no query, and paths that need no escaping. The payload is unsigned, so that hashing
//! does not limit the measured throughput.

use dulse_s3::Keys;
use http::{Method, Request, request::Builder};
use ring::{digest, hmac};
use time::OffsetDateTime;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";
const SIGNED_HEADERS: &str = "host;x-amz-content-sha256;x-amz-date";

/// The head of a request that is signed at `now_secs` since 1970.
pub(super) fn signed_request(
    keys: &Keys,
    method: &Method,
    host: &str,
    path: &str,
    now_secs: u64,
) -> Builder {
    let now = OffsetDateTime::from_unix_timestamp(now_secs.cast_signed())
        .unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let ((year, month, day), (hour, minute, second)) = (now.to_calendar_date(), now.to_hms());
    let date = format!("{year:04}{:02}{day:02}", u8::from(month));
    let timestamp = format!("{date}T{hour:02}{minute:02}{second:02}Z");
    let scope = format!("{date}/us-east-1/s3/aws4_request");

    let canonical_request = format!(
        "{method}\n{path}\n\nhost:{host}\nx-amz-content-sha256:{UNSIGNED_PAYLOAD}\n\
         x-amz-date:{timestamp}\n\n{SIGNED_HEADERS}\n{UNSIGNED_PAYLOAD}"
    );
    let hash = hex(digest::digest(&digest::SHA256, canonical_request.as_bytes()).as_ref());
    let string_to_sign = format!("{ALGORITHM}\n{timestamp}\n{scope}\n{hash}");
    let signing_key = scope.split('/').fold(format!("AWS4{}", keys.secret_key).into_bytes(), mac);
    let authorization = format!(
        "{ALGORITHM} Credential={}/{scope}, SignedHeaders={SIGNED_HEADERS}, Signature={}",
        keys.access_key,
        hex(&mac(signing_key, &string_to_sign))
    );
    Request::builder()
        .method(method)
        .uri(path)
        .header("host", host)
        .header("x-amz-content-sha256", UNSIGNED_PAYLOAD)
        .header("x-amz-date", timestamp)
        .header("authorization", authorization)
}

fn mac(key: Vec<u8>, text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}
