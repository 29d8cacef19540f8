//! Checksums in requests and responses, where each algorithm has a field of its own.

use s3s::dto::ChecksumType;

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

/// The algorithm of a header such as `x-amz-checksum-crc32`.
pub(super) fn algorithm_of(header: &str) -> Option<String> {
    let name = header.trim().to_ascii_uppercase();
    name.strip_prefix("X-AMZ-CHECKSUM-").filter(|name| ALGORITHMS.contains(name)).map(str::to_owned)
}
