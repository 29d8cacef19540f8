//! The first eight bytes of a volume file.
//!
//! A superblock that parses has a known version, a known ttl unit and a first needle on an
//! 8-byte boundary; anything else is an error for that volume alone.

use dulse_shared::id::{ReplicaPlacement, Ttl};

use super::{DecodeError, Offset, Version};

/// Length of a superblock in bytes, without the extra bytes it may announce.
pub const SUPERBLOCK_LEN: usize = 8;

const _: () = assert!(SUPERBLOCK_LEN == 1 + 1 + 2 + 2 + 2);

/// The header of a volume file: its first eight bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Superblock {
    /// The version of every needle record in the file.
    pub version: Version,
    /// The replication setting that the volume had when this file was created or compacted.
    pub placement: ReplicaPlacement,
    /// The volume's TTL, which is the default for its needles.
    pub ttl: Ttl,
    /// The number of times that the volume was compacted. It wraps around.
    pub compaction_revision: u16,
    /// The number of bytes between the superblock and the first needle; 0 in volumes that dulse
    /// creates.
    pub extra_len: u16,
}

impl Superblock {
    pub fn parse(bytes: &[u8; SUPERBLOCK_LEN]) -> Result<Self, DecodeError> {
        let [version, placement, count, unit, rev_high, rev_low, extra_high, extra_low] = *bytes;
        let extra_len = u16::from_be_bytes([extra_high, extra_low]);
        if !extra_len.is_multiple_of(8) {
            return Err(DecodeError(
                "invalid superblock: the first needle is not aligned to 8 bytes",
            ));
        }
        Ok(Self {
            version: Version::from_byte(version)
                .ok_or(DecodeError("invalid superblock: the version must be 1, 2 or 3"))?,
            placement: ReplicaPlacement::from_byte(placement),
            ttl: Ttl::from_bytes([count, unit])
                .ok_or(DecodeError("invalid superblock: the TTL has an unknown unit"))?,
            compaction_revision: u16::from_be_bytes([rev_high, rev_low]),
            extra_len,
        })
    }

    /// Encodes the superblock as its eight bytes on disk.
    pub fn encode(&self) -> [u8; SUPERBLOCK_LEN] {
        let [count, unit] = self.ttl.as_bytes();
        let [rev_high, rev_low] = self.compaction_revision.to_be_bytes();
        let [extra_high, extra_low] = self.extra_len.to_be_bytes();
        [
            self.version.as_byte(),
            self.placement.as_byte(),
            count,
            unit,
            rev_high,
            rev_low,
            extra_high,
            extra_low,
        ]
    }

    /// The offset of the first record, after the superblock and its extra bytes.
    pub fn first_needle_offset(&self) -> Offset {
        // The sum is a multiple of 8: `parse` refuses other lengths.
        Offset::from_units(u64::from(self.extra_len / 8).saturating_add(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_superblock_is_read_back_as_written() {
        let superblock = Superblock {
            version: Version::V3,
            placement: "001".parse().unwrap(),
            ttl: "3d".parse().unwrap(),
            compaction_revision: 0x0102,
            extra_len: 16,
        };
        let bytes = superblock.encode();
        assert_eq!(bytes, [3, 1, 3, 3, 1, 2, 0, 16]);
        assert_eq!(Superblock::parse(&bytes), Ok(superblock));
        assert_eq!(superblock.first_needle_offset().as_bytes(), 24);
    }

    #[test]
    fn unknown_versions_units_and_unaligned_extras_are_errors() {
        for (bytes, what) in [
            ([0, 0, 0, 0, 0, 0, 0, 0], "version"),
            ([4, 0, 0, 0, 0, 0, 0, 0], "version"),
            ([3, 0, 1, 9, 0, 0, 0, 0], "TTL"),
            ([3, 0, 0, 0, 0, 0, 0, 5], "8 bytes"),
        ] {
            assert!(Superblock::parse(&bytes).unwrap_err().0.contains(what), "{what}");
        }
    }
}
