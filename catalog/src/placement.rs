//! The rows that record which back end holds a cluster's catalog: the masters, or a database.
//!
//! Their keys begin with [`PREFIX`]. Each back end has its own, so they are never exported or migrated.

use dulse_shared::{
    id::ClusterId,
    wire::{Code, Problem},
};
use serde::{Deserialize, Serialize};

/// The first character of the keys of rows that belong to one back end, and are never exported or
/// migrated.
pub const PREFIX: char = '#';
/// The key of a back end's [`Placement`]. An embedded catalog without this row is current.
pub const PLACEMENT_KEY: &str = "#placement";
/// The key of a row that the source of a migration has, unless the migration pauses writes
/// throughout.
pub const MIGRATION_KEY: &str = "#migration";
/// The key of the latest [`Fault`], in the embedded catalog.
pub const FAULT_KEY: &str = "#fault";
/// The key of the row that flags a lost S3 volume. From feature level 3, the embedded catalog has
/// it from the loss until a check finds that no object lacks its data. Its value is not read.
pub const DATA_LOSS_KEY: &str = "#data-loss";

/// The error code by which a process tells a migration's pause, which it waits out, from a failure.
/// No back end returns this code, and it is never sent to another process.
pub const PAUSED: Code = Code::VolumeReadOnly;

/// The error of a call that met a migration's pause, or a placement row that has just changed.
pub fn paused() -> Problem {
    Problem::new(PAUSED, "S3 writes are paused while the catalog is migrated: try again later")
}

/// What a back end may be used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The back end serves reads and commits.
    Current,
    /// The back end is the source of a migration, and serves reads only.
    Frozen,
    /// The back end is the target of a migration, and serves nothing.
    Receiving,
    /// The back end holds a stale copy of the catalog, and serves nothing.
    Retired,
}

impl State {
    /// Whether a back end in this state holds the cluster's authoritative catalog.
    pub fn is_authoritative(self) -> bool {
        matches!(self, Self::Current | Self::Frozen)
    }
}

/// The row that records the state and the owner of one catalog back end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Placement {
    /// What the back end may be used for.
    pub state: State,
    /// The cluster that owns the back end.
    pub cluster: ClusterId,
    /// A random id that a database gets each time it is chosen as the back end. The masters' row
    /// has the id of the database in use.
    pub database: u64,
    /// A random id that the source and the target of one migration share, or 0.
    pub migration: u64,
}

/// A gateway's report that it cannot use its catalog. The gateway keeps renewing the report, and
/// the masters show it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fault {
    /// The gateway's `host:port`.
    pub gateway: String,
    /// Why the gateway's catalog is the wrong one. `None` if the database does not respond.
    pub refusal: Option<String>,
    /// When the fault was last reported, by the leader's clock, in milliseconds since 1970.
    pub at_ms: u64,
}
