//! How many replicas a volume has, and across which failure domains.

use std::{fmt, str::FromStr};

/// A volume's replication setting `xyz`: x extra replicas in other data centers, y in other racks
/// of the same data center, and z on other servers of the same rack. Stored in one byte of the
/// superblock as x·100 + y·10 + z.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct ReplicaPlacement(u8);

impl ReplicaPlacement {
    /// Decodes the superblock's byte. Every value is valid.
    pub const fn from_byte(byte: u8) -> Self {
        Self(byte)
    }

    pub const fn as_byte(self) -> u8 {
        self.0
    }

    /// The number of replicas in other data centers.
    pub const fn other_data_centers(self) -> u8 {
        self.0 / 100
    }

    /// The number of replicas in other racks of the same data center.
    pub const fn other_racks(self) -> u8 {
        self.0 / 10 % 10
    }

    /// The number of replicas on other servers of the same rack.
    pub const fn same_rack(self) -> u8 {
        self.0 % 10
    }

    /// The total number of replicas, including the first.
    pub const fn copies(self) -> usize {
        (self.other_data_centers() + self.other_racks() + self.same_rack() + 1) as usize
    }
}

impl fmt::Display for ReplicaPlacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:03}", self.0)
    }
}

impl fmt::Debug for ReplicaPlacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "invalid replica placement {0:?}: expected up to three digits, at most 255, for example 001"
)]
pub struct ParseReplicaPlacementError(pub String);

impl FromStr for ReplicaPlacement {
    type Err = ParseReplicaPlacementError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ParseReplicaPlacementError(text.to_owned());
        if text.is_empty() {
            return Ok(Self::default());
        }
        if text.len() > 3 || !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(error());
        }
        text.parse().map(Self).map_err(|_| error())
    }
}

crate::json_text!(ReplicaPlacement);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_count_replicas_by_failure_domain() {
        let placement: ReplicaPlacement = "112".parse().unwrap();
        assert_eq!(placement.other_data_centers(), 1);
        assert_eq!(placement.other_racks(), 1);
        assert_eq!(placement.same_rack(), 2);
        assert_eq!(placement.copies(), 5);
        assert_eq!("1".parse::<ReplicaPlacement>().unwrap().to_string(), "001");
        assert_eq!("".parse::<ReplicaPlacement>().unwrap().copies(), 1);
        for bad in ["256", "0001", "x", "-1", "+01", "300"] {
            assert!(bad.parse::<ReplicaPlacement>().is_err(), "{bad:?}");
        }
    }
}
