//! How much of a disk each kind of work must leave available. Masters plan by this rule, and volume
//! servers enforce it.
//!
//! *Available* space is free space plus purgeable trash, less the claims of running jobs. The
//! *reserve* is `--min-free-space`. Only work that frees space may use the last part of the
//! reserve, so a full cluster can always delete and vacuum.

/// The disk space that a needle of the largest size takes while it is received and written.
const LARGEST_UPLOAD_BYTES: u64 = 512 << 20;
/// The cap on the default reserve. It is twice the largest default volume, so that any volume can
/// be vacuumed within the reserve.
const MAX_DEFAULT_RESERVE_BYTES: u64 = 60 << 30;
/// The cap on the floor, the space that even vacuums must leave. It is enough for tombstones,
/// sidecars and a master's state, however large the reserve is.
const MAX_FLOOR_BYTES: u64 = 1 << 30;

/// A kind of work that takes disk space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Work {
    /// Fid assignments, new volumes, moves, encoding and decoding. They must leave the whole
    /// reserve.
    Placement,
    /// Uploads to fids that were already assigned. They must leave three quarters of the reserve.
    Upload,
    /// Repairs of lost replicas and shards. They may use a little more than uploads, so that a disk of the same
    /// size can replace one that uploads have filled.
    Repair,
    /// Vacuums, and the stubs that record the deletes of erasure-coded volumes. They must leave a
    /// fifth of the reserve, at most 1 GB.
    Reclaim,
    /// Tombstones, sidecars and a master's state. They may fill the disk.
    Metadata,
}

impl Work {
    /// The bytes that must stay available after this work.
    pub fn must_leave(self, reserve_bytes: u64) -> u64 {
        match self {
            Self::Placement => reserve_bytes,
            Self::Upload => reserve_bytes - reserve_bytes / 4,
            Self::Repair => Self::Upload.must_leave(reserve_bytes) - reserve_bytes / 32,
            Self::Reclaim => (reserve_bytes / 5).min(MAX_FLOOR_BYTES),
            Self::Metadata => 0,
        }
    }

    /// Returns how many of the available bytes this kind of work may use.
    pub fn usable_bytes(self, available_bytes: u64, reserve_bytes: u64) -> u64 {
        available_bytes.saturating_sub(self.must_leave(reserve_bytes))
    }
}

/// Returns a disk's reserve when `--min-free-space` is not given: 2 % of the disk, at most 60 GB.
/// The minimum is the space for the largest upload, or a tenth of the disk if that is less.
pub fn default_reserve(total_bytes: u64) -> u64 {
    (total_bytes / 50).clamp(LARGEST_UPLOAD_BYTES.min(total_bytes / 10), MAX_DEFAULT_RESERVE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_of_half_the_reserve_can_be_vacuumed_when_uploads_and_repairs_have_stopped() {
        for reserve in [0, 7, 16 << 20, 3 << 30, 60 << 30] {
            let available = Work::Repair.must_leave(reserve);
            assert!(Work::Reclaim.usable_bytes(available, reserve) >= reserve / 2);
            assert_eq!(Work::Placement.usable_bytes(available, reserve), 0);
        }
    }

    #[test]
    fn the_default_reserve_follows_the_disk_up_to_two_of_the_largest_volumes() {
        assert_eq!(default_reserve(1_000 << 20), 100 << 20);
        assert_eq!(default_reserve(10 << 30), 512 << 20);
        assert_eq!(default_reserve(1_000 << 30), 20 << 30);
        assert_eq!(default_reserve(20_000 << 30), 60 << 30);
    }
}
