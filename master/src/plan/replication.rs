//! What a volume with several copies needs next: its next epoch.
//!
//! 1. *Seal* when a member is lost, was restarted or is stuck: nothing is written, and each that is
//!    left says how far its log goes. Those that kept running have everything that was answered; if
//!    there are none, those that are back decide together.
//! 2. *Repair* while a log is shorter or a copy is missing: the longest log wins, the others take over
//!    from it.
//! 3. *Open* when there are enough equal copies, and nobody who is left out can answer a read any more.
//!
//! A report counts for the epoch and the run that it was given in. Nothing here waits: the caller says
//! who is present, and when it is time to go on without the others.

use std::collections::BTreeMap;

use dulse_shared::{
    id::ServerId,
    wire::{Incarnation, LogReport, LogTip, Member, VolumeConfig, VolumeState},
};

use crate::{
    cluster_state::{NextEpoch, VolumeChange},
    placement::ReplicaTarget,
};

pub use crate::placement::ReplicaTarget as Room;

/// What the leader knows of a volume.
#[derive(Clone, Debug)]
pub struct VolumeView<'a> {
    pub config: &'a VolumeConfig,
    /// Every server that has a copy or is given one.
    pub copies: BTreeMap<ServerId, CopyView>,
    /// Where a copy can be made.
    pub room: ReplicaTarget,
    /// Whether a member waits for another one although all are there.
    pub is_stuck: bool,
}

/// What the leader knows of one server and its copy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct CopyView {
    /// The present run of the server.
    pub run: Incarnation,
    /// Whether the server can be reached and its disk works.
    pub is_present: bool,
    /// Whether the copy is to be moved elsewhere.
    pub is_leaving: bool,
    /// Whether it may still hold a lease, of whichever leader.
    pub may_have_lease: bool,
    /// What it said last of its copy.
    pub report: Option<LogReport>,
}

type Next = (Vec<Member>, NextEpoch);

/// The next epoch of a volume, if one is due.
pub fn plan_epoch(view: &VolumeView<'_>) -> Option<VolumeChange> {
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

impl VolumeView<'_> {
    fn replica(&self, member: Member) -> Option<&CopyView> {
        self.copies
            .get(&member.server)
            .filter(|replica| replica.is_present && replica.run == member.run)
    }

    /// How far a log goes, if that was said in this epoch.
    fn tip(&self, member: Member) -> Option<LogTip> {
        let report = self.replica(member)?.report?;
        let is_current = report.epoch == self.config.epoch && report.run == member.run;
        report.tip.filter(|_| is_current)
    }

    fn is_leaving(&self, member: &Member) -> bool {
        self.copies.get(&member.server).is_some_and(|replica| replica.is_leaving)
    }

    /// Whether so many copies stay that no other is needed.
    fn has_enough_replicas(&self, members: &[Member]) -> bool {
        let staying = members.iter().filter(|member| !self.is_leaving(member));
        staying.count() >= self.config.log_copies()
    }

    /// Whether the epoch has to end: a member is gone, is no longer needed, or does not store.
    fn must_seal(&self) -> bool {
        let members = &self.config.members;
        let is_writable = self.config.state == VolumeState::Writable;
        if is_writable && members.len() == 1 {
            // The only member goes on with `RenewEpochs`.
            return false;
        }
        let is_gone = members.iter().any(|member| self.replica(*member).is_none());
        let is_moving = members.iter().any(|member| self.is_leaving(member));
        is_gone || (is_moving && self.has_enough_replicas(members)) || self.is_stuck
    }

    /// With whom the volume goes on. Every member of this epoch and of the last writable one has all
    /// that is committed, unless an older state of its disk was put back while it was restarted.
    fn survivors(&self) -> Option<Vec<Member>> {
        let mut known = self.config.members.clone();
        let last = self.config.last_writable.iter().flat_map(|last| &last.members);
        known.extend(last.filter(|last| !self.config.has_member(last.server)));
        let mut survivors: Vec<Member> =
            known.iter().filter(|member| self.replica(**member).is_some()).copied().collect();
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
        }
        if self.has_enough_replicas(&survivors) {
            survivors.retain(|member| !self.is_leaving(member));
        }
        (!survivors.is_empty()).then_some(survivors)
    }

    /// A copy is made elsewhere for one that is leaving.
    fn move_replica(&self) -> Option<Next> {
        let ReplicaTarget::On(target) = self.room else { return None };
        let members = self.config.members.clone();
        let is_there = members.iter().all(|member| self.replica(*member).is_some());
        let is_due = is_there && !self.has_enough_replicas(&members);
        is_due.then_some((members, NextEpoch::Repair { target }))
    }

    fn repair_or_open(&self) -> Option<Next> {
        let now = &self.config.members;
        let tips: Option<Vec<LogTip>> = now.iter().map(|member| self.tip(*member)).collect();
        let longest = tips?.into_iter().max()?;
        let is_equal = |member: &Member| self.tip(*member) == Some(longest);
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
        let joining: Vec<ServerId> = lagging.iter().chain(&returned).map(|m| m.server).collect();
        let is_first_longest = now.first().is_some_and(is_equal);
        if is_first_longest && self.is_under_repair(&joining, longest) {
            return None;
        }
        let target = match (joining.first(), self.room) {
            _ if lagging.is_empty() && self.opens_under_replicated(&members) => {
                return self.open(members);
            }
            (Some(joining), _) => *joining,
            (None, ReplicaTarget::On(server)) => server,
            _ => return None,
        };
        members.extend(lagging);
        Some((members, NextEpoch::Repair { target }))
    }

    /// Copies on servers that are no members but could be.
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

    /// Whether the repair that was agreed on goes on: a copy that was there already comes first.
    fn is_under_repair(&self, joining: &[ServerId], longest: LogTip) -> bool {
        let VolumeState::Repairing { target } = self.config.state else { return false };
        let Some(replica) = self.copies.get(&target).filter(|replica| replica.is_present) else {
            return false;
        };
        let member = Member { server: target, run: replica.run };
        let is_new = joining.is_empty() && self.tip(member) != Some(longest);
        joining.contains(&target) || is_new
    }

    /// Whether the volume is to be read whole before it has all its copies: nobody waits for an answer
    /// of who was restarted, and where there is no room the copies may be missing for long.
    fn opens_under_replicated(&self, members: &[Member]) -> bool {
        let Some(last) = &self.config.last_writable else { return false };
        let kept_running = members.iter().any(|member| last.members.contains(member));
        last.epoch != self.config.epoch && (self.room == ReplicaTarget::Nowhere || !kept_running)
    }

    /// Everything in the logs of these members is committed, once nobody who is left out can answer a
    /// read: its lease is over, or it accepted an epoch that leaves it out.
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
    use dulse_shared::{
        id::{Collection, LogIndex, Ttl, VolumeId},
        wire::{DiskType, Epoch},
    };

    use super::*;
    use crate::cluster_state::{ClusterState, Command};

    const fn server(number: u128) -> ServerId {
        ServerId::from_u128(number)
    }

    /// Two copies, on servers 1 and 2, and what the leader knows of servers 1 to 3.
    struct Cluster {
        state: ClusterState,
        copies: BTreeMap<ServerId, CopyView>,
        room: ReplicaTarget,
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
            Self { state, copies, room: ReplicaTarget::Later }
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
            let (copies, room) = (copies.clone(), *room);
            let view = VolumeView { config: self.config(), copies, room, is_stuck: false };
            let change = plan_epoch(&view)?;
            let next = change.members.iter().map(|member| member.server.as_u128()).collect();
            let planned = (change.to, next);
            self.state.apply(&Command::ChangeVolumes { volumes: vec![change] });
            Some(planned)
        }
    }

    #[test]
    fn a_lost_member_is_sealed_out_and_a_replica_is_made_when_it_is_time() {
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
    fn who_kept_running_goes_on_and_who_was_restarted_comes_back() {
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
    fn without_space_for_a_replica_what_is_left_is_read_whole() {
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
        assert_eq!(cluster.next(), Some((NextEpoch::Seal, vec![2, 3])));
        cluster.reports(2, 1, 5);
        cluster.reports(3, 1, 5);
        assert_eq!(cluster.next(), None, "server 1 still answers reads");
        cluster.reports(1, 1, 5);
        assert_eq!(cluster.next(), Some((NextEpoch::Open, vec![2, 3])));
    }
}
