//! The routes and JSON bodies of `/raft/...` on the cluster port.
//!
//! Each request names its sender and its recipient, because a new node can take over an address
//! without knowing its predecessor's promises. The payload is in the consensus library's own
//! format, and a test fails if a release of the library changes it.

use serde::{Deserialize, Serialize};

use crate::raft::{
    persistence::format::{SnapshotJson, Version},
    type_config::{NodeId, Vote},
};

/// The route for append requests, which carry log entries or a heartbeat.
pub(super) const APPEND: &str = "/raft/append";
pub(in crate::raft) const VOTE: &str = "/raft/vote";
/// The route for pre-votes, which ask how an election would end and change nothing.
pub(in crate::raft) const PRE_VOTE: &str = "/raft/pre-vote";
/// The route to which the leader posts a [`SnapshotRequest`].
pub(in crate::raft) const SNAPSHOT: &str = "/raft/snapshot";
/// The `GET` route that streams all rows of the catalog. The query may name the intended `node`.
pub(in crate::raft) const CATALOG: &str = "/raft/catalog";
/// The `GET` route that reports the health of a master's catalog and disk. The query may name the
/// intended `node`.
pub(in crate::raft) const CATALOG_REPORT: &str = "/raft/catalog-report";
/// The route by which the leader asks the receiver to take over leadership.
pub(super) const TRANSFER_LEADER: &str = "/raft/transfer-leader";

/// A Raft request with the node ids of its sender and recipient.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct Addressed<T> {
    pub(in crate::raft) version: Version,
    pub(in crate::raft) from: NodeId,
    pub(in crate::raft) to: NodeId,
    pub(in crate::raft) request: T,
}

/// A request to install a snapshot of the whole state, sent to a node that lacks entries which have
/// been purged.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct SnapshotRequest {
    pub(in crate::raft) vote: Vote,
    pub(in crate::raft) snapshot: SnapshotJson,
}
