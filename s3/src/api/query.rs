//! Query strings, and the check that a request's subresource is that of the operation it was routed to.
//!
//! `s3s` routes a subresource that it does not know to the plain verb, so that `PUT ?annotation` would
//! overwrite the object and `DELETE ?abac` would delete the bucket.

use std::borrow::Cow;

use http::Method;
use percent_encoding::percent_decode_str;
use s3s::{S3Result, s3_error};

/// Subresources that are implemented, and how the names of their operations end.
const IMPLEMENTED: [(&str, &[&str]); 14] = [
    ("acl", &["Acl"]),
    ("attributes", &["GetObjectAttributes"]),
    ("cors", &["BucketCors"]),
    ("delete", &["DeleteObjects"]),
    ("legal-hold", &["LegalHold"]),
    ("lifecycle", &["BucketLifecycle", "BucketLifecycleConfiguration"]),
    ("location", &["GetBucketLocation"]),
    ("object-lock", &["ObjectLockConfiguration"]),
    ("policyStatus", &["GetBucketPolicyStatus"]),
    ("retention", &["ObjectRetention"]),
    ("tagging", &["Tagging"]),
    ("uploads", &["CreateMultipartUpload", "ListMultipartUploads"]),
    ("versioning", &["BucketVersioning"]),
    ("versions", &["ListObjectVersions"]),
];

/// Parameters that narrow the target of a write, and the writes that honour them.
const SELECTORS: [(&str, &[&str]); 3] = [
    ("partNumber", &["UploadPart", "UploadPartCopy"]),
    (
        "uploadId",
        &["UploadPart", "UploadPartCopy", "AbortMultipartUpload", "CompleteMultipartUpload"],
    ),
    ("versionId", &["DeleteObject", "ObjectAcl", "ObjectTagging", "LegalHold", "ObjectRetention"]),
];

/// Subresources that `s3s` does not know, or knows only for some verbs.
const UNIMPLEMENTED: [&str; 25] = [
    "abac",
    "accelerate",
    "analytics",
    "annotation",
    "append",
    "default-storage-class",
    "encryption",
    "intelligent-tiering",
    "inventory",
    "logging",
    "metadataConfiguration",
    "metadataTable",
    "metrics",
    "notification",
    "ownershipControls",
    "part",
    "policy",
    "publicAccessBlock",
    "renameObject",
    "replication",
    "requestPayment",
    "restore",
    "select",
    "torrent",
    "website",
];

/// The decoded names and values.
pub(super) fn parameters(query: &str) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy();
    query.split('&').filter(|pair| !pair.is_empty()).map(move |pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (decoded(name), decoded(value))
    })
}

/// The first value of a parameter.
pub(super) fn parameter(query: &str, name: &str) -> Option<String> {
    parameters(query).find(|(found, _)| found == name).map(|(_, value)| value.into_owned())
}

/// Refuses a request whose query asks for something other than `operation`.
pub(super) fn check_subresources(operation: &str, method: &Method, query: &str) -> S3Result<()> {
    let is_write = !method.is_safe();
    match parameters(query).find(|(name, value)| !is_accepted(operation, is_write, name, value)) {
        Some((name, _)) => Err(s3_error!(
            NotImplemented,
            "{method} with the parameter {name:?} is not implemented"
        )),
        None => Ok(()),
    }
}

fn is_accepted(operation: &str, is_write: bool, name: &str, value: &str) -> bool {
    // A misspelled `versionid` must not turn into a delete of the current version.
    let is_meant = |known: &str| known == name || (is_write && known.eq_ignore_ascii_case(name));
    let mut known = IMPLEMENTED.iter().chain(SELECTORS.iter().filter(|_| is_write));
    if let Some((known, endings)) = known.find(|(known, _)| is_meant(known)) {
        return *known == name && endings.iter().any(|ending| operation.ends_with(ending));
    }
    // Subresources have no value, future ones included. `x-` names are headers or the client's own.
    let is_extension = name.starts_with("x-") || name.starts_with("X-");
    let may_be_subresource = is_write && value.is_empty() && !is_extension;
    !may_be_subresource && !UNIMPLEMENTED.into_iter().any(is_meant)
}
