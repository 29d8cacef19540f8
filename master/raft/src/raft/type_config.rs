//! The consensus library's type parameters.
//!
//! Votes are ordered as in the Raft paper, so a term has at most one leader. A term alone therefore
//! identifies a leader, and can fence what it granted.

use dulse_shared::{net::address::ServerAddress, random_id};
use openraft::{alias, impls::leader_id_std};
use serde::{Deserialize, Serialize};

use super::persistence::state_machine::StateMachine;
use crate::cluster_state::{Outcome, desired::Proposal};

openraft::declare_raft_types!(
    /// The concrete types with which openraft is instantiated.
    pub(super) TypeConfig:
        D = Proposal,
        R = Option<Outcome>,
        NodeId = NodeId,
        Node = Peer,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
);

pub(super) type Core = openraft::Raft<TypeConfig, StateMachine>;
pub(super) type Vote = alias::VoteOf<TypeConfig>;
pub(super) type LeaderId = alias::LeaderIdOf<TypeConfig>;
pub(super) type LogId = alias::LogIdOf<TypeConfig>;
pub(super) type Entry = alias::EntryOf<TypeConfig>;
pub(super) type Payload = alias::PayloadOf<TypeConfig>;
pub(super) type Membership = openraft::Membership<NodeId, Peer>;
pub(super) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(super) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(super) type Metrics = openraft::RaftMetrics<TypeConfig>;

random_id! {
    /// A Raft node id, which identifies one data directory of a master. It is generated randomly
    /// when the database is created, and never reused. A master that lost its disk returns under a
    /// new id, because it has forgotten its votes.
    NodeId(u64)
}

/// A member's address, serialized as in `--peers`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Peer {
    pub(super) address: ServerAddress,
}

#[cfg(test)]
impl Default for Peer {
    fn default() -> Self {
        Self { address: ServerAddress { host: "localhost".to_owned(), port: 1, cluster_port: 2 } }
    }
}
