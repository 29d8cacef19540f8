//! Classifies the changes of the topology.

use dulse_shared::wire::DirReport;

/// Free space drifts if it changes by less than `1 / DRIFT_SHARE` of what is left above the reserve.
/// On a disk that is nearly full, every change thus counts.
const DRIFT_SHARE: u64 = 1_000;

/// What a heartbeat has changed, which decides how soon the layouts are rebuilt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TopologyChange {
    None,
    /// Only free space has changed, by too little to matter to any decision.
    Drift,
    /// Only sizes, needle counts or free space have changed.
    Sizes,
    /// Something that affects the layouts has changed: replicas, their epochs and conditions,
    /// addresses, or whether a server accepts writes.
    Layout,
}

impl TopologyChange {
    /// Compares two consecutive reports of a server's directories.
    pub(super) fn of_dirs(before: &[DirReport], after: &[DirReport]) -> Self {
        if before == after {
            Self::None
        } else if before.len() == after.len() && before.iter().zip(after).all(has_only_drifted) {
            Self::Drift
        } else {
            Self::Sizes
        }
    }
}

/// Other programs on a disk change its free space all the time, and with it the number of slots.
fn has_only_drifted((before, after): (&DirReport, &DirReport)) -> bool {
    let DirReport { free_bytes, withheld_bytes, max_volumes, .. } = *before;
    let spare_bytes = free_bytes.saturating_sub(before.min_free_bytes);
    let empty_slots = u64::from(max_volumes.saturating_sub(before.volumes));
    *before == DirReport { free_bytes, withheld_bytes, max_volumes, ..after.clone() }
        && free_bytes.abs_diff(after.free_bytes) <= spare_bytes / DRIFT_SHARE
        && u64::from(max_volumes.abs_diff(after.max_volumes)) <= empty_slots / DRIFT_SHARE
}
