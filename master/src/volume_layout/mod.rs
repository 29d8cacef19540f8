//! Which volumes a new needle may go to, and where every volume is.
//!
//! A layout is all volumes of one collection, replica placement, ttl and disk type. The whole
//! picture is built from the cluster state and the topology in one go and never changed
//! afterwards, so that readers share it without a lock. A volume is in a layout's writable list
//! only if its configuration says so and every member is alive and confirms it at that epoch.

mod build;
mod capacity;
mod expected;
mod layouts;
#[cfg(test)]
mod tests;
mod writable;

pub(crate) use build::NEARLY_FULL_PERCENT;
pub(crate) use capacity::Capacity;
pub(crate) use expected::ExpectedBytes;
pub(crate) use layouts::{
    LayoutKey, Layouts, PlacedVolume, Repairs, ServerLocation, VolumeLayout, VolumeStatus,
};
pub(crate) use writable::{DiskId, Turn, VolumeCounts, Wanted, Writable, WritableVolume};
