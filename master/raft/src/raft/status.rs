//! A node's view of the leadership and the membership.
//!
//! Invariant: [`Leadership::is_leader`] holds only while a quorum has confirmed this leader within
//! its election timeout, it has applied all entries of earlier terms, and the cluster has an id.
//! Before it has one, a recovery may still move its ids far ahead.
//!
//! This only keeps a leader's decisions fresh. That nothing is granted twice rests on committed
//! commands alone.

use std::{
    collections::BTreeSet,
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    clock::{BootTime, Clock},
    net::address::ServerAddress,
    wire::{MasterReport, MasterRole},
};
use openraft::{Instant, ServerState, alias::WatchReceiverOf, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;

use super::{
    election::{
        suspend::SuspendDetector,
        timing::{MIN_ELECTION_TIMEOUT, Timing},
    },
    persistence::state_machine::AppliedState,
    transport::address_book::AddressBook,
    type_config::{LeaderId, Membership, Metrics, NodeId, Peer, TypeConfig},
};
use crate::{finding::Finding, storage::full_disk::FullDisk};

/// The cluster's current leadership, as far as this master knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// Whether this master is the confirmed leader: a quorum confirmed it within the election
    /// timeout (a single master is its own quorum), it has applied everything that its predecessors
    /// committed, the cluster has an id and a supported feature level, and no recovery from a
    /// surviving master is pending.
    pub is_leader: bool,
    /// The current term; each has at most one leader.
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<ServerAddress>,
}

/// The indexes of the last purged entry, the last entry in the snapshot, and the last entry of this
/// master's log. Each is 0 if there is none.
pub(super) struct LogBounds {
    pub(super) purged: u64,
    pub(super) snapshot: u64,
    pub(super) last: u64,
}

/// One Raft node's view of its cluster's leadership and membership.
pub struct Status {
    pub(super) id: NodeId,
    pub(super) address: ServerAddress,
    pub(super) address_book: AddressBook,
    pub(super) applied: AppliedState,
    pub(super) timing: Timing,
    pub(super) suspends: SuspendDetector,
    pub(super) metrics: WatchReceiverOf<TypeConfig, Metrics>,
    /// When the last message from a leader arrived.
    pub(super) heard_leader: Mutex<Option<BootTime>>,
    pub(super) full_disk: FullDisk,
    /// The last leader whose entries this master refused because its disk was full or stalled. The
    /// Raft core may not know of that leader.
    pub(super) refused_leader: Mutex<Option<LeaderId>>,
    /// Whether this master is shutting down. Set before it closes its ports.
    pub(super) is_leaving: AtomicBool,
    /// The last term in which this master began a transfer of leadership.
    pub(super) transferred_term: AtomicU64,
    /// The finding that this master is a stray, which founded its own cluster although another
    /// cluster expects it. Never cleared once set.
    pub stray: OnceLock<Finding>,
    /// The finding that this master was removed, present while the other masters say that it is not
    /// a member.
    pub removal: parking_lot::Mutex<Option<Finding>>,
}

impl Status {
    pub fn leadership(&self) -> Leadership {
        let leader = self.leader().and_then(|leader| {
            if leader == self.id { Some(self.address.clone()) } else { self.address_of(leader) }
        });
        let metrics = self.metrics.borrow_watched();
        let term = self.newer_leader(&metrics).map_or(metrics.current_term, |leader| leader.term);
        Leadership { is_leader: self.is_confirmed(&metrics), term, leader }
    }

    /// The leader's address for forwarded requests, or `None` if this master leads or knows no
    /// leader. A stopping master no longer hears from the leader, so its requests in progress go to
    /// the last known one.
    pub fn forwarding_target(&self) -> Option<ServerAddress> {
        let last = || self.last_leader().filter(|_| self.is_leaving.load(Ordering::Relaxed));
        self.address_of(self.leader().or_else(last).filter(|leader| *leader != self.id)?)
    }

    pub(super) fn address_of(&self, node: NodeId) -> Option<ServerAddress> {
        let member_address = || Some(self.membership().get_node(&node)?.address.clone());
        self.address_book.address(node).or_else(member_address)
    }

    /// The current leader, if one is known. A leader that is unconfirmed or has been silent does
    /// not count, because it may have a successor.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let metrics = self.metrics.borrow_watched();
        if let Some(leader) = self.newer_leader(&metrics) {
            return self.heard_leader_lately().then_some(leader.voted_for);
        }
        metrics.current_leader.filter(|node| {
            if *node == self.id { self.is_confirmed(&metrics) } else { self.heard_leader_lately() }
        })
    }

    /// A current leader that the Raft core does not know of, because its entries were refused while
    /// the disk was full or stalled.
    fn newer_leader(&self, metrics: &Metrics) -> Option<LeaderId> {
        self.refused_leader.lock().filter(|leader| leader.term >= metrics.current_term)
    }

    /// The last known leader, which may no longer lead.
    pub(super) fn last_leader(&self) -> Option<NodeId> {
        self.metrics.borrow_watched().current_leader
    }

    /// Whether this node leads and has no other member, not even a learner.
    pub fn is_lone_leader(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let mut nodes = metrics.membership_config.membership().nodes();
        metrics.state == ServerState::Leader && nodes.nth(1).is_none()
    }

    /// Whether this node is the only voter. There may be learners.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.metrics.borrow_watched().membership_config.membership().voter_ids().eq([self.id])
    }

    /// Whether this master neither leads, votes nor accepts entries, because its disk is full or blocked.
    pub(super) fn is_sidelined(&self) -> bool {
        self.is_sidelined_by(&self.metrics.borrow_watched())
    }

    /// Whether a full or blocked disk keeps this master out of Raft. A leader with a blocked disk
    /// stays until it has a successor, because it serves reads and assigns fids from memory.
    fn is_sidelined_by(&self, metrics: &Metrics) -> bool {
        let is_replaceable = || {
            metrics.state != ServerState::Leader
                || self.transferred_term.load(Ordering::SeqCst) >= metrics.current_term
                || self.newer_leader(metrics).is_some()
        };
        self.full_disk.is_full() || (self.is_blocked_by(metrics) && is_replaceable())
    }

    /// Whether this master's disk is blocked and there are other voters. Any disk progress ends
    /// this state, so that masters that are all overloaded still elect a leader.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked_by(&self.metrics.borrow_watched())
    }

    fn is_blocked_by(&self, metrics: &Metrics) -> bool {
        self.full_disk.progress().is_blocked() && !has_one_voter(metrics)
    }

    /// Records that a message from a leader has just arrived.
    pub(super) fn hear_leader(&self) {
        *self.heard_leader.lock() = Some(Clock::default().boot());
    }

    /// Notes a leader whose entries this master cannot store. Requests can still be forwarded to
    /// it.
    pub(super) fn hear_refused_leader(&self, leader: LeaderId) {
        self.hear_leader();
        *self.refused_leader.lock() = Some(leader);
    }

    /// Whether the last known leader may still lead. A master that has restarted or is partitioned
    /// would otherwise remember it forever.
    fn heard_leader_lately(&self) -> bool {
        self.leader_silence().is_some_and(|silence| silence < self.timing.election_timeout * 2)
    }

    /// The time since a leader was last heard.
    pub(super) fn leader_silence(&self) -> Option<Duration> {
        self.heard_leader.lock().map(|heard| Clock::default().since(heard))
    }

    /// The other node that this node last accepted as leader, whether or not it is in the known
    /// membership.
    pub(super) fn followed(&self) -> Option<NodeId> {
        let vote = self.metrics.borrow_watched().vote;
        Some(vote.leader_id.voted_for).filter(|node| vote.committed && *node != self.id)
    }

    /// The node id and address of every other member, including learners.
    pub(super) fn others(&self) -> Vec<(NodeId, ServerAddress)> {
        let membership = self.membership();
        let others = membership.nodes().filter(|(node, _)| **node != self.id);
        others.filter_map(|(node, _)| Some((*node, self.address_of(*node)?))).collect()
    }

    pub(super) fn log_bounds(&self) -> LogBounds {
        let metrics = self.metrics.borrow_watched();
        LogBounds {
            purged: metrics.purged.map_or(0, |log_id| log_id.index),
            snapshot: metrics.snapshot.map_or(0, |log_id| log_id.index),
            last: metrics.last_log_index.unwrap_or(0),
        }
    }

    /// The index of the last entry in the log, or 0 if there is none.
    pub fn last_index(&self) -> u64 {
        self.log_bounds().last
    }

    /// Whether every entry up to `index` is applied. Entries that were truncated are not awaited.
    pub fn has_applied(&self, index: u64) -> bool {
        let metrics = self.metrics.borrow_watched();
        let applied = metrics.last_applied.map_or(0, |log_id| log_id.index);
        applied >= index.min(metrics.last_log_index.unwrap_or(0))
    }

    /// Whether a quorum confirmed this leader within the shortest election timeout of any master.
    pub fn may_grant_leases(&self) -> bool {
        self.was_confirmed_within(MIN_ELECTION_TIMEOUT)
    }

    /// Whether this master leads, and a quorum has acknowledged a request that it sent within the
    /// last `span`.
    pub fn was_confirmed_within(&self, span: Duration) -> bool {
        let metrics = self.metrics.borrow_watched();
        self.is_confirmed(&metrics) && self.has_quorum_within(&metrics, span)
    }

    /// Records that a transfer of leadership begins. A leader whose disk is blocked then resigns.
    pub(super) fn note_transfer(&self) {
        let term = self.metrics.borrow_watched().current_term;
        self.transferred_term.fetch_max(term, Ordering::SeqCst);
    }

    /// The current term if [`Leadership::is_leader`] holds, and `None` otherwise. This is cheaper
    /// than calling `leadership`.
    pub fn confirmed_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        self.is_confirmed(&metrics).then_some(metrics.current_term)
    }

    /// Whether this master leads, even if the cluster has no id yet, is still recovering, or awaits
    /// the raise of its feature level.
    pub fn is_elected(&self) -> bool {
        self.is_elected_by(&self.metrics.borrow_watched())
    }

    fn is_confirmed(&self, metrics: &Metrics) -> bool {
        self.applied.has_cluster_id()
            && !self.applied.is_recovering()
            && !self.applied.awaits_raise()
            && self.is_elected_by(metrics)
    }

    fn is_elected_by(&self, metrics: &Metrics) -> bool {
        if metrics.state != ServerState::Leader || metrics.running_state.is_err() {
            return false;
        }
        if self.is_sidelined_by(metrics) || self.stray.get().is_some() {
            return false;
        }
        let applied_term = metrics.last_applied.map(|log_id| *log_id.leader_id);
        if applied_term != Some(metrics.current_term) {
            return false;
        }
        self.has_quorum_within(metrics, self.timing.election_timeout)
    }

    fn has_quorum_within(&self, metrics: &Metrics, span: Duration) -> bool {
        let acked = metrics.last_quorum_acked;
        has_one_voter(metrics) || acked.is_some_and(|it| self.suspends.limit(span) > it.elapsed())
    }

    /// Waits until `is_so` holds, checking after every change. Returns `false` if the node has
    /// stopped.
    pub(crate) async fn wait_until(&self, is_so: impl Fn(&Self) -> bool) -> bool {
        let mut metrics = self.metrics.clone();
        while !is_so(self) {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// The effective membership, which may not be committed yet.
    pub(super) fn membership(&self) -> Membership {
        self.metrics.borrow_watched().membership_config.membership().clone()
    }

    /// Whether a follower has responded within two election timeouts.
    pub(super) fn was_heard(&self, node: NodeId) -> bool {
        let metrics = self.metrics.borrow_watched();
        let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(&node)?.as_ref());
        heard.is_some_and(|heard| heard.elapsed() < self.timing.election_timeout * 2)
    }

    /// The index of the last entry that a follower has stored. `None` unless this node leads.
    pub(super) fn replicated(&self, node: NodeId) -> Option<u64> {
        replicated(&self.metrics.borrow_watched(), node)
    }

    /// Whether a follower responds and has the log up to the current membership entry. Only the
    /// leader can know this.
    pub(super) fn has_caught_up(&self, node: NodeId) -> bool {
        let membership = *self.metrics.borrow_watched().membership_config.log_id();
        self.was_heard(node) && self.replicated(node) >= membership.map(|log_id| log_id.index)
    }

    /// All masters as this one knows them. Only the leader knows their progress.
    pub fn masters(&self) -> Vec<MasterReport> {
        let leader = self.leader();
        let membership = self.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let metrics = self.metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or(0);
        let heard =
            |node: &NodeId| Some(metrics.heartbeat.as_ref()?.get(node)?.as_ref()?.elapsed());
        let report = |(node, peer): (&NodeId, &Peer)| MasterReport {
            address: peer.address.to_string(),
            node: node.to_string(),
            is_this_one: *node == self.id,
            role: match leader {
                Some(leader) if leader == *node => MasterRole::Leader,
                _ if voters.contains(node) => MasterRole::Follower,
                _ => MasterRole::Learner,
            },
            entries_behind: replicated(&metrics, *node).map(|index| last.saturating_sub(index)),
            heard_ms: heard(node).and_then(|ago| u64::try_from(ago.as_millis()).ok()),
        };
        membership.nodes().map(report).collect()
    }
}

fn replicated(metrics: &Metrics, node: NodeId) -> Option<u64> {
    let replicated = metrics.replication.as_ref()?.get(&node)?;
    Some(replicated.map_or(0, |log_id| log_id.index))
}

fn has_one_voter(metrics: &Metrics) -> bool {
    let configs = metrics.membership_config.membership().get_joint_config();
    matches!(configs.as_slice(), [only] if only.len() == 1)
}
