//! The JSON bodies of `POST /raft/...` on the cluster port.
//!
//! Each request names its sender and its recipient, because a node that has forgotten all of its
//! predecessor's promises can take over an address. The payload is in the consensus library's own
//! format, and a test fails if a release of the library changes it.

use serde::{Deserialize, Serialize};

use super::{
    format::{SnapshotJson, Version},
    type_config::{NodeId, Vote},
};

/// Entries, or a heartbeat.
pub(super) const APPEND: &str = "/raft/append";
pub(super) const VOTE: &str = "/raft/vote";
/// Asks how a vote would end, and changes nothing.
pub(super) const PRE_VOTE: &str = "/raft/pre-vote";
/// `POST` a [`SnapshotRequest`].
pub(super) const SNAPSHOT: &str = "/raft/snapshot";
/// `GET` all rows of the catalog. The query may name the `node` that is meant.
pub(super) const CATALOG: &str = "/raft/catalog";
/// `GET` whether the catalog is damaged, with the same query.
pub(super) const CATALOG_REPORT: &str = "/raft/catalog-report";
/// The leader asks the receiver to lead.
pub(super) const TRANSFER_LEADER: &str = "/raft/transfer-leader";

/// A request and the two nodes it is between.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Addressed<T> {
    pub(super) version: Version,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) request: T,
}

/// The whole state, for a node that lacks entries which are purged.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotRequest {
    pub(super) vote: Vote,
    pub(super) snapshot: SnapshotJson,
}
