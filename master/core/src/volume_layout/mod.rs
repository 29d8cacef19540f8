//! Where every volume is, and which volumes can take a new needle.
//!
//! A layout is the set of volumes with the same collection, replication, TTL and disk type.
//! [`Layouts`] is built from the cluster state and the topology in one pass and is then immutable,
//! so readers share it without a lock. A volume is writable only if its configuration says so, and
//! every member is alive and reports that epoch.

mod build;
mod capacity;
mod expected;
pub mod former_replicas;
mod key;
mod layouts;
mod location;
#[cfg(test)]
mod tests;
mod writable;

pub(crate) use build::NEARLY_FULL_PERCENT;
pub(crate) use capacity::Capacity;
pub(crate) use expected::ExpectedBytes;
pub(crate) use key::LayoutKey;
pub use layouts::{Layouts, VolumeStatus};
pub(crate) use layouts::{PlacedVolume, RepairProgressTotals};
pub(crate) use location::ServerLocation;
pub(crate) use writable::{
    DiskId, PickConstraints, Turn, VolumeCounts, VolumeLayout, Writable, WritableVolume,
};
