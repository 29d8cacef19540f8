//! The formats of votes, log entries and snapshots: JSON, each with its own version.
//!
//! They are stored in `raft.redb`, and sent in the bodies of [`crate::raft::transport::rpc`]. A reader refuses an
//! unknown version and ignores unknown fields, so the only compatible change is a new field. Golden
//! tests pin the exact bytes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use dulse_shared::wire::FeatureLevel;
use openraft::{EntryPayload, entry::RaftEntry};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};

use crate::{
    cluster_state::{
        ClusterState, Command,
        desired::{DesiredChange, DesiredState, Proposal, ReplicatedState},
    },
    raft::type_config::{
        Entry, LeaderId, LogId, Membership, NodeId, Payload, Peer, SnapshotMeta, StoredMembership,
        Vote,
    },
};

/// The current version of every format but the snapshot's.
const VERSION: u32 = 1;

/// Data that cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub(in crate::raft) enum FormatError {
    /// Invalid JSON, or a version that only a newer release knows.
    #[error("invalid Raft data in {what}: {source}")]
    Json {
        what: &'static str,
        #[source]
        source: serde_json::Error,
    },
    /// A membership has a voter without an address.
    #[error("invalid Raft membership: a voter has no address")]
    Membership,
}

pub(in crate::raft) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, FormatError> {
    let what = "a value to be written";
    serde_json::to_vec(value).map_err(|source| FormatError::Json { what, source })
}

/// Decodes a value from JSON. `what` names the value in the error.
pub(in crate::raft) fn decode<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, FormatError> {
    serde_json::from_slice(bytes).map_err(|source| FormatError::Json { what, source })
}

/// A format version field, which serializes as the number [`VERSION`]. Reading any other number
/// fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::raft) struct Version;

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        VERSION.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Version {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match u32::deserialize(deserializer)? {
            VERSION => Ok(Self),
            other => Err(serde::de::Error::custom(format!(
                "unsupported format version {other} (expected {VERSION}): install a newer dulse"
            ))),
        }
    }
}

fn supported_level<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FeatureLevel, D::Error> {
    let level = FeatureLevel::deserialize(deserializer)?;
    level.admit("this master", FeatureLevel::HIGHEST).map_err(serde::de::Error::custom)?;
    Ok(level)
}

/// The database's header, written when it is created.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct HeaderJson {
    pub(in crate::raft) version: Version,
    /// The node that owns the database.
    pub(in crate::raft) node: NodeId,
}

/// The stored form of a position in the Raft log. A later position compares as greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct LogIdJson {
    pub(in crate::raft) term: u64,
    pub(in crate::raft) index: u64,
}

/// A log position with its own format version, as the database stores the committed and purged
/// positions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct PositionJson {
    pub(in crate::raft) version: Version,
    pub(in crate::raft) at: Option<LogIdJson>,
}

/// A node's latest vote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct VoteJson {
    pub(in crate::raft) version: Version,
    pub(in crate::raft) term: u64,
    pub(in crate::raft) node: NodeId,
    /// Whether a quorum has granted the vote, so that `node` is the leader.
    pub(in crate::raft) leads: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct EntryJson {
    pub(in crate::raft) version: Version,
    pub(in crate::raft) term: u64,
    pub(in crate::raft) index: u64,
    pub(in crate::raft) payload: PayloadJson,
}

/// The stored form of a log entry's payload.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::raft) enum PayloadJson {
    /// An empty entry, such as a new leader's first one.
    Blank,
    /// Changes the cluster's state.
    Command(Command),
    /// Changes the desired state.
    Desired(DesiredChange),
    /// Changes the Raft membership.
    Membership(MembershipJson),
}

/// The Raft membership.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct MembershipJson {
    /// The set of voters, or two sets during a joint-consensus change from the first to the second.
    pub(in crate::raft) voters: Vec<BTreeSet<NodeId>>,
    /// Every voter and learner, with its address.
    pub(in crate::raft) nodes: BTreeMap<NodeId, Peer>,
}

/// The stored form of a snapshot: the state after all entries up to `last_applied`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct SnapshotJson {
    /// The state's feature level, so that a build which does not support it refuses the snapshot.
    #[serde(deserialize_with = "supported_level")]
    pub(in crate::raft) version: FeatureLevel,
    pub(in crate::raft) last_applied: Option<LogIdJson>,
    /// The position of the log entry that set `membership`.
    pub(in crate::raft) membership_at: Option<LogIdJson>,
    pub(in crate::raft) membership: MembershipJson,
    pub(in crate::raft) state: ClusterState,
    #[serde(default, skip_serializing_if = "DesiredState::is_empty")]
    pub(in crate::raft) desired: Arc<DesiredState>,
}

impl From<&LogId> for LogIdJson {
    fn from(log_id: &LogId) -> Self {
        Self { term: *log_id.leader_id, index: log_id.index }
    }
}

impl From<LogIdJson> for LogId {
    fn from(json: LogIdJson) -> Self {
        Self::new_term_index(json.term, json.index)
    }
}

impl From<Option<&LogId>> for PositionJson {
    fn from(log_id: Option<&LogId>) -> Self {
        Self { version: Version, at: log_id.map(LogIdJson::from) }
    }
}

impl From<PositionJson> for Option<LogId> {
    fn from(json: PositionJson) -> Self {
        json.at.map(LogId::from)
    }
}

impl From<&Vote> for VoteJson {
    fn from(vote: &Vote) -> Self {
        Self {
            version: Version,
            term: vote.leader_id.term,
            node: vote.leader_id.voted_for,
            leads: vote.committed,
        }
    }
}

impl From<VoteJson> for Vote {
    fn from(json: VoteJson) -> Self {
        Self {
            leader_id: LeaderId { term: json.term, voted_for: json.node },
            committed: json.leads,
        }
    }
}

impl From<&Entry> for EntryJson {
    fn from(entry: &Entry) -> Self {
        let LogIdJson { term, index } = (&entry.log_id).into();
        let payload = match &entry.payload {
            EntryPayload::Blank => PayloadJson::Blank,
            EntryPayload::Normal(Proposal::Cluster(command)) => {
                PayloadJson::Command(command.clone())
            }
            EntryPayload::Normal(Proposal::Desired(change)) => PayloadJson::Desired(change.clone()),
            EntryPayload::Membership(membership) => PayloadJson::Membership(membership.into()),
        };
        Self { version: Version, term, index, payload }
    }
}

impl EntryJson {
    pub(in crate::raft) fn into_entry(self) -> Result<Entry, FormatError> {
        let payload = match self.payload {
            PayloadJson::Blank => Payload::Blank,
            PayloadJson::Command(command) => Payload::Normal(command.into()),
            PayloadJson::Desired(change) => Payload::Normal(change.into()),
            PayloadJson::Membership(membership) => {
                Payload::Membership(membership.into_membership()?)
            }
        };
        let log_id = LogId::new_term_index(self.term, self.index);
        Ok(Entry::new(log_id, payload))
    }
}

impl From<&Membership> for MembershipJson {
    fn from(membership: &Membership) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(node, peer)| (*node, peer.clone())).collect(),
        }
    }
}

impl MembershipJson {
    /// Converts to openraft's membership. An empty one belongs to a node that is in no cluster yet.
    pub(super) fn into_membership(self) -> Result<Membership, FormatError> {
        if self.voters.is_empty() && self.nodes.is_empty() {
            return Ok(Membership::default());
        }
        Membership::new(self.voters, self.nodes).map_err(|_| FormatError::Membership)
    }
}

impl SnapshotJson {
    pub(in crate::raft) fn new(meta: &SnapshotMeta, state: impl Into<ReplicatedState>) -> Self {
        let ReplicatedState { cluster: state, desired } = state.into();
        Self {
            version: state.feature_level,
            last_applied: meta.last_log_id.as_ref().map(LogIdJson::from),
            membership_at: meta.last_membership.log_id().as_ref().map(LogIdJson::from),
            membership: meta.last_membership.membership().into(),
            state,
            desired,
        }
    }

    pub(in crate::raft) fn into_parts(
        self,
    ) -> Result<(SnapshotMeta, ReplicatedState), FormatError> {
        let membership_at = self.membership_at.map(LogId::from);
        let membership = self.membership.into_membership()?;
        let meta = SnapshotMeta {
            last_log_id: self.last_applied.map(LogId::from),
            last_membership: StoredMembership::new(membership_at, membership),
        };
        Ok((meta, ReplicatedState { cluster: self.state, desired: self.desired }))
    }
}
