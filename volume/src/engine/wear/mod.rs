//! Repairs of a replica's own files on a worn disk, while it is served.
//!
//! - `sectors`: overwrites bad sectors whole, which is the only write that heals them.
//! - `index`: verifies the index file, and rebuilds it.
//! - `metadata`: rewrites a damaged header, `.vif` or sidecar from memory.
//! - `files`: the files that these act on, and their view for a transfer.
//!
//! Intact copies of live records come from other replicas, through `replication`.

mod files;
mod index;
mod metadata;
mod sectors;

pub(crate) use self::{
    files::{has_bad_sectors, needs_repair, stored_file, zero_filled, zero_filled_stub},
    index::verify_index,
};
pub use self::{index::repair_unwritable_index, sectors::repair_sectors};
pub(in crate::engine) use self::{
    index::{RebuiltIndex, rebuild_index},
    metadata::scrub_metadata,
};
