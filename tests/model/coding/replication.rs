//! An abstract model of replication: writes, epochs, and how a server becomes a member.

use dulse_master_raft::cluster_state::NextEpoch;
use dulse_shared::wire::{Conversion, Member};

use super::{
    scenario::{Rule, Write},
    search::{Search, Steps, offer},
    servers::confirm_shards,
    tables::{is_writable, listed, member, members_of},
    world::{Replica, SERVERS, Step, World},
};
use crate::tables::index_of;

impl Search {
    pub(super) fn replication_steps(&self, world: &World, steps: &mut Steps) {
        let config = self.tables.config(world.config);
        for server in members_of(&config) {
            let next = self
                .accept(world, server)
                .filter(|next| next.server(server).replica != world.server(server).replica);
            offer(steps, Step::Accept { server }, next);
        }
        self.write_steps(world, steps);
        let is_broken = config.members.iter().any(|it| !self.is_fit(world, *it));
        if is_broken || self.is_behind_replicas(world) {
            offer(steps, Step::Seal, self.seal(world));
        }
        if is_broken {
            return;
        }
        if !is_writable(&config) {
            self.repair_steps(world, steps);
        } else if let Some(next) = world.spend(|faults| &mut faults.moves)
            && !world.is_restored
        {
            for server in members_of(&config) {
                let staying = members_of(&config).filter(|other| *other != server);
                let members = staying.map(|other| member(world, other)).collect();
                let config = self.tables.next_epoch(world.config, members, NextEpoch::Seal);
                offer(steps, Step::Drain { server }, Some(World { config, ..next }));
            }
        }
    }

    /// Lets a replica accept the masters' epoch. `None` if the replica is ahead of them.
    fn accept(&self, world: &World, server: u8) -> Option<World> {
        let replica = world.replica(server)?;
        let accepted = self.tables.epoch(replica.config);
        let current = self.tables.epoch(world.config);
        let mut next = *world;
        if accepted < current {
            next.set_replica(server, Replica { config: world.config, ..replica });
        }
        (accepted <= current).then_some(next)
    }

    fn has_tip(&self, world: &World, server: u8) -> bool {
        world.replica(server).is_some_and(|replica| {
            self.conversion(replica) != Conversion::Stranded
                || !self.keeps(Rule::StrandedReportsNoTip)
        })
    }

    fn may_stay(&self, world: &World, server: u8) -> bool {
        world.replica(server).is_some()
            && (self.keeps(Rule::StrandedMemberStays) || self.has_tip(world, server))
    }

    fn is_fit(&self, world: &World, it: Member) -> bool {
        let server = index_of(it.server);
        member(world, server) == it && self.may_stay(world, server)
    }

    /// Restored masters may seal any number of times, and so reuse and pass the epochs of the replicas.
    fn is_behind_replicas(&self, world: &World) -> bool {
        let is_ahead = |replica: Replica| {
            replica.config != world.config
                && self.tables.epoch(replica.config) >= self.tables.epoch(world.config)
        };
        world.is_restored && world.servers.iter().filter_map(|server| server.replica).any(is_ahead)
    }

    fn seal(&self, world: &World) -> Option<World> {
        let mut members = Vec::new();
        for server in self.tables.config(world.config).holders().map(|it| index_of(it.server)) {
            if self.may_stay(world, server) && !members.contains(&member(world, server)) {
                members.push(member(world, server));
            }
        }
        if members.is_empty() {
            return None;
        }
        let config = self.tables.next_epoch(world.config, members, NextEpoch::Seal);
        Some(World { config, ..*world })
    }

    /// A write commits in an epoch that all its members have accepted, even if the masters have ended it.
    fn write_steps(&self, world: &World, steps: &mut Steps) {
        let Some(write) = self.scenario.writes.get(usize::from(world.writes)) else { return };
        if world.has_uncommitted_write || world.is_restored {
            return;
        }
        for (server, replica) in (0..SERVERS).filter_map(|at| Some((at, world.replica(at)?))) {
            let config = self.tables.config(replica.config);
            let takes_part = |it: &Member| {
                let other = world.replica(index_of(it.server));
                self.is_fit(world, *it) && other.is_some_and(|other| other.config == replica.config)
            };
            let is_primary = config.members[0] == member(world, server);
            let is_refused = *write == Write::Overwrite
                && config.coding.is_some()
                && self.keeps(Rule::RefuseUploads);
            if is_primary
                && is_writable(&config)
                && !is_refused
                && config.members.iter().all(takes_part)
            {
                offer(steps, Step::Write, Some(self.commit_write(world, &config.members)));
                let next = world.spend(|faults| &mut faults.late_commits);
                let next = next.map(|next| World { has_uncommitted_write: true, ..next });
                offer(steps, Step::WriteUncommitted, next);
            }
        }
    }

    fn commit_write(&self, world: &World, members: &[Member]) -> World {
        let log = world.writes + 1;
        let version = self.scenario.version_after(log);
        let mut next = World { writes: log, has_uncommitted_write: false, ..*world };
        for server in members.iter().map(|it| index_of(it.server)) {
            next.set_replica(server, Replica { log, version, ..world.replica(server).unwrap() });
        }
        next
    }

    /// Adds the repair steps that are possible once all members have reported their logs in a
    /// read-only epoch.
    fn repair_steps(&self, world: &World, steps: &mut Steps) {
        let config = self.tables.config(world.config);
        let report = |world: World, server| {
            self.accept(&world, server).filter(|next| self.has_tip(next, server))
        };
        let Some(world) = members_of(&config).try_fold(*world, report) else { return };
        let log = |server| world.replica(server).map(|replica| replica.log);
        let longest = members_of(&config).filter_map(log).max();
        let sources = members_of(&config).filter(|server| log(*server) == longest);
        for from in sources.clone() {
            for to in members_of(&config).filter(|to| *to != from) {
                let needed = if log(to) < longest {
                    Some(world)
                } else {
                    world.spend(|faults| &mut faults.copies)
                };
                offer(
                    steps,
                    Step::Copy { from, to },
                    needed.and_then(|next| self.copy(&next, from, to)),
                );
            }
        }
        if sources.clone().count() < config.members.len() {
            return;
        }
        if config.members.len() >= config.log_copies() {
            return offer(steps, Step::Open, Some(self.open(&world, config.members.clone())));
        }
        for to in
            (0..SERVERS).filter(|to| world.is_up(*to) && members_of(&config).all(|it| it != *to))
        {
            let admit = |next: World| self.admit(&next, to);
            let caught_up = self.catch_up(&world, index_of(config.members[0].server), to);
            offer(steps, Step::Admit { server: to }, caught_up.map(admit));
            // Records that a replica lacks may have been compacted away.
            if caught_up.is_none() || log(to) < longest {
                for from in sources.clone() {
                    offer(steps, Step::Copy { from, to }, self.copy(&world, from, to).map(admit));
                }
            }
        }
    }

    /// Copies the missing records to a former member. A stub can neither send nor receive uploads.
    fn catch_up(&self, world: &World, from: u8, to: u8) -> Option<World> {
        let mut next = self.accept(world, to).filter(|next| self.has_tip(next, to))?;
        let source = next.replica(from)?;
        let replica = next.replica(to)?;
        let missing = self.scenario.writes.get(replica.log.into()..source.log.into())?;
        if missing.contains(&Write::Overwrite) && source.base.or(replica.base).is_some() {
            return None;
        }
        if !missing.is_empty() {
            next.set_replica(to, Replica { log: source.log, version: source.version, ..replica });
        }
        Some(next)
    }

    /// A whole-file copy is installed in the epoch that ordered it, and cancels a conversion.
    fn copy(&self, world: &World, from: u8, to: u8) -> Option<World> {
        let source = world.replica(from)?;
        if let Some(replaced) = world.replica(to) {
            self.accept(world, to).filter(|_| replaced.log <= source.log)?;
            let config = self.tables.config(world.config);
            let is_confirmed =
                source.base.filter(|base| replaced.base != Some(*base)).is_none_or(|base| {
                    listed(&config, base)
                        .is_some_and(|generation| confirm_shards(world, generation))
                });
            if !is_confirmed && self.keeps(Rule::ConfirmBeforeCopy) {
                return None;
            }
        }
        let mut next = *world;
        next.set_replica(to, Replica { config: world.config, output: None, ..source });
        Some(next)
    }

    fn admit(&self, world: &World, server: u8) -> World {
        let config = self.tables.config(world.config);
        let members = [config.members.as_slice(), &[member(world, server)]].concat();
        if members.len() >= config.log_copies() {
            return self.open(world, members);
        }
        World { config: self.tables.next_epoch(world.config, members, NextEpoch::Seal), ..*world }
    }

    fn open(&self, world: &World, members: Vec<Member>) -> World {
        let next =
            if world.has_uncommitted_write { self.commit_write(world, &members) } else { *world };
        World { config: self.tables.next_epoch(world.config, members, NextEpoch::Open), ..next }
    }
}
