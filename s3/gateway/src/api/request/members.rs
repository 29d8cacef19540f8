//! Refuses the headers that an operation would ignore, unless they are harmless, and the query parameters that are
//! meant for another operation.
//!
//! `docs/reference/s3.md` lists what is ignored.

use super::{
    head::{Head, METADATA_PREFIX},
    neutral::is_neutral_header,
    operation::Operation,
    stray_parameters::means_another_operation,
};
use crate::api::{
    errors::{S3Error, S3Result, s3_error},
    routes::CHECKSUMS,
};

/// The headers that every operation honours.
const COMMON_HEADERS: &[&str] = &[
    "x-amz-content-sha256",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-expected-bucket-owner",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-security-token",
    "x-amz-trailer",
];

const HARMLESS_HEADERS: &[&str] = &[
    "x-amz-api-version",
    "x-amz-bucket-object-lock-token",
    "x-amz-cf-id",
    "x-amz-object-annotation-directive",
    "x-amz-optional-object-attributes",
    "x-amz-request-payer",
    "x-amz-storage-class",
    "x-amz-te",
    "x-amz-user-agent",
];

/// Headers that clients repeat, like metadata, on requests for which S3 does not define them. They
/// are ignored there.
const REPEATED_HEADERS: &[&str] = &[
    "x-amz-acl",
    "x-amz-checksum-algorithm",
    "x-amz-checksum-mode",
    "x-amz-checksum-type",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-metadata-directive",
    "x-amz-tagging",
    "x-amz-tagging-directive",
    "x-amz-website-redirect-location",
];

/// Response headers that are ignored in requests, because s3cmd sends back what HeadObject
/// returned.
const RESPONSE_HEADERS: &[&str] = &[
    "x-amz-expiration",
    "x-amz-id-2",
    "x-amz-mp-parts-count",
    "x-amz-replication-status",
    "x-amz-request-id",
    "x-amz-tagging-count",
];

/// Standard headers that change the meaning of a write.
const WRITE_MODIFIERS: &[&str] =
    &["content-range", "if-match", "if-none-match", "if-unmodified-since"];

const STORAGE_CLASSES: &[&str] = &[
    "STANDARD",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER",
    "GLACIER_IR",
    "DEEP_ARCHIVE",
];

pub(crate) fn check_query(head: &Head, operation: &Operation) -> S3Result<()> {
    if head.query.has("events") && head.bucket.is_empty() {
        return Err(s3_error!(
            NotImplemented,
            "listening for the notifications of all buckets is not implemented: name a bucket"
        ));
    }
    for (index, (name, value)) in head.query.pairs().enumerate() {
        if !operation.takes_parameter(name) {
            if means_another_operation(head, name, value) {
                let method = &head.method;
                return Err(s3_error!(
                    NotImplemented,
                    "the S3 subresource or parameter {name:?} is not implemented for this {method} request; docs/reference/s3.md lists the missing features"
                ));
            }
        } else if name != "events"
            && head.query.pairs().take(index).any(|(earlier, _)| earlier == name)
        {
            return Err(s3_error!(InvalidRequest, "the request parameter {name} is given twice"));
        } else if !value.is_empty() {
            check_value(name, value)?;
        }
    }
    Ok(())
}

pub(crate) fn check_headers(head: &Head, operation: &Operation) -> S3Result<()> {
    for name in head.headers.keys().map(http::HeaderName::as_str) {
        let is_relevant = name.starts_with("x-amz-")
            || name.starts_with("x-minio-")
            || (!head.method.is_safe() && WRITE_MODIFIERS.contains(&name));
        if is_relevant && let Some(value) = head.header(name) {
            check_header(operation, name, value)?;
        } else if is_relevant && name == "if-match" {
            return Err(s3_error!(InvalidArgument, "If-Match must not be empty"));
        }
    }
    Ok(())
}

fn check_header(operation: &Operation, name: &str, value: &str) -> S3Result<()> {
    if is_neutral_header(name, value) {
        return Ok(());
    }
    let is_accepted = match name {
        METADATA_PREFIX => {
            return Err(s3_error!(InvalidArgument, "a metadata name must not be empty"));
        }
        // MinIO's way to ask for tags in the response, which `mc mirror --watch` uses.
        "x-amz-tagging-directive"
            if value == "ACCESS" && matches!(operation.name, "GetObject" | "HeadObject") =>
        {
            return Ok(());
        }
        "x-amz-bucket-namespace" | "x-amz-meta-snowball-auto-extract" => false,
        // Accept this header only on uploads: on a delete it could be meant as the `versionId`
        // parameter.
        "x-amz-version-id" => operation.takes_header(METADATA_PREFIX),
        _ => {
            operation.takes_header(name)
                || name.starts_with(METADATA_PREFIX)
                // The Java SDK sends a body checksum even with a read.
                || CHECKSUMS.contains(&name)
                || [COMMON_HEADERS, HARMLESS_HEADERS, REPEATED_HEADERS, RESPONSE_HEADERS]
                    .iter()
                    .any(|names| names.contains(&name))
        }
    };
    if is_accepted { check_value(name, value) } else { Err(unimplemented_header(operation, name)) }
}

/// The NotImplemented error for a header. It omits the header's value, which may be an encryption
/// key.
fn unimplemented_header(operation: &Operation, name: &str) -> S3Error {
    let advice = match name {
        "x-amz-meta-snowball-auto-extract" => "upload the archive's files one by one",
        _ if name.starts_with("x-amz-checksum-") => "use CRC32, CRC32C, CRC64NVME, SHA1 or SHA256",
        _ => "omit it",
    };
    s3_error!(NotImplemented, "{} with {name} is not implemented: {advice}", operation.name)
        .with_element("Header", name)
}

fn check_value(name: &str, value: &str) -> S3Result<()> {
    let allowed: &[&str] = match name {
        "encoding-type" => &["url"],
        "metadata" => &["true", "false"],
        "x-amz-checksum-mode" if !value.eq_ignore_ascii_case("enabled") => &["ENABLED"],
        "x-amz-checksum-type" => &["COMPOSITE", "FULL_OBJECT"],
        "x-amz-metadata-directive" | "x-amz-tagging-directive" => &["COPY", "REPLACE"],
        "x-amz-transition-default-minimum-object-size" => {
            &["all_storage_classes_128K", "varies_by_storage_class"]
        }
        "x-amz-storage-class" if !STORAGE_CLASSES.contains(&value) => {
            return Err(s3_error!(
                InvalidStorageClass,
                "invalid storage class {value:?}: use STANDARD"
            )
            .with_element("StorageClassRequested", value));
        }
        "x-amz-max-parts" | "x-amz-mp-object-size" | "x-amz-part-number-marker"
            if value.parse::<u64>().is_err() =>
        {
            &["a non-negative integer"]
        }
        _ => return Ok(()),
    };
    if allowed.contains(&value) {
        Ok(())
    } else {
        Err(s3_error!(InvalidArgument, "{name} must be {}, not {value:?}", allowed.join(" or "))
            .with_argument(name, value))
    }
}
