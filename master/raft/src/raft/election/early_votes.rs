//! Has the voters store their votes before an election, so that slow disks can elect a leader.
//!
//! openraft drops a vote that takes longer than the election timeout, and its next attempt needs a
//! new term, and so another sync. But a voter that has stored a vote repeats it at once. So after a
//! failed election, a candidate sends the next term's vote requests itself, and waits for the disks.
//!
//! These votes are never counted. The election that follows is openraft's own, with its pre-vote
//! and its checks of logs and leases. A voter cannot tell an early request from an ordinary one, so
//! it may be of any version.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use openraft::{
    errors::Fatal,
    raft::{VoteRequest, VoteResponse},
};

use super::vote_hold::MAX_HOLD;
use crate::raft::{
    node::Raft,
    persistence::format::Version,
    transport::rpc::{self, Addressed},
    type_config::{LeaderId, LogId, Membership, NodeId, TypeConfig, Vote},
};

/// How the voters responded to one request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tally {
    Granted,
    /// No quorum granted the request in time.
    Refused,
    /// A voter has a later vote than this master.
    Behind,
}

/// This master's state as a candidate.
#[derive(PartialEq)]
struct Candidacy {
    /// The current vote, which precedes the one that is requested.
    vote: Vote,
    last_log_id: Option<LogId>,
    membership: Membership,
}

/// Collects the next term's votes, if the last election that this master knows of has failed.
/// Returns whether to call an election now.
pub(in crate::raft) async fn collect(raft: &Raft) -> Result<bool, Fatal<TypeConfig>> {
    let id = raft.status.id;
    let candidacy = Candidacy::read(raft).await?;
    if let Some(held) = raft.log.vote_hold.candidate() {
        // If this master has collected its votes, openraft's pre-vote has failed and is repeated.
        return Ok(held == candidacy.next(id));
    }
    let is_voter = candidacy.membership.voter_ids().any(|voter| voter == id);
    if candidacy.vote.committed || !is_voter {
        return Ok(true);
    }
    // Without a pre-vote, a master that cannot win would raise the others' terms.
    let timeout = raft.status.timing.election_timeout;
    match candidacy.ask(raft, rpc::PRE_VOTE, timeout).await {
        Tally::Granted => {}
        Tally::Refused => return Ok(false),
        // openraft learns the later term from its own pre-vote.
        Tally::Behind => return Ok(true),
    }
    if Candidacy::read(raft).await? != candidacy || raft.log.vote_hold.candidate().is_some() {
        return Ok(false);
    }
    let pending = raft.log.vote_hold.begin(candidacy.next(id));
    let is_granted = candidacy.ask(raft, rpc::VOTE, timeout.max(MAX_HOLD)).await == Tally::Granted;
    if is_granted {
        pending.finish();
    }
    Ok(is_granted)
}

/// If `voter` has refused master `id` with a vote for `id` itself, makes that a vote for `voter`.
///
/// The previous election can still be won while early votes are stored. openraft adopts the later
/// vote of a refusal, but gives up its earlier term only if that vote is for another node. It would
/// otherwise remain a leader that nobody follows, and call no election.
///
/// The changed vote is safe to adopt. openraft ignores it if this master has voted in that term, and
/// still compares the logs if `voter` requests that vote.
pub(in crate::raft) fn disown(vote: &mut Vote, id: NodeId, voter: NodeId) {
    if !vote.committed && vote.leader_id.voted_for == id {
        vote.leader_id.voted_for = voter;
    }
}

impl Candidacy {
    async fn read(raft: &Raft) -> Result<Self, Fatal<TypeConfig>> {
        let reading = raft.core.with_raft_state(|state| Self {
            vote: *state.vote_ref(),
            last_log_id: state.log_ids.last().copied(),
            membership: state.membership_state.effective().membership().clone(),
        });
        reading.await
    }

    /// The candidate and term of this master's next election.
    fn next(&self, id: NodeId) -> LeaderId {
        LeaderId { term: self.vote.leader_id.term.saturating_add(1), voted_for: id }
    }

    /// Sends the next term's vote request to `path` on the other voters, until the result is known.
    async fn ask(&self, raft: &Raft, path: &str, limit: Duration) -> Tally {
        let id = raft.status.id;
        let others = self.membership.voter_ids().filter(|voter| *voter != id);
        let mut responses: FuturesUnordered<_> = others
            .map(|voter| async move { (voter, self.send(raft, voter, path, limit).await) })
            .collect();
        let mut granted = BTreeSet::from([id]);
        while !self.is_quorum(&granted) {
            match responses.next().await {
                Some((voter, Some(response))) if response.vote_granted => _ = granted.insert(voter),
                Some((_, Some(response))) if response.vote > self.vote => return Tally::Behind,
                Some(_) => {}
                None => return Tally::Refused,
            }
        }
        Tally::Granted
    }

    async fn send(
        &self,
        raft: &Raft,
        to: NodeId,
        path: &str,
        limit: Duration,
    ) -> Option<VoteResponse<TypeConfig>> {
        let from = raft.status.id;
        let vote = Vote { leader_id: self.next(from), committed: false };
        let request = VoteRequest::<TypeConfig>::new(vote, self.last_log_id);
        let request = Addressed { version: Version, from, to, request };
        let address = raft.status.address_of(to)?.cluster();
        let response = raft.peers.client.post(&address, path, &request, limit).await;
        response.inspect_err(|error| tracing::warn!("cannot request a vote: {error}")).ok()
    }

    /// Whether `nodes` are a majority of the voters, and of both sets during a membership change.
    fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let mut configs = self.membership.get_joint_config().iter();
        configs.all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
    }
}
