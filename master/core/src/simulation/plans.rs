//! The simulated leader, which commits and executes the plans as the control loops would.

use std::collections::BTreeSet;

use dulse_master_raft::cluster_state::{Command, Outcome};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Incarnation, LogReport, LogTip, Member, VolumeConfig},
};
use rand::RngExt;

use super::{
    flaw::Flaw,
    invariants::{self, Checked, Violation},
    world::{LEADER, World},
};
use crate::{
    placement::{
        LocationFilter, PlacementError, ReplicaTarget, ServerCapacity, capacities, place_volumes,
    },
    plan::{
        admission::{Admission, plan_admission},
        creation::plan_creations,
        expiry::plan_deletions,
        growth::{GrowthUrgency, need_of, volumes_to_grow},
        replication::{CopyView, VolumeView, plan_epoch},
    },
    topology::Topology,
    volume_layout::LayoutKey,
};

/// The maximum number of replica creations in one round.
const MAX_CREATIONS: usize = 64;

/// The replica creations that failed, and are left for later.
pub(super) type Failed = BTreeSet<(VolumeId, ServerId)>;

/// The number of actions of each kind that one round planned.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) struct Done {
    created: usize,
    admitted: usize,
    deleted: usize,
    replicated: usize,
    grown: usize,
}

impl World {
    /// Executes everything that is planned now, and returns the number of actions of each kind.
    pub(super) fn plan_and_do(&mut self, failed: &mut Failed) -> Result<Done, Violation> {
        let mut done = Done {
            created: self.create(failed, MAX_CREATIONS),
            admitted: self.admit()?,
            deleted: self.delete_expired()?,
            replicated: self.replicate()?,
            grown: 0,
        };
        for key in self.keys.clone() {
            let layout = self.layouts.layouts.get(&key);
            let counts = layout.map(|layout| layout.writable.counts(&LocationFilter::default()));
            if need_of(counts.unwrap_or_default()) != GrowthUrgency::None {
                done.grown += self.grow(&key, &LocationFilter::default())?;
            }
        }
        self.tick();
        Ok(done)
    }

    /// Plans and executes rounds until nothing more is planned.
    pub(super) fn reach_fixed_point(&mut self) -> Checked {
        let mut failed = Failed::new();
        let mut rounds = 0;
        loop {
            let done = self.plan_and_do(&mut failed)?;
            self.pass(100);
            self.beat(false);
            self.tick();
            self.check()?;
            if done == Done::default() {
                return Ok(());
            }
            rounds += 1;
            invariants::plans_reach_a_fixed_point(rounds, &format!("{done:?}"))?;
        }
    }

    /// Grows all layouts until there are this many volumes, or no capacity.
    pub(super) fn fill(&mut self, volumes: usize) -> Result<(), Violation> {
        let mut has_capacity = true;
        while has_capacity && self.state().volumes.len() < volumes {
            has_capacity = false;
            for key in self.keys.clone() {
                has_capacity |= self.grow_by(&key, &LocationFilter::default(), Some(1_000))? > 0;
            }
            self.create(&mut Failed::new(), usize::MAX);
            self.beat(false);
        }
        self.tick();
        Ok(())
    }

    fn create(&mut self, failed: &mut Failed, limit: usize) -> usize {
        let planned = plan_creations(self.state(), &self.topologies[LEADER], |_| true, usize::MAX);
        let due = planned.into_iter().filter(|c| !failed.contains(&(c.config.id, c.member.server)));
        let due: Vec<_> = due.take(limit).collect();
        for creation in &due {
            if self.flaw == Some(Flaw::NothingIsDone) {
                continue;
            }
            let member @ Member { server, run } = creation.member;
            let made = self.server_mut(server).and_then(|s| s.create(&creation.config, run));
            match made {
                Some(report) => {
                    let leader = &mut self.topologies[LEADER];
                    leader.record_creation(member, report.clone(), self.now);
                    self.echo.record_creation(member, report, self.now);
                }
                None => {
                    failed.insert((creation.config.id, server));
                }
            }
        }
        due.len()
    }

    fn admit(&mut self) -> Result<usize, Violation> {
        let mut commands = Vec::new();
        let mut admitted = Vec::new();
        for server in self.topologies[LEADER].alive() {
            for foreign in &server.foreign {
                match plan_admission(self.state(), &self.topologies[LEADER], server, foreign) {
                    Admission::Admit(command) => commands.push(command),
                    Admission::Admitted(config) => admitted.push((server.id, config)),
                    Admission::Refused(_) => {}
                }
            }
        }
        let planned = commands.len();
        for command in commands {
            self.commit(&command)?;
        }
        for (server, config) in admitted {
            if let Some(server) = self.server_mut(server).filter(|server| server.is_up) {
                server.take_over(&config);
            }
        }
        Ok(planned)
    }

    fn delete_expired(&mut self) -> Result<usize, Violation> {
        let volumes = plan_deletions(self.state(), &self.topologies[LEADER], &Default::default());
        let planned = volumes.len();
        if planned > 0 {
            self.commit(&Command::DeleteVolumes { volumes })?;
        }
        Ok(planned)
    }

    /// Begins the next epoch of replicated volumes.
    fn replicate(&mut self) -> Result<usize, Violation> {
        let state = self.state();
        let topology = &self.topologies[LEADER];
        let is_made = |config: &&VolumeConfig| !state.unmade.contains(&config.id);
        let several = state.configs().filter(|config| config.is_shared());
        let views = several.filter(is_made).map(|config| view_of(config, topology));
        let volumes: Vec<_> = views.filter_map(|view| plan_epoch(&view, &[])).collect();
        let planned = volumes.len();
        if planned > 0 {
            self.commit(&Command::ChangeVolumes { volumes })?;
        }
        Ok(planned)
    }

    /// Grows a layout. Returns how many volumes were committed.
    pub(super) fn grow(
        &mut self,
        key: &LayoutKey,
        location: &LocationFilter,
    ) -> Result<usize, Violation> {
        self.grow_by(key, location, None)
    }

    fn grow_by(
        &mut self,
        key: &LayoutKey,
        location: &LocationFilter,
        asked: Option<usize>,
    ) -> Result<usize, Violation> {
        let Ok(capacities) = capacities(&self.topologies[LEADER], self.state(), &key.disk) else {
            return Ok(0);
        };
        let servers = capacities.iter().filter(|capacity| capacity.free_slots > 0).count();
        let count = volumes_to_grow(key.placement, servers, asked);
        let placed = self.place(key, location, &capacities, count);
        let ids = placed.as_ref().map(|placed| {
            placed
                .iter()
                .map(|members| members.iter().map(|(server, _)| *server).collect())
                .collect()
        });
        invariants::placement_is_right(
            key.placement,
            location,
            &capacities,
            &ids.map_err(Clone::clone),
        )?;
        let Ok(mut members) = placed else {
            return Ok(0);
        };
        if key.placement.copies() > 1 && self.flawed(Flaw::TwoReplicasOnOneServer) {
            for volume in &mut members {
                volume[1] = volume[0];
            }
        }
        let outcome = self.commit(&Command::CreateVolumes {
            collection: key.collection.clone(),
            placement: key.placement,
            ttl: key.ttl,
            disk: key.disk.clone(),
            members,
        })?;
        Ok(match outcome {
            Outcome::Volumes { configs } => configs.len(),
            _ => 0,
        })
    }

    fn place(
        &mut self,
        key: &LayoutKey,
        location: &LocationFilter,
        capacities: &[ServerCapacity],
        count: usize,
    ) -> Result<Vec<Vec<(ServerId, Incarnation)>>, PlacementError> {
        if self.flawed(Flaw::GivesUpPlacing) {
            return Err(PlacementError::Full);
        }
        if self.flawed(Flaw::AnyServerWillDo) {
            let from = self.rng.random_range(0..capacities.len());
            let any = capacities.iter().cycle().skip(from).take(key.placement.copies());
            return Ok(vec![any.map(|capacity| (capacity.server, capacity.incarnation)).collect()]);
        }
        place_volumes(key.placement, location, capacities.to_vec(), count, &mut self.rng)
    }
}

/// Builds the leader's view of a volume. This simulation writes no records, so all logs are equal.
fn view_of<'a>(config: &'a VolumeConfig, topology: &Topology) -> VolumeView<'a> {
    let copies = config.holders().filter_map(|member| {
        let (server, report) = topology.live_report(member.server, config.id)?;
        let run = server.incarnation;
        let report = LogReport { run, epoch: report.epoch, tip: Some(LogTip::default()) };
        let is_present = true;
        let is_leaving = false;
        let may_have_lease = false;
        let report = Some(report);
        Some((server.id, CopyView { run, is_present, is_leaving, may_have_lease, report }))
    });
    VolumeView { config, copies: copies.collect(), room: ReplicaTarget::Later, is_stuck: false }
}
