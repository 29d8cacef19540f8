//! Decides when a volume takes another disk type, so that its type never keeps it from having all its
//! replicas.
//!
//! The type only says where further replicas go. Those that exist stay where they are.

use std::{collections::BTreeMap, time::Duration};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    shell::ShellCommand,
    wire::{Coding, DiskType, VolumeConfig, VolumeState},
};

use crate::{
    placement::{ReplicaTarget, TargetFinder, default_disk, is_staying},
    topology::{Topology, VolumeServer, has_healthy_replica},
};

/// How long an absent server is awaited, and the present time on both clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Patience {
    pub(crate) delay: Duration,
    pub(crate) now: BootTime,
    pub(crate) now_secs: u64,
}

/// When a volume that has no target of its own type takes the default type, which has one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fallback {
    Now,
    /// Once this absent server of the volume's type is forgotten, or has been away for long enough.
    After(ServerId),
}

/// Judges the disk types of volumes, for one state of the cluster.
pub struct DiskTypes<'a> {
    state: &'a ClusterState,
    topology: &'a Topology,
    patience: Patience,
    /// The type that a volume falls back to.
    pub default: DiskType,
}

impl<'a> DiskTypes<'a> {
    pub fn new(state: &'a ClusterState, topology: &'a Topology, patience: Patience) -> Self {
        Self { state, topology, patience, default: default_disk(topology, state) }
    }

    /// `None` unless the volume needs a replica that only a server of the default type can take.
    pub fn fallback(&self, config: &VolumeConfig) -> Option<Fallback> {
        if config.disk == self.default || config.coding.is_some() || !self.needs_target(config) {
            return None;
        }
        let mut finder = TargetFinder::new(self.state, self.topology, std::iter::empty());
        let mut has_target =
            |config| finder.find(config, None, |_| false) != ReplicaTarget::Nowhere;
        let changed = VolumeConfig { disk: self.default.clone(), ..config.clone() };
        if has_target(config) || !has_target(&changed) {
            return None;
        }
        let awaited = self.topology.servers().find(|it| self.is_awaited(it, &config.disk));
        Some(awaited.map_or(Fallback::Now, |server| Fallback::After(server.id)))
    }

    /// The volumes that take another type now, by that type.
    pub(crate) fn changes(&self) -> BTreeMap<DiskType, Vec<VolumeId>> {
        let mut changes = BTreeMap::<DiskType, Vec<VolumeId>>::new();
        for config in self.state.configs() {
            if let Some(disk) = self.relabelled(config) {
                changes.entry(disk.clone()).or_default().push(config.id);
            } else if self.fallback(config) == Some(Fallback::Now) {
                changes.entry(self.default.clone()).or_default().push(config.id);
            }
        }
        changes
    }

    /// Whether the volume lacks a replica or is being drained, and no server has that copy yet.
    fn needs_target(&self, config: &VolumeConfig) -> bool {
        let Self { state, topology, .. } = *self;
        let id = config.id;
        let staying = |server: &&VolumeServer| {
            has_healthy_replica(server, id) && !state.leaving.contains(&server.id)
        };
        let members = topology.reports_of(config).map(|(server, _)| server);
        members.filter(staying).count() < config.log_copies()
            // A former member that has returned catches up.
            && topology.alive().filter(staying).count() < config.log_copies()
            && topology.has_replica(config)
            && !matches!(config.state, VolumeState::Repairing { .. })
            && !state.unmade.contains(&id)
            && !state.moves.get(&id).is_some_and(|moved| config.has_member(moved.from))
            && !topology.staged.targets.contains_key(&id)
    }

    fn is_awaited(&self, server: &VolumeServer, disk: &DiskType) -> bool {
        let Self { state, topology, patience: Patience { delay, now, now_secs }, .. } = *self;
        let is_after_maintenance = |until_secs: &u64| now_secs < until_secs + delay.as_secs();
        let is_recent = now.since(server.last_seen) < delay
            || state.awaited.get(&server.id).is_some_and(is_after_maintenance);
        let is_replaced = || topology.alive().any(|it| it.id != server.id && it.url == server.url);
        (!server.is_alive || server.stopping)
            && is_recent
            && topology.has_disk(server, disk)
            && is_staying(state, topology, server.id)
            && !is_replaced()
    }

    /// The other type that all holders of a complete volume report, if there is one.
    fn relabelled(&self, config: &VolumeConfig) -> Option<&'a DiskType> {
        let Self { state, topology, .. } = *self;
        let first = topology.live_report(config.members.first()?.server, config.id)?.1;
        let disk = Some(&first.disk).filter(|disk| **disk != config.disk)?;
        let agrees = |server: ServerId| {
            !state.is_leaving(config.id, server)
                && topology.live_report(server, config.id).is_some_and(|(server, report)| {
                    report.disk == *disk && has_healthy_replica(server, config.id)
                })
        };
        let has_only_that_type = |server: &ServerId| {
            let server = topology.server(*server).filter(|server| server.is_alive);
            server.is_some_and(|server| server.dirs.iter().all(|dir| dir.disk == *disk))
        };
        let generation = config.coding.as_deref().and_then(Coding::active);
        let is_complete = config.state == VolumeState::Writable
            && config.members.len() >= config.log_copies()
            && config.holders().all(|holder| agrees(holder.server))
            && generation.is_none_or(|it| it.holders.iter().all(has_only_that_type));
        is_complete.then_some(disk)
    }

    /// Says what must happen before a volume falls back, and gives the command that does it. `None`
    /// for [`Fallback::Now`].
    pub fn remedy(
        &self,
        config: &VolumeConfig,
        fallback: Fallback,
    ) -> Option<(String, ShellCommand)> {
        let [own, default] = [&config.disk.0, &self.default.0];
        let fact = format!("no other running server with a disk of type {own} can take a replica");
        match fallback {
            Fallback::Now => None,
            Fallback::After(server) => {
                let name = self.topology.name_of(server);
                let command = ShellCommand::new("dulse cluster forget").arg(&name);
                let remedy = format!(
                    "{fact}, so start {name}. If it is permanently lost, run `{command}`, or wait \
                     for --shard-repair-delay: disks of type {default} are then used"
                );
                Some((remedy, command))
            }
        }
    }
}
