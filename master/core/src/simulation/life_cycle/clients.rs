//! Simulated uploads, reads and deletes. The leader says where they go, and the simulated servers
//! decide whether they work.

use std::collections::HashSet;

use dulse_master_raft::cluster_state::Command;
use dulse_shared::{
    capacity::Work,
    id::{ServerId, VolumeId},
    wire::{Condition, VolumeConfig, VolumeState},
};

use super::{
    oracles::{Checked, Oracle},
    server::{NEEDLE_BYTES, Replica, SimServer},
    world::World,
};
use crate::{
    placement::LocationFilter,
    plan::{growth::volumes_to_grow, new_volumes::GrowthRequest},
    volume_layout::{LayoutKey, PickConstraints, Turn},
};

impl World {
    pub(super) fn config(&self, volume: VolumeId) -> Option<VolumeConfig> {
        self.cluster().log.read(|state| state.volume(volume).cloned())
    }

    pub(super) fn configs(&self) -> Vec<VolumeConfig> {
        self.cluster().log.read(|state| state.configs().cloned().collect())
    }

    /// The layout of an upload that names only this collection.
    pub(super) fn layout(&self, collection: &str) -> LayoutKey {
        let collection = collection.parse().unwrap();
        let placement = self.default_replication.placement;
        LayoutKey { collection, placement, ..crate::testing::plain_layout() }
    }

    fn pick(&mut self, key: &LayoutKey) -> Option<VolumeConfig> {
        let turn = Turn(self.next_needle.into());
        let wanted = PickConstraints {
            avoid: &[],
            location: &LocationFilter::default(),
            turn,
            expected_bytes: &|_| 0,
        };
        let (volume, _) =
            self.cluster().layouts().layouts.get(key)?.writable.pick(&wanted, &mut self.rng)?;
        self.config(volume.id)
    }

    fn plan_growth(&mut self, key: &LayoutKey) -> Option<Command> {
        let growth =
            GrowthRequest { key, location: &LocationFilter::default(), failing: &HashSet::new() };
        let count = |servers| volumes_to_grow(key.placement, servers, None);
        self.leader
            .cluster
            .read(|state, topology| growth.plan(state, topology, count, &mut self.rng))
            .ok()
    }

    /// Whether every member is up, is at the volume's epoch, and has a condition that `allows` the write.
    fn all_members(
        &self,
        config: &VolumeConfig,
        allows: impl Fn(&SimServer, Condition) -> bool,
    ) -> bool {
        config.state == VolumeState::Writable
            && config.members.iter().map(|member| &self.fleet[member.server]).all(|server| {
                let replica = server
                    .replicas
                    .get(&config.id)
                    .filter(|replica| replica.config.epoch == config.epoch);
                server.is_up
                    && replica.is_some_and(|replica| allows(server, server.condition(replica)))
            })
    }

    fn takes_upload(&self, config: &VolumeConfig) -> bool {
        self.all_members(config, |server, condition| {
            condition.takes_uploads() && server.can_take(Work::Upload, NEEDLE_BYTES)
        })
    }

    pub(super) fn takes_deletes(&self, config: &VolumeConfig) -> bool {
        self.all_members(config, |_, condition| condition.takes_deletes())
    }

    /// Whether an upload would succeed now. It changes nothing.
    pub(super) fn could_upload(&mut self, key: &LayoutKey) -> bool {
        if let Some(config) = self.pick(key) {
            return self.takes_upload(&config);
        }
        let Some(Command::CreateVolumes { members, .. }) = self.plan_growth(key) else {
            return false;
        };
        members[0].iter().all(|(server, _)| self.fleet[*server].can_create(Work::Placement))
    }

    /// Uploads up to `count` needles to one volume, as if between two heartbeats. Returns whether
    /// any was acknowledged.
    pub(super) fn upload(&mut self, key: &LayoutKey, count: usize) -> Checked<bool> {
        self.exchange_heartbeats();
        if self.pick(key).is_none() {
            self.grow(key)?;
        }
        if self.cluster().layouts().layouts.contains_key(key) {
            self.cluster().convergence.note_request(key, self.cluster().clock.boot());
        }
        let Some(config) = self.pick(key) else { return Ok(false) };
        let first = self.next_needle;
        while self.next_needle - first < count as u32 && self.takes_upload(&config) {
            let needle = self.next_needle;
            self.write(&config, |replica| replica.live.extend([needle]));
            self.acknowledged.entry(config.id).or_default().insert(needle);
            self.next_needle += 1;
        }
        Ok(self.next_needle > first)
    }

    fn grow(&mut self, key: &LayoutKey) -> Checked {
        let Some(command) = self.plan_growth(key) else { return Ok(()) };
        self.commit(command);
        for id in self.cluster().log.read(|state| state.unmade.clone()) {
            let config = self.config(id).unwrap();
            for member in &config.members {
                let server = &mut self.fleet[member.server];
                if !server.can_create(Work::Placement) {
                    return Oracle::Safety.violated(format!(
                        "volume {id} was planned on {}, which is full",
                        server.url()
                    ));
                }
                server.replicas.insert(id, Replica::empty(config.clone()));
            }
            self.commit(Command::NoteMade { volumes: vec![id] });
        }
        self.exchange_heartbeats();
        Ok(())
    }

    fn write(&mut self, config: &VolumeConfig, change: impl Fn(&mut Replica)) {
        for member in &config.members {
            let replica = self.fleet[member.server].replicas.get_mut(&config.id).unwrap();
            replica.log_end += 1;
            change(replica);
        }
        self.fleet.changes += 1;
    }

    /// Deletes a needle, unless its volume refuses that now.
    pub(super) fn delete(&mut self, volume: VolumeId, needle: u32) {
        if let Some(config) = self.config(volume).filter(|config| self.takes_deletes(config)) {
            self.write(&config, |replica| {
                replica.garbage_needles += u64::from(replica.live.remove(&needle))
            });
            self.acknowledged.entry(volume).or_default().remove(&needle);
        }
    }

    /// Whether a running member, outside `lost`, returns exactly the acknowledged needles of a volume.
    pub(super) fn is_readable(&self, config: &VolumeConfig, lost: &[ServerId]) -> bool {
        let is_up = |server: &SimServer| server.is_up && !lost.contains(&server.id);
        let has_data = |replica: &Replica| {
            // A stub of older shards switches to the newest.
            let mut generations = config.coding.iter().flat_map(|coding| coding.committed());
            replica.base.is_none()
                || generations.any(|generation| {
                    self.fleet.count_shards(config.id, generation, is_up)
                        >= generation.code.data_shards()
                        && self.fleet.generations[&generation.id].is_superset(&replica.live)
                })
        };
        let members = config
            .members
            .iter()
            .map(|member| &self.fleet[member.server])
            .filter(|server| is_up(server));
        members.filter_map(|server| server.replicas.get(&config.id)).any(|replica| {
            self.acknowledged.get(&config.id).is_none_or(|needles| *needles == replica.live)
                && has_data(replica)
        })
    }
}
