//! How volume servers witness the S3 catalog's progress below feature level 3, which has lineages instead.

use serde::{Deserialize, Serialize};

/// The catalog row that exists from a rollback or a salvage until the next rebuild. A leader lets a
/// caller `get` it only after it has compared its state with the volume servers' record of it.
pub const OUTDATED_KEY: &str = "m";

/// How far the catalog has advanced. A volume server returns the latest in the query of each heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatalogPosition {
    /// A random id of the leader's term. Terms themselves repeat after a rollback.
    pub tenure: u64,
    /// The last log entry that changed the catalog.
    pub index: u64,
}

/// A heartbeat's response with the position beside its fields. Older builds ignore the position.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WithPosition<T> {
    /// The response.
    #[serde(flatten)]
    pub message: T,
    /// Sent by the leader to servers that have S3 volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catalog_position: Option<CatalogPosition>,
}
