//! Changes the Raft membership on the leader: one change at a time, each by joint consensus.
//!
//! A new master is a learner first, so that it has the log before its vote counts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    net::{address::ServerAddress, feature_level::fetch_levels},
    wire::{Code, Problem},
};
use openraft::{
    ChangeMembers,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use tokio::sync::{Mutex, MutexGuard};

use super::{hello::MasterState, peers::Peers};
use crate::{
    cluster_state::desired::DesiredChange,
    raft::{
        error::ProposeError,
        proposals::Proposals,
        status::Status,
        transport::address_book::address_changes,
        type_config::{Core, Membership, NodeId, Peer, TypeConfig},
    },
};

/// How long a request waits for a learner to catch up. A learner that needs longer later asks for
/// promotion itself.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(30);
/// The timeout for committing a membership change. A change that takes longer lacks a quorum.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);
/// How long a membership change waits for another one to finish, such as a step of automatic
/// joining.
const TURN_LIMIT: Duration = Duration::from_secs(3);

pub struct Members {
    /// Held during a membership change.
    change: Mutex<()>,
    core: Core,
    proposals: Proposals,
    status: Arc<Status>,
    peers: Arc<Peers>,
}

impl Members {
    pub(in crate::raft) fn new(core: Core, status: Arc<Status>, peers: Arc<Peers>) -> Self {
        let proposals = Proposals::new(core.clone());
        Self { change: Mutex::default(), core, proposals, status, peers }
    }

    /// Adds the new master at `address`. Succeeds if it is already a voter, because a response may
    /// have been lost.
    pub async fn add(&self, address: &ServerAddress) -> Result<(), Problem> {
        let _change = self.begin_change().await?;
        if voter_at(&self.status.membership(), address).is_some() {
            return self.clear_removal(address).await;
        }
        let node = self.new_master_at(address).await?;
        self.require_quorum(&[node], &[])?;
        self.clear_removal(address).await?;
        self.catch_up_learner(node, address).await?;
        let voters = ChangeMembers::AddVoterIds(BTreeSet::from([node]));
        self.change(voters).await?;
        tracing::info!("added master {address} to the cluster");
        Ok(())
    }

    /// Removes the master at `address`. If that is this one, it transfers leadership and fails, so
    /// that the caller asks the new leader.
    pub async fn remove(&self, address: &ServerAddress) -> Result<(), Problem> {
        let _change = self.begin_change().await?;
        let membership = self.status.membership();
        let learner = || membership.nodes().find(|(_, peer)| peer.address == *address);
        let node = voter_at(&membership, address).or_else(|| learner().map(|(node, _)| *node));
        let node = node.ok_or_else(|| not_a_member(&membership, address))?;
        if node == self.status.id {
            if !self.hand_over(None).await {
                let message = format!(
                    "cannot remove master {address}: it is the leader, and no other master can \
                     take over; add or start another master first"
                );
                return Err(Problem::new(Code::Conflict, message));
            }
            return Err(self.not_leading().into());
        }
        self.require_quorum(&[], &[node])?;
        // Record the removal first, or a new leader could add the master again from `--peers`.
        self.record(DesiredChange::RemoveMaster { address: address.to_string() }).await?;
        let nodes = BTreeSet::from([node]);
        let is_voter = membership.voter_ids().any(|voter| voter == node);
        self.change(if is_voter {
            ChangeMembers::RemoveVoters(nodes)
        } else {
            ChangeMembers::RemoveNodes(nodes)
        })
        .await?;
        tracing::info!("removed master {address} from the cluster");
        Ok(())
    }

    /// Transfers leadership to the master at `address`, or to any other voter if it is `None`.
    pub async fn transfer_to(&self, address: Option<&ServerAddress>) -> Result<(), Problem> {
        let _change = self.begin_change().await?;
        let membership = self.status.membership();
        let node = |address| {
            voter_at(&membership, address).ok_or_else(|| not_a_member(&membership, address))
        };
        let successor = address.map(node).transpose()?;
        if successor == Some(self.status.id) || self.hand_over(successor).await {
            return Ok(());
        }
        if membership.voter_ids().count() == 1 {
            let message = "cannot transfer leadership: this is the only master";
            return Err(Problem::new(Code::Conflict, message));
        }
        let to = address.map_or_else(|| "another master".to_owned(), ToString::to_string);
        let message = format!(
            "cannot transfer leadership: {to} did not take over in time; check that it is running"
        );
        Err(Problem::new(Code::NotReady, message))
    }

    /// Replaces the member at `address`, which lost its directory, with the new `node`.
    pub(in crate::raft) async fn replace(
        &self,
        node: NodeId,
        address: &ServerAddress,
    ) -> Result<(), Problem> {
        let _change = self.begin_change().await?;
        let membership = self.status.membership();
        let old = voter_at(&membership, address);
        if old == Some(node) {
            return Ok(());
        }
        let Some(old) = old else {
            // A learner that replaces nobody is left from an unfinished addition.
            if !membership.non_write_voter_ids().any(|learner| learner == node) {
                return Err(not_a_member(&membership, address));
            }
            let message = "new masters get their votes together, and one is still catching up";
            let is_promoted = self.promote().await?;
            return is_promoted.then_some(()).ok_or_else(|| Problem::new(Code::NotReady, message));
        };
        let found = self.new_master_at(address).await?;
        if found != node {
            return Err(another_there(address));
        }
        self.require_quorum(&[node], &[old])?;
        self.catch_up_learner(node, address).await?;
        self.change(ChangeMembers::Batch(vec![
            ChangeMembers::AddVoterIds(BTreeSet::from([node])),
            ChangeMembers::RemoveVoters(BTreeSet::from([old])),
        ]))
        .await?;
        tracing::warn!(
            "the master at {address} rejoined with an empty data directory: node {node} replaces \
             node {old} and has received the cluster state"
        );
        Ok(())
    }

    /// Replaces the set of learners with `new`. This is a single change, so that no learner is ever
    /// promoted without the others.
    pub(in crate::raft) async fn set_learners(
        &self,
        new: &BTreeMap<NodeId, Peer>,
    ) -> Result<(), Problem> {
        let decided_on = self.status.membership();
        let _change = self.begin_change().await?;
        if self.status.membership() != decided_on {
            return Err(busy());
        }
        let stale = decided_on.non_write_voter_ids().filter(|learner| !new.contains_key(learner));
        self.change(ChangeMembers::Batch(vec![
            ChangeMembers::RemoveNodes(stale.collect()),
            ChangeMembers::AddNodes(new.clone()),
        ]))
        .await
    }

    /// Promotes all learners to voters in one change, if all have caught up. Returns whether they
    /// were promoted.
    pub(super) async fn promote_learners(&self) -> Result<bool, Problem> {
        let _change = self.begin_change().await?;
        self.promote().await
    }

    async fn promote(&self) -> Result<bool, Problem> {
        let membership = self.status.membership();
        // Skip a learner at a voter's address, which replaces that voter instead.
        let (learners, addresses): (Vec<NodeId>, Vec<String>) = membership
            .non_write_voter_ids()
            .filter_map(|node| Some((node, &membership.get_node(&node)?.address)))
            .filter(|(_, address)| voter_at(&membership, address).is_none())
            .map(|(node, address)| (node, address.to_string()))
            .unzip();
        if learners.is_empty() || !learners.iter().all(|node| self.status.has_caught_up(*node)) {
            return Ok(false);
        }
        self.require_quorum(&learners, &[])?;
        self.change(ChangeMembers::AddVoterIds(learners.into_iter().collect())).await?;
        tracing::info!("added masters to the cluster: {}", addresses.join(", "));
        Ok(true)
    }

    async fn clear_removal(&self, address: &ServerAddress) -> Result<(), Problem> {
        let address = address.to_string();
        if !self.status.applied.desired().removed_masters.contains(&address) {
            return Ok(());
        }
        self.record(DesiredChange::AdmitMaster { address }).await
    }

    /// Commits a change to the list of removed masters.
    async fn record(&self, change: DesiredChange) -> Result<(), Problem> {
        self.proposals.propose(change).await?;
        Ok(())
    }

    /// Commits the new addresses of members, given those at which they responded.
    pub(super) async fn record_addresses(
        &self,
        heard: &BTreeMap<NodeId, Peer>,
    ) -> Result<(), Problem> {
        let _change = self.begin_change().await?;
        let membership = self.status.membership();
        let changes = address_changes(&membership, heard);
        self.change(ChangeMembers::SetNodes(changes.clone())).await?;
        for (node, Peer { address }) in changes.iter().filter(|(node, _)| heard.contains_key(node))
        {
            tracing::info!("master {node} moved to {address}");
        }
        Ok(())
    }

    /// Removes each learner that was to replace a voter, if that voter has returned and was `heard`
    /// at the learner's address.
    pub(super) async fn remove_displaced_learners(
        &self,
        heard: &BTreeMap<NodeId, Peer>,
    ) -> Result<(), Problem> {
        let membership = self.status.membership();
        let is_displaced = |learner: &NodeId| {
            let mut addresses = membership.voter_ids().filter_map(|voter| heard.get(&voter));
            !heard.contains_key(learner)
                && addresses.any(|it| membership.get_node(learner) == Some(it))
        };
        let displaced: BTreeSet<NodeId> =
            membership.non_write_voter_ids().filter(is_displaced).collect();
        if displaced.is_empty() {
            return Ok(());
        }
        let _change = self.begin_change().await?;
        self.change(ChangeMembers::RemoveNodes(displaced)).await
    }

    /// Completes a joint-consensus change that a previous leader left unfinished.
    pub(super) async fn finish_change(&self) -> Result<(), Problem> {
        let _change = self.begin_change().await?;
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// Transfers leadership, if this master leads, to `successor` or else to the voter with the
    /// longest log. Returns whether the successor is known to have taken over.
    pub(in crate::raft) async fn hand_over(&self, successor: Option<NodeId>) -> bool {
        let Some(successor) = self.successor(successor) else {
            return false;
        };
        self.status.note_transfer();
        if self.core.trigger().transfer_leader(successor).await.is_err() {
            return false;
        }
        let leads = |status: &Status| status.last_leader() == Some(successor);
        let limit = self.status.timing.election_timeout;
        let taken_over = tokio::time::timeout(limit, self.status.wait_until(leads)).await;
        let taken_over = taken_over.unwrap_or(false);
        if taken_over {
            // Record the new leader now. Its first append may still be in progress, and would do so
            // too late for a caller that reports the leader.
            self.status.hear_leader();
        }
        taken_over
    }

    /// Chooses the next leader: `wanted`, or else the other voter with the longest log. Returns
    /// `None` if no candidate is responsive, or this node does not lead.
    fn successor(&self, wanted: Option<NodeId>) -> Option<NodeId> {
        self.status.confirmed_term()?;
        let membership = self.status.membership();
        let others = membership.voter_ids().filter(|voter| *voter != self.status.id);
        let others = others.filter(|voter| wanted.is_none_or(|wanted| *voter == wanted));
        let others = others.filter(|voter| self.status.was_heard(*voter));
        others.max_by_key(|voter| self.status.replicated(*voter))
    }

    /// Takes the lock that serializes membership changes. Fails if another change holds it for too
    /// long, or if this master does not lead.
    async fn begin_change(&self) -> Result<MutexGuard<'_, ()>, Problem> {
        let change =
            tokio::time::timeout(TURN_LIMIT, self.change.lock()).await.map_err(|_| busy())?;
        if self.status.confirmed_term().is_none() {
            return Err(self.not_leading().into());
        }
        Ok(change)
    }

    fn not_leading(&self) -> ProposeError {
        ProposeError::NotLeader { leader: self.status.leadership().leader }
    }

    /// Returns the node id of the master at `address`. Fails unless that master is in no cluster,
    /// or was already being added to this one.
    async fn new_master_at(&self, address: &ServerAddress) -> Result<NodeId, Problem> {
        let me = self.peers.introduction().await?;
        let there = self.peers.ask(address, &me).await.map_err(|_| {
            let message = format!(
                "cannot add master {address}: it is unreachable; start it first, with --peers \
                 listing itself and the current masters"
            );
            Problem::new(Code::NotReady, message)
        })?;
        if let Ok(levels) = fetch_levels(&self.peers.client, &address.cluster()).await {
            let level = self.status.applied.feature_level();
            level.admit(format!("the master at {address}"), levels.supported)?;
        }
        let is_voter = || self.status.membership().voter_ids().any(|voter| voter == there.node);
        match there.state {
            // A master that was being added already knows this cluster.
            MasterState::Member { cluster, .. }
                if cluster.is_none()
                    || cluster != self.status.applied.read(|state| state.cluster)
                    || is_voter() =>
            {
                let message = format!(
                    "cannot add master {address}: it already has cluster state; stop it, move \
                     its master directory aside, and start it again"
                );
                Err(Problem::new(Code::Conflict, message))
            }
            _ if there.address.address == *address => Ok(there.node),
            _ => Err(another_there(address)),
        }
    }

    /// Fails if, after adding `more` and removing `fewer`, the responsive voters would not be a
    /// majority, so that nothing could be committed any more. The nodes in `more` count as
    /// responsive.
    fn require_quorum(&self, more: &[NodeId], fewer: &[NodeId]) -> Result<(), Problem> {
        let membership = self.status.membership();
        let mut voters: BTreeSet<NodeId> =
            membership.voter_ids().filter(|id| !fewer.contains(id)).collect();
        voters.extend(more);
        let responds = |id: &&NodeId| {
            **id == self.status.id || more.contains(id) || self.status.was_heard(**id)
        };
        let masters = voters.len();
        let heard = voters.iter().filter(responds).count();
        let needed = masters / 2 + 1;
        if heard < needed {
            let message = format!(
                "the membership change would lose quorum: {needed} of {masters} masters must be \
                 reachable, but only {heard} responded; start the others, or remove the lost ones \
                 first"
            );
            return Err(Problem::new(Code::NotReady, message));
        }
        Ok(())
    }

    /// Makes `node` a learner and waits until it has the log; removes it again if it is unreachable.
    async fn catch_up_learner(&self, node: NodeId, address: &ServerAddress) -> Result<(), Problem> {
        let peer = Peer { address: address.clone() };
        let membership = self.status.membership();
        let is_replaced = |id: &NodeId| *id != node && membership.get_node(id) == Some(&peer);
        let replaced: BTreeSet<NodeId> =
            membership.non_write_voter_ids().filter(is_replaced).collect();
        if !replaced.is_empty() {
            self.change(ChangeMembers::RemoveNodes(replaced)).await?;
        }
        // openraft regards a learner as caught up while it may still lag by thousands of entries.
        let caught_up = async {
            let added = self.core.add_learner(node, peer, false).await?.log_id.index;
            Ok(self.await_position(node, added).await)
        };
        let error = match tokio::time::timeout(CATCH_UP_LIMIT, caught_up).await {
            Ok(Ok(true)) => return Ok(()),
            Ok(Ok(false)) => {
                let message = format!("the master at {address} stopped responding: see its log");
                Problem::new(Code::NotReady, message)
            }
            Ok(Err(error)) => not_changed(error),
            Err(_) => {
                let message = format!(
                    "the master at {address} is still catching up and will then become a voter \
                     automatically: wait with `dulse cluster wait --healthy`"
                );
                return Err(Problem::new(Code::NotReady, message));
            }
        };
        // Remove the learner, or the leader would keep sending it the log.
        let _ = self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await;
        Err(error)
    }

    /// Waits until a learner has the log up to `index`. Returns `false` if the learner stops
    /// responding first.
    async fn await_position(&self, node: NodeId, index: u64) -> bool {
        loop {
            let reached = self.status.wait_until(|status| status.replicated(node) >= Some(index));
            match tokio::time::timeout(self.status.timing.append_limit(0), reached).await {
                Err(_) if self.status.was_heard(node) => {}
                reached => return reached.unwrap_or(false),
            }
        }
    }

    async fn change(&self, change: ChangeMembers<NodeId, Peer>) -> Result<(), Problem> {
        let changed = self.core.change_membership(change, false);
        match tokio::time::timeout(CHANGE_LIMIT, changed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(not_changed(error)),
            Err(_) => {
                let reason = format!("no quorum within {} s", CHANGE_LIMIT.as_secs());
                Err(ProposeError::Unknown { reason }.into())
            }
        }
    }
}

/// Returns the voter at `address`, ignoring any learner that has the same address in order to
/// replace it.
fn voter_at(membership: &Membership, address: &ServerAddress) -> Option<NodeId> {
    let is_there = |id: &NodeId| membership.get_node(id).is_some_and(|p| p.address == *address);
    membership.voter_ids().find(is_there)
}

fn not_a_member(membership: &Membership, address: &ServerAddress) -> Problem {
    let members: Vec<String> =
        membership.nodes().map(|(_, peer)| peer.address.to_string()).collect();
    let members = members.join(", ");
    let message = format!("{address} is not a master of this cluster; the masters are {members}");
    Problem::new(Code::NotFound, message)
}

fn busy() -> Problem {
    let message = "another master membership change is in progress: try again shortly";
    Problem::new(Code::Overloaded, message)
}

/// Builds the error for a master at `address` that advertises a different address, or is not the
/// node that asked to join.
fn another_there(address: &ServerAddress) -> Problem {
    let message = format!(
        "the master at {address} has an unexpected node ID: check that each master has a unique \
         address"
    );
    Problem::new(Code::Conflict, message)
}

fn not_changed(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Problem {
    match error {
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => busy(),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            Problem::new(Code::Conflict, format!("invalid master membership change: {error}"))
        }
        other => ProposeError::from(other).into(),
    }
}
