//! The interface to the replicated state.
//!
//! A running master implements it with Raft, and tests with a single state in memory. It is kept
//! small so that the layers above can be tested without consensus.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    disk::progress::DiskStatus,
    id::ClusterId,
    net::address::ServerAddress,
    wire::{ChangeMasters, Code, FindingCode, MasterReport, Problem, Row, Timeline},
};
use futures_util::{FutureExt, future::BoxFuture};

use crate::{
    cluster_state::{
        ClusterState, Command, Outcome,
        desired::{DesiredChange, DesiredState, ReplicatedState},
        marks::Marks,
    },
    finding::Finding,
    raft::{Leadership, ProposeError, Raft},
};

/// Reads the replicated state and proposes changes to it.
pub trait ClusterLog: Send + Sync {
    /// Commits and applies a command, and returns its outcome. Fails unless this master leads.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Outcome, ProposeError>>;

    /// Commits and applies a change of the desired state, and returns its outcome. Fails unless
    /// this master leads.
    fn propose_desired(
        &self,
        change: DesiredChange,
    ) -> BoxFuture<'_, Result<Outcome, ProposeError>>;

    /// The applied desired state. Do not call it inside [`ClusterLog::visit`], which holds the same
    /// lock.
    fn desired(&self) -> Arc<DesiredState>;

    /// Calls `visitor` once with the applied state. It runs under a lock, so it must not block.
    fn visit(&self, visitor: &mut dyn FnMut(&ReplicatedState));

    /// The index of the last applied log entry. It grows with every change of the state, except of
    /// marks and the catalog. Inside [`ClusterLog::visit`], it belongs to the visited state.
    fn applied(&self) -> u64;

    /// The index of the last entry in this master's log, which may not be committed yet.
    fn last_index(&self) -> u64;

    /// Whether this master has applied every entry that its log has up to `index`.
    fn has_applied(&self, index: u64) -> bool;

    fn leadership(&self) -> Leadership;

    /// The address to which to forward requests that only the leader can serve. `None` if this
    /// master is the leader or knows of none.
    fn forwarding_target(&self) -> Option<ServerAddress> {
        let Leadership { leader, is_leader, .. } = self.leadership();
        leader.filter(|_| !is_leader)
    }

    /// The current term, if this master is the confirmed leader: see [`Leadership::is_leader`].
    fn confirmed_term(&self) -> Option<u64> {
        let Leadership { is_leader, term, .. } = self.leadership();
        is_leader.then_some(term)
    }

    /// Whether this master won the election, even if the cluster is not yet founded or is still
    /// recovering.
    fn is_elected(&self) -> bool {
        self.confirmed_term().is_some()
    }

    /// Whether a quorum confirmed this leader so recently that it cannot have a successor yet,
    /// whatever election timeouts the other masters use.
    fn may_grant_leases(&self) -> bool {
        self.confirmed_term().is_some()
    }

    /// Whether a quorum has confirmed this master as the leader within the last `span`. If so, no
    /// successor had committed anything when that span began.
    fn was_confirmed_within(&self, span: Duration) -> bool;

    /// Whether this master is the survivor of a lost quorum, and has yet to catch up from the
    /// volume servers.
    fn is_recovering(&self) -> bool {
        self.desired().is_recovering()
    }

    /// Stops this master if a server of its cluster, named by `witness`, is on a higher timeline.
    /// Returns the reason if it stops.
    fn check_timeline(&self, _witness: &str, _theirs: Timeline) -> Option<String> {
        None
    }

    /// Reports on all masters. The list is empty in implementations without Raft.
    fn masters(&self) -> Vec<MasterReport> {
        Vec::new()
    }

    /// Probes every member and every address in `--peers`, and returns each address with whether a
    /// master responded there. Takes about a second at most.
    fn reachable_masters(&self) -> BoxFuture<'_, Vec<(String, bool)>> {
        std::future::ready(Vec::new()).boxed()
    }

    /// The masters that run, but cannot store the leader's entries because their disks are full,
    /// stalled or failed.
    fn masters_with_full_disks(&self) -> Vec<String> {
        Vec::new()
    }

    /// A message that names this master's disk if the disk hangs, and `None` otherwise.
    fn disk_hang(&self) -> Option<String> {
        None
    }

    /// Adds or removes a master, or transfers leadership. Fails unless this master leads.
    fn change_masters(&self, change: ChangeMasters) -> BoxFuture<'_, Result<(), Problem>>;

    /// Why the masters cannot form a working cluster, if this one knows a reason.
    fn obstacle(&self) -> Option<String> {
        None
    }

    /// Reads a row of this master's own catalog, which may lag behind the leader's. `None` if the
    /// row is absent or unreadable.
    fn catalog_row(&self, _key: &str) -> Option<Row> {
        None
    }

    /// The identity of this master's database file, which differs for every copy of the file.
    /// `None` unless this master is the only voter.
    fn sole_database(&self) -> Option<u64> {
        None
    }

    /// The finding that this master is a stray: it founded its own cluster although another cluster
    /// expects it, and must serve nothing. `None` normally.
    fn stray(&self) -> Option<&Finding> {
        None
    }

    /// The finding that this master is no longer a member, so that its state is permanently
    /// outdated. `None` while it is a member.
    fn removal(&self) -> Option<Finding> {
        None
    }

    /// The health findings about the masters' replication and catalogs.
    fn findings(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// The first of this master's health findings that has `code`.
    fn finding(&self, code: FindingCode) -> Option<Finding> {
        self.findings().into_iter().find(|finding| finding.is(code))
    }

    /// Records that a volume server has reported which belongs to `cluster`, a cluster other than
    /// this master's.
    fn hear_cluster(&self, _server: &str, _cluster: ClusterId) {}
}

impl ClusterLog for Raft {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Outcome, ProposeError>> {
        self.proposals.propose(command).boxed()
    }

    fn propose_desired(
        &self,
        change: DesiredChange,
    ) -> BoxFuture<'_, Result<Outcome, ProposeError>> {
        self.proposals.propose(change).boxed()
    }

    fn desired(&self) -> Arc<DesiredState> {
        self.applied.desired()
    }

    fn visit(&self, visitor: &mut dyn FnMut(&ReplicatedState)) {
        self.applied.read_all(visitor);
    }

    fn applied(&self) -> u64 {
        self.applied.index()
    }

    fn last_index(&self) -> u64 {
        self.status.last_index()
    }

    fn has_applied(&self, index: u64) -> bool {
        self.status.has_applied(index)
    }

    fn leadership(&self) -> Leadership {
        self.status.leadership()
    }

    fn forwarding_target(&self) -> Option<ServerAddress> {
        self.status.forwarding_target()
    }

    fn confirmed_term(&self) -> Option<u64> {
        self.status.confirmed_term()
    }

    fn is_elected(&self) -> bool {
        self.status.is_elected()
    }

    fn is_recovering(&self) -> bool {
        self.applied.is_recovering()
    }

    fn check_timeline(&self, witness: &str, theirs: Timeline) -> Option<String> {
        Self::check_timeline(self, witness, theirs)
    }

    fn masters(&self) -> Vec<MasterReport> {
        self.status.masters()
    }

    fn reachable_masters(&self) -> BoxFuture<'_, Vec<(String, bool)>> {
        Self::reachable_masters(self).boxed()
    }

    fn masters_with_full_disks(&self) -> Vec<String> {
        Self::masters_with_full_disks(self)
    }

    fn disk_hang(&self) -> Option<String> {
        self.disk_stall().filter(|_| self.disk_progress().status() == DiskStatus::Hung)
    }

    fn change_masters(&self, change: ChangeMasters) -> BoxFuture<'_, Result<(), Problem>> {
        async move {
            match change {
                ChangeMasters::Add(address) => self.members.add(&address).await,
                ChangeMasters::Remove(address) => self.members.remove(&address).await,
                ChangeMasters::Transfer(address) => {
                    self.members.transfer_to(address.as_ref()).await
                }
            }
        }
        .boxed()
    }

    fn obstacle(&self) -> Option<String> {
        Self::obstacle(self)
    }

    fn may_grant_leases(&self) -> bool {
        self.status.may_grant_leases()
    }

    fn was_confirmed_within(&self, span: Duration) -> bool {
        self.status.was_confirmed_within(span)
    }

    fn findings(&self) -> Vec<Finding> {
        Self::findings(self)
    }

    fn sole_database(&self) -> Option<u64> {
        Self::sole_database(self)
    }

    fn stray(&self) -> Option<&Finding> {
        self.status.stray.get()
    }

    fn removal(&self) -> Option<Finding> {
        self.status.removal.lock().clone()
    }

    fn catalog_row(&self, key: &str) -> Option<Row> {
        self.catalog.rows(&[key.to_owned()]).ok()?.pop()?
    }

    fn hear_cluster(&self, server: &str, cluster: ClusterId) {
        self.naming.hear_cluster(server, cluster);
    }
}

impl dyn ClusterLog {
    /// Runs `read` on the applied state. A lock is held meanwhile, so `read` must not block.
    pub fn read<R>(&self, read: impl FnOnce(&ClusterState) -> R) -> R {
        self.read_marks(|state, _| read(state))
    }

    /// Runs `read` on the applied state and its volumes' marks. A lock is held meanwhile, so `read`
    /// must not block.
    pub fn read_marks<R>(&self, read: impl FnOnce(&ClusterState, &Marks) -> R) -> R {
        let mut read = Some(read);
        let mut result = None;
        self.visit(&mut |state| {
            result = read.take().map(|read| read(&state.cluster, &state.desired.marks))
        });
        #[expect(clippy::expect_used, reason = "show calls its argument exactly once")]
        result.expect("the state was shown")
    }

    /// Whether this master is the confirmed leader.
    pub fn leads(&self) -> bool {
        self.confirmed_term().is_some()
    }

    /// All masters but this one.
    pub fn other_masters(&self) -> impl Iterator<Item = MasterReport> + use<> {
        self.masters().into_iter().filter(|master| !master.is_this_one)
    }

    /// Fails unless this master leads. The error names the leader, if one is known.
    pub fn require_leadership(&self) -> Result<(), Problem> {
        if self.leads() {
            return Ok(());
        }
        Err(self.not_leading(self.leadership().leader))
    }

    /// A message that says why the cluster has no leader. `None` if it has one.
    pub fn why_leaderless(&self) -> Option<String> {
        let leadership = self.leadership();
        let has_leader = leadership.is_leader || leadership.leader.is_some();
        let why = match self.obstacle() {
            None if has_leader => return None,
            None => "fids cannot be assigned; check that a majority of the masters is running"
                .to_owned(),
            Some(obstacle) => obstacle,
        };
        Some(format!("the cluster has no leader: {why}"))
    }

    /// The error for a request that needs the leader. It names `leader`, or else says why there is
    /// none.
    pub fn not_leading(&self, leader: Option<ServerAddress>) -> Problem {
        match self.obstacle() {
            Some(why) if leader.is_none() => {
                Problem::new(Code::NoLeader, format!("the cluster has no leader: {why}"))
            }
            _ => ProposeError::NotLeader { leader }.into(),
        }
    }
}
