//! A volume server's long poll of every master, and the masters' identity check of a volume server.

use serde::{Deserialize, Serialize};

use super::Incarnation;
use crate::id::ServerId;

/// `GET /watch` on a master's cluster port: a long poll that returns on a change that affects the server, or
/// after 30 seconds. One is always open, so a broken connection tells the master that the server has died.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Watch {
    pub server: ServerId,
    pub incarnation: Incarnation,
    /// The cluster state version from this master's previous response. Without it, the master
    /// responds immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
}

/// The response to a [`Watch`]. The server then sends a heartbeat to fetch the changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WatchAnswer {
    /// The version of the cluster state, which increases with every change.
    pub version: u64,
}

/// The response to `GET /admin/identity` on a volume server's cluster port.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServerIdentity {
    pub server: ServerId,
    pub incarnation: Incarnation,
}
