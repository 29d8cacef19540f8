//! The algorithms and types of checksums, as requests and responses name them.

use dulse_s3_store::{data::checksums::ALGORITHMS, metadata::rows::Checksums};

use crate::api::errors::{S3Result, s3_error};

pub(in crate::api) const COMPOSITE: &str = "COMPOSITE";
pub(in crate::api) const FULL_OBJECT: &str = "FULL_OBJECT";

/// Collects a request's checksums. `value_of` returns the value of the header or XML element for an
/// algorithm.
pub(in crate::api) fn collect_checksums<'a>(
    value_of: impl Fn(&str) -> Option<&'a str>,
) -> Checksums {
    let checksum = |algorithm: &str| Some((algorithm.to_owned(), value_of(algorithm)?.to_owned()));
    ALGORITHMS.into_iter().filter_map(checksum).collect()
}

pub(in crate::api) fn checksum_header(algorithm: &str) -> String {
    format!("x-amz-checksum-{}", algorithm.to_ascii_lowercase())
}

pub(in crate::api) fn checksum_type(is_composite: bool) -> &'static str {
    if is_composite { COMPOSITE } else { FULL_OBJECT }
}

pub(in crate::api) fn type_of(checksums: &Checksums) -> Option<&'static str> {
    checksums.values().next().map(|checksum| checksum_type(checksum.contains('-')))
}

/// Validates the name of a checksum algorithm, and returns it in upper case, as the catalog stores
/// it.
pub(in crate::api) fn parse_algorithm(name: &str) -> S3Result<String> {
    Some(name.to_ascii_uppercase()).filter(|name| ALGORITHMS.contains(&&**name)).ok_or_else(|| {
        s3_error!(
            NotImplemented,
            "the checksum algorithm {name:?} is not implemented: use one of {}",
            ALGORITHMS.join(", ")
        )
    })
}
