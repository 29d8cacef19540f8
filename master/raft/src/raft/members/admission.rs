//! Decides whether the masters that `--peers` lists may be added to a running cluster. The decision
//! is pure.
//!
//! Masters are added only if all of them respond with the same list, that list includes every
//! member, and each is either a member, or empty and never removed. So no two clusters are merged
//! and no removal is undone. They are added together and only up to an odd count, because two
//! voters are less available than one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use dulse_shared::{id::ClusterId, shell::ShellCommand, wire::FeatureLevel};

use super::{
    founding::{Responses, list},
    hello::{Introduction, MasterState},
};
use crate::raft::type_config::{Membership, NodeId, Peer};

/// The cluster's current id, feature level and membership, as one member knows them.
pub(in crate::raft) struct CurrentCluster {
    pub(in crate::raft) cluster: Option<ClusterId>,
    pub(in crate::raft) level: FeatureLevel,
    pub(in crate::raft) membership: Membership,
    /// The addresses of the masters that an operator removed.
    pub(in crate::raft) removed: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::raft) enum AdmissionPlan {
    /// No master needs to be added: the voters already satisfy `--peers`.
    Complete,
    /// Do nothing yet, because it is unclear whether `--peers` asks for more masters.
    Undecided,
    /// Make these masters the learners, and remove any other learners.
    AddLearners(BTreeMap<NodeId, Peer>),
    /// Promote all learners to voters once they have caught up with the log.
    Promote,
    Blocked(Obstacle),
}

/// Why the masters listed in `--peers` cannot be added. The `Display` text includes the remedy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::raft) enum Obstacle {
    Unreachable(String),
    OtherList {
        master: String,
        theirs: String,
        ours: String,
    },
    OtherAddress {
        master: String,
        advertised: String,
    },
    OtherCluster(String),
    /// The master at this address has this cluster's state, but is no longer a member.
    FormerMember(String),
    Removed(String),
    /// The voter at this address lost its directory, and has not been replaced yet.
    Rejoining(String),
    UnlistedMember(String),
    EvenCount(usize),
    OldVersion(String),
}

/// Returns the masters in `listed` that should be voters and are not. A list that is no longer than
/// `voters` yields none, because it merely predates a replacement or a move.
pub(in crate::raft) fn missing(
    listed: &[Peer],
    voters: &BTreeSet<String>,
    removed: &BTreeSet<String>,
) -> Vec<String> {
    if voters.len() >= listed.len() {
        return Vec::new();
    }
    let listed = listed.iter().map(|peer| peer.address.to_string());
    listed.filter(|address| !voters.contains(address) && !removed.contains(address)).collect()
}

/// Decides the next step in adding masters for the member `me`, given the other masters'
/// `responses`.
pub(in crate::raft) fn plan(
    me: &Introduction,
    current: &CurrentCluster,
    responses: &Responses,
) -> AdmissionPlan {
    let voters: BTreeSet<NodeId> = current.membership.voter_ids().collect();
    if voters.len() >= me.peers.len() {
        return AdmissionPlan::Complete;
    }
    let listed: Vec<ListedMaster> =
        me.peers.iter().map(|peer| ListedMaster::of(peer, me, responses)).collect();
    // If voters disagree, a rolling restart is changing `--peers`. It waits for health after each
    // master, so do not report an obstacle.
    let disagrees = |introduction: &Introduction| {
        voters.contains(&introduction.node) && introduction.peers != me.peers
    };
    if responses.values().flatten().any(disagrees) {
        return AdmissionPlan::Undecided;
    }
    let absent: Vec<&ListedMaster> = listed.iter().filter(|one| !one.is_voter(current)).collect();
    if absent.iter().all(|one| !one.is_empty() && current.removed.contains(&one.address)) {
        return AdmissionPlan::Complete;
    }
    // No master is added before the raise. Low levels also record no removals, so the absent masters
    // may have been removed.
    if current.level < FeatureLevel::LOWEST {
        return AdmissionPlan::Undecided;
    }
    if let Some(obstacle) = find_obstacle(me, current, &listed) {
        return AdmissionPlan::Blocked(obstacle);
    }
    let introduction = listed.iter().filter_map(|one| one.introduction);
    let newcomers: BTreeMap<NodeId, Peer> = introduction
        .filter(|introduction| !voters.contains(&introduction.node))
        .map(|introduction| (introduction.node, introduction.address.clone()))
        .collect();
    let learners: BTreeSet<NodeId> = current.membership.non_write_voter_ids().collect();
    if learners.iter().eq(newcomers.keys()) {
        AdmissionPlan::Promote
    } else {
        AdmissionPlan::AddLearners(newcomers)
    }
}

fn find_obstacle(
    me: &Introduction,
    current: &CurrentCluster,
    listed: &[ListedMaster],
) -> Option<Obstacle> {
    let is_listed = |node: &NodeId, peer: &Peer| {
        me.peers.contains(peer) || listed.iter().any(|one| one.node() == Some(*node))
    };
    if let Some((_, peer)) = current.membership.nodes().find(|(node, peer)| !is_listed(node, peer))
    {
        return Some(Obstacle::UnlistedMember(peer.address.to_string()));
    }
    if listed.len().is_multiple_of(2) {
        return Some(Obstacle::EvenCount(listed.len()));
    }
    listed.iter().find_map(|one| one.obstacle(me, current))
}

/// One entry of `--peers`, and that master's response.
struct ListedMaster<'a> {
    peer: &'a Peer,
    address: String,
    introduction: Option<&'a Introduction>,
}

impl<'a> ListedMaster<'a> {
    fn of(peer: &'a Peer, me: &'a Introduction, responses: &'a Responses) -> Self {
        let address = peer.address.to_string();
        let introduction = if *peer == me.address {
            Some(me)
        } else {
            responses.get(&address).and_then(Option::as_ref)
        };
        Self { peer, address, introduction }
    }

    fn node(&self) -> Option<NodeId> {
        self.introduction.map(|introduction| introduction.node)
    }

    /// Whether this listed master is a voter. It is matched by node id, because it may have moved,
    /// or by address, because it may be down.
    fn is_voter(&self, current: &CurrentCluster) -> bool {
        let membership = &current.membership;
        let is_here = |voter| membership.get_node(&voter) == Some(self.peer);
        membership.voter_ids().any(|voter| self.node() == Some(voter) || is_here(voter))
    }

    fn is_empty(&self) -> bool {
        self.introduction.is_some_and(|introduction| introduction.state == MasterState::New)
    }

    fn obstacle(&self, me: &Introduction, current: &CurrentCluster) -> Option<Obstacle> {
        let master = self.address.clone();
        let is_voter = self.is_voter(current);
        if !is_voter && current.removed.contains(&master) {
            return Some(Obstacle::Removed(master));
        }
        let Some(introduction) = self.introduction else {
            return Some(Obstacle::Unreachable(master));
        };
        if introduction.address != *self.peer {
            let advertised = introduction.address.address.to_string();
            return Some(Obstacle::OtherAddress { master, advertised });
        }
        if let MasterState::Member { cluster, .. } = &introduction.state
            && current.membership.get_node(&introduction.node).is_none()
            && !was_being_added(introduction, current)
        {
            return Some(if *cluster == current.cluster {
                Obstacle::FormerMember(master)
            } else {
                Obstacle::OtherCluster(master)
            });
        }
        if introduction.peers != me.peers {
            let theirs = list(&introduction.peers);
            let ours = list(&me.peers);
            return Some(Obstacle::OtherList { master, theirs, ours });
        }
        if is_voter && !current.membership.voter_ids().any(|voter| voter == introduction.node) {
            return Some(Obstacle::Rejoining(master));
        }
        (introduction.supported < current.level).then_some(Obstacle::OldVersion(master))
    }
}

/// Whether the introduced master was made a learner by a leader of this cluster that lost
/// leadership before the change was committed.
fn was_being_added(introduction: &Introduction, current: &CurrentCluster) -> bool {
    let MasterState::Member { members, .. } = &introduction.state else {
        return false;
    };
    introduction.is_learner
        && current.membership.voter_ids().any(|voter| members.contains_key(&voter))
}

const OR_UNLIST: &str = "or remove it from --peers on every master and restart them one at a time";

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(master) => write!(
                f,
                "{master} is unreachable: start it with the same --peers and cluster secret, \
                 {OR_UNLIST}"
            ),
            Self::OtherList { master, theirs, ours } if theirs.is_empty() => {
                write!(f, "{master} was started without --peers: restart it with --peers {ours}")
            }
            Self::OtherList { master, theirs, ours } => write!(
                f,
                "{master} was started with another list, --peers {theirs}: restart it with \
                 --peers {ours}"
            ),
            Self::OtherAddress { master, advertised } => write!(
                f,
                "the master at {master} advertises itself as {advertised}: list each master once \
                 in --peers, by the address that it advertises"
            ),
            Self::OtherCluster(master) => write!(
                f,
                "{master} has the state of another cluster, and clusters cannot be merged: stop \
                 the server whose data is not needed and move its directory aside, {OR_UNLIST}"
            ),
            Self::FormerMember(master) => write!(
                f,
                "{master} has state from an earlier membership in this cluster: stop it, move its \
                 master directory aside and start it again, {OR_UNLIST}"
            ),
            Self::Removed(master) => write!(
                f,
                "{master} was removed from the cluster: move its master directory aside, start it \
                 and run `{}`, or stop it, remove it from --peers on every master and restart them \
                 one at a time",
                ShellCommand::new("dulse cluster masters add").arg(master)
            ),
            Self::Rejoining(master) => {
                write!(f, "{master} lost its directory and is rejoining: wait for its vote")
            }
            Self::UnlistedMember(master) => write!(
                f,
                "the list omits the master {master}: add it to --peers on every master, or run \
                 `{}`",
                ShellCommand::new("dulse cluster masters remove").arg(master)
            ),
            Self::EvenCount(count) => write!(
                f,
                "{count} is an even count, which tolerates no more failures than {}: list an odd \
                 number of masters in --peers, or add them with `dulse cluster masters add \
                 HOST:PORT`",
                count.saturating_sub(1)
            ),
            Self::OldVersion(master) => {
                write!(f, "{master} runs an older version of dulse: upgrade it")
            }
        }
    }
}
