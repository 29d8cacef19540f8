//! A volume server: its replica, if it has one, and the files that it has set aside. It calls the replica as the
//! product's store does.

use dulse_shared::wire::{
    Epoch, Incarnation, LogReport, Member, VolumeState,
    marks::{CommitReport, Position, VolumeMark},
};
use dulse_volume::replica::{Disposal, Event, StoredStanding};

use super::{
    masters::Masters,
    scenario::{Rule, Scenario},
};
use crate::{
    scenario::Write,
    server::{Disk, Output, Server},
    tables::server_id,
};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Machine {
    pub(super) me: Member,
    pub(super) replica: Option<Server>,
    pub(super) set_aside: Vec<Disk>,
    /// The last epoch in which the replica refuses writes and requests a new epoch.
    pub(super) stuck_in: Option<Epoch>,
}

/// The response to a poll.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Status {
    pub(super) report: LogReport,
    pub(super) is_stale: bool,
    pub(super) end: Position,
    /// The writes in the log, for the oracle.
    pub(super) writes: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Commit {
    pub(super) report: CommitReport,
    /// The writes that the commit covers, for the oracle.
    pub(super) writes: u8,
}

impl Machine {
    pub(super) fn new(at: usize, masters: &Masters, scenario: &Scenario) -> Self {
        let me = Member { server: server_id(at), run: Incarnation(1) };
        let mut machine = Self { me, replica: None, set_aside: Vec::new(), stuck_in: None };
        if masters.config.has_member(me.server) {
            machine.create(masters, scenario);
        }
        machine
    }

    fn create(&mut self, masters: &Masters, scenario: &Scenario) {
        let standing = scenario.keeps(Rule::Marks).then(StoredStanding::default);
        self.replica = Some(Server::started(self.me, Disk::empty(&masters.config, standing)));
        self.learn(VolumeMark { mark: Default::default(), ..masters.volume_mark() });
    }

    pub(super) fn learn(&mut self, mark: VolumeMark) {
        if let Some(replica) = self.replica.as_mut().filter(|it| it.disk.standing.is_some()) {
            replica.core.learn_mark(mark);
        }
    }

    pub(super) fn configure(
        &mut self,
        masters: &Masters,
        scenario: &Scenario,
    ) -> Option<Vec<Output>> {
        let config = &masters.config;
        let is_target = config.state == VolumeState::Repairing { target: self.me.server };
        if is_target && self.replica.is_none() {
            self.create(masters, scenario);
        }
        self.learn(masters.volume_mark());
        let replica = self.replica.as_mut()?;
        if config.epoch < replica.accepted.epoch {
            return Some(Vec::new());
        }
        self.stuck_in.take_if(|epoch| *epoch < config.epoch);
        Some(replica.step(Event::Configured(Box::new(config.clone())), &[], None))
    }

    pub(super) fn note_stuck(&mut self) {
        self.stuck_in = self.replica.as_ref().map(|replica| replica.accepted.epoch);
    }

    pub(super) fn disconnect_clients(&mut self) {
        if let Some(replica) = &mut self.replica {
            replica.clients = 0;
        }
    }

    /// Replaces the replica by that of `source`. `None` if the transfer fails.
    pub(super) fn transfer(&mut self, source: &Self, scenario: &Scenario) -> Option<Vec<Output>> {
        let old = self.replica.as_ref()?;
        let source = source.replica.as_ref()?;
        if source.accepted.epoch != old.accepted.epoch {
            return None;
        }
        let mut new = old.copied(source);
        let mark = old.core.mark();
        let disposal = old.core.disposal(source.core.log())?;
        self.dispose(if scenario.keeps(Rule::TransferCompares) {
            disposal
        } else {
            Disposal::Trash
        });
        if let Some(mark) = mark {
            new.core.learn_mark(mark);
        }
        let event = Event::Configured(Box::new(new.accepted.clone()));
        Some(self.replica.insert(new).step(event, &[], None))
    }

    pub(super) fn remove_surplus(
        &mut self,
        mark: VolumeMark,
        member: &Self,
        must_be_contained: bool,
        scenario: &Scenario,
    ) -> Option<()> {
        self.learn(mark);
        let own = &self.replica.as_ref()?.core;
        let member = member.replica.as_ref()?.core.log();
        let has_tail = !member.contains(own.log().position_at(own.log().end));
        let disposal = match scenario.broken {
            Some(Rule::SurplusCompares) => Disposal::Trash,
            Some(Rule::UncommittedTailIsTrashed) if has_tail => Disposal::SetAside,
            Some(Rule::SingleReplicaIsContained) => own.disposal(member)?,
            _ if must_be_contained && !own.is_prefix_of(member) => {
                own.disposal(member).and(Some(Disposal::SetAside))?
            }
            _ => own.disposal(member)?,
        };
        self.dispose(disposal);
        Some(())
    }

    pub(super) fn dispose(&mut self, disposal: Disposal) {
        let kept = self.replica.take().filter(|_| disposal == Disposal::SetAside);
        self.set_aside.extend(kept.map(|replica| replica.disk));
        self.stuck_in = None;
    }

    /// Swaps the replica with a set of files that was set aside, before a reset.
    pub(super) fn put_back(&mut self, index: usize) {
        let mut disk = self.set_aside.remove(index);
        disk.standing = disk.standing.map(|stored| StoredStanding { was_stale: true, ..stored });
        self.dispose(Disposal::SetAside);
        self.replica = Some(Server::started(self.me, disk));
    }

    /// Compacts the replica. Supports two writes, each to its own needle.
    pub(super) fn vacuum(&mut self) -> Option<()> {
        let replica = self.replica.as_mut()?;
        replica.compact(&[Write::Put(0), Write::Put(1)]).then(|| replica.fence())
    }

    /// Begins `run` without the last `lost` records. `None` if one of those is durable.
    pub(super) fn restart(&mut self, run: Incarnation, lost: usize) -> Option<()> {
        (self.me.run, self.stuck_in) = (run, None);
        let Some(replica) = &mut self.replica else { return (lost == 0).then_some(()) };
        let disk = replica.crashes().into_iter().nth_back(lost)?.disk;
        *replica = Server::started(self.me, disk);
        Some(())
    }

    pub(super) fn status(&self) -> Option<Status> {
        let Server { core, disk, .. } = self.replica.as_ref()?;
        let end = core.log().position_at(core.log().end);
        Some(Status {
            report: core.report(),
            is_stale: core.is_stale(),
            end,
            writes: disk.writes(),
        })
    }

    pub(super) fn commit(&self, scenario: &Scenario) -> Option<Commit> {
        let Server { core, disk, accepted, .. } = self.replica.as_ref()?;
        let mut position = core.committed_position()?;
        if !scenario.keeps(Rule::OnlyCommitsAreReported) {
            position = core.log().position_at(core.log().end);
        }
        let report = CommitReport { volume: accepted.id, epoch: accepted.epoch, position };
        Some(Commit { report, writes: disk.writes_before(position.tip.end) })
    }
}
