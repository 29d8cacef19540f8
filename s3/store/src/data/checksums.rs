//! Checksums of objects and parts, by the algorithms that clients can choose.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use crc_fast::{CrcAlgorithm, checksum_combine};

use crate::{
    error::{Error, Result},
    metadata::rows::Checksums,
    protocol::sha256::Sha256,
};

/// The ETag and the checksums of a body.
pub(super) struct Digests {
    pub(super) etag: String,
    pub(super) checksums: Checksums,
}

pub const ALGORITHMS: [&str; 5] = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"];

/// Computes several checksums in one pass.
pub struct Hasher(Vec<(&'static str, State)>);

enum State {
    /// A running CRC, with its width in bytes.
    Crc(Box<crc_fast::Digest>, usize),
    Sha1(sha1::Sha1),
    Sha256(Sha256),
}

impl Hasher {
    pub fn new(is_wanted: impl Fn(&str) -> bool) -> Self {
        let state = |name| match crc(name) {
            Some((crc, width)) => State::Crc(Box::new(crc_fast::Digest::new(crc)), width),
            None if name == "SHA1" => State::Sha1(sha1::Sha1::default()),
            None => State::Sha256(Sha256::default()),
        };
        Self(
            ALGORITHMS
                .into_iter()
                .filter(|name| is_wanted(name))
                .map(|name| (name, state(name)))
                .collect(),
        )
    }

    pub fn update(&mut self, bytes: &[u8]) {
        for (_, state) in &mut self.0 {
            match state {
                State::Crc(digest, _) => digest.update(bytes),
                State::Sha1(digest) => sha1::Digest::update(digest, bytes),
                State::Sha256(digest) => digest.update(bytes),
            }
        }
    }

    pub fn finish(self) -> Checksums {
        let encoded = |state| match state {
            State::Crc(digest, width) => encode_crc(digest.finalize(), width),
            State::Sha1(digest) => BASE64.encode(sha1::Digest::finalize(digest)),
            State::Sha256(digest) => BASE64.encode(digest.finish()),
        };
        self.0.into_iter().map(|(name, state)| (name.to_owned(), encoded(state))).collect()
    }
}

fn crc(algorithm: &str) -> Option<(CrcAlgorithm, usize)> {
    match algorithm {
        "CRC32" => Some((CrcAlgorithm::Crc32IsoHdlc, 4)),
        "CRC32C" => Some((CrcAlgorithm::Crc32Iscsi, 4)),
        "CRC64NVME" => Some((CrcAlgorithm::Crc64Nvme, 8)),
        _ => None,
    }
}

fn encode_crc(crc: u64, width: usize) -> String {
    BASE64.encode(&crc.to_be_bytes()[8 - width..])
}

pub fn verify(expected: &Checksums, computed: &Checksums) -> Result<()> {
    expected.iter().try_for_each(|(algorithm, expected)| {
        verify_one(algorithm, expected, computed.get(algorithm).map_or("none", String::as_str))
    })
}

pub fn verify_one(algorithm: &str, expected: &str, computed: &str) -> Result<()> {
    if expected == computed {
        return Ok(());
    }
    let [algorithm, expected, computed] = [algorithm, expected, computed].map(str::to_owned);
    Err(Error::BadDigest { algorithm, expected, computed })
}

/// Computes a multipart object's checksum from the checksums and sizes of its parts.
pub(crate) fn of_parts(
    algorithm: &str,
    is_composite: bool,
    parts: &[(&Checksums, u64)],
) -> Option<Checksums> {
    let digests =
        parts.iter().map(|(part, size)| Some((BASE64.decode(part.get(algorithm)?).ok()?, *size)));
    let digests: Vec<(Vec<u8>, u64)> = digests.collect::<Option<_>>()?;
    let checksum = if is_composite {
        let mut hasher = Hasher::new(|name| name == algorithm);
        digests.iter().for_each(|(digest, _)| hasher.update(digest));
        format!("{}-{}", hasher.finish().get(algorithm)?, parts.len())
    } else {
        let (polynomial, width) = crc(algorithm)?;
        let number =
            |digest: &[u8]| digest.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        let ((first, _), rest) = digests.split_first()?;
        let whole = rest.iter().fold(number(first), |whole, (next, size)| {
            checksum_combine(polynomial, whole, number(next), *size)
        });
        encode_crc(whole, width)
    };
    Some(Checksums::from([(algorithm.to_owned(), checksum)]))
}

/// Formats an MD5 digest as an ETag.
pub fn etag(md5: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(md5))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn checksums(bytes: &[u8]) -> Checksums {
        let mut hasher = Hasher::new(|_| true);
        hasher.update(bytes);
        hasher.finish()
    }

    #[test]
    fn each_algorithm_gives_its_standard_check_value() {
        let found: Vec<String> = checksums(b"123456789").into_values().collect();
        let expected = [
            "y/Q5Jg==",
            "4waSgw==",
            "rosUhgp5mIg=",
            "98O8HYCOBHMq32eZZczDTKeuNEE=",
            "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=",
        ];
        assert_eq!(found, expected);
    }

    proptest! {
        #[test]
        fn the_crc_of_an_object_follows_from_those_of_its_parts(
            parts in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..50), 1..5)
        ) {
            let whole = checksums(&parts.concat());
            let each: Vec<_> = parts.iter().map(|part| checksums(part)).collect();
            let sized: Vec<_> = each.iter().zip(parts.iter().map(|part| part.len() as u64)).collect();
            for algorithm in ["CRC32", "CRC32C", "CRC64NVME"] {
                let combined = of_parts(algorithm, false, &sized).unwrap();
                prop_assert_eq!(&combined[algorithm], &whole[algorithm]);
            }
        }
    }
}
