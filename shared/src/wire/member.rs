//! A member of a volume: a server, in one of its runs.

use serde::{Deserialize, Serialize};

use crate::id::ServerId;

/// Identifies one run of a server. It changes on every start, and increases with the server's clock.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Incarnation(pub u64);

/// A server that is assigned one of a volume's replicas.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Member {
    pub server: ServerId,
    /// The run of the server process that the epoch includes. After the server restarts, the volume
    /// needs a new epoch.
    #[serde(default)]
    pub run: Incarnation,
}
