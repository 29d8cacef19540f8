//! What happens to a simulated cluster: what its users and its operator do, and what breaks.

use dulse_master_raft::cluster_state::{Command, desired::DefaultReplication};
use dulse_shared::{
    capacity::Work,
    id::{ReplicaPlacement, ServerId},
    wire::FeatureLevel,
};
use rand::{
    RngExt,
    seq::{IndexedRandom, SliceRandom},
};

use super::{
    flaw::Flaw,
    oracles::{self, Checked},
    server::{SimServer, VOLUME_BYTES},
    world::{ROUND, World},
};
use crate::plan::balance::plan_moves;

/// The maximum number of upload bursts in one fill, even if space is left. It bounds the cost of a
/// seed.
const MAX_BURSTS: usize = 40;
/// The disk size of a server that is added as a remedy. It could hold all of the cluster's data.
const AMPLE_BYTES: u64 = 100 * VOLUME_BYTES;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Event {
    Fill,
    UploadElsewhere,
    DeleteSome,
    DeleteAll,
    AddServer,
    Drain,
    DrainSeveral,
    Restart,
    Replace,
    OtherProgramFillsDisk,
    ChangeLeader,
    GainPeers,
    Upgrade,
}

impl Event {
    /// The pool from which events are drawn at random. The more frequent ones are listed more than
    /// once.
    pub(super) const DRAWN: [Self; 16] = [
        Self::Fill,
        Self::Fill,
        Self::UploadElsewhere,
        Self::DeleteSome,
        Self::DeleteSome,
        Self::DeleteAll,
        Self::AddServer,
        Self::AddServer,
        Self::Drain,
        Self::DrainSeveral,
        Self::Restart,
        Self::Replace,
        Self::OtherProgramFillsDisk,
        Self::ChangeLeader,
        Self::GainPeers,
        Self::Upgrade,
    ];
}

impl World {
    pub(super) fn happen(&mut self, event: Event) -> Checked {
        self.history.push(format!("{event:?}"));
        match event {
            Event::Fill => self.fill()?,
            Event::UploadElsewhere => drop(self.upload(&self.layout("other"), 1)?),
            Event::DeleteSome => self.delete_share(0.5),
            Event::DeleteAll => self.delete_share(1.0),
            Event::AddServer => self.add_small_server(),
            Event::Drain => self.drain(),
            Event::DrainSeveral => {
                for _ in 0..3 {
                    self.drain();
                    self.round(ROUND)?;
                }
            }
            Event::Restart => self.fail(false)?,
            Event::Replace => self.fail(true)?,
            Event::OtherProgramFillsDisk => self.fill_a_disk()?,
            Event::ChangeLeader => self.change_leader(),
            Event::GainPeers => self.gain_peers(),
            Event::Upgrade => oracles::an_upgrade_moves_nothing(self)?,
        }
        Ok(())
    }

    /// Uploads until the cluster refuses even after it has converged.
    fn fill(&mut self) -> Checked {
        let key = self.layout("");
        for _ in 0..MAX_BURSTS {
            let count = self.rng.random_range(2..=6);
            if !self.upload(&key, count)? {
                self.converge()?;
                if !self.upload(&key, count)? {
                    break;
                }
            }
            self.round(ROUND)?;
        }
        Ok(())
    }

    fn delete_share(&mut self, share: f64) {
        for (volume, needles) in self.acknowledged.clone() {
            for needle in needles {
                if self.rng.random_bool(share) {
                    self.delete(volume, needle);
                }
            }
        }
    }

    /// Adds a server on a machine of its own, or on the first one.
    pub(super) fn add_server(
        &mut self,
        has_own_machine: bool,
        data_bytes: u64,
        max_volumes: Option<u32>,
    ) {
        let number = self.fleet.servers.len();
        let machine = if has_own_machine { number as u32 + 1 } else { 0 };
        let mut server = SimServer::new(number, machine, data_bytes, max_volumes);
        if self.names_racks {
            server.rack = format!("r{machine}");
        }
        server.purges_on_demand = self.flaw != Some(Flaw::TrashHoldsItsSpace);
        self.history.push(format!(
            "{} with {} KiB and {max_volumes:?} slots",
            server.url(),
            data_bytes >> 10
        ));
        self.fleet.servers.push(server);
        self.exchange_heartbeats();
    }

    pub(super) fn draw_disk_bytes(&mut self) -> u64 {
        self.rng.random_range(VOLUME_BYTES..3 * VOLUME_BYTES)
    }

    fn add_small_server(&mut self) {
        let has_own_machine = self.rng.random_bool(0.7);
        let data_bytes = self.draw_disk_bytes();
        self.add_server(has_own_machine, data_bytes, None);
    }

    pub(super) fn add_ample_server(&mut self) {
        self.add_server(true, AMPLE_BYTES, None);
    }

    /// The running servers that are not being drained.
    pub(super) fn staying(&self) -> Vec<ServerId> {
        let leaving = self.cluster().log.read(|state| state.leaving.clone());
        self.fleet.running().into_iter().filter(|id| !leaving.contains(id)).collect()
    }

    /// Drains a random server, unless too few would remain, which the real command refuses too.
    fn drain(&mut self) {
        let staying = self.staying();
        if staying.len() > self.default_replication.placement.copies()
            && let Some(server) = staying.choose(&mut self.rng).copied()
        {
            self.history.push(self.fleet[server].url());
            self.commit(Command::DrainServer { server, is_leaving: true });
        }
    }

    /// Stops and forgets the servers that a drain has emptied.
    pub(super) fn retire_drained(&mut self) {
        for server in self.cluster().log.read(|state| state.leaving.clone()) {
            if !self
                .configs()
                .iter()
                .any(|config| config.has_member(server) || config.has_shard_on(server))
            {
                self.fleet[server].is_up = false;
                self.notice_failures();
                self.commit(Command::ForgetServer { server, run: self.fleet[server].run });
            }
        }
    }

    /// Kills as many servers as the cluster claims to tolerate. They restart, or are replaced by empty ones.
    fn fail(&mut self, is_for_good: bool) -> Checked {
        self.observe();
        let mut victims = self.fleet.running();
        victims.shuffle(&mut self.rng);
        // A restart takes at least one server, because any cluster must survive that.
        victims
            .truncate(self.assess().tolerance.servers.unwrap_or(0).max(usize::from(!is_for_good)));
        for victim in &victims {
            self.history.push(self.fleet[*victim].url());
            self.fleet[*victim].is_up = false;
        }
        self.notice_failures();
        oracles::the_verdict_is_true(self)?;
        if self.rng.random_bool(0.5) {
            self.converge()?;
            oracles::the_verdict_is_true(self)?;
        }
        for server in victims {
            if is_for_good {
                self.commit(Command::ForgetServer { server, run: self.fleet[server].run });
                let SimServer { machine, max_volumes, .. } = self.fleet[server];
                let data_bytes = self.draw_disk_bytes();
                self.add_server(machine != 0, data_bytes, max_volumes);
            } else {
                self.fleet[server].restart();
            }
        }
        self.exchange_heartbeats();
        Ok(())
    }

    fn fill_a_disk(&mut self) -> Checked {
        let Some(server) = self.fleet.running().choose(&mut self.rng).copied() else {
            return Ok(());
        };
        self.history.push(self.fleet[server].url());
        let left_bytes =
            self.rng.random_range(0..Work::Upload.must_leave(super::server::RESERVE_BYTES));
        self.fleet[server].foreign_bytes =
            self.fleet[server].available_bytes().saturating_sub(left_bytes);
        self.delete_share(0.4);
        self.converge()?;
        oracles::the_verdict_is_true(self)?;
        self.fleet[server].foreign_bytes = 0;
        Ok(())
    }

    /// Simulates restarting a single server with `--peers`, which raises an implicit default
    /// replication.
    fn gain_peers(&mut self) {
        if self.default_replication.placement.copies() == 1 {
            self.default_replication =
                DefaultReplication { placement: ReplicaPlacement::from_byte(1), is_implicit: true };
            self.add_small_server();
            self.add_small_server();
            self.change_leader();
        }
    }

    pub(super) fn finalize_upgrade(&mut self) {
        self.commit(Command::RaiseFeatureLevel { level: FeatureLevel::HIGHEST });
        if self.flaw == Some(Flaw::UpgradeBalances) {
            let shard_bytes = self.cluster().coding.survey().shard_bytes.clone();
            let moves =
                self.cluster().read(|state, topology| plan_moves(state, topology, &shard_bytes));
            self.commit(Command::MoveCopies {
                volumes: moves.into_iter().map(|(id, moved)| (id, Some(moved))).collect(),
            });
        }
    }
}
