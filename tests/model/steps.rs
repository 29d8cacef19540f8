//! Generates the successors of a state: the actions and faults of clients, the network, servers and
//! the leader.

use dulse_shared::wire::{LogReport, LogTip, VolumeState};
use dulse_volume::replica::MessageBody;

use crate::{
    scenario::Weakening,
    tables::{InFlight, PlanKey, SERVERS, Stimulus, index_of, server_id},
    world::{Label, Search, Steps, World, bit},
};

/// More epochs than any search needs, unless the planner loops.
const MAX_EPOCHS: u64 = 24;

impl Search {
    pub(crate) fn clients(&mut self, world: &World, found: &mut Steps) {
        for at in 0..self.scenario().servers() {
            if self.tables.facts(world.servers[at]).is_primary && !self.is_handing_over(world, at) {
                self.write(world, at, found);
            }
            self.read(world, at, found);
        }
    }

    /// Sends each write once, and equal writes in order. Forwarding by another server is equivalent
    /// to a later arrival, so it is not modelled.
    fn write(&mut self, world: &World, at: usize, found: &mut Steps) {
        let is_repeated = self.scenario().is(Weakening::WriteIsPassedOnAgain);
        for write in 0..self.scenario().writes.len() {
            let writes = &self.scenario().writes;
            let is_next = (0..write)
                .all(|before| writes[before] != writes[write] || world.started & bit(before) != 0);
            let mut next = *world;
            let number = u8::try_from(write).unwrap();
            if world.started & bit(write) == 0 && is_next {
                next.started |= bit(write);
                next.monitor = self.tables.invoke(world.monitor, number);
                self.step(found, &next, Label::Write(number, at), at, Stimulus::Write(number));
            } else if is_repeated && world.started & !world.repeated & bit(write) != 0 {
                next.repeated |= bit(write);
                let label = Label::Server("gets a write again", at);
                self.step(found, &next, label, at, Stimulus::Repeat(number));
            }
        }
    }

    fn read(&mut self, world: &World, at: usize, found: &mut Steps) {
        let reads = self.tables.reads(world.servers[at], world.leases & bit(at) != 0);
        for (needle, value) in reads.into_iter().enumerate() {
            let Some(value) = value else { continue };
            let label = Label::Read(at, needle, value);
            match self.tables.observe_read(world.monitor, needle, value) {
                Some(monitor) if monitor == world.monitor => {}
                Some(monitor) => self.push(found, label, World { monitor, ..*world }, None),
                None => self.push(found, label, *world, Some("a read cannot be explained")),
            }
        }
    }

    /// Delivers or loses messages. A message waits until its receiver has accepted its epoch.
    pub(crate) fn network(&mut self, world: &World, found: &mut Steps) {
        for number in world.first_messages(&self.tables) {
            let InFlight { from, to, message, .. } = self.tables.message(number);
            let from = usize::from(*from);
            let at = usize::from(*to);
            let epoch = message.epoch.0;
            let is_parted = matches!(message.word, MessageBody::Parted { .. });
            let without = world.taking(&self.tables, number);
            if let Some(losses) = world.left.losses.checked_sub(1) {
                let mut next = World { is_stuck: true, ..without };
                next.left.losses = losses;
                self.push(found, Label::Lose(number), next, None);
            }
            if self.tables.facts(world.servers[at]).epoch < epoch {
                continue;
            }
            if is_parted && self.scenario().is(Weakening::ReturnedKeepsItsEnd) {
                // The receiver claims the first member's log tip, and keeps its extra records.
                let tip = self.tables.reported(world.reports[from]).and_then(|first| first.tip);
                self.pretend(&without, at, without.servers[at], tip, found);
            } else {
                self.step(found, &without, Label::Deliver(number), at, Stimulus::Deliver(number));
            }
        }
    }

    pub(crate) fn servers(&mut self, world: &World, found: &mut Steps) {
        for at in 0..self.scenario().servers() {
            self.step(found, world, Label::Server("syncs", at), at, Stimulus::Sync);
            self.configure(world, at, found);
            if let Some(compactions) = world.left.compactions.checked_sub(1) {
                let mut next = *world;
                next.left.compactions = compactions;
                let label = Label::Server("compacts its file", at);
                self.step(found, &next, label, at, Stimulus::Compact);
            }
            if world.left.put_backs > 0 && at == self.scenario().put_back {
                let label = Label::Server("has its directory copied", at);
                self.step(found, world, label, at, Stimulus::KeepOlder);
            }
        }
    }

    /// A server learns the newest configuration if it has or is assigned a replica. A restarted one
    /// learns the same one again, and the leader learns of its restart.
    fn configure(&mut self, world: &World, at: usize, found: &mut Steps) {
        let facts = self.tables.facts(world.servers[at]);
        let report = world.reports[at];
        let config = self.tables.configs.value(world.config);
        let is_concerned = report != 0 || config.names(server_id(at));
        let is_news = facts.epoch < config.epoch.0 || self.tables.run_of(report) != facts.run;
        if !is_concerned || !is_news {
            return;
        }
        let is_target = config.state == VolumeState::Repairing { target: server_id(at) };
        let mut server = world.servers[at];
        let first = usize::from(index_of(config.members[0].server));
        if self.scenario().is(Weakening::StagedCopyIsComplete)
            && is_target
            && self.tables.servers.value(server).staged.is_some()
        {
            let installed = self.tables.act(server, Stimulus::Configure(world.config)).unwrap();
            let tip = self.tables.reported(world.reports[first]).and_then(|first| first.tip);
            return self.pretend(world, at, installed.server, tip, found);
        }
        if self.scenario().is(Weakening::CopyBeforeFence) && is_target {
            let first = world.servers[first];
            server = self.tables.act(server, Stimulus::CopyEarly(first)).unwrap().server;
        } else if !self.scenario().is(Weakening::EpochIsIgnored)
            || config.state == VolumeState::Writable
        {
            let label = Label::Server("accepts the configuration", at);
            return self.step(found, world, label, at, Stimulus::Configure(world.config));
        }
        let tip = self.tables.servers.value(server).core.log().tip();
        self.pretend(world, at, server, Some(tip), found);
    }

    /// Makes a server falsely report that it has accepted the configuration and that its log ends
    /// at `tip`, while it continues in its old epoch.
    fn pretend(
        &mut self,
        world: &World,
        at: usize,
        server: u32,
        tip: Option<LogTip>,
        found: &mut Steps,
    ) {
        let epoch = self.tables.configs.value(world.config).epoch;
        let report = LogReport { epoch, tip, ..self.tables.servers.value(server).core.report() };
        let mut next = *world;
        next.servers[at] = server;
        next.reports[at] = self.tables.report(report);
        if next != *world {
            self.push(found, Label::Server("says what is not so", at), next, None);
        }
    }

    pub(crate) fn restarts(&mut self, world: &World, found: &mut Steps) {
        for at in 0..self.scenario().servers() {
            let down = world.without(&self.tables, |message| usize::from(message.to) == at);
            if let Some(crashes) = world.left.crashes.checked_sub(1) {
                for (way, server) in self.tables.crash(world.servers[at]).iter().enumerate() {
                    let mut next = down;
                    next.left.crashes = crashes;
                    next.servers[at] = *server;
                    self.push(found, Label::Crash(at, way), next, None);
                }
            }
            let Some(put_backs) = world.left.put_backs.checked_sub(1) else { continue };
            if let Some(server) = self.tables.servers.value(world.servers[at]).put_back() {
                let mut next = World { put_back: world.put_back | bit(at), ..down };
                next.left.put_backs = put_backs;
                next.servers[at] = self.tables.servers.number(server);
                let label = Label::Server("is restarted with an older directory", at);
                self.push(found, label, next, None);
            }
        }
    }

    /// Lets the leader plan, with and without the non-members reachable. The scenario limits how
    /// often it considers a member failed, correctly or not.
    pub(crate) fn leader(&mut self, world: &World, found: &mut Steps) {
        let config = self.tables.configs.value(world.config);
        let (named, others): (Vec<usize>, Vec<usize>) =
            (0..SERVERS).partition(|at| config.names(server_id(*at)));
        let is_writable = config.state == VolumeState::Writable;
        let others = others.into_iter().filter(|at| *at < self.scenario().members);
        let others = others.fold(0, |set, at| set | bit(at));
        for lost in [0, others] {
            self.plan(world, lost, world.is_stuck, found);
        }
        let Some(seals) = world.left.seals.checked_sub(1) else { return };
        let mut next = *world;
        next.left.seals = seals;
        for at in named {
            self.plan(&next, bit(at), false, found);
            self.plan(&next, bit(at) | others, false, found);
        }
        if is_writable {
            self.plan(&next, 0, true, found);
        }
    }

    fn plan(&mut self, world: &World, lost: u8, is_stuck: bool, found: &mut Steps) {
        let leased = match world.old_epoch {
            _ if self.scenario().is(Weakening::LeasesAreNotWaitedFor) => 0,
            0 => world.leases,
            _ if self.scenario().is(Weakening::OldLeasesAreForgotten) => 0,
            _ => u8::MAX,
        };
        let World { config, reports, is_leaving, is_ready, .. } = *world;
        let key = PlanKey { config, reports, lost, leased, is_stuck, is_leaving, is_ready };
        let Some(config) = self.tables.plan(key) else { return };
        let agreed = self.tables.configs.value(config);
        let index = |member: &dulse_shared::wire::Member| usize::from(index_of(member.server));
        if agreed.members.iter().all(|member| world.put_back & bit(index(member)) != 0) {
            // Not guaranteed: the only remaining replica is outdated.
            return;
        }
        let mut next = World { config, is_stuck: false, ..*world };
        let mut breaks = (agreed.epoch.0 > MAX_EPOCHS).then_some("epochs never end");
        if agreed.last_writable.as_ref().is_some_and(|last| last.epoch == agreed.epoch) {
            let mut running = Vec::new();
            for member in &agreed.members {
                let server = self.tables.servers.value(world.servers[index(member)]);
                if server.me == *member {
                    running.push(server);
                    next.put_back &= !bit(index(member));
                }
            }
            let writes = &self.scenario().writes;
            if running.windows(2).any(|two| !two[0].is_equal(two[1], writes)) {
                breaks = Some("members of an epoch that begins whole differ");
            }
        }
        self.push(found, Label::Plan(config, lost), next, breaks);
    }

    /// Expires leases and changes the leader. A server in the newest epoch can always get a lease,
    /// so only the expiry of the other servers' leases is a step.
    pub(crate) fn leases(&mut self, world: &World, found: &mut Steps) {
        let config = self.tables.configs.value(world.config);
        let newest = config.epoch.0;
        let members = config.members.iter().fold(0, |set, m| set | bit(index_of(m.server).into()));
        for at in 0..self.scenario().servers() {
            let epoch = self.tables.facts(world.servers[at]).epoch;
            let is_old = world.old_epoch != 0 && epoch >= world.old_epoch.into();
            let has_lease = world.leases & bit(at) != 0;
            let may_change = has_lease || self.scenario().is(Weakening::LeaseWithoutNewestEpoch);
            if epoch < newest && members & bit(at) == 0 && !is_old && may_change {
                let next = World { leases: world.leases ^ bit(at), ..*world };
                let what = if has_lease { "loses its lease" } else { "is granted a lease" };
                self.push(found, Label::Server(what, at), next, None);
            }
        }
        // There may be no leader in between. Servers then read without a lease if they have
        // accepted the newest epoch that the masters know, which is equivalent to the old leader
        // still granting leases.
        if let Some(leaders) = world.left.leaders.checked_sub(1) {
            let mut next =
                World { old_epoch: u8::try_from(newest).unwrap(), is_ready: false, ..*world };
            next.left.leaders = leaders;
            self.push(found, Label::Leader("another master leads"), next, None);
        }
        if world.old_epoch != 0 {
            let next = World { old_epoch: 0, ..*world };
            self.push(found, Label::Leader("the leases of before are over"), next, None);
        }
    }
}
