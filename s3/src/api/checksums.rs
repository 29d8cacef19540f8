//! Checksums in requests and responses, where each algorithm has a field of its own.

use s3s::{S3Result, dto::ChecksumType, s3_error};

use crate::{data::checksums::ALGORITHMS, metadata::rows::Checksums};

macro_rules! checksums_of {
    ($input:expr) => {
        [
            ("CRC32", &$input.checksum_crc32),
            ("CRC32C", &$input.checksum_crc32c),
            ("CRC64NVME", &$input.checksum_crc64nvme),
            ("SHA1", &$input.checksum_sha1),
            ("SHA256", &$input.checksum_sha256),
        ]
        .into_iter()
        .filter_map(|(algorithm, value)| Some((algorithm.to_owned(), value.clone()?)))
        .collect()
    };
}

macro_rules! set_checksums {
    ($checksums:expr, $output:expr) => {
        $output.checksum_crc32 = $checksums.get("CRC32").cloned();
        $output.checksum_crc32c = $checksums.get("CRC32C").cloned();
        $output.checksum_crc64nvme = $checksums.get("CRC64NVME").cloned();
        $output.checksum_sha1 = $checksums.get("SHA1").cloned();
        $output.checksum_sha256 = $checksums.get("SHA256").cloned();
    };
}

pub(super) use {checksums_of, set_checksums};

pub(super) fn checksum_type(is_composite: bool) -> ChecksumType {
    ChecksumType::from_static(if is_composite {
        ChecksumType::COMPOSITE
    } else {
        ChecksumType::FULL_OBJECT
    })
}

pub(super) fn type_of(checksums: &Checksums) -> Option<ChecksumType> {
    checksums.values().next().map(|checksum| checksum_type(checksum.contains('-')))
}

/// The name of an algorithm, as rows spell it.
pub(super) fn parse_algorithm(name: &str) -> S3Result<String> {
    Some(name.to_ascii_uppercase()).filter(|name| ALGORITHMS.contains(&&**name)).ok_or_else(|| {
        s3_error!(
            NotImplemented,
            "the checksum algorithm {name:?} is not implemented: use one of {}",
            ALGORITHMS.join(", ")
        )
    })
}
