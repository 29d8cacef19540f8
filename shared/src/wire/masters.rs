//! The status and membership changes of a cluster's masters.

use serde::{Deserialize, Serialize};

use crate::address::ServerAddress;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MasterReport {
    /// The master's address: `host:port` or `host:port.clusterport`.
    pub address: String,
    /// The master's Raft node id, which is tied to its data directory. A master that loses its
    /// directory returns as a new node.
    pub node: String,
    pub role: MasterRole,
    /// Whether this is the responding master.
    pub is_this_one: bool,
    /// The master's replication lag, in Raft log entries. Only the leader reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries_behind: Option<u64>,
    /// The milliseconds since the master last responded to the leader. Only the leader reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard_ms: Option<u64>,
}

/// A master's role in Raft.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MasterRole {
    /// Allocates ids and plans all changes to volumes.
    Leader,
    /// A voting member.
    Follower,
    /// Receives the log, but does not vote yet.
    Learner,
}

/// A request to change the masters: `POST /admin/masters` on a master's cluster port. Returns
/// [`Masters`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeMasters {
    /// Adds the master at this address to the cluster.
    Add(ServerAddress),
    /// Removes the master at this address from the cluster.
    Remove(ServerAddress),
    /// Transfers leadership to this master, or to any other if `None`.
    Transfer(Option<ServerAddress>),
}

/// The list of masters: the response to `GET /admin/masters` on a master's cluster port.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Masters {
    pub masters: Vec<MasterReport>,
}
