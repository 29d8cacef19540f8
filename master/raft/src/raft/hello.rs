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

/// The route to which a master posts its [`Introduction`], and which returns the receiver's.
pub(super) const HELLO: &str = "/raft/hello";
/// The route on the leader to which a master posts a [`JoinRequest`]. It returns [`Joined`] once
/// the change is committed.
pub(super) const JOIN: &str = "/raft/join";

/// A master's description of its identity and its view of the cluster, which masters exchange to
/// discover each other.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Introduction {
    pub(super) version: Version,
    pub(super) node: NodeId,
    /// The address at which other masters reach this one.
    pub(super) address: Peer,
    /// The master's `--peers` list, sorted and including the master itself.
    pub(super) peers: Vec<Peer>,
    pub(super) state: MasterState,
    /// The highest feature level that the master's build supports. Builds below level 3 omit this
    /// field.
    #[serde(default)]
    pub(super) supported: FeatureLevel,
    /// The log index of the last membership that the master applied. Builds below level 3 omit this
    /// field.
    #[serde(default)]
    pub(super) membership_index: Option<u64>,
    /// Whether the master is a learner according to its own log. Builds below level 3 omit this
    /// field.
    #[serde(default)]
    pub(super) is_learner: bool,
    #[serde(default, skip_serializing_if = "Timeline::is_initial")]
    pub(super) timeline: Timeline,
    /// The master's finding about itself, if it knows that it was removed, or that it founded a
    /// stray cluster of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) stray: Option<Finding>,
}

/// Whether a master is in a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MasterState {
    /// The master has never been in a cluster.
    New,
    /// The master is, or was, a member of a cluster.
    Member {
        /// The cluster's id, or `None` until it has one.
        cluster: Option<ClusterId>,
        members: BTreeMap<NodeId, Peer>,
        /// The leader, if one is known.
        leader: Option<NodeId>,
    },
}

/// The request of an empty master to replace the member that had its address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct JoinRequest {
    pub(super) version: Version,
    pub(super) node: NodeId,
    pub(super) address: Peer,
}

/// The response to a successful `JoinRequest`: the requesting master is now a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Joined {
    pub(super) version: Version,
}
