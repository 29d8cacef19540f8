//! The messages that masters exchange outside Raft. `POST /raft/hello` exchanges an
//! [`Introduction`], and `POST /raft/join` asks the leader for admission.
//!
//! Unlike Raft's messages, these name no recipient, because their purpose is to learn who is at an
//! address.

use std::collections::BTreeMap;

use dulse_shared::{
    id::ClusterId,
    net::route::Post,
    wire::{FeatureLevel, Timeline},
};
use serde::{Deserialize, Serialize};

use crate::{
    finding::Finding,
    raft::{
        persistence::format::Version,
        type_config::{NodeId, Peer},
    },
};

/// The route to which a master posts its introduction, and which returns the receiver's.
pub(in crate::raft) const HELLO: Post<Introduction, Introduction> = Post::new("/raft/hello");
/// The leader's route, which responds once the change is committed.
pub(in crate::raft) const JOIN: Post<JoinRequest, Joined> = Post::new("/raft/join");

/// A master's description of its identity and its view of the cluster, which masters exchange to
/// discover each other.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct Introduction {
    pub(in crate::raft) version: Version,
    pub(in crate::raft) node: NodeId,
    /// The address at which other masters reach this one.
    pub(in crate::raft) address: Peer,
    /// The master's `--peers` list, sorted and including the master itself.
    pub(in crate::raft) peers: Vec<Peer>,
    pub(in crate::raft) state: MasterState,
    /// The highest feature level that the master's build supports.
    pub(in crate::raft) supported: FeatureLevel,
    /// The log index of the last membership that the master applied.
    pub(in crate::raft) membership_index: Option<u64>,
    /// Whether the master is a learner according to its own log.
    pub(in crate::raft) is_learner: bool,
    #[serde(default, skip_serializing_if = "Timeline::is_initial")]
    pub(in crate::raft) timeline: Timeline,
    /// The master's finding about itself, if it knows that it was removed, or that it founded a
    /// stray cluster of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::raft) stray: Option<Finding>,
}

/// Whether a master is in a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::raft) enum MasterState {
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
pub(in crate::raft) struct JoinRequest {
    pub(in crate::raft) version: Version,
    pub(in crate::raft) node: NodeId,
    pub(in crate::raft) address: Peer,
}

/// The response to a successful `JoinRequest`: the requesting master is now a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct Joined {
    pub(in crate::raft) version: Version,
}
