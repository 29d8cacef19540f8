//! The messages that masters exchange outside Raft. `POST /raft/hello` exchanges an
//! [`Introduction`], and `POST /raft/join` asks the leader for admission.
//!
//! Unlike Raft's messages, these name no recipient, because their purpose is to learn who is at an
//! address.

use std::collections::BTreeMap;

use dulse_shared::{
    id::ClusterId,
    wire::{FeatureLevel, Timeline},
};
use serde::{Deserialize, Serialize};

use super::{
    format::Version,
    type_config::{NodeId, Peer},
};
use crate::finding::Finding;

/// `POST` an [`Introduction`]. Returns the receiver's.
pub(super) const HELLO: &str = "/raft/hello";
/// `POST` a [`JoinRequest`] to the leader. Returns [`Joined`] once the change is committed.
pub(super) const JOIN: &str = "/raft/join";

/// Who a master is and what it knows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Introduction {
    pub(super) version: Version,
    pub(super) node: NodeId,
    /// Where others reach it.
    pub(super) address: Peer,
    /// Its `--peers`, including itself, sorted.
    pub(super) peers: Vec<Peer>,
    pub(super) state: MasterState,
    /// The highest level of its build. Builds below level 3 omit it.
    #[serde(default)]
    pub(super) supported: FeatureLevel,
    /// The log index of the last membership that it applied. Builds below level 3 omit it.
    #[serde(default)]
    pub(super) membership_index: Option<u64>,
    /// Whether its own log has it as a learner. Builds below level 3 omit it.
    #[serde(default)]
    pub(super) is_learner: bool,
    #[serde(default, skip_serializing_if = "Timeline::is_initial")]
    pub(super) timeline: Timeline,
    /// Its finding, if it knows itself to be a stray, or to have been removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) stray: Option<Finding>,
}

/// Whether a master is in a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MasterState {
    /// It never was.
    New,
    /// It is, or was.
    Member {
        /// `None` until the cluster has an id.
        cluster: Option<ClusterId>,
        members: BTreeMap<NodeId, Peer>,
        /// The leader, if one is known.
        leader: Option<NodeId>,
    },
}

/// A new master at a member's address asks to take that member's place.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct JoinRequest {
    pub(super) version: Version,
    pub(super) node: NodeId,
    pub(super) address: Peer,
}

/// It is a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Joined {
    pub(super) version: Version,
}
