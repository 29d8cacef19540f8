//! Decides the next epoch of a replicated volume. This is the leader's side of the replication
//! protocol.
//!
//! A write is acknowledged only once every member has it on disk, so any one member has all
//! acknowledged writes. A failover therefore needs no quorum of replicas, only these epochs:
//!
//! 1. *Seal*, when a member is lost, has restarted or is stuck. Writes stop, and each remaining
//!    member reports its log position. The members that kept running remain. If there are none,
//!    those that have restarted take their place together, because any one of them may run on an
//!    old copy of its disk.
//! 2. *Repair*, while a log lags or a replica is missing. A member with the most recent log becomes
//!    the first member, and the others copy from it.
//! 3. *Open*, once enough replicas have the same log and no excluded server can still serve a read.
//!    This commits the whole log, and the first member is the primary.
//!
//! A move is a repair that adds a member, and then a seal that leaves one out. [`super::staging`]
//! keeps both short.
//!
//! A *stale* replica, which lacks the volume's mark, counts as absent except as the target of a repair.
//!
//! A report counts only for the epoch and the server run in which it was made. Nothing here knows
//! time: the caller says which servers are present, and when to stop waiting for the others.
//! `tests/model` checks these rules in every order of events within bounds.

use std::{collections::BTreeMap, ops::Deref};

use dulse_master_raft::cluster_state::{NextEpoch, VolumeChange};
use dulse_shared::{
    id::ServerId,
    wire::{Incarnation, LogReport, LogTip, Member, VolumeConfig, VolumeState},
};

use crate::placement::ReplicaTarget;

/// What the leader knows about a volume.
#[derive(Clone, Debug)]
pub struct VolumeView<'a> {
    pub config: &'a VolumeConfig,
    /// The replicas: every server that has or receives one, or was a member of the last writable
    /// epoch.
    pub copies: BTreeMap<ServerId, CopyView>,
    /// The target for a new replica, if one is needed.
    pub room: ReplicaTarget,
    /// Whether a replica waits for another without success, although all are reachable.
    pub is_stuck: bool,
}

/// What the leader knows about one server and its replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct CopyView {
    /// The server's current run.
    pub run: Incarnation,
    /// Whether the server is reachable, and its replica is usable.
    pub is_present: bool,
    /// Whether the replica is to move to another server.
    pub is_leaving: bool,
    /// Whether the server may still hold a read lease, from this leader or an earlier one.
    pub may_have_lease: bool,
    /// The replica's latest reported log position.
    pub report: Option<LogReport>,
}

type Next = (Vec<Member>, NextEpoch);

/// A [`VolumeView`], and the servers whose current runs have reported a stale replica.
struct View<'a> {
    volume: &'a VolumeView<'a>,
    stale: &'a [ServerId],
}

impl<'a> Deref for View<'a> {
    type Target = VolumeView<'a>;

    fn deref(&self) -> &Self::Target {
        self.volume
    }
}

/// The next epoch of a volume, if one is due. `stale` lists the servers that have reported their
/// replicas as stale.
pub fn plan_epoch(volume: &VolumeView<'_>, stale: &[ServerId]) -> Option<VolumeChange> {
    let view = View { volume, stale };
    let is_writable = view.config.state == VolumeState::Writable;
    let next = if view.must_seal() {
        view.survivors().map(|members| (members, NextEpoch::Seal))
    } else if is_writable {
        view.move_replica()
    } else {
        view.repair_or_open()
    };
    let (members, to) = next?;
    Some(VolumeChange { id: view.config.id, epoch: view.config.epoch, members, to })
}

impl View<'_> {
    /// Whether a member has reported its replica as stale. A report from before the epoch that made
    /// it a member is ignored, because it may predate the end of its repair.
    fn is_stale(&self, member: Member) -> bool {
        let report = self.copies.get(&member.server).and_then(|replica| replica.report);
        self.stale.contains(&member.server)
            && report.is_some_and(|report| {
                report.run == member.run
                    && (report.epoch >= self.config.epoch || !self.config.members.contains(&member))
            })
    }

    /// Whether a member is still running, and has all acknowledged writes.
    fn is_usable(&self, member: Member) -> bool {
        self.replica(member).is_some() && !self.is_stale(member)
    }

    /// A member's replica, if it is present and its server has not restarted since the epoch began.
    fn replica(&self, member: Member) -> Option<&CopyView> {
        self.copies
            .get(&member.server)
            .filter(|replica| replica.is_present && replica.run == member.run)
    }

    /// A member's log position, if its current run reported it in the current epoch.
    fn tip(&self, member: Member) -> Option<LogTip> {
        let report = self.replica(member)?.report?;
        let is_current = report.epoch == self.config.epoch && report.run == member.run;
        report.tip.filter(|_| is_current)
    }

    fn is_leaving(&self, member: &Member) -> bool {
        self.copies.get(&member.server).is_some_and(|replica| replica.is_leaving)
    }

    /// Whether `members` are enough replicas, not counting those that are leaving.
    fn has_enough_replicas(&self, members: &[Member]) -> bool {
        let staying = members.iter().filter(|member| !self.is_leaving(member));
        staying.count() >= self.config.log_copies()
    }

    /// Whether the epoch must end: a member is gone or has restarted, a leaving one is no longer
    /// needed, or a replica is stuck.
    fn must_seal(&self) -> bool {
        let members = &self.config.members;
        let is_writable = self.config.state == VolumeState::Writable;
        if is_writable && members.len() == 1 {
            // There is no other member to fail over to. When the only member returns, `RenewEpochs`
            // resumes the volume.
            return false;
        }
        let is_gone = members.iter().any(|member| !self.is_usable(*member));
        let is_moving = members.iter().any(|member| self.is_leaving(member));
        let is_replaced = is_moving && self.has_enough_replicas(members);
        is_gone || (is_replaced && !self.awaits_leaving_member()) || self.is_stuck
    }

    /// Whether a leaving member has yet to accept an epoch that commits its last writes. Only then
    /// can it acknowledge them to their clients.
    fn awaits_leaving_member(&self) -> bool {
        let mut leaving = self.config.members.iter().filter(|member| self.is_leaving(member));
        match self.config.state {
            VolumeState::Writable => leaving.any(|member| {
                let report = self.replica(*member).and_then(|replica| replica.report);
                report.is_some_and(|report| report.epoch < self.config.epoch)
            }),
            VolumeState::Repairing { .. } => {
                let last = self.config.last_writable.as_ref();
                let primary = last.and_then(|last| last.members.first());
                leaving.any(|member| Some(member) == primary)
            }
            VolumeState::ReadOnly { .. } => false,
        }
    }

    /// The members of the sealed epoch. `None` while it is better to wait.
    ///
    /// Every member of this epoch and of the last writable one has all committed records, unless it
    /// was restarted on an old copy of its disk. So members that kept running are preferred.
    /// Failing those, restarted ones are used, once all have returned or the repair delay is over.
    fn survivors(&self) -> Option<Vec<Member>> {
        let mut known = self.config.members.clone();
        let last = self.config.last_writable.iter().flat_map(|last| &last.members);
        known.extend(last.filter(|last| !self.config.has_member(last.server)));
        let mut survivors: Vec<Member> =
            known.iter().filter(|member| self.is_usable(**member)).copied().collect();
        if survivors.is_empty() {
            let present = known.iter().filter_map(|member| {
                let replica =
                    self.copies.get(&member.server).filter(|replica| replica.is_present)?;
                Some(Member { server: member.server, run: replica.run })
            });
            survivors = present.collect();
            if survivors.len() < known.len() && self.room == ReplicaTarget::Later {
                return None;
            }
            survivors.retain(|member| !self.is_stale(*member));
        }
        if self.has_enough_replicas(&survivors) {
            survivors.retain(|member| !self.is_leaving(member));
        }
        (!survivors.is_empty()).then_some(survivors)
    }

    /// Starts a repair that adds a replica to a writable volume, because a member is leaving or the
    /// replication was raised.
    fn move_replica(&self) -> Option<Next> {
        let ReplicaTarget::On(target) = self.room else { return None };
        let members = self.config.members.clone();
        let is_there = members.iter().all(|member| self.is_usable(*member));
        let is_due = is_there && !self.has_enough_replicas(&members);
        is_due.then_some((members, NextEpoch::Repair { target }))
    }

    /// Plans the epoch that follows a seal or a repair. It waits for every member's log position,
    /// and orders them like Raft: by the epoch of the last record, then by length.
    fn repair_or_open(&self) -> Option<Next> {
        let now = &self.config.members;
        let tips: Option<Vec<LogTip>> = now.iter().map(|member| self.tip(*member)).collect();
        let newest = tips?.into_iter().max()?;
        let is_equal = |member: &Member| self.tip(*member) == Some(newest);
        let (mut members, lagging): (Vec<Member>, Vec<Member>) =
            now.iter().partition(|m| is_equal(m));
        let (others, returned): (Vec<Member>, Vec<Member>) =
            self.others().partition(|other| is_equal(other));
        for other in others {
            if !self.has_enough_replicas(&members) {
                members.push(other);
            }
        }
        if lagging.is_empty() && self.has_enough_replicas(&members) {
            return self.open(members);
        }
        let is_first_newest = now.first().is_some_and(is_equal);
        if is_first_newest && self.is_under_repair(&lagging, &returned, newest) {
            return None;
        }
        let target = match (lagging.first().or(returned.first()), self.room) {
            _ if lagging.is_empty() && self.opens_under_replicated(&members) => {
                return self.open(members);
            }
            (Some(joining), _) => joining.server,
            (None, ReplicaTarget::On(server)) => server,
            _ => return None,
        };
        members.extend(lagging);
        Some((members, NextEpoch::Repair { target }))
    }

    /// The present replicas on servers that are not members, but could join.
    fn others(&self) -> impl Iterator<Item = Member> {
        let can_join = |(server, replica): &(&ServerId, &CopyView)| {
            let has_replica = replica.report.is_some_and(|report| report.run == replica.run);
            has_replica
                && replica.is_present
                && !replica.is_leaving
                && !self.config.has_member(**server)
        };
        let others = self.copies.iter().filter(can_join);
        others.map(|(server, replica)| Member { server: *server, run: replica.run })
    }

    /// Whether the committed repair should continue. A `returned` replica that can catch up takes
    /// precedence over a new one. The `lagging` members catch up beside any target, so another epoch
    /// for them would only lose the target's copy.
    fn is_under_repair(&self, lagging: &[Member], returned: &[Member], newest: LogTip) -> bool {
        let VolumeState::Repairing { target } = self.config.state else { return false };
        let Some(replica) = self.copies.get(&target).filter(|replica| replica.is_present) else {
            return false;
        };
        let member = Member { server: target, run: replica.run };
        let is_joining = lagging.iter().chain(returned).any(|other| other.server == target);
        let is_any_behind = self.tip(member) != Some(newest) || !lagging.is_empty();
        is_joining || (returned.is_empty() && is_any_behind)
    }

    /// Whether to open the volume before it has all its replicas, so that the writes that were in
    /// flight become readable.
    ///
    /// Opening commits those writes, which normally waits for full replication. It need not wait if
    /// all members have restarted, because then no client awaits an acknowledgement. It should not
    /// wait if no server has capacity, because the replica may be missing for a long time.
    fn opens_under_replicated(&self, members: &[Member]) -> bool {
        let Some(last) = &self.config.last_writable else { return false };
        let kept_running = members.iter().any(|member| last.members.contains(member));
        last.epoch != self.config.epoch && (self.room == ReplicaTarget::Nowhere || !kept_running)
    }

    /// Opens the volume, which commits everything in the logs of `members`. Returns `None` until
    /// every excluded former member is fenced from serving reads: its lease has expired, or it has
    /// accepted an epoch that excludes it.
    fn open(&self, members: Vec<Member>) -> Option<Next> {
        let mut readers = self.config.holders().map(|member| member.server);
        let is_fenced = |server: ServerId| {
            let Some(replica) = self.copies.get(&server) else { return false };
            let has_accepted =
                replica.report.is_some_and(|report| report.epoch == self.config.epoch);
            !replica.may_have_lease || (has_accepted && !self.config.has_member(server))
        };
        let is_safe =
            readers.all(|server| members.iter().any(|m| m.server == server) || is_fenced(server));
        is_safe.then_some((members, NextEpoch::Open))
    }
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::{ClusterState, Command};
    use dulse_shared::{
        id::{Collection, LogIndex, Ttl, VolumeId},
        wire::{DiskType, Epoch},
    };

    use super::*;
    use crate::plan::staging::target_for_epoch;

    const fn server(number: u128) -> ServerId {
        ServerId::from_u128(number)
    }

    /// Two replicas, on servers 1 and 2, and what the leader knows about servers 1 to 3.
    struct Cluster {
        state: ClusterState,
        copies: BTreeMap<ServerId, CopyView>,
        room: ReplicaTarget,
        /// Whether the staged copy is ready. `None` if moves are not staged.
        is_copy_ready: Option<bool>,
    }

    impl Cluster {
        fn new() -> Self {
            let mut state = ClusterState::default();
            state.apply(&Command::CreateVolumes {
                collection: Collection::default(),
                placement: "001".parse().unwrap(),
                ttl: Ttl::NONE,
                disk: DiskType::default(),
                members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
            });
            let replica = CopyView {
                run: Incarnation(1),
                is_present: true,
                is_leaving: false,
                may_have_lease: true,
                report: None,
            };
            let copies = [1, 2].map(|number| (server(number), replica)).into();
            Self { state, copies, room: ReplicaTarget::Later, is_copy_ready: None }
        }

        fn config(&self) -> &VolumeConfig {
            self.state.volume(VolumeId::new(1).unwrap()).unwrap()
        }

        fn replica(&mut self, number: u128) -> &mut CopyView {
            self.copies.get_mut(&server(number)).unwrap()
        }

        /// The server accepts the newest epoch, with a log of this epoch and length.
        fn reports(&mut self, number: u128, epoch: u64, end: u64) {
            let now = self.config().epoch;
            let replica = self.replica(number);
            let tip = Some(LogTip { epoch: Epoch(epoch), end: LogIndex(end) });
            replica.report = Some(LogReport { run: replica.run, epoch: now, tip });
        }

        /// Plans the next epoch and begins it: what it is for, and the servers in it.
        fn next(&mut self) -> Option<(NextEpoch, Vec<u128>)> {
            let Self { copies, room, .. } = self;
            let copies = copies.clone();
            let room = *room;
            let mut view = VolumeView { config: self.config(), copies, room, is_stuck: false };
            if let Some(is_ready) = self.is_copy_ready {
                view.room = target_for_epoch(&view, is_ready);
            }
            let change = plan_epoch(&view, &[])?;
            let next = change.members.iter().map(|member| member.server.as_u128()).collect();
            let planned = (change.to, next);
            self.state.apply(&Command::ChangeVolumes { volumes: vec![change] });
            Some(planned)
        }
    }

    #[test]
    fn a_lost_member_is_excluded_and_its_replica_is_replaced_after_the_repair_delay() {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.next(), None, "both are there");
        cluster.replica(1).is_present = false;
        assert_eq!(cluster.next(), Some((NextEpoch::Seal, vec![2])));
        cluster.reports(2, 1, 5);
        assert_eq!(cluster.next(), None, "server 1 may come back");
        cluster.room = ReplicaTarget::On(server(3));
        let repair = NextEpoch::Repair { target: server(3) };
        assert_eq!(cluster.next(), Some((repair, vec![2])));
        let new = CopyView { is_present: true, ..cluster.copies[&server(1)] };
        cluster.copies.insert(server(3), new);
        cluster.reports(2, 1, 5);
        cluster.reports(3, 1, 4);
        assert_eq!(cluster.next(), None, "one record is missing");
        cluster.reports(3, 1, 5);
        assert_eq!(cluster.next(), None, "server 1 may have a lease");
        cluster.replica(1).may_have_lease = false;
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![2, 3])));
        assert_eq!(cluster.config().state, VolumeState::Writable);
    }

    #[test]
    fn a_restarted_member_is_repaired_from_the_one_that_kept_running() {
        let mut cluster = Cluster::new();
        cluster.replica(1).run = Incarnation(2);
        assert_eq!(cluster.next(), Some((NextEpoch::Seal, vec![2])));
        cluster.reports(1, 1, 6);
        cluster.reports(2, 1, 5);
        let repair = NextEpoch::Repair { target: server(1) };
        assert_eq!(cluster.next(), Some((repair, vec![2])), "though its log is longer");
        cluster.reports(1, 1, 5);
        cluster.reports(2, 1, 5);
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![2, 1])));
    }

    #[test]
    fn after_a_power_cut_the_longest_log_of_the_newest_epoch_comes_first() {
        let mut cluster = Cluster::new();
        cluster.replica(1).run = Incarnation(2);
        cluster.replica(2).run = Incarnation(2);
        cluster.replica(2).is_present = false;
        assert_eq!(cluster.next(), None, "server 2 may come back");
        cluster.replica(2).is_present = true;
        assert_eq!(cluster.next(), Some((NextEpoch::Seal, vec![1, 2])));
        cluster.reports(1, 1, 9);
        cluster.reports(2, 3, 5);
        let repair = NextEpoch::Repair { target: server(1) };
        assert_eq!(cluster.next(), Some((repair, vec![2, 1])));
    }

    #[test]
    fn without_capacity_for_a_replica_the_volume_opens_read_only() {
        let mut cluster = Cluster::new();
        cluster.replica(1).is_present = false;
        cluster.replica(1).may_have_lease = false;
        cluster.room = ReplicaTarget::Nowhere;
        assert_eq!(cluster.next(), Some((NextEpoch::Seal, vec![2])));
        cluster.reports(2, 1, 5);
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![2])));
        assert!(matches!(cluster.config().state, VolumeState::ReadOnly { .. }));
        cluster.reports(2, 1, 5);
        assert_eq!(cluster.next(), None);
    }

    #[test]
    fn a_member_that_restarts_during_a_staged_move_catches_up_before_the_volume_opens() {
        let mut cluster = Cluster::new();
        cluster.replica(1).is_leaving = true;
        cluster.room = ReplicaTarget::On(server(3));
        cluster.is_copy_ready = Some(false);
        assert_eq!(cluster.next(), None, "the volume stays open during the copy");
        cluster.replica(2).run = Incarnation(2);
        assert_eq!(cluster.next(), Some((NextEpoch::Seal, vec![1])));
        cluster.reports(1, 1, 6);
        cluster.reports(2, 1, 5);
        assert_eq!(cluster.next(), Some((NextEpoch::Repair { target: server(2) }, vec![1])));
        cluster.reports(1, 1, 6);
        cluster.reports(2, 1, 6);
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![1, 2])));
    }

    #[test]
    fn a_member_that_lacks_the_last_write_does_not_displace_the_target_of_a_move() {
        let mut cluster = Cluster::new();
        cluster.replica(1).is_leaving = true;
        cluster.room = ReplicaTarget::On(server(3));
        cluster.is_copy_ready = Some(true);
        assert_eq!(cluster.next(), Some((NextEpoch::Repair { target: server(3) }, vec![1, 2])));
        let new = CopyView { is_leaving: false, ..cluster.copies[&server(1)] };
        cluster.copies.insert(server(3), new);
        cluster.reports(1, 1, 6);
        cluster.reports(2, 1, 5);
        assert_eq!(cluster.next(), None, "server 3 is installing its copy");
        cluster.reports(3, 1, 6);
        assert_eq!(cluster.next(), None, "server 2 is catching up");
        cluster.reports(2, 1, 6);
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![1, 2, 3])));
    }

    #[test]
    fn a_replica_moves_by_way_of_an_epoch_with_both() {
        let mut cluster = Cluster::new();
        cluster.replica(1).is_leaving = true;
        assert_eq!(cluster.next(), None, "there is nowhere to go yet");
        cluster.room = ReplicaTarget::On(server(3));
        let repair = NextEpoch::Repair { target: server(3) };
        assert_eq!(cluster.next(), Some((repair, vec![1, 2])));
        let new = CopyView { is_leaving: false, ..cluster.copies[&server(1)] };
        cluster.copies.insert(server(3), new);
        for number in [1, 2, 3] {
            cluster.reports(number, 1, 5);
        }
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![1, 2, 3])));
        assert_eq!(cluster.next(), None, "the clients of server 1 still wait");
        cluster.reports(1, 1, 5);
        assert_eq!(cluster.next(), Some((NextEpoch::Seal, vec![2, 3])));
        cluster.reports(2, 1, 5);
        cluster.reports(3, 1, 5);
        assert_eq!(cluster.next(), None, "server 1 still answers reads");
        cluster.reports(1, 1, 5);
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![2, 3])));
    }
}
