//! The S3 catalog position that volume servers record to detect a rollback of the masters. From
//! feature level 3 on, lineages replace it.

use serde::{Deserialize, Serialize};

/// The key of the catalog row that marks the catalog as outdated, from a rollback or a salvage
/// until the next rebuild. A leader lets a caller `get` this row only after comparing its own state
/// with the volume servers' record of it.
pub const OUTDATED_KEY: &str = "m";

/// How far the S3 catalog has advanced. A volume server sends the latest position that it has
/// received back with each heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatalogPosition {
    /// A random id of the leader's Raft term, because term numbers repeat after a rollback.
    pub tenure: u64,
    /// The index of the last Raft log entry that changed the catalog.
    pub index: u64,
}
