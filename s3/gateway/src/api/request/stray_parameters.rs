//! Decides whether an unknown query parameter can be ignored, or shows that the client means
//! another operation. Pure.
//!
//! Applications add their own parameters to URLs, and S3 ignores those. But a request for another
//! operation, or for one version, must not be handled as a plain PUT or DELETE, which would
//! overwrite or delete the object.

use http::Method;

use super::{head::Head, query::is_tracking};
use crate::api::routes;

/// The bucket subresources of S3, MinIO and Ceph that dulse does not implement.
const OF_BUCKETS: &[&str] = &[
    "abac",
    "analytics",
    "default-storage-class",
    "intelligent-tiering",
    "inventory",
    "max-directory-buckets",
    "metadataAnnotationTable",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "replication-check",
    "replication-metrics",
    "replication-reset",
    "replication-reset-status",
    "session",
];
const OF_OBJECTS: &[&str] =
    &["annotation", "append", "lambdaArn", "part", "renameObject", "restore", "select", "torrent"];

/// The parameters that select a version, an upload or a part, in lower case.
const SELECTORS: [&str; 3] = ["partnumber", "uploadid", "versionid"];
/// The shortest prefix of a selector parameter that counts as its abbreviation: the length of
/// `upload`.
const MIN_ABBREVIATION_BYTES: usize = 6;

pub(super) fn means_another_operation(head: &Head, name: &str, value: &str) -> bool {
    if is_tracking(name) {
        // Only the SDKs' `x-id` parameter distinguishes ListDirectoryBuckets from ListBuckets.
        return value == "ListDirectoryBuckets";
    }
    if is_subresource(head, name) {
        return true;
    }
    if value.is_empty() {
        // A parameter without a value may be a subresource that S3 adds in the future.
        return !head.method.is_safe();
    }
    resembles_selector(name, &head.method)
}

fn is_subresource(head: &Head, name: &str) -> bool {
    let unrouted = if head.key.is_empty() { OF_BUCKETS } else { OF_OBJECTS };
    let routed = routes::operations().map(|operation| operation.subresource);
    let mut known = routed.chain(unrouted.iter().copied());
    !name.is_empty() && known.any(|known| known.eq_ignore_ascii_case(name))
}

fn resembles_selector(name: &str, method: &Method) -> bool {
    let letters = name.bytes().filter(u8::is_ascii_alphanumeric);
    let letters: Vec<u8> = letters.map(|letter| letter.to_ascii_lowercase()).collect();
    // Applications put `uploaded`, `versioned` or their own `upload_id` in links.
    let is_word = method != Method::DELETE && letters.ends_with(b"ed");
    if is_word || (method.is_safe() && letters.starts_with(b"upload")) {
        return false;
    }
    // Only on DELETE: on other requests, `version` is usually an application's own parameter.
    let may_abbreviate = method == Method::DELETE && letters.len() >= MIN_ABBREVIATION_BYTES;
    SELECTORS.map(str::as_bytes).iter().any(|selector| {
        is_within_one_typo(&letters, selector) || (may_abbreviate && selector.starts_with(&letters))
    })
}

/// Whether two names differ by at most one added, omitted or replaced letter, or by one swap of
/// adjacent letters.
fn is_within_one_typo(one: &[u8], other: &[u8]) -> bool {
    let equal = one.iter().zip(other).take_while(|(left, right)| left == right).count();
    match (&one[equal..], &other[equal..]) {
        ([] | [_], [] | [_]) => true,
        ([a, b, rest @ ..], [c, d, other_rest @ ..]) if a == d && b == c && rest == other_rest => {
            true
        }
        (one @ [_, rest @ ..], other @ [_, other_rest @ ..]) => {
            rest == other_rest || rest == other || one == other_rest
        }
        _ => false,
    }
}
