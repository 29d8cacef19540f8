//! The API of release 9d282af, as adapters over the current one.

#![expect(deprecated, reason = "the adapters refer to each other")]

mod cluster_masters;
mod cluster_status;
mod renamed;
#[cfg(feature = "commands")]
mod status_json;

pub use cluster_masters::{ClusterMasters, MasterRole};
pub use cluster_status::{
    ClusterStatus, DiskStatus, ServerStatus, UnservedStatus, VolumeState, VolumeStatus,
};
pub use renamed::{Assigned, MAX_NEEDLE_BYTES};
#[cfg(feature = "commands")]
pub use status_json::status_json;
