//! The rows that record which back end holds a cluster's catalog: the masters, or a database.
//!
//! Their keys begin with [`PREFIX`]. Each back end has its own, so they are never exported or migrated.

use dulse_shared::id::ClusterId;
use serde::{Deserialize, Serialize};

/// The first character of these rows' keys.
pub const PREFIX: char = '#';
/// The key of a back end's [`Placement`]. An embedded catalog without this row is current.
pub const PLACEMENT_KEY: &str = "#placement";
/// The source of a migration has this row, unless the migration pauses writes throughout.
#[doc(hidden)]
pub const MIGRATION_KEY: &str = "#migration";
/// The key of the latest [`Fault`], in the embedded catalog.
pub const FAULT_KEY: &str = "#fault";
/// From feature level 3, the embedded catalog has this row from the loss of an S3 volume until a check finds
/// that no object lacks its data. Its value is not read.
pub const DATA_LOSS_KEY: &str = "#data-loss";

/// What a back end may be used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It serves reads and commits.
    Current,
    /// It is the source of a migration, and serves reads only.
    Frozen,
    /// It is the target of a migration, and serves nothing.
    Receiving,
    /// Its rows are a stale copy, and it serves nothing.
    Retired,
}

impl State {
    /// Whether its rows are the cluster's catalog.
    pub fn is_authoritative(self) -> bool {
        matches!(self, Self::Current | Self::Frozen)
    }
}

/// The state of one back end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Placement {
    /// What it may be used for.
    pub state: State,
    /// The cluster that owns it.
    pub cluster: ClusterId,
    /// A random id that a database gets whenever it is chosen. The masters' row names the one in use.
    pub database: u64,
    /// A random id that the source and the target of one migration share, or 0.
    pub migration: u64,
}

/// Why a gateway cannot use its catalog. The gateway renews it, and the masters report it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fault {
    /// The gateway's `host:port`.
    pub gateway: String,
    /// Why its catalog is the wrong one. None if the database does not respond.
    pub refusal: Option<String>,
    /// The leader's clock, in milliseconds since 1970.
    pub at_ms: u64,
}
