//! Repairs of a replica's own files on a worn disk, while it is served.
//!
//! - `sectors`: overwrites bad sectors whole, which is the only write that heals them.
//! - `index`: verifies the index file, and rebuilds it.
//! - `metadata`: rewrites a damaged header, `.vif` or sidecar from memory.
//! - `retry`: reads again what has failed.
//! - `transfer`: the volume file as it is sent despite bad sectors.
//!
//! Intact copies of live records come from other replicas, through `replication`.

mod index;
mod metadata;
mod retry;
mod sectors;
mod transfer;

pub use self::{index::repair_unwritable_index, sectors::repair_sectors};
pub(crate) use self::{
    index::verify_index,
    retry::retry_failed_reads,
    transfer::{zero_filled, zero_filled_stub},
};
pub(in crate::engine) use self::{
    index::{RebuiltIndex, rebuild_index},
    metadata::scrub_metadata,
};
